internal import Actors
internal import Dataflow
internal import Reading

/// A sink's table in a server without transactions, such as ClickHouse or OpenSearch. ``StoreSink`` writes through this
/// protocol. The file also has the *mark* in which the server keeps a sink's progress (``StoreMarker``), and the
/// connector that makes these sinks (``StoreConnector``).
///
/// After a crash, a sink may send a batch again. So each row is written with a version, and for each key the row with
/// the highest version counts. A batch may then safely be written twice, and a node that was replaced overwrites
/// nothing (decision 83).
protocol VersionedStore: Sendable {
    /// The name of the connector, the name of the product, and the option that names the table.
    static var product: (connector: String, name: String, target: ConnectorOption) { get }
    /// The options of a connection that only this server has.
    static var ownOptions: [ConnectorOption] { get }
    static func version(of server: StoreServer) async throws(ConnectorError) -> String

    init(_ sink: SinkDefinition, _ name: String, _ server: StoreServer)

    /// Returns why the sink cannot write to the table as it is, or nil if it can. The check changes nothing.
    func problem() async throws(ConnectorError) -> String?
    /// Whether the table exists, and has a row that is not deleted.
    func hasRows() async throws(ConnectorError) -> Bool
    /// Creates the table and that of the marks, and follows the sink's columns.
    mutating func open() async throws(ConnectorError)
    /// How ``write(_:in:version:slice:)`` takes rows, once it is open.
    var format: any RecordFormat { get }

    /// Writes rows. Returns why one of them is refused, or nil if the server has kept all.
    func write(_ rows: SinkRows, in range: Range<Int>, version: Int64, slice: Int) async throws(ConnectorError)
        -> String?
    /// Whether the table still has one of these rows, or a later version of it.
    func has(_ witness: StoreMarker.KeySample) async throws(ConnectorError) -> Bool

    func mark() async throws(ConnectorError) -> StoreMarker?
    /// A mark never replaces one with a higher ``StoreMarker/step``.
    func store(_ mark: StoreMarker) async throws(ConnectorError)

    func remoteSide() async throws(ConnectorError) -> ScannedSide
}

/// What the server keeps of a sink's last batch. This is a stored format.
struct StoreMarker: Sendable, Codable {
    /// Some of the rows that were last added.
    struct KeySample: Sendable, Codable {
        var version: Int64
        var keys: [String]
    }

    var version: Int64
    var slices: Int
    var arrived: Int = 0
    var witness: KeySample?

    var step: Int64 { version + Int64(arrived) }

    /// Returns the name under which the server keeps a sink's marker.
    static func name(of sink: SinkDefinition, in table: String) -> String {
        "\(sink.plainName)-\(sink.id)-\(Origin(name: table).id)"
    }
}

/// The connector for a ``VersionedStore``. Its sink keeps a table of the server equal to the sink's input.
struct StoreConnector<Store: VersionedStore>: ComparingConnector {
    let outbound: OutboundAccess

    let description: ConnectorDescription = ConnectorDescription(
        name: Store.product.connector,
        sink: .init(
            help: "Keeps the rows of its input in [\(Store.product.name)](databases.md#sinks), each once.",
            options: [
                Store.product.target, .interval("1 second"), .onError, .takeOver, TableFamily.option,
            ], hasFormat: false, check: HTTPConnector.check),
        connection: StoreServer.options + Store.ownOptions + [.verify])

    private func store(_ sink: SinkDefinition, _ options: OptionValues) -> Store {
        Store(sink, options.text(Store.product.target.name) ?? "", StoreServer(Store.product.name, options, outbound))
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) -> any SinkTarget {
        StoreSink(
            sink, store(sink, context.options),
            title: "the \(Store.product.target.name) \(context.options.text(Store.product.target.name) ?? "")")
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        findings.notes = [
            "\(Store.product.name) \(try await Store.version(of: StoreServer(Store.product.name, probe.options, outbound)))"
        ]
        guard case .sink(let sink) = probe.subject else { return findings }
        findings.missing = [sink.lackOfKey, try await store(sink, probe.options).problem()].compactMap(\.self)
        // The sink adds missing columns itself when its input has changed, so these are no mismatch.
        let follows: Bool = sink.input != nil && probe.options.text(ConnectorOption.followColumns.name) != "false"
        findings.schemaMismatches = findings.missing.filter { !follows || !$0.contains("has no column") }
        return findings
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        async throws(ConnectorError) -> any RemoteSide
    {
        try await store(sink, options).remoteSide()
    }
}

extension SinkDefinition {
    var lackOfKey: String? {
        key.isEmpty && !isAppendOnly
            ? "its rows can be removed, but have no key: let its input select the key of its table, or GROUP BY one"
            : nil
    }
}

/// A format that only writes, with this writer.
struct StoreFormat: RecordFormat {
    let make: @Sendable () -> any RowWriter

    var description: FormatDescription { FormatDescription(name: "store", help: "Rows in requests.") }

    func reader(_ input: FormatInput) -> any RecordReader { JSONRecordFormat().reader(input) }
    func writer(_ output: FormatOutput) -> (any RowWriter)? { make() }
}

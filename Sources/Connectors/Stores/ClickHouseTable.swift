internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Creates, writes and reads back the ClickHouse table of a sink, over HTTP. ``StoreSink`` drives it through the
/// protocol ``VersionedStore``.
///
/// ClickHouse has no transactions, so a batch may be sent twice after a crash. If the rows have a key, the table is a
/// `ReplacingMergeTree`, in which the highest version of a key counts and a deletion is written as a row. Otherwise it
/// is a `MergeTree` that recognises and drops a repeated insert. The sink's progress (its *mark*) is kept in a second
/// table. Rows are read back when `VERIFY` compares the table with the sink's input.
struct ClickHouseTable: VersionedStore {
    static let product: (connector: String, name: String, target: ConnectorOption) = (
        "clickhouse", "ClickHouse",
        ConnectorOption("table", .text, "The table, with or without its database.", example: "table = 'revenue'")
    )
    static let ownOptions: [ConnectorOption] = [
        ConnectorOption("database", .text, "The database.", standard: "default"), .followColumns,
    ]

    private let sink: SinkDefinition
    private let server: StoreServer
    private let (database, name): (String, String)
    /// The types of the table's columns, by their names. Empty if it is not there.
    private var declared: [String: String] = [:]

    /// A row breaks a constraint, or a request has rows of too many partitions.
    private static let rowErrors: [String] = ["VIOLATED_CONSTRAINT", "Too many partitions"]
    private static let durable: String = "SETTINGS fsync_after_insert = 1, fsync_part_directory = 1"

    init(_ sink: SinkDefinition, _ name: String, _ server: StoreServer) {
        let parts: [String] = RemoteTable.parts(of: name)
        (self.sink, self.server) = (sink, server)
        (database, self.name) =
            parts.count == 2
            ? (parts[0], parts[1]) : (server.options.text("database") ?? "", parts.joined(separator: "."))
    }

    private var table: String { "\(Self.quoted(database)).\(Self.quoted(name))" }
    private var marks: String { "\(Self.quoted(database)).\(SinkTable.marksName)" }
    private var markName: String { Self.literal(StoreMarker.name(of: sink, in: name)) }
    private var keyNames: [String] { sink.key.map { sink.columns[$0].name } }
    private var ownColumns: [(name: String, type: String)] {
        sink.key.isEmpty ? [] : [("_version", "UInt64"), ("_deleted", "UInt8")]
    }
    private var types: [ClickHouseType] {
        sink.columns.map { declared[$0.name].flatMap { ClickHouseType($0[...]) } ?? .string }
    }

    private static func quoted(_ text: String, by mark: UInt8 = 0x60) -> String {
        String(
            decoding: [mark] + text.utf8.flatMap { $0 == mark || $0 == 0x5C ? [0x5C, $0] : [$0] } + [mark],
            as: UTF8.self)
    }

    private static func literal(_ text: String) -> String { quoted(text, by: 0x27) }

    // MARK: Statements

    /// Without these settings, the server may answer 200 before it has the rows, or before it fails.
    private static let path: String = "?wait_end_of_query=1&async_insert=0"

    private static func query(_ statement: String, _ server: StoreServer) async throws(ConnectorError) -> [[String]] {
        let answer: StoreServer.Answer = try await server.ask(
            "POST", path + "&default_format=JSONCompactStringsEachRow", Array(statement.utf8), type: "text/plain")
        guard answer.isGood else { throw server.failure(answer) }
        return answer.body.split(separator: 0x0A).map { line in
            (0..<3).map { FieldPath.text("\($0)", in: Array(line)) ?? "" }
        }
    }

    /// Runs a query, and returns the first three columns of each row.
    @discardableResult private func query(_ statement: String) async throws(ConnectorError) -> [[String]] {
        try await Self.query(statement, server)
    }

    static func version(of server: StoreServer) async throws(ConnectorError) -> String {
        guard let version: String = try await query("SELECT version()", server).first?[0], !version.isEmpty else {
            throw server.failure("it does not answer as ClickHouse does")
        }
        return version
    }

    // MARK: The table

    /// Reads the table's description. Returns the reason why the sink cannot write to the table, if there is one.
    private mutating func describe() async throws(ConnectorError) -> String? {
        let naming: String = "database = \(Self.literal(database)) AND table = \(Self.literal(name))"
        let columns: [[String]] = try await query(
            "SELECT name, type, is_in_sorting_key FROM system.columns WHERE \(naming)")
        declared = Dictionary(columns.map { ($0[0], $0[1]) }) { $1 }
        for own in ownColumns where sink.columns.contains(where: { $0.name == own.name }) {
            return "the sink needs the name \"\(own.name)\" for a column of its own: rename that of its input"
        }
        guard
            let found: [String] = try await query("SELECT engine_full, sorting_key FROM system.tables WHERE \(naming)")
                .first
        else { return nil }
        if sink.key.isEmpty {
            guard
                ["Replicated", "Shared"].contains(where: found[0].hasPrefix)
                    || found[0].contains("non_replicated_deduplication_window")
            else {
                return
                    "\(table) would take a repeated insert twice: run ALTER TABLE \(table) MODIFY SETTING non_replicated_deduplication_window = 1000"
            }
        } else {
            // An expression could give two keys one value.
            guard found[0].contains("ReplacingMergeTree("), found[0].contains("_version, _deleted)"),
                Set(columns.filter { $0[2] == "1" }.map { $0[0] }) == Set(keyNames),
                !found[1].dropFirst().contains("(") || keyNames.joined().contains("("),
                ownColumns.allSatisfy({ declared[$0.name] == $0.type })
            else {
                return
                    "\(table) does not replace rows by the sink's key: it needs the columns _version UInt64 and _deleted UInt8, and \(engine)"
            }
        }
        for column in sink.columns where declared[column.name].flatMap({ ClickHouseType($0[...]) }) == nil {
            return
                "\(table) has no column \"\(column.name)\" of a type that the sink can write: run ALTER TABLE \(table) "
                + "\(declared[column.name] == nil ? "ADD" : "MODIFY") COLUMN \(Self.definition(column))"
        }
        return nil
    }

    private var engine: String {
        sink.key.isEmpty
            ? "ENGINE = MergeTree ORDER BY tuple()"
            : "ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY (\(keyNames.map { Self.quoted($0) }.joined(separator: ", ")))"
    }

    private static func definition(_ column: ColumnSchema) -> String {
        "\(quoted(column.name)) \(ClickHouseType.name(for: column))"
    }

    func problem() async throws(ConnectorError) -> String? {
        var copy: ClickHouseTable = self
        return try await copy.describe()
    }

    func hasRows() async throws(ConnectorError) -> Bool {
        var described: ClickHouseTable = self
        // Opening says why a table does not fit.
        guard try await described.describe() == nil, !described.declared.isEmpty else { return false }
        return try await !query("SELECT 1 FROM \(table)\(sink.key.isEmpty ? "" : " FINAL") LIMIT 1").isEmpty
    }

    mutating func open() async throws(ConnectorError) {
        var problem: String? = try await describe()
        if declared.isEmpty, problem == nil {
            let parts: [String] =
                sink.columns.map(Self.definition) + ownColumns.map { "\($0) \($1)" }
                + (sink.key.isEmpty ? [] : ["INDEX versions _version TYPE minmax GRANULARITY 16"])
            let setting: String =
                sink.key.isEmpty ? "non_replicated_deduplication_window = 1000" : "allow_nullable_key = 1"
            try await query(
                "CREATE TABLE IF NOT EXISTS \(table) (\(parts.joined(separator: ", "))) \(engine) \(Self.durable), \(setting)"
            )
            problem = try await describe()
        } else if !declared.isEmpty, !alterations.isEmpty {
            try await query("ALTER TABLE \(table) \(alterations.joined(separator: ", "))")
            problem = try await describe()
        }
        if let problem { throw server.failure(problem) }
        guard try await query("EXISTS TABLE \(marks)").first?[0] != "1" else { return }
        try await query(
            "CREATE TABLE IF NOT EXISTS \(marks) (sink String, step UInt64, mark String) ENGINE = ReplacingMergeTree(step) ORDER BY sink \(Self.durable)"
        )
    }

    /// The alterations that the table needs after the sink's columns have changed. The server cannot widen a key.
    private var alterations: [String] {
        guard sink.input != nil, server.options.isOn(ConnectorOption.followColumns.name) else { return [] }
        return zip(sink.columns, types).compactMap { column, type in
            guard declared[column.name] != nil else { return "ADD COLUMN IF NOT EXISTS \(Self.definition(column))" }
            var wide: ColumnSchema = column
            wide.isNullable = type != type.plain
            let isWider: Bool = ClickHouseType(ClickHouseType.name(for: wide)[...])?.isWider(than: type) == true
            return isWider && !keyNames.contains(column.name) ? "MODIFY COLUMN \(Self.definition(wide))" : nil
        }
    }

    // MARK: Rows

    var format: any RecordFormat { StoreFormat { Writer(self) } }

    /// Writes the byte 0 and a row's values, or the byte 1 and the reason why the row is refused.
    private final class Writer: RowWriter {
        private let table: ClickHouseTable
        private let types: [ClickHouseType]
        private var text: [UInt8] = []

        init(_ table: ClickHouseTable) { (self.table, types) = (table, table.types) }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            let start: Int = bytes.count
            bytes.append(0)
            for (index, type) in types.enumerated() {
                let (column, end): (Column, Int) = (columns[index], bytes.count)
                if column.isNull(row)
                    ? type.append(column.type, nil, to: &bytes, &text)
                    : column.withRaw(row, { type.append(column.type, $0, to: &bytes, &text) })
                {
                    continue
                }
                // An earlier row of this key may have fitted.
                if isRemoved, !table.sink.key.contains(index) {
                    bytes.replaceSubrange(end..., with: repeatElement(0, count: type.emptyBytes))
                    continue
                }
                let name: String = table.sink.columns[index].name
                return bytes.replaceSubrange(
                    start...,
                    with:
                        "\u{1}\"\(name)\" is \(table.declared[name] ?? "") in \(table.table), which does not hold this value exactly"
                        .utf8)
            }
        }
    }

    func write(_ rows: SinkRows, in range: Range<Int>, version: Int64, slice: Int) async throws(ConnectorError)
        -> String?
    {
        let names: [String] = sink.columns.map(\.name) + ownColumns.map(\.name)
        // With the types in front, the server refuses the rows if the table was altered.
        let statement: String =
            "INSERT INTO \(table) (\(names.map { Self.quoted($0) }.joined(separator: ", "))) FORMAT RowBinaryWithNamesAndTypes"
        var body: [UInt8] = []
        ClickHouseType.append(count: names.count, to: &body)
        for text in names + names.map({ declared[$0] ?? "" }) {
            ClickHouseType.append(count: text.utf8.count, to: &body)
            body += text.utf8
        }
        var refusal: String?
        rows.forEach(in: range) { _, line, isRemoved in
            guard line[0] == 0 else {
                return refusal = isRemoved ? refusal : String(decoding: line.dropFirst(), as: UTF8.self)
            }
            body += UnsafeRawBufferPointer(rebasing: line.dropFirst())
            guard !sink.key.isEmpty else { return }
            withUnsafeBytes(of: version) { body += $0 }
            body.append(isRemoved ? 1 : 0)
        }
        guard refusal == nil else { return refusal }
        let once: String =
            sink.key.isEmpty
            ? "1&insert_deduplication_token=\(sink.id)-\(version)-\(slice)-\(range.lowerBound)-\(range.count)" : "0"
        let answer: StoreServer.Answer = try await server.ask(
            "POST", "\(Self.path)&insert_deduplicate=\(once)&query=\(PercentEncoding.encode(statement))", body,
            type: "application/octet-stream")
        guard !answer.isGood else { return nil }
        let text: String = String(decoding: answer.body, as: UTF8.self)
        guard answer.status == 413 || Self.rowErrors.contains(where: { text.contains($0) }) else {
            throw server.failure(answer)
        }
        return server.failure(answer).message
    }

    func has(_ witness: StoreMarker.KeySample) async throws(ConnectorError) -> Bool {
        try await !query("SELECT 1 FROM \(table) WHERE _version >= \(witness.version) LIMIT 1").isEmpty
    }

    func mark() async throws(ConnectorError) -> StoreMarker? {
        try StoredJSON.value(
            await query("SELECT mark FROM \(marks) FINAL WHERE sink = \(markName)").first.map { Array($0[0].utf8) })
    }

    func store(_ mark: StoreMarker) async throws(ConnectorError) {
        let text: String = String(decoding: try StoredJSON.bytes(mark), as: UTF8.self)
        try await query("INSERT INTO \(marks) VALUES (\(markName), \(mark.step), \(Self.literal(text)))")
    }

    // MARK: Comparing

    func remoteSide() async throws(ConnectorError) -> ScannedSide {
        var described: ClickHouseTable = self
        if let problem: String = try await described.describe() { throw server.failure(problem) }
        var side: ScannedSide = ScannedSide(key: sink.key) { [described] visit async throws(ConnectorError) in
            try await described.scan(visit)
        }
        side.applyRepair = { [described] differences, epoch async throws(ConnectorError) in
            let record: SinkRecord = SinkRecord(
                writer: 0, from: nil, to: SinkPoint(epoch: Epoch(epoch), frontier: "-", clock: nil))
            let rows: SinkRows = SinkText(
                SinkBatch(record: record, changes: differences), of: sink, described.format, slices: 1, isMessages: true
            ).rows(ofSlice: 0)
            // Among equal versions, the last row counts.
            if let refusal: String = try await described.write(
                rows, in: 0..<rows.count, version: mark()?.version ?? 0, slice: 0)
            {
                throw ConnectorError("a row is refused: \(refusal)")
            }
        }
        return side
    }

    /// Reads all rows. The server's tab-separated text has the same escapes as PostgreSQL's `COPY`.
    private func scan(_ visit: @escaping ScannedSide.Visit) async throws(ConnectorError) {
        let columns: [ColumnSchema] = sink.columns.map { ColumnSchema(name: $0.name, type: $0.type) }
        var (values, fields): ([String], [TableBinding.Field]) = ([], [])
        for (var own, type) in zip(columns, types) {
            let name: String = Self.quoted(own.name)
            switch type.plain {
            case .string where own.type == .bytea: values.append("concat('\\\\x', hex(\(name)))")
            case .time(_, let tick, _) where tick <= 1_000_000_000: values.append("toString(\(name), 'UTC')")
            case .integer where own.type == .boolean: values.append("toBool(\(name))")
            case .array:
                values.append("toJSONString(\(name))")
                own.type = .json
            default: values.append(name)
            }
            fields.append(
                .init(
                    own: own, place: fields.count,
                    remote: RemoteColumn(name: own.name, id: 0, declared: "", type: own.type), isKey: false))
        }
        let select: String = "SELECT \(values.joined(separator: ", ")) FROM \(table) FINAL"
        let answer: StoreServer.Answer = try await server.ask(
            "POST", Self.path + "&default_format=TabSeparated", Array(select.utf8), type: "text/plain"
        ) { [fields] body in
            let rows: RowEncoder = RowEncoder(fields, isMySQL: false)
            var start: Int = 0
            body.withUnsafeMutableBufferPointer { text in
                while let end: Int = text[start...].firstIndex(of: 0x0A), let base = text.baseAddress {
                    PostgresSession.split(base + start, end - start, rows.cells, fields.count)
                    rows.add()
                    start = end + 1
                }
            }
            body.removeFirst(start)
            visit(SourceDecoder(ofJSON: columns).rows(of: rows.take(), columns: columns.count), .init())
        }
        guard answer.isGood else { throw server.failure(answer) }
    }
}

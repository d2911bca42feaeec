internal import Actors
internal import Dataflow
internal import Reading

/// Creates, writes and reads back the OpenSearch index of a sink, over HTTP. ``StoreSink`` drives it through the
/// protocol ``VersionedStore``.
///
/// Each row is a document, whose id is the row's key. OpenSearch has no transactions, so a batch may be sent twice or
/// late. Therefore a document's external version is the version of its batch, and an older batch overwrites nothing.
/// The sink's progress (its *mark*) is kept in a second index. Documents are read back when `VERIFY` compares the index
/// with the sink's input.
struct OpenSearchIndex: VersionedStore {
    static let product: (connector: String, name: String, target: ConnectorOption) = (
        "opensearch", "OpenSearch", ConnectorOption("index", .text, "The index.", example: "index = 'products'")
    )
    static let ownOptions: [ConnectorOption] = [.followColumns]

    private let sink: SinkDefinition
    private let server: StoreServer
    private let name: String

    /// The index with the sinks' marks. Its name has no leading underscore, because OpenSearch forbids that.
    private static let marks: String = "dataprism_sinks"
    private static let pageRows: Int = 1_000

    init(_ sink: SinkDefinition, _ name: String, _ server: StoreServer) {
        (self.sink, self.name, self.server) = (sink, name, server)
    }

    private var index: String { PercentEncoding.encode(name) }
    private var markPath: String { "\(Self.marks)/_doc/\(StoreMarker.name(of: sink, in: name))" }

    private static func string(_ text: some Sequence<UInt8>) -> String {
        var quoted: [UInt8] = []
        Array(text).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &quoted) }
        return String(decoding: quoted, as: UTF8.self)
    }

    /// Sends a request, and returns the answer's body. With `mayLack`, a 404 gives nil instead of an error.
    @discardableResult private func ask(_ method: String, _ path: String, _ body: String = "", mayLack: Bool = false)
        async throws(ConnectorError) -> [UInt8]?
    {
        let answer: StoreServer.Answer = try await server.ask(method, path, Array(body.utf8))
        guard answer.isGood || mayLack && answer.status == 404 else { throw server.failure(answer) }
        return answer.isGood ? answer.body : nil
    }

    /// The elements of an array in an answer, or the values of an object.
    private static func list(_ path: String, in answer: [UInt8]?) -> [[UInt8]] {
        var path = FieldPath(path)
        var fields = JSONFields()
        return (answer ?? []).withUnsafeBytes { text in
            guard let found: UnsafeRawBufferPointer = path.find(in: text),
                fields.read(array: found) || fields.read(found)
            else { return [] }
            return fields.fields.map { Array($0.value) }
        }
    }

    static func version(of server: StoreServer) async throws(ConnectorError) -> String {
        let answer: StoreServer.Answer = try await server.ask("GET", "")
        guard let version: String = FieldPath.text("version.number", in: answer.body) else {
            throw server.failure(answer)
        }
        return version
    }

    // MARK: The index

    func problem() async throws(ConnectorError) -> String? {
        guard name == name.lowercased(), !name.contains(where: "\\/*?\"<>| ,#:".contains),
            name.first.map("_-+.".contains) == false
        else {
            return "\"\(name)\" is not a valid index name: use small letters, digits, - and _, with a letter in front"
        }
        let count: Int = Self.list("$", in: try await ask("GET", "\(index)/_mapping", mayLack: true)).count
        return count > 1 && !sink.key.isEmpty
            ? "\"\(name)\" stands for \(count) indexes, so a key could have several documents: name one" : nil
    }

    func hasRows() async throws(ConnectorError) -> Bool {
        // A count sees only what was written before the last refresh.
        guard try await problem() == nil, try await ask("POST", "\(index)/_refresh", mayLack: true) != nil else {
            return false
        }
        return try await FieldPath.integer("count", in: ask("GET", "\(index)/_count?terminate_after=1") ?? []) != 0
    }

    func open() async throws(ConnectorError) {
        if let problem: String = try await problem() { throw server.failure(problem) }
        if try await ask("GET", "\(Self.marks)/_mapping", mayLack: true) == nil {
            try await create(Self.marks, #"{"settings":{"auto_expand_replicas":"0-2"},"mappings":{"enabled":false}}"#)
        }
        var found: [UInt8]? = try await ask("GET", "\(index)/_mapping", mayLack: true)
        if found == nil {
            // A template's mappings come first.
            try await create(
                index,
                sink.columns.contains { $0.modifier?.isVector == true } ? #"{"settings":{"index.knn":true}}"# : "{}")
            found = try await ask("GET", "\(index)/_mapping")
        } else if sink.input != nil, !server.options.isOn(ConnectorOption.followColumns.name) {
            return
        }
        let own: [UInt8] = Self.list("$", in: found).first ?? []
        // If the mapping is not dynamic, the index's owner has chosen which fields there are, so none is added.
        guard FieldPath.text("mappings.dynamic", in: own) ?? "true" == "true" else { return }
        let new: [String] = sink.columns.filter { FieldPath.text("mappings.properties.\($0.name)", in: own) == nil }.map
        {
            "\(Self.string($0.name.utf8)):\(Self.mapping(of: $0))"
        }
        if !new.isEmpty {
            try await ask("PUT", "\(index)/_mapping", "{\"properties\":{\(new.joined(separator: ","))}}")
        }
    }

    private func create(_ index: String, _ body: String) async throws(ConnectorError) {
        let answer: StoreServer.Answer = try await server.ask("PUT", index, Array(body.utf8))
        guard answer.isGood || FieldPath.text("error.type", in: answer.body) == "resource_already_exists_exception"
        else {
            throw server.failure(answer)
        }
    }

    /// A field's type cannot change, so each is as wide as its column can become.
    private static func mapping(of column: ColumnSchema) -> String {
        if case .vector(let count?)? = column.modifier { return #"{"type":"knn_vector","dimension":\#(count)}"# }
        return switch column.type.element ?? column.type {
        case .boolean: #"{"type":"boolean"}"#
        case .smallint, .integer, .bigint: #"{"type":"long","coerce":false}"#
        case .numeric, .real, .double: #"{"type":"double"}"#
        case .date, .timestamp, .timestamptz: #"{"type":"date"}"#
        case .text, .character: #"{"type":"text","fields":{"keyword":{"type":"keyword","ignore_above":256}}}"#
        case .json, .jsonb, .bytea: #"{"type":"object","enabled":false}"#
        default: #"{"type":"keyword"}"#
        }
    }

    // MARK: Documents

    var format: any RecordFormat { StoreFormat { Writer(sink) } }

    private final class Writer: RowWriter {
        private let names: [[UInt8]]
        private var text: [UInt8] = []

        init(_ sink: SinkDefinition) { names = sink.columns.map { Array((string($0.name.utf8) + ":").utf8) } }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            guard !isRemoved else { return }
            for (index, name) in names.enumerated() {
                bytes.append(UInt8(ascii: index == 0 ? "{" : ","))
                bytes += name
                let (start, type): (Int, DataType) = (bytes.count, columns[index].type.element ?? columns[index].type)
                JSONFormat.append(columns[index], row: row, to: &bytes)
                guard type == .timestamp || type == .timestamptz else { continue }
                for place in start..<bytes.count where bytes[place] == 0x20 { bytes[place] = UInt8(ascii: "T") }
            }
            bytes.append(UInt8(ascii: "}"))
        }

        /// Keys get the same id just if they are equal in SQL.
        func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
            for (index, column) in columns.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ":")) }
                text.removeAll(keepingCapacity: true)
                if !column.isNull(row) { TextFormat.append(column, row: row, to: &text) }
                while column.type == .numeric && text.contains(0x2E) && (text.last == 0x30 || text.last == 0x2E)
                    || column.type == .character && text.last == 0x20
                { text.removeLast() }
                if column.type.isNumeric, text.elementsEqual("-0".utf8) { text.removeFirst() }
                if text.isEmpty { bytes += (column.isNull(row) ? "\\N" : "\\E").utf8 }
                for byte in text {
                    if byte == 0x5C || byte == UInt8(ascii: ":") && columns.count > 1 { bytes.append(0x5C) }
                    bytes.append(byte)
                }
            }
        }
    }

    /// The lines of a bulk request.
    private struct Bulk {
        private(set) var body: [UInt8] = []
        private let ending: [UInt8]

        init(version: Int64?) {
            ending = Array(((version.map { #","version":\#($0),"version_type":"external_gte""# } ?? "") + "}}\n").utf8)
        }

        /// Adds a document to the request. An empty document deletes the document with this id.
        mutating func add(_ id: UnsafeRawBufferPointer, _ document: some Collection<UInt8>) {
            body += (document.isEmpty ? #"{"delete":{"_id":"# : #"{"index":{"_id":"#).utf8
            JSONFormat.appendString(id.assumingMemoryBound(to: UInt8.self), to: &body)
            body += ending
            body += document
            if !document.isEmpty { body.append(0x0A) }
        }
    }

    /// Sends the request. Returns the reason if the server refuses a document.
    private func send(_ bulk: Bulk) async throws(ConnectorError) -> String? {
        let answer: StoreServer.Answer = try await server.ask(
            "POST", "\(index)/_bulk?filter_path=error,errors,items.*.error,items.*.status", bulk.body,
            type: "application/x-ndjson")
        if answer.status == 413 || answer.status == 400 && server.failure(answer).message.contains("id [") {
            return server.failure(answer).message
        }
        guard answer.isGood, let hasErrors: String = FieldPath.text("errors", in: answer.body) else {
            throw server.failure(answer)
        }
        var refusal: String?
        for item in Self.list("items", in: hasErrors == "false" ? nil : answer.body).flatMap({ Self.list("$", in: $0) })
        {
            guard let type: String = FieldPath.text("error.type", in: item) else { continue }
            let failure: ConnectorError = server.failure(
                .init(status: UInt(clamping: FieldPath.integer("status", in: item) ?? 0), body: item))
            // A closed index also answers 400, which must not make dead letters of good rows.
            guard
                ["parsing", "mapp", "version_conflict"].contains(where: { type.contains($0) })
                    || failure.message.contains("immense term")
            else { throw failure }
            refusal = refusal ?? failure.message
        }
        return refusal
    }

    func write(_ rows: SinkRows, in range: Range<Int>, version: Int64, slice: Int) async throws(ConnectorError)
        -> String?
    {
        var (bulk, number): (Bulk, Int) = (Bulk(version: version), range.lowerBound)
        rows.forEach(in: range) { key, line, _ in
            number += 1
            guard key.isEmpty else { return bulk.add(key, line) }
            Array("\(sink.id)-\(version)-\(slice)-\(number)".utf8).withUnsafeBytes { bulk.add($0, line) }
        }
        return try await send(bulk)
    }

    func has(_ witness: StoreMarker.KeySample) async throws(ConnectorError) -> Bool {
        let ids: String = witness.keys.map { Self.string($0.utf8) }.joined(separator: ",")
        for document in Self.list(
            "docs", in: try await ask("POST", "\(index)/_mget?_source=false", "{\"ids\":[\(ids)]}"))
        {
            if let reason: String = FieldPath.text("error.reason", in: document) { throw server.failure(reason) }
            if FieldPath.integer("_version", in: document) ?? 0 >= witness.version { return true }
        }
        return false
    }

    func mark() async throws(ConnectorError) -> StoreMarker? {
        try StoredJSON.value(
            await ask("GET", markPath, mayLack: true).flatMap { FieldPath.text("_source", in: $0) }.map {
                Array($0.utf8)
            })
    }

    func store(_ mark: StoreMarker) async throws(ConnectorError) {
        try await ask(
            "PUT", "\(markPath)?version=\(mark.step)&version_type=external_gte",
            String(decoding: StoredJSON.bytes(mark), as: UTF8.self))
    }

    // MARK: Comparing

    /// The server keeps a document as it was sent, so the texts are compared.
    func remoteSide() async throws(ConnectorError) -> ScannedSide {
        if let problem: String = try await problem() { throw server.failure(problem) }
        var side: ScannedSide = ScannedSide(key: [0]) { visit async throws(ConnectorError) in try await scan(visit) }
        side.columns = TextPairs.columns("_id", "_source")
        side.projection = { rows in
            rows.flatMap { delta in
                let (writer, pairs, key): (Writer, TextPairs, [Column]) = (
                    Writer(sink), TextPairs(), sink.key.map { delta.columns[$0] }
                )
                for row in 0..<delta.count {
                    var (id, document): ([UInt8], [UInt8]) = ([], [])
                    writer.appendKey([], key, row: row, to: &id)
                    writer.append(delta.columns, row: row, isRemoved: false, to: &document)
                    pairs.add(id, document)
                }
                return pairs.finish()
            }
        }
        side.applyRepair = { differences, _ async throws(ConnectorError) in
            try await applyRepair(TextPairs.wanted(by: differences))
        }
        return side
    }

    private func applyRepair(_ documents: [(key: [UInt8], value: [UInt8]?)]) async throws(ConnectorError) {
        let last: Int64 = try await mark()?.version ?? 0
        for start in stride(from: 0, to: documents.count, by: Self.pageRows) {
            var refusal: String?
            // An edit has raised a document's version above the last batch's. The server then counts on from there.
            for version in [last, nil] where version != nil || refusal != nil {
                var bulk: Bulk = Bulk(version: version)
                for (id, document) in documents[start...].prefix(Self.pageRows) {
                    id.withUnsafeBytes { bulk.add($0, document ?? []) }
                }
                refusal = try await send(bulk)
            }
            if let refusal { throw ConnectorError("a row is refused: \(refusal)") }
        }
    }

    private func scan(_ visit: ScannedSide.Visit) async throws(ConnectorError) {
        try await ask("POST", "\(index)/_refresh")
        var page: [UInt8] =
            try await ask("POST", "\(index)/_search?scroll=1m", #"{"size":\#(Self.pageRows),"sort":["_doc"]}"#) ?? []
        while true {
            guard FieldPath.integer("_shards.failed", in: page) == 0, FieldPath.text("timed_out", in: page) == "false"
            else {
                throw server.failure("some shards of \"\(name)\" cannot be read")
            }
            let (pairs, hits): (TextPairs, [[UInt8]]) = (TextPairs(), Self.list("hits.hits", in: page))
            for hit in hits {
                pairs.add((FieldPath.text("_id", in: hit) ?? "").utf8, (FieldPath.text("_source", in: hit) ?? "").utf8)
            }
            visit(pairs.finish(), .init())
            let scroll: String = "{\"scroll_id\":\(Self.string((FieldPath.text("_scroll_id", in: page) ?? "").utf8))}"
            guard !hits.isEmpty else { return _ = try await ask("DELETE", "_search/scroll", scroll, mayLack: true) }
            page = try await ask("POST", "_search/scroll?scroll=1m", scroll) ?? []
        }
    }
}

package import Actors
package import Dataflow
internal import Log
internal import Reading

// The reading side that Avro and Protobuf share. Their messages can be decoded only with a schema, so this code fetches
// schemas from a registry or from the table's options, turns messages into JSON, and derives columns and their changes
// from the schemas.

/// A format whose messages can be read only with their schema: the table's own, or the one that each names in a
/// registry.
protocol SchemaFormat: DescribedFormat {
    var outbound: OutboundAccess { get }
    var language: SchemaText.Language { get }

    /// - Parameter isRegistered: whether its messages come from behind the registry's prefix.
    func decoder(_ schema: SchemaText, isRegistered: Bool, for table: TableSchema) throws(ConnectorError)
        -> any MessageDecoder
}

/// Makes JSON of the messages of one schema.
protocol MessageDecoder: AnyObject {
    func append(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal)

    /// The columns of the last message. The list is empty if the message was a single value instead of a row.
    var columns: [ColumnSchema] { get }
}

extension ConnectorOption {
    static let schema: ConnectorOption = ConnectorOption(
        "schema", .textOrFile, "The schema of messages without a registry: its text, or `file:PATH`.")

    /// The option `schema_subject`, for sinks.
    static let subject: ConnectorOption = ConnectorOption(
        "schema_subject", .text, "The registry's subject.", standard: "the topic or the sink's name, and `-value`")
}

extension SchemaFormat {
    /// The schema that the option `schema` has or names.
    func ownSchema(_ options: [String: String]) throws(ConnectorError) -> SchemaText? {
        guard let text: String = options["schema"] else { return nil }
        return SchemaText(
            language: language, text: text.hasPrefix("file:") ? try outbound.secrets.publicText(text) : text)
    }

    static func check(_ table: TableSchema) throws(OptionProblem) {
        try SchemaRegistry.check(table.options)
        let count: Int = ["schema", "schema_registry"].count { table.options[$0] != nil }
        guard count == 2 || count == 0 && !table.readsFiles else { return }
        throw OptionProblem(
            "format \"\(table.formatName)\" needs either the option \"schema_registry\" or \"schema\"",
            hint: "Add schema_registry = 'http://HOST:8081' if the producers use one.", option: "format")
    }

    func columns(of table: TableSchema, in findings: Findings) async throws(ConnectorError) -> FoundColumns? {
        let registry: SchemaRegistry? = SchemaRegistry(table.options, outbound)
        func columns(_ schema: SchemaText?) throws(ConnectorError) -> [ColumnSchema] {
            guard let schema, schema.language == language else { return [] }
            let decoder: any MessageDecoder = try decoder(schema, isRegistered: true, for: table)
            // Of the types in a schema, each message names its own.
            if registry != nil, let sample: [UInt8] = findings.samples.last {
                var text: [UInt8] = []
                _ = sample.dropFirst(5).withUnsafeBytes { message in Result { try decoder.append(message, to: &text) } }
            }
            return decoder.columns
        }
        var found: [ColumnSchema] = try columns(ownSchema(table.options))
        if found.isEmpty { found = try columns(await registry?.newest(of: table.valueSubject)) }
        for sample in findings.samples.reversed() where found.isEmpty {
            guard let id: Int32 = sample.withUnsafeBytes(SchemaRegistry.id) else { continue }
            found = try columns(await registry?.schema(id))
        }
        guard !found.isEmpty else { return nil }
        // Only Debezium promises that a message's key tells its row from all others.
        let hasKey: Bool = table.formatName.hasPrefix("debezium")
        let key: [ColumnSchema] = hasKey ? try columns(await registry?.newest(of: table.keySubject)) : []
        return FoundColumns(found, key: key.map(\.name))
    }

    /// Returns how the registry's newest schema differs from the table. A user may read a field as another type, or
    /// fill a column in another way, so only the columns that fitted an earlier schema are checked. The log has all
    /// fields of all messages, so no change stops the table.
    func changes(of table: TableSchema) async throws(ConnectorError) -> [SchemaChange] {
        let history: [SchemaVersion] =
            try await SchemaRegistry(table.options, outbound)?.history(
                of: table.valueSubject, atMost: FieldNames.versionsMax) ?? []
        let names: FieldNames? = FieldNames.apply(to: table) ? FieldNames(history, self, for: table) : nil
        var versions: [[ColumnSchema]] = []
        for version in history.prefix(20) where version.schema.language == language {
            let decoder: any MessageDecoder = try decoder(version.schema, isRegistered: true, for: table)
            versions.append(names?.columns(of: decoder) ?? decoder.columns)
        }
        guard let newest: [ColumnSchema] = versions.first else { return [] }
        let aliases: [String: String] = table.lineage?.fields.aliases ?? [:]
        func field(of own: ColumnSchema, in fields: [ColumnSchema]) -> ColumnSchema? {
            fields.first { (aliases[$0.name] ?? $0.name).lowercased() == own.name.lowercased() }
        }
        var changes: [SchemaChange] = []
        for own in table.received.columns
        where versions.dropFirst().contains(where: { field(of: own, in: $0).map(own.holdsValues) == true }) {
            guard var column: ColumnSchema = field(of: own, in: newest) else {
                changes.append(SchemaChange(.dropped, own))
                continue
            }
            column.name = own.name
            column.isNullable = own.isNullable
            if !own.holdsValues(of: column) {
                changes.append(SchemaChange(column.isWider(than: own) ? .widened : .retyped, column))
            }
        }
        // A schema that has none of the table's columns belongs to other messages.
        guard table.use?.follows == true, table.columns.contains(where: { field(of: $0, in: newest) != nil }) else {
            return changes
        }
        let declined = DeclinedColumns(table)
        for var column in newest where !table.columns.contains(where: { field(of: $0, in: [column]) != nil }) {
            if declined.contains(column.name) { continue }
            column.isNullable = true
            changes.append(SchemaChange(.added, column))
        }
        return changes
    }
}

/// Reads a row that has become a JSON object. Binary formats keep documents in strings.
final class UnpackedReader: RecordReader {
    private let documents: Set<[UInt8]>
    private var fields: JSONFields = JSONFields()
    private var text: [UInt8] = []
    let keepsObjectLines: Bool

    /// The decoders put this blank before a JSON string that is a plain string, so that it is not parsed as a document
    /// even if it looks like one.
    static let plainMark: UInt8 = 0x20

    init(_ input: FormatInput) {
        let names: [String] = input.columns.filter { [.json, .jsonb].contains($0.type) }.map(\.name)
        documents = Set(names.map { Array($0.lowercased().utf8) })
        keepsObjectLines = documents.isEmpty && input.table.primaryKey.isEmpty
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        guard !documents.isEmpty, fields.read(record), let base: UnsafeRawPointer = record.baseAddress else {
            return builder.addObject(record)
        }
        text.removeAll(keepingCapacity: true)
        var copied: Int = 0
        for field in fields.fields where field.value.first == UInt8(ascii: "\"") {
            guard documents.contains(where: { $0.elementsEqual(field.name) { $0 | 0x20 == $1 | 0x20 } }),
                let start: UnsafeRawPointer = field.value.baseAddress,
                record[start - base - 1] != Self.plainMark,
                let document: [UInt8] = JSONB.reading(Array(field.value), { Array($0.text) }),
                JSONB.reading(document, { _ in true }) != nil
            else { continue }
            text += record[copied..<start - base]
            // A pushed message passes through this reader twice, and the second pass must not parse the string again.
            if document.first == UInt8(ascii: "\"") { text.append(Self.plainMark) }
            text += document
            copied = start - base + field.value.count
        }
        text += record[copied...]
        return text.withUnsafeBytes { builder.addObject($0) }
    }
}

/// Decodes messages and their keys to JSON, and hands that to another reader.
final class SchemaReader: FetchingReader {
    private let format: any SchemaFormat
    private let table: TableSchema
    private let registry: SchemaRegistry?
    private let rows: any RecordReader
    /// The index of the key's column among the columns that the connector fills.
    private let keyPlace: Int?
    private let readsKeys: Bool
    /// The decoder for each schema, by the registry's id. The key nil stands for the table's own schema.
    private var decoders: [Int32?: Result<any MessageDecoder, RecordRefusal>] = [:]
    /// The decoders for keys. A schema may serve both keys and values, but the versions of its subject decide the names
    /// of its fields.
    private var keyDecoders: [Int32?: Result<any MessageDecoder, RecordRefusal>] = [:]
    private var last: (id: Int32?, decoder: any MessageDecoder)?
    private var value: [UInt8] = []
    /// The last message's key as JSON. Empty if that names no schema.
    private(set) var key: [UInt8] = []

    private static let decodersMax: Int = 256

    init(_ format: any SchemaFormat, _ input: FormatInput, rows: any RecordReader) {
        (self.format, table, self.rows) = (format, input.table, rows)
        registry = SchemaRegistry(table.options, format.outbound)
        keyPlace = input.given.firstIndex { $0.name == input.table.options["key_column"] }
        readsKeys =
            registry != nil
            && (keyPlace != nil || !input.table.primaryKey.isEmpty || table.options["key_format"] != nil)
            && table.options["key_format"].flatMap(KeyFormat.init) == nil
    }

    /// What the user should know about the messages so far.
    var note: String? {
        let decoder: (any MessageDecoder)? = (last?.decoder as? RenamingDecoder)?.base ?? last?.decoder
        return (decoder as? ProtobufSchema)?.hasMetUnknownFields == true ? ProtobufFormat.unknownFields : nil
    }

    /// Whether ``RecordReader/prepare(for:)`` has nothing to fetch for this message.
    func isReady(for message: UnsafeRawBufferPointer) -> Bool {
        guard registry != nil else { return !decoders.isEmpty }
        guard let id: Int32 = SchemaRegistry.id(of: message), id != last?.id else { return true }
        return if case .success = decoders[id] { true } else { false }
    }

    /// Fetches the schemas that the messages name. A failure here is no fault of a record, so the task tries again.
    func fetch(for messages: RecordSet) async throws(ConnectorError) {
        guard let registry else {
            guard decoders.isEmpty, let schema: SchemaText = try format.ownSchema(table.options) else { return }
            decoders[nil] = .success(try format.decoder(schema, isRegistered: false, for: table))
            return
        }
        var keyIDs: Set<Int32> = []
        var valueIDs: Set<Int32> = []
        var previous: (key: Int32?, value: Int32?) = (nil, nil)
        messages.forEachRecord { key, value in
            let next: (Int32?, Int32?) = (
                readsKeys ? key.flatMap(SchemaRegistry.id) : nil, value.flatMap(SchemaRegistry.id)
            )
            guard next != previous else { return }
            if let id: Int32 = next.0 { keyIDs.insert(id) }
            if let id: Int32 = next.1 { valueIDs.insert(id) }
            previous = next
        }
        if decoders.count + keyDecoders.count > Self.decodersMax { (decoders, keyDecoders, last) = ([:], [:], nil) }
        try await fetch(valueIDs, from: registry, areOfKeys: false, into: &decoders)
        try await fetch(keyIDs, from: registry, areOfKeys: true, into: &keyDecoders)
    }

    private func fetch(
        _ ids: Set<Int32>, from registry: SchemaRegistry, areOfKeys: Bool,
        into decoders: inout [Int32?: Result<any MessageDecoder, RecordRefusal>]
    ) async throws(ConnectorError) {
        var names: FieldNames?
        for id in ids {
            // A schema that was missing may be there by now.
            if case .success = decoders[id] { continue }
            guard let schema: SchemaText = try await registry.schema(id) else {
                decoders[id] = .failure(RecordRefusal("the schema registry has no schema \(id)"))
                continue
            }
            if names == nil, FieldNames.apply(to: table) {
                names = FieldNames(
                    try await history(in: registry, ofKeys: areOfKeys), format, for: table, areOfKeys: areOfKeys)
            }
            do throws(ConnectorError) {
                guard schema.language == format.language else {
                    throw ConnectorError("it is of type \(schema.language.rawValue): set the option format to that")
                }
                var decoder: any MessageDecoder = try format.decoder(schema, isRegistered: true, for: table)
                if let names, let base = decoder as? any VersionedDecoder { decoder = RenamingDecoder(base, names) }
                decoders[id] = .success(decoder)
            } catch {
                decoders[id] = .failure(RecordRefusal("schema \(id) cannot be used: \(error.message)"))
            }
        }
    }

    /// Empty if this user may not read the topic's subject, as when producers register their schemas under other
    /// subjects.
    private func history(in registry: SchemaRegistry, ofKeys: Bool) async throws(ConnectorError) -> [SchemaVersion] {
        do {
            return try await registry.history(
                of: ofKeys ? table.keySubject : table.valueSubject, atMost: FieldNames.versionsMax)
        } catch {
            guard error.status == 403 else { throw error }
            return []
        }
    }

    private func decode(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal) {
        let id: Int32? = registry == nil ? nil : SchemaRegistry.id(of: message)
        if last == nil || last?.id != id {
            guard let decoder: any MessageDecoder = try decoders[id]?.get() else {
                throw RecordRefusal(
                    registry == nil
                        ? "the table has neither the option schema nor schema_registry"
                        : "it does not begin with the prefix of a schema registry")
            }
            last = (id, decoder)
        }
        text.removeAll(keepingCapacity: true)
        do throws(RecordRefusal) {
            try last?.decoder.append(UnsafeRawBufferPointer(rebasing: message.dropFirst(id == nil ? 0 : 5)), to: &text)
        } catch {
            let hint: String =
                id == nil && SchemaRegistry.id(of: message) != nil ? ". If it names a schema, set schema_registry" : ""
            throw RecordRefusal("it does not fit \(id.map { "schema \($0)" } ?? "the schema"): \(error.message)\(hint)")
        }
    }

    /// Sets ``key``. Returns false if the message's key names no schema, such as a plain text.
    private func decode(key raw: UnsafeRawBufferPointer?, _ builder: inout RecordBuilder) throws(RecordRefusal) -> Bool
    {
        guard readsKeys else { return false }
        key.removeAll(keepingCapacity: true)
        guard let raw, let id: Int32 = SchemaRegistry.id(of: raw), case .success(let decoder) = keyDecoders[id]
        else { return false }
        try decoder.append(UnsafeRawBufferPointer(rebasing: raw[5...]), to: &key)
        guard let keyPlace else { return true }
        if key.first == UInt8(ascii: "\""), let text: [UInt8] = JSONB.reading(key, { Array($0.text) }) { key = text }
        builder.given[keyPlace].value = key
        return true
    }

    func read(
        _ record: UnsafeRawBufferPointer, key raw: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        do throws(RecordRefusal) {
            try decode(record, to: &value)
            if value.first != UInt8(ascii: "{") { value = Array(#"{"value":"#.utf8) + value + [UInt8(ascii: "}")] }
            let isDecoded: Bool = try decode(key: raw, &builder)
            return value.withUnsafeBytes { value in
                key.withUnsafeBytes { rows.read(value, key: isDecoded ? $0 : raw, into: &builder) }
            }
        } catch {
            return error.shown(record).withUnsafeBytes { builder.addRefusal($0, because: error.message) }
        }
    }

    func read(onlyKey raw: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
        do throws(RecordRefusal) {
            let isDecoded: Bool = try decode(key: raw, &builder)
            return key.withUnsafeBytes { rows.read(onlyKey: isDecoded ? $0 : raw, into: &builder) }
        } catch {
            return error.shown(raw).withUnsafeBytes { builder.addRefusal($0, because: "its key: \(error.message)") }
        }
    }
}

extension PackedFormat {
    /// The line for a request that is one message. nil if it is a whole file.
    package func line(ofMessage body: [UInt8], mediaType: String?, for table: TableSchema) async throws(ConnectorError)
        -> [UInt8]?
    {
        guard self is any SchemaFormat, !body.starts(with: AvroFile.mark), mediaType?.contains("delimited") != true
        else { return nil }
        return try await RecordSet(fetchingFor: [body], as: self, for: table).bytes.map { $0 == 0x0A ? 0x20 : $0 }
    }
}

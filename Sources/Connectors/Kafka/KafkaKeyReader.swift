internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Decodes the keys of a Kafka source's records, so that they can fill columns. A key's format may differ from the
/// value's: a topic of JSON values may have keys that are plain text, or Java's binary integers.
///
/// A key with a single value fills the column that the option `key_column` names, or else the primary key. If a key is
/// a record, its fields are added to the row, unless the value has them.
///
/// The option `key_format` names the format, and ``KafkaKeySurvey`` detects it if the user gives none. An external
/// table (one that is read from Kafka again for each replay) may lack the option if it was created before formats were
/// detected. Its replays must give the same rows, so there each key's first bytes decide.
struct KafkaKeyReader {
    private let format: KeyFormat?
    /// The column that gets the key, if the key is a single value.
    private let column: ColumnSchema?
    /// Whether a key with one value stays a text, as `key_column` and CSV need it.
    private let staysText: Bool
    private let hasRegistry: Bool
    /// The fields that a row may take from its key.
    private let names: [[UInt8]]
    private var keyFields = JSONFields()
    private var rowFields = JSONFields()
    private var text: [UInt8] = []

    static let formats: [String] = KeyFormat.allCases.map(\.rawValue) + ["avro", "protobuf"]

    /// Checks that the option `key_format` suits the other options and the key.
    ///
    /// - Parameter keyWidth: how many columns the key is for. nil for any.
    static func check(_ options: [String: String], keyWidth: Int?, naming option: String) throws(OptionProblem) {
        guard let name: String = options["key_format"] else { return }
        let format = KeyFormat(rawValue: name)
        if format == nil, options["format"]?.contains(name) != true || options["schema_registry"] == nil {
            throw OptionProblem(
                "key_format '\(name)' needs values of that format, and the option \"schema_registry\"",
                option: "key_format")
        }
        guard keyWidth == 0 || keyWidth != 1 && (format == .text || format == .java) else { return }
        throw OptionProblem(
            "key_format '\(name)' needs a key\(keyWidth == 0 ? "" : " of one column")", hint: "Name it with \(option).",
            option: "key_format")
    }

    init(_ table: TableSchema) {
        let given: ColumnSchema? = table.columns.first { $0.name == table.options[KafkaPart.key.name] }
        let key: [ColumnSchema] = table.primaryKey.map { table.columns[$0] }
        format = table.options["key_format"].flatMap(KeyFormat.init)
        column = format == nil && table.options["key_format"] != nil ? nil : given ?? (key.count == 1 ? key[0] : nil)
        staysText = given != nil || table.format == .csv
        hasRegistry = table.options["schema_registry"] != nil
        let wanted: [String] = (table.options["key_format"] == nil ? key : table.columns).map(\.name).filter {
            $0 != given?.name
        }
        let former: [String] = (table.lineage?.fields.aliases ?? [:]).filter { wanted.contains($0.value) }.map(\.key)
        names =
            table.format == .json && !table.formatName.hasPrefix("debezium")
            ? (wanted + former).map { Array($0.utf8) } : []
    }

    /// Returns the records with converted keys. A key with a single value becomes a text for `key_column`, or else a
    /// record.
    mutating func withReadableKeys(_ records: RecordSet) -> RecordSet {
        guard let column else { return records }
        var isNeeded: Bool = format != nil
        if !isNeeded, KeyFormat.javaNumbers.prefix(3).contains(column.type) {
            records.forEachRecord { key, _ in isNeeded = isNeeded || key.map(isNumber) == true }
        }
        guard isNeeded else { return records }
        var readable = RecordSet()
        var record: [UInt8] = Array("{".utf8)
        Array(column.name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &record) }
        record.append(UInt8(ascii: ":"))
        let head: Int = record.count
        records.forEachRecord { key, value in
            guard let key, read(key, as: column.type) else { return readable.append(key: key, value: value) }
            guard !staysText else { return text.withUnsafeBytes { readable.append(key: $0, value: value) } }
            record.removeSubrange(head...)
            text.withUnsafeBufferPointer {
                column.type == .bytea
                    ? RecordBuilder.appendBytea(UnsafeRawBufferPointer($0), to: &record)
                    : JSONFormat.appendString($0, to: &record)
            }
            record.append(UInt8(ascii: "}"))
            record.withUnsafeBytes { readable.append(key: $0, value: value) }
        }
        return readable
    }

    /// Whether a key can only be Java's integer: it is no text, and names no schema.
    private func isNumber(_ key: UnsafeRawBufferPointer) -> Bool {
        guard key.count == 4 || key.count == 8, key[0] == 0 || key[0] == 0xFF else { return false }
        return !hasRegistry || SchemaRegistry.id(of: key) ?? 0 == 0
    }

    /// Sets ``text``. Returns false if the key stays as it is.
    private mutating func read(_ key: UnsafeRawBufferPointer, as type: DataType) -> Bool {
        text.removeAll(keepingCapacity: true)
        switch format {
        case nil where !isNumber(key): return false
        case .json:
            let document = UnsafeRawBufferPointer(rebasing: key.dropFirst(SchemaRegistry.id(of: key) == nil ? 0 : 5))
            guard document.first != UInt8(ascii: "{"), let value: String = FieldPath.text(of: document) else {
                return false
            }
            text += value.utf8
        case .java where KeyFormat.javaNumbers.contains(type), nil:
            let isFraction: Bool = type == .real || type == .double
            guard key.count == 8 || key.count == 4 || key.count == 2 && !isFraction else {
                // This text is no number, so the record is refused with a message that says what is wrong.
                text += "a key of \(key.count) bytes".utf8
                break
            }
            let number: Int64 = key.dropFirst().reduce(Int64(Int8(bitPattern: key[0]))) { $0 << 8 | Int64($1) }
            guard isFraction else {
                IntegerText.append(number, to: &text)
                break
            }
            withUnsafeBytes(of: number) {
                TextFormat.append(key.count == 8 ? .double : .real, .init(rebasing: $0[..<key.count]), to: &text)
            }
        case .text, .java: text += key
        }
        return true
    }

    var completesRows: Bool { !names.isEmpty }

    /// Adds a key's fields to the row that begins at `start`, unless the row has them. Returns the number of bytes
    /// added.
    mutating func complete(_ bytes: inout [UInt8], from start: Int, with key: UnsafeRawBufferPointer) -> Int {
        func isSame(_ a: some Sequence<UInt8>, _ b: UnsafeRawBufferPointer) -> Bool {
            a.elementsEqual(b) { $0 | 0x20 == $1 | 0x20 }
        }
        guard keyFields.read(RegistryPrefix.json(in: key)) else { return 0 }
        text.removeAll(keepingCapacity: true)
        bytes[start...].withUnsafeBytes { row in
            guard rowFields.read(row) else { return }
            for field in keyFields.fields where names.contains(where: { isSame($0, field.name) }) {
                if rowFields.fields.contains(where: { isSame($0.name, field.name) }) { continue }
                text += (text.isEmpty && rowFields.fields.isEmpty ? "\"" : ",\"").utf8
                text += field.name
                text += "\":".utf8
                text += field.value
            }
        }
        guard !text.isEmpty, let end: Int = bytes.lastIndex(of: UInt8(ascii: "}")) else { return 0 }
        bytes.insert(contentsOf: text, at: end)
        return text.count
    }
}

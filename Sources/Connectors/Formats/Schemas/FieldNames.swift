internal import Actors
internal import Dataflow
internal import Reading

// Keeps a source's columns filled when producers rename fields in an Avro or Protobuf schema. The versions of the
// schema in the registry show which fields are the same, and the decoded messages get the names that the table knows.

/// A field of a message, with what stays the same when a later schema gives the field another name.
struct SchemaField {
    let name: String
    let type: DataType
    /// Protobuf's number. nil in Avro.
    var number: Int?
    /// Avro's former names.
    var aliases: [String] = []
}

/// A decoder whose fields can be recognised in other versions of its schema.
protocol VersionedDecoder: MessageDecoder {
    /// Tells the type of the last message from the other types of its schema.
    var typePath: [Int32] { get }
    /// The fields of that type, in the order of ``MessageDecoder/columns``.
    var fields: [SchemaField] { get }

    /// The fields that the same type has in another version of the schema. Empty if that version lacks the type.
    func fields(in version: any VersionedDecoder) -> [SchemaField]
}

/// Finds the columns that the fields of a schema belong to, by all versions of its subject in the registry.
///
/// A column stands for the field that had the column's name when the source was created, or else at the nearest other
/// time. That field keeps its column under any name: in Protobuf by its number, and in Avro by its aliases.
final class FieldNames {
    /// The versions of the subject, oldest first.
    private let versions: [(number: Int, decoder: any VersionedDecoder)]
    /// The version whose names the columns have. nil if each schema's own names come first.
    private let namingVersion: Int?
    /// For each column and each declined column, its present name and its former names.
    private let wanted: [[String]]

    static let versionOption = ConnectorOption(
        "schema_version", .integer(1...Int64(Int32.max)),
        "The version of the registry's subject whose [names of fields](formats.md#renamed-fields) the columns have.",
        standard: "the newest when the source is created")

    /// The most versions that are considered. Names in older versions are not known.
    static let versionsMax: Int = 200

    init(
        _ history: [SchemaVersion], _ format: any SchemaFormat, for table: TableSchema, areOfKeys: Bool = false
    ) {
        versions = history.reversed().filter { $0.schema.language == format.language }.compactMap { version in
            // A version that cannot be compiled has no messages that could be read.
            let compiled = Result { try format.decoder(version.schema, isRegistered: true, for: table) }
            guard case .success(let decoder as any VersionedDecoder) = compiled else { return nil }
            return (version.number, decoder)
        }
        namingVersion = areOfKeys ? nil : table.options[Self.versionOption.name].flatMap { Int($0) }
        let aliases: [String: String] = table.lineage?.fields.aliases ?? [:]
        wanted =
            table.received.columns.map { column in
                [column.name] + aliases.filter { $0.value == column.name }.keys.sorted()
            } + DeclinedColumns(table).names.map { [$0] }
    }

    /// Whether the table's messages are read with these names. A topic that is read in place must replay to the same
    /// rows, so one that was created without a naming version keeps the names of each message's own schema.
    static func apply(to table: TableSchema) -> Bool {
        table.connector == "kafka" && ["avro", "protobuf"].contains(table.formatName)
            && (!table.isExternal || table.options[versionOption.name] != nil)
    }

    /// For each field of the decoder's last message, the names that it gets in the row. It has several if several
    /// columns stand for it.
    func names(for decoder: any VersionedDecoder) -> [[String]] {
        let own: [SchemaField] = decoder.fields
        let history: [[SchemaField]] = versions.map { decoder.fields(in: $0.decoder) }
        // A schema that the subject lacks counts as its newest.
        let ownIndex: Int =
            history.lastIndex { $0.map(\.name) == own.map(\.name) && $0.map(\.number) == own.map(\.number) }
            ?? history.count
        let all: [[SchemaField]] = ownIndex < history.count ? history : history + [own]
        let identities: [[Int]] = Self.identities(of: all)
        let first: Int = namingVersion.map { naming in versions.lastIndex { $0.number <= naming } ?? 0 } ?? ownIndex
        let searched: [Int] = Array(first..<all.count) + (0..<first).reversed()

        // For each column, the fields that have had its name, the most likely one first.
        let namesakes: [[(version: Int, field: SchemaField, identity: Int)]] = wanted.map { column in
            searched.flatMap { version in
                column.compactMap { Self.index(of: $0, in: all[version]) }.map {
                    (version, all[version][$0], identities[version][$0])
                }
            }
        }
        let claimed = Set(namesakes.compactMap(\.first).filter { $0.version == first }.map(\.identity))
        var names: [[String]] = own.map { _ in [] }
        for fields in namesakes {
            // A column shares the field of another column only if no other field ever had its name.
            let free = fields.filter { $0.version == first || !claimed.contains($0.identity) }
            for (_, field, identity) in free.isEmpty ? fields : free {
                guard let place: Int = identities[ownIndex].firstIndex(of: identity), Self.mayBeSame(own[place], field)
                else { continue }
                names[place].append(field.name)
                break
            }
        }
        let taken = Set(names.joined().map { $0.lowercased() })
        return zip(names, decoder.columns).enumerated().map { place, pair in
            guard pair.0.isEmpty else { return pair.0 }
            // A new field must not fill the column of the field that had its name before.
            let name: String = pair.1.name
            return [taken.contains(name.lowercased()) ? "\(name)_\(own[place].number ?? place + 1)" : name]
        }
    }

    /// The columns that the decoder's last message has under these names.
    func columns(of decoder: any MessageDecoder) -> [ColumnSchema] {
        guard let decoder = decoder as? any VersionedDecoder else { return decoder.columns }
        return zip(decoder.columns, names(for: decoder)).flatMap { column, names in
            names.map { name in
                var named: ColumnSchema = column
                named.name = name
                return named
            }
        }
    }

    private static func index(of name: String, in fields: [SchemaField]) -> Int? {
        fields.firstIndex { $0.name == name } ?? fields.firstIndex { $0.name.lowercased() == name.lowercased() }
    }

    /// Whether two fields with one identity can be the same field. A Protobuf number that comes back with another name
    /// and an unrelated type was reused for another field.
    private static func mayBeSame(_ a: SchemaField, _ b: SchemaField) -> Bool {
        a.number == nil || a.name == b.name || a.type == b.type || a.type.isNumeric && b.type.isNumeric
    }

    /// For each field of each version, a number that the same field has in all versions.
    private static func identities(of versions: [[SchemaField]]) -> [[Int]] {
        var byName: [String: Int] = [:]
        var count: Int = 0
        return versions.map { fields in
            // An alias counts when a field appears under a new name. Later versions only repeat it.
            let renamed: [Int?] = fields.map { field in
                byName[field.name] == nil ? field.aliases.lazy.compactMap { byName[$0] }.first : nil
            }
            let identities: [Int] = zip(fields, renamed).map { field, former in
                if let known: Int = field.number ?? former { return known }
                if let known: Int = byName[field.name], !renamed.contains(known) { return known }
                count += 1
                return count
            }
            for (field, identity) in zip(fields, identities) { byName[field.name] = identity }
            return identities
        }
    }
}

/// Gives the fields of another decoder's messages their ``FieldNames``.
final class RenamingDecoder: MessageDecoder {
    let base: any VersionedDecoder
    private let fieldNames: FieldNames
    /// By ``VersionedDecoder/typePath``, the names of each field as JSON strings. Empty if all fields keep their names.
    private var renamings: [[Int32]: [[[UInt8]]]] = [:]
    private var fields = JSONFields()

    init(_ base: any VersionedDecoder, _ fieldNames: FieldNames) {
        self.base = base
        self.fieldNames = fieldNames
    }

    var columns: [ColumnSchema] { fieldNames.columns(of: base) }

    func append(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal) {
        let start: Int = text.count
        try base.append(message, to: &text)
        let names: [[[UInt8]]] = renaming()
        guard !names.isEmpty else { return }
        var renamed: [UInt8] = []
        text[start...].withUnsafeBytes { row in
            guard fields.read(row), let first: UnsafeRawPointer = row.baseAddress else { return renamed += row }
            var copied: Int = 0
            for (field, own) in zip(fields.fields, names) {
                guard let name: UnsafeRawPointer = field.name.baseAddress,
                    let value: UnsafeRawPointer = field.value.baseAddress
                else { continue }
                renamed += row[copied..<name - first - 1]
                copied = value - first + field.value.count
                // From the colon on, because a blank before a value has a meaning for ``UnpackedReader``.
                let rest: Slice<UnsafeRawBufferPointer> = row[name - first + field.name.count + 1..<copied]
                for (index, new) in own.enumerated() {
                    if index > 0 { renamed.append(UInt8(ascii: ",")) }
                    renamed += new
                    renamed += rest
                }
            }
            renamed += row[copied...]
        }
        text.replaceSubrange(start..., with: renamed)
    }

    private func renaming() -> [[[UInt8]]] {
        if let known: [[[UInt8]]] = renamings[base.typePath] { return known }
        let names: [[String]] = fieldNames.names(for: base)
        let renaming: [[[UInt8]]] =
            names == base.columns.map { [$0.name] } ? [] : names.map { $0.map { Array($0.asJSON.utf8) } }
        renamings[base.typePath] = renaming
        return renaming
    }
}

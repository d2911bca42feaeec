internal import Reading
internal import Dataflow
internal import Lake

/// Maps the current fields of an Iceberg table to the columns of one of its data files, which may have been written
/// under an older schema. A source needs this to read renamed, retyped and added fields. Iceberg's specification calls
/// this column projection.
struct IcebergProjection {
    private typealias Stored = ParquetFooter.Outline.Field

    /// What the wanted columns are called in rows, by their places in the file.
    private(set) var names: [Int: String] = [:]
    /// The values of the fields that the file lacks, unless they are NULL.
    private(set) var constants: [String: JSON] = [:]
    /// The conversions for the fields whose type has changed since the file was written, by the fields' indexes.
    private var conversions: [Int: (JSON) -> JSON] = [:]
    /// The constant values, encoded as members of a row's JSON object.
    private var ending: [UInt8] = []

    /// Finds each wanted field in the file, in the file's partition values, or among the defaults.
    ///
    /// - Parameter fields: fields of the table's schema, by the names that they get in rows.
    ///
    /// - Parameter prefersFile: whether a column without an id takes precedence over the partition's value.
    init(
        _ fields: [String: JSON], in file: IcebergFile, _ footer: ParquetFooter, of table: IcebergTable,
        prefersFile: Bool = false
    ) throws {
        let mapping: JSON = try table.nameMapping
        for (name, field) in fields {
            let found: (place: Int, mapping: JSON)? = Self.find(field, among: footer.outline.fields, mapping)
            let isStored: Bool = found.map { prefersFile || footer.outline.fields[$0.place].id >= 0 } ?? false
            if !isStored, let value: JSON = try Self.partitionValue(of: field, in: file, table) {
                constants[name] = value
            } else if let found {
                names[found.place] = name
                conversions[found.place] = Self.conversion(
                    from: footer.outline.fields[found.place], to: field["type"], found.mapping)
            } else {
                constants[name] = Self.value(field["initial-default"], of: field["type"])
            }
        }
        constants = constants.filter { $0.value != .null }
        if !constants.isEmpty {
            ending = Array(((names.isEmpty ? "" : ",") + JSON.dictionary(constants).sortedText.dropFirst()).utf8)
        }
    }

    /// Calls `body` with the complete, converted row for `line`, which is a JSON object with the columns in ``names``.
    func withRow<Value>(_ line: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws -> Value) throws
        -> Value
    {
        guard !conversions.isEmpty || !ending.isEmpty else { return try body(line) }
        let places: [Int] = conversions.isEmpty ? [] : names.keys.sorted()
        let row: [UInt8] =
            conversions.isEmpty
            ? Array(line)
            : Self.rewriting(line) { number, member in
                let value: [UInt8] = Array(member.value)
                // A value that is not valid jsonb stays as it is, and the source's table refuses it later.
                return conversions[places[number]].flatMap { convert in
                    JSONB.reading(value) { Array(convert(JSON(json: $0)).sortedText.utf8) }
                } ?? value
            }
        return try (ending.isEmpty ? row : row.dropLast() + ending).withUnsafeBytes(body)
    }

    /// Returns the JSON object `row` with each member's value replaced by the result of `value`. A nil result leaves
    /// the member out.
    static func rewriting(_ row: UnsafeRawBufferPointer, _ value: (Int, JSONFields.Field) -> [UInt8]?) -> [UInt8] {
        var members = JSONFields()
        guard members.read(row) else { return Array(row) }
        var bytes: [UInt8] = Array("{".utf8)
        for (number, member) in members.fields.enumerated() {
            guard let new: [UInt8] = value(number, member) else { continue }
            bytes += (bytes.count > 1 ? ",\"" : "\"").utf8
            bytes += member.name
            bytes += "\":".utf8
            bytes += new
        }
        return bytes + "}".utf8
    }

    /// Returns the name of a type within `type` whose values cannot be read, or nil if there is none.
    static func unsupported(in type: JSON) -> String? {
        if let name: String = type.string {
            return name == "unknown" || LakeField.column("", type: name) != nil ? nil : name
        }
        let parts: [JSON] =
            type["fields"].elements.map { $0["type"] } + [type["element"], type["key"], type["value"]]
        return parts.filter { $0 != .null }.compactMap(unsupported).first
    }

    /// Finds the file's column for a field, by its id. Files that were not written for Iceberg have no ids. Then the
    /// table's name mapping decides, or else the field's name.
    private static func find(_ field: JSON, among stored: [Stored], _ mapping: JSON) -> (
        place: Int, mapping: JSON
    )? {
        let entry: JSON = mapping.elements.first { $0["field-id"] == field["id"] } ?? .null
        let names: [JSON] = mapping == .null ? [field["name"]] : entry["names"].elements
        let place: Int? =
            stored.firstIndex { $0.id == field["id"].integer }
            ?? stored.firstIndex { $0.id < 0 && names.contains(.string($0.name)) }
        return place.map { ($0, entry["fields"]) }
    }

    /// Returns the conversion from the stored type to `type`, or nil if the values need none.
    private static func conversion(from stored: Stored, to type: JSON, _ mapping: JSON) -> (
        (JSON) -> JSON
    )? {
        func inner(_ part: String, _ own: Stored?) -> ((JSON) -> JSON)? {
            let entry: JSON = mapping.elements.first { $0["field-id"] == type[part + "-id"] } ?? .null
            return own.flatMap { conversion(from: $0, to: type[part], entry["fields"]) }
        }
        switch type["type"].string ?? type.string {
        case "uuid" where stored.type == "bytea": return uuid
        case "double" where stored.type == "real":
            return { value in Float(value.sortedText).map { .number(Double($0)) } ?? value }
        case "list":
            guard let convert = inner("element", stored.fields.first) else { return nil }
            return { $0 == .null ? $0 : .array($0.elements.map(convert)) }
        case "map":
            guard let convert = inner("value", stored.fields.first?.fields.last) else { return nil }
            return { $0 == .null ? $0 : .dictionary($0.members.mapValues(convert)) }
        case "struct":
            var isSame: Bool = stored.fields.count == type["fields"].elements.count
            var members: [String: ([String: JSON]) -> JSON] = [:]
            for field in type["fields"].elements {
                let found: (place: Int, mapping: JSON)? = find(field, among: stored.fields, mapping)
                let former: String? = found.map { stored.fields[$0.place].name }
                let convert: ((JSON) -> JSON)? = found.flatMap {
                    conversion(from: stored.fields[$0.place], to: field["type"], $0.mapping)
                }
                let standard: JSON = value(field["initial-default"], of: field["type"])
                isSame = isSame && convert == nil && former == field["name"].string
                members[field["name"].string ?? ""] = { row in
                    guard let former else { return standard }
                    let value: JSON = row[former] ?? .null
                    return convert?(value) ?? value
                }
            }
            guard !isSame else { return nil }
            return { row in
                guard row != .null else { return row }
                let values: [String: JSON] = row.members
                return .dictionary(members.mapValues { $0(values) })
            }
        default: return nil
        }
    }

    /// Returns a default value in the spelling that rows use.
    private static func value(_ given: JSON, of type: JSON) -> JSON {
        guard given != .null else { return given }
        switch (type["type"].string ?? type.string)?.prefix(while: \.isLetter) {
        case "binary", "fixed": return .string("\\x" + (given.string ?? "").lowercased())
        case "decimal": return given.string.map { JSON.encoded(Array($0.utf8)) } ?? given
        case "list": return .array(given.elements.map { value($0, of: type["element"]) })
        case "map":
            let keys: [String] = given["keys"].elements.map { value($0, of: type["key"]) }.map {
                $0.string ?? $0.sortedText
            }
            return .dictionary(
                Dictionary(zip(keys, given["values"].elements.map { value($0, of: type["value"]) })) { $1 })
        case "struct":
            let members: [(String, JSON)] = type["fields"].elements.map {
                (
                    $0["name"].string ?? "",
                    value(given.members[$0["id"].sortedText] ?? $0["initial-default"], of: $0["type"])
                )
            }
            return .dictionary(Dictionary(members) { $1 })
        default: return given
        }
    }

    /// Returns the field's value from the file's partition, or nil unless the file is partitioned by the field itself.
    private static func partitionValue(of field: JSON, in file: IcebergFile, _ table: IcebergTable) throws
        -> JSON?
    {
        let spec: [JSON] = table.partitionFields(of: file)
        guard
            let name: String = spec.first(where: { $0["transform"] == "identity" && $0["source-id"] == field["id"] })?[
                "name"
            ].string
        else { return nil }
        let values: [String: JSON] = file.partition.values.withUnsafeBufferPointer {
            $0.isEmpty ? [:] : JSON(json: JSONB($0)).members
        }
        // Avro's names have only letters, digits and underscores.
        let escaped: String = name.unicodeScalars.map {
            $0.properties.isAlphabetic || ("0"..."9").contains($0) || $0 == "_"
                ? String($0) : "_x" + String($0.value, radix: 16, uppercase: true)
        }.joined()
        guard
            let value: JSON = values[name] ?? values[escaped] ?? values["_" + escaped]
                ?? (spec.count == 1 ? values.values.first : nil)
        else {
            throw LakeError(
                .lasting,
                "the manifest of \(file.path) lacks its partition \"\(name)\"; let the table's writer compact it")
        }
        return field["type"] == "uuid" ? uuid(value) : value
    }

    /// Converts a UUID that a writer has stored as plain bytes, as some writers do.
    private static func uuid(_ value: JSON) -> JSON {
        guard let text: String = value.string, text.hasPrefix("\\x") else { return value }
        return .string(
            text.dropFirst(2).enumerated().map { [8, 12, 16, 20].contains($0) ? "-\($1)" : "\($1)" }.joined())
    }
}

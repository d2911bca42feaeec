internal import Dataflow
internal import Lake

/// Converts between the schemas in an Iceberg table's metadata (JSON) and Dataprism's columns. A source needs the
/// columns for a table's fields. A sink needs a schema for its columns, in which existing fields keep their ids,
/// because Iceberg finds the values in older files by these ids.
enum IcebergSchema {
    /// Returns the schema with `fields`, followed by the `foreign` fields, which others have added to the table. A
    /// field that the schema `former` has keeps its comment, defaults, `required`, and its part in the key.
    static func tree(_ fields: [LakeField], id: Int, after former: JSON = .null, besides foreign: [JSON] = [])
        -> JSON
    {
        let all: [JSON] =
            fields.map { field in
                let list: JSON = [
                    "type": "list", "element-id": .int(field.elementID), "element": .string(field.typeName),
                    "element-required": .boolean(false),
                ]
                var own: JSON =
                    former["fields"].elements.first { $0["id"].integer == field.id } ?? [
                        "id": .int(field.id), "required": .boolean(false),
                    ]
                own["name"] = .string(field.name)
                own["type"] = field.elementID == 0 ? .string(field.typeName) : list
                return own
            } + foreign
        var schema: JSON = ["type": "struct", "schema-id": .int(id), "fields": .array(all)]
        if former["identifier-field-ids"].elements.allSatisfy(all.map { $0["id"] }.contains) {
            schema["identifier-field-ids"] = former["identifier-field-ids"]
        }
        return schema
    }

    /// Returns the column for a field. Structs and maps become jsonb.
    static func column(_ field: JSON) -> ColumnSchema {
        let (name, element): (String, String?) = (field["name"].string ?? "", field["type"]["element"].string)
        guard var column: ColumnSchema = LakeField.column(name, type: field["type"].string ?? element ?? "") else {
            return ColumnSchema(name: name, type: .jsonb)
        }
        if element != nil { column.type = .array(of: column.type) }
        return column
    }

    /// The schema with these identifier fields, which alone are required.
    static func keyed(_ schema: JSON, by places: [Int]) -> JSON {
        var new: JSON = schema
        let all: [JSON] = schema["fields"].elements
        for place in all.indices { new["fields"].elements[place]["required"] = .boolean(places.contains(place)) }
        new["identifier-field-ids"] = .array(places.map { all[$0]["id"] })
        return new
    }

    /// Whether both have the same fields, in any order.
    static func isSame(_ first: JSON, _ second: JSON) -> Bool {
        let lists: [[JSON]] = [first, second].map {
            $0["fields"].elements.sorted { $0["id"].sortedText < $1["id"].sortedText }
        }
        return first["identifier-field-ids"].elements == second["identifier-field-ids"].elements
            && lists[0].elementsEqual(lists[1]) { one, other in
                ["id", "doc", "required"].allSatisfy { one[$0] == other[$0] }
                    && one["type"]["element-required"] == other["type"]["element-required"]
                    && column(one) == column(other)
            }
    }

    /// The fields for a sink's columns. Those that the table has keep their numbers, also if they were renamed or
    /// widened.
    ///
    /// - Parameter keepsRows: whether rows stay in the table. Otherwise a column may get any other type.
    /// - Parameter renamed: the former names of columns.
    static func fields(
        for columns: [ColumnSchema], after schema: JSON, lastID: Int, keepsRows: Bool,
        renamed: [String: String] = [:]
    ) throws -> [LakeField] {
        var last: Int = lastID
        return try columns.map { wanted in
            let own: JSON? = [wanted.name, renamed[wanted.name]].compactMap { name in
                schema["fields"].elements.first { $0["name"].string == name }
            }.first
            let type: String? = own.flatMap { $0["type"].string ?? $0["type"]["element"].string }
            var field = LakeField(wanted, id: last + 1, keepsUUIDs: type == "uuid")
            if let own, type?.hasPrefix("fixed") != true, widens(column(own), to: field) {
                (field.id, field.elementID) = (own["id"].integer ?? 0, own["type"]["element-id"].integer ?? 0)
            } else if let own, keepsRows {
                throw LakeError(
                    .lasting,
                    "column \"\(field.name)\" is \(own["type"].sortedText) in the table, and Iceberg cannot make \(field.typeName) of that; ALTER SINK … RESYNC writes the table anew"
                )
            }
            last = max(last, field.id, field.elementID)
            return field
        }
    }

    private static func widens(_ old: ColumnSchema, to new: LakeField) -> Bool {
        let pair: [DataType] = [old.type.element ?? old.type, new.type.element ?? new.type]
        guard (old.type.element == nil) == (new.type.element == nil) else { return false }
        guard pair[0] == pair[1] else { return pair == [.integer, .bigint] || pair == [.real, .double] }
        return old.numeric?.scale == new.digits?.scale && (old.numeric?.precision ?? 0) <= (new.digits?.precision ?? 0)
    }
}

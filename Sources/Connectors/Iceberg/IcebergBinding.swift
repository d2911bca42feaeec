internal import Dataflow

/// Notices when the schema of an Iceberg table changes under the source that reads it.
///
/// The table's writer may add, drop or retype a field, or replace it by another field of the same name. This type
/// remembers which of Iceberg's field ids the source's columns ("our" columns) were read from. ``IcebergSource`` uses
/// it to list such changes, and to learn whether the records that it has copied hold a wrong field's values, so that it
/// must copy the table again. It is saved in the source's position, so this is a stored format.
struct IcebergBinding: Equatable, Codable {
    /// The number of each field, by its name in the last schema that the source has gone on with.
    private var seen: [String: Int] = [:]
    /// The type of the field of each of our columns, when that was first read.
    private var types: [String: String] = [:]
    /// The field that each name in the records stands for.
    private var logged: [String: Int] = [:]

    /// Returns how the table's fields differ from our columns. If a release (a deployed change of the pipeline's SQL)
    /// has accepted that a field was replaced, the column is bound to the new field instead.
    ///
    /// - Parameter ids: the field id of each of our columns.
    mutating func follow(_ fields: [JSON], for schema: TableSchema, _ ids: inout [String: Int]) -> [SchemaChange] {
        var changes: [SchemaChange] = []
        var taken: Set<Int?> = []
        for own in schema.received.columns {
            let namesake: JSON? = fields.first { $0["name"].string?.lowercased() == own.name.lowercased() }
            var known: JSON? = fields.first { $0["id"].integer == ids[own.name] }
            taken.formUnion([namesake, known].map { $0?["id"].integer })
            guard let id: Int = ids[own.name] else { continue }
            var change: SchemaChange?
            if let namesake, let other: Int = namesake["id"].integer, other != id,
                known == nil || !seen.isEmpty && seen[namesake["name"].string ?? ""] != other
            {
                change = SchemaChange(.replaced, Self.column(namesake, as: own), token: "\(own.name) \(other)")
                known = namesake
                // A table without a key cannot be copied again, so it takes the new field at once.
                if schema.primaryKey.isEmpty || schema.use?.accepted.contains(change?.token ?? "") == true {
                    ids[own.name] = other
                    change = nil
                }
            }
            if known == nil { change = SchemaChange(.dropped, own) }
            change?.stopsTable = true
            if let change { changes.append(change) }
            guard let column: ColumnSchema = known.map({ Self.column($0, as: own) }) else { continue }
            if types[own.name] == nil { types[own.name] = column.typeName }
            guard types[own.name] != column.typeName, !own.holdsValues(of: column) else { continue }
            var other = SchemaChange(column.isWider(than: own) ? .widened : .retyped, column)
            other.stopsTable = other.kind == .retyped
            changes.append(other)
        }
        if !changes.contains(where: \.stopsTable) {
            seen = Dictionary(fields.map { ($0["name"].string ?? "", $0["id"].integer ?? 0) }) { $1 }
        }
        let aliases: [String: String] = schema.lineage?.fields.aliases ?? [:]
        let declined = DeclinedColumns(schema)
        let others: [JSON] = fields.filter {
            !taken.contains($0["id"].integer) && aliases[$0["name"].string ?? ""] == nil
                && IcebergProjection.unsupported(in: $0["type"]) == nil && !declined.contains($0["name"].string ?? "")
        }
        return changes
            + (schema.use?.follows == true ? others : []).map { SchemaChange(.added, Self.column($0, as: nil)) }
    }

    /// The id that is noted for a declined column: a field that the user has chosen not to copy, so that the records
    /// lack its values.
    private static let declinedID: Int = -1

    /// Notes the fields with which records are about to be written. Returns whether earlier records have the values of
    /// another field under the name of one of our columns, so that the table must be copied again.
    mutating func log(_ fields: [String: JSON], for schema: TableSchema) -> Bool {
        let numbers: [String: Int] = fields.compactMapValues { $0["id"].integer }
        let isStale: Bool = schema.received.columns.contains {
            logged[$0.name] ?? numbers[$0.name] != numbers[$0.name] || logged[$0.name.lowercased()] == Self.declinedID
        }
        logged = isStale ? numbers : logged.merging(numbers) { first, _ in first }
        for name in DeclinedColumns(schema).names { logged[name.lowercased()] = Self.declinedID }
        return isStale
    }

    private static func column(_ field: JSON, as own: ColumnSchema?) -> ColumnSchema {
        var column: ColumnSchema = IcebergSchema.column(field)
        column.name = own?.name ?? column.name
        column.isNullable = own?.isNullable ?? true
        let text: String = field["initial-default"].string ?? field["initial-default"].sortedText
        if own == nil, field["initial-default"] != .null, column.type != .bytea,
            case .success(let value) = Result(catching: { try TextFormat.parse(text, as: column.type) })
        {
            column.defaultValue = .literal(value, type: column.type)
        }
        return column
    }
}

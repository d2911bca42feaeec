internal import Dataflow

/// Tracks how the fields of an Iceberg table relate to the columns of the source that reads it ("our" columns). With
/// this state the source notices fields that were added, dropped, replaced or retyped, and whether it must copy the
/// table again. This is a stored format.
struct IcebergBinding: Equatable, Codable {
    /// The number of each field, by its name in the last schema that the source has gone on with.
    private var seen: [String: Int] = [:]
    /// The type of the field of each of our columns, when that was first read.
    private var types: [String: String] = [:]
    /// The field that each name in the records stands for.
    private var logged: [String: Int] = [:]

    /// Compares the table's fields with our columns. It takes the changes that a release has accepted.
    ///
    /// - Parameter ids: the field of each of our columns.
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

    /// Stands for the field of a declined column, whose values the records lack.
    private static let declinedID: Int = -1

    /// Call it before records are written with these fields. Returns whether earlier ones have the values of another
    /// field under the name of one of our columns, so that the table must be copied again.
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

internal import Dataflow

// Handles database columns whose values Dataprism stores as text but must not compare as text: enums, network
// addresses, and types that Dataprism lacks. An enum such as (`low`, `high`), for example, sorts by the order of its
// labels. A column's *own type* is the type modifier that says how its values compare. This file gives a source's
// columns that modifier, and reports when it changes in the database.

/// ``RemoteColumn/schema(isKey:)`` says only which values a column has, which decides what fits into a column on either
/// side. These members add the own type, for the sources that take their columns from the database.
extension RemoteColumn {
    /// How its texts compare. nil for a plain text, and for the types that are no texts here.
    var ownType: TypeModifier? { postgresOwnType ?? mysqlOwnType }

    /// Returns the column as a source gets it if the source's statement declares no columns.
    func foundSchema(isKey: Bool = false) -> ColumnSchema {
        var column: ColumnSchema = schema(isKey: isKey)
        column.modifier = ownType ?? modifier
        return column
    }

    /// The type with which a user should declare this column. The source fills in the labels of an enum.
    var typeToDeclare: String {
        guard let ownType else { return schema().typeName }
        let brackets: String = type.element == nil ? "" : "[]"
        guard let upstream: UpstreamType = ownType.upstreamType else {
            return (ownType == .cidr ? "cidr" : "inet") + brackets
        }
        return "\(upstream.kind.rawValue)(\(SQLSpelling.quoted(upstream.name, by: "'")))" + brackets
    }

    /// Returns what ``schema(isKey:)`` returns, except that an address keeps its type if `own` has that type, which
    /// holds all its values.
    func schema(isKey: Bool = false, readInto own: ColumnSchema) -> ColumnSchema {
        ownType == own.modifier && own.modifier?.isAddress == true ? foundSchema(isKey: isKey) : schema(isKey: isKey)
    }
}

extension RemoteTable {
    /// The names of the address columns that an earlier version of Dataprism has described as plain texts in `former`.
    func addressColumns(unknownTo former: RemoteTable) -> [String] {
        columns.filter { column in
            column.ownType?.isAddress == true
                && former.columns.contains { $0.id == column.id && $0.declared == column.declared && $0.ownType == nil }
        }.map(\.name)
    }
}

extension TableBinding {
    /// Adds the changes in how columns compare, such as an enum's new label, to the schema changes in `given`.
    ///
    /// A column that already has a database's own type always follows the database. A plain text column does so only in
    /// a source that has taken its columns from the database under the present rules. In other sources, a user or an
    /// earlier version of Dataprism has chosen text.
    func withOwnTypes(_ given: [SchemaChange], of schema: TableSchema) -> [SchemaChange] {
        let findsOwnTypes: Bool = schema.rules.findsDatabaseTypes
        var changes: [SchemaChange] = given
        for field in fields(of: schema) where field.place < schema.use?.servingCount ?? .max {
            let wanted: TypeModifier? = field.remote.ownType
            let others: [Int] = changes.indices.filter { changes[$0].column.name == field.own.name }
            guard others.isEmpty else {
                guard findsOwnTypes, let wanted, !others.contains(where: { changes[$0].kind == .replaced }) else {
                    continue
                }
                // An address is not wider than any text. Such a column becomes a plain text first.
                for place in others where changes[place].kind == .retyped || !wanted.isAddress {
                    changes[place].column.modifier = wanted
                }
                continue
            }
            let isFoundText: Bool = findsOwnTypes && schema.use?.follows == true && field.own.modifier == nil
            guard field.own.type == field.remote.type, field.own.modifier != wanted,
                field.own.modifier?.upstreamType != nil || isFoundText
            else { continue }
            var column: ColumnSchema = field.own
            column.modifier = wanted
            changes.append(SchemaChange(.relabeled, column))
        }
        return changes
    }
}

internal import Dataflow

/// A user who runs EXPLAIN on a query wants to see whether it reads a whole table. This type writes the note after each
/// `Scan` line that says how the rows are found: " by its key", " using index …", or " in the log" for a table whose
/// rows are read from its stored records.
enum AccessText {
    /// Returns the text that follows the title of each scan. A scan that reads all rows that the workers hold has none.
    static func notes(_ plan: QueryPlan, _ catalog: Catalog) -> [OperatorID: String] {
        var notes: [OperatorID: String] = [:]
        // The time decides which rows are read, but not how.
        for (id, var fragment) in plan.at(clock: 0).split({ _ in true }).fragments {
            guard let relation: Relation = catalog[id] else { continue }
            fragment.indexes = relation.keptIndexes.map(\.keys)
            notes[fragment.nodes[0].id] = note(fragment, relation)
        }
        return notes
    }

    private static func note(_ fragment: QueryFragment, _ relation: Relation) -> String? {
        let findsByKey: Bool =
            relation.schema != nil || !relation.key.contains { relation.columns[$0].type.hasSeveralEncodings }
        let access: RowAccess = RowAccess(fragment, key: findsByKey ? relation.key : [])
        switch access.path {
        case .nothing: return nil
        case .keys: return " by its key"
        case .index(let scan):
            return relation.keptIndexes.first { $0.keys == scan.keys }.map { " using index \($0.name)" }
                ?? (relation.hasShards ? " in the order of its key" : nil)
        case .all: break
        }
        guard let table: TableSchema = relation.schema, !relation.hasShards else { return nil }
        let skips: [String] = TableSchema.metadataColumns.enumerated().compactMap { place, column in
            access.ranges[table.columns.count + place] == nil ? nil : column.name
        }
        let stops: Bool = fragment.top.map { fragment.followsArrival($0.orderBy, in: table) } ?? false
        return " in the log" + (skips.isEmpty ? "" : ", skipping by \(skips.joined(separator: " and "))")
            + (stops ? ", up to the limit" : "")
    }
}

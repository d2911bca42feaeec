package import Dataflow

// When a user changes the definition of a table or view, Dataprism builds a new version of it and switches over. The
// user expects the relation's indexes to survive that, but the new version's columns may have other names or positions.
// This file translates an index from one version's columns to another's.

extension RelationIndex {
    /// Returns this index as it applies to the version `new`, or nil if that version lacks a suitable column.
    package func moved(from old: Relation, to new: Relation) -> RelationIndex? {
        guard !new.isInlined else { return nil }
        var index: RelationIndex = self
        let names: [String: String] = old.columnNames(in: new)
        // The index's expressions and its WHERE name columns, too.
        let expressions = RowExpression(index: definition)
        let lost: Set<String> = expressions.columns.intersection(old.columns.map(\.name)).filter { names[$0] == nil }
        guard new.schema == nil || lost.isSubset(of: new.columns.map(\.name)) else { return nil }
        index.definition = expressions.renamingColumns(names)
        for (place, key) in keys.enumerated() {
            let former: String = old.columns[key.column].name
            let name: String = names[former] ?? former
            guard let column: Int = new.columns.firstIndex(where: { $0.name == name }),
                (new.columns[column].type.element ?? new.columns[column].type) != .json,
                key.words == nil || new.columns[column].type == .text
            else { return nil }
            index.keys[place].column = column
        }
        index.isKept = new.hasShards && !keys.isEmpty
        index.coversKey = !new.key.isEmpty && Set(index.keys.map(\.column)).isSuperset(of: new.key)
        return index
    }
}

package import Dataflow

/// When a column of a table or view is renamed, added, dropped or moved, the stored SQL that reads this relation must
/// be checked and rewritten so that it keeps its meaning. This type describes the change for that purpose: it has the
/// relation as it was, and lists the new columns, each with its former index.
package struct RelationChange {
    struct Column {
        let name: String
        /// The column's index before the change. nil for a column that is added.
        let oldIndex: Int?
    }

    let old: Relation
    let columns: [Column]

    /// The new name of each old column that stays, by its old index.
    var newNames: [Int: String] {
        Dictionary(columns.compactMap { column in column.oldIndex.map { ($0, column.name) } }) { $1 }
    }

    /// The names that stand for a column which they did not stand for before.
    var introducedNames: Set<String> {
        Set(columns.filter { column in column.oldIndex.map { old.columns[$0].name } != column.name }.map(\.name))
    }

    /// Whether all columns keep their names and their order, and none is added.
    var keepsColumns: Bool { columns.map(\.oldIndex) == Array(old.columns.indices) && introducedNames.isEmpty }
}

extension RelationChange {
    /// - Parameter names: the name in `new` of each column of `old` that stays.
    package init(from old: Relation, to new: Relation, names: [String: String]) {
        var oldIndexes: [String: Int] = [:]
        for (index, column) in old.columns.enumerated() {
            if let name: String = names[column.name] { oldIndexes[name] = index }
        }
        self.init(old: old, columns: new.columns.map { Column(name: $0.name, oldIndex: oldIndexes[$0.name]) })
    }
}

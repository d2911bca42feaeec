internal import Dataflow
internal import Reading

extension Relation {
    /// Why a reader of this sink's output may not get the rows back. nil if it will, and for other relations.
    var sinkNotice: String? {
        guard case .sink = kind else { return nil }
        if columns.contains(where: { $0.name == TombstoneMark.name }) {
            return "readers of \"\(name)\" take the column \"\(TombstoneMark.name)\" for the mark of a removed row: "
                + "give it another name in a view"
        }
        guard let column = key.map({ columns[$0] }).first(where: \.isNullable) else { return nil }
        return "the key of \"\(name)\" has the column \"\(column.name)\", which may be NULL, and a table with this "
            + "PRIMARY KEY refuses such rows: use coalesce in the view if that matters"
    }
}

internal import Dataflow

extension Relation {
    /// Why a reader of this sink's output may not get the rows back. nil if it will, and for other relations.
    var sinkNotice: String? {
        guard case .sink = kind else { return nil }
        guard let column = key.map({ columns[$0] }).first(where: \.isNullable) else { return nil }
        return "the key of \"\(name)\" has the column \"\(column.name)\", which may be NULL, so a table that reads "
            + "it needs UNIQUE NULLS NOT DISTINCT in the place of PRIMARY KEY"
    }
}

package import Dataflow

// A sink writes the changes of a table or view to another system. This file words two warnings for the user who creates
// or restarts a sink: that the sink's key may be NULL, which a primary key in the target would refuse, and that old
// rows stay in the target when the sink writes all rows anew, as after RESYNC.

extension Relation {
    /// A warning that the sink's key may be NULL, which a table that reads its output must allow for. nil if the key is
    /// never NULL, and for other relations.
    package var sinkNotice: String? {
        guard case .sink = kind else { return nil }
        guard let column = key.map({ columns[$0] }).first(where: \.isNullable) else { return nil }
        return "the key of \"\(name)\" has the column \"\(column.name)\", which may be NULL, so a table that reads "
            + "it needs UNIQUE NULLS NOT DISTINCT in the place of PRIMARY KEY"
    }
}

extension [CatalogOperation] {
    /// The notice about the rows that stay in the target of a sink that begins anew with these operations. nil if no
    /// sink begins anew.
    var resyncNotice: String? {
        guard case .create(let new)? = last, new.relation.history?.inputs.isEmpty == true else { return nil }
        if case .sink(let sink)? = new.graph.nodes.last?.kind, sink.connector == "iceberg" {
            return "sink \"\(new.relation.name)\" replaces all rows of its table"
        }
        let stays: String =
            new.relation.key.isEmpty ? "Rows that are there already are written again. Removals" : "Removals"
        return "sink \"\(new.relation.name)\" writes all rows anew, and removes nothing from its target. \(stays) "
            + "that were still waiting are not sent. To make the target equal to the sink's input, PAUSE the sink, "
            + "empty the target, then RESYNC and RESUME"
    }
}

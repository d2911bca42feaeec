// Keeps a table's amendments when the table is dropped and created again. An amendment is a user's correction, which
// cancels accepted records or admits refused ones. It names the records by their offsets in the table's topic (its part
// of the log). The topic outlives the table, so the amendment must also hold for the next table that reads it.

extension Deployment {
    /// Gives a new table these amendments.
    package mutating func set(amendments: [Amendment]?) {
        guard var table: TableSchema = relation.schema else { return }
        table.amendments = amendments?.isEmpty == true ? nil : amendments
        relation.set(schema: table)
    }
}

extension CatalogState {
    /// Returns the value that ``leftAmendments`` has once these relations are dropped. The amendments of a virtual
    /// topic are not kept, because its offsets end with its last table.
    func amendments(leftBy ids: Set<RelationID>) -> [String: [Amendment]] {
        var left: [String: [Amendment]] = leftAmendments
        for case let gone? in ids.sorted().map({ self[$0] }) {
            guard let table: TableSchema = gone.schema, let amendments: [Amendment] = table.amendments,
                table.options["storage"] != "virtual",
                relations(with: .topic(table.topic)).allSatisfy({ ids.contains($0.id) || $0.inactive != nil }),
                // An inactive version of the table that is dropped after the active version may lack the last
                // amendment, so it must not overwrite the list that the active version has left.
                gone.inactive == nil || left[table.topic] == nil
            else { continue }
            left[table.topic] = amendments
        }
        return left
    }
}

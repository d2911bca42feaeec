extension Deployment {
    /// Gives a new table these amendments.
    package mutating func set(amendments: [Amendment]?) {
        guard var table: TableSchema = relation.schema else { return }
        table.amendments = amendments?.isEmpty == true ? nil : amendments
        relation.set(schema: table)
    }
}

extension CatalogState {
    /// ``leftAmendments`` once these relations are dropped. The offsets of a virtual topic end with its last table.
    func amendments(leftBy ids: Set<RelationID>) -> [String: [Amendment]] {
        var left: [String: [Amendment]] = leftAmendments
        for case let gone? in ids.sorted().map({ self[$0] }) {
            guard let table: TableSchema = gone.schema, let amendments: [Amendment] = table.amendments,
                table.options["storage"] != "virtual",
                relations(with: .topic(table.topic)).allSatisfy({ ids.contains($0.id) || $0.inactive != nil }),
                // A version that has outlived the one that served may lack its last amendment.
                gone.inactive == nil || left[table.topic] == nil
            else { continue }
            left[table.topic] = amendments
        }
        return left
    }
}

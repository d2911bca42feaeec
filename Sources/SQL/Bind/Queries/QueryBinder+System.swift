internal import Dataflow

/// The relations of ``SystemObjects``.
extension QueryBinder {
    /// nil if no such relation has this name.
    func systemRelation(_ name: NameSyntax) throws(Failure) -> (plan: Plan, columns: [Scope.Column])? {
        // A view is bound again with other search paths, so only a query's own names use it.
        let path: [String] = name.qualifier == nil && mode == .adHoc && viewDepth == 0 ? catalog.searchPath : []
        let found: SystemRelation? =
            catalog.system.relation(name.name, in: name.qualifier)
            ?? path.compactMap { catalog.system.relation(name.name, in: $0) }.first
        guard let relation: SystemRelation = found else { return nil }
        try useSystem("\(relation.schema).\(relation.name)", at: name.location)
        let columns: [Scope.Column] = relation.columns.enumerated().map { index, column in
            Scope.Column(
                name: column.name, type: column.type, isNullable: column.isNullable, isKey: relation.key.contains(index)
            )
        }
        let types: [DataType] = relation.columns.map(\.type)
        // The query of a view that is not materialized is bound only to find errors.
        guard mode == .adHoc else { return (.values([], types: types), columns) }
        let leaf: Plan.Leaf = Plan.Leaf(
            id: relation.id, name: "\(relation.schema).\(relation.name)", node: nil,
            names: relation.columns.map(\.name), types: types, isNullable: relation.columns.map(\.isNullable),
            isAppendOnly: true, key: relation.key, eventTimes: [])
        return (.leaf(leaf), columns)
    }

    /// Notes that the query depends on the moment, and refuses that where rows are kept.
    func useSystem(_ what: String, at location: Int) throws(Failure) {
        guard mode == .adHoc || allowsSystem else {
            throw .unsupported(
                "\(what) in a materialized view or a sink", at: location,
                hint: "Their rows depend only on the log. Use it in a query, or in a view that is not materialized.")
        }
        readsSystem = true
    }
}

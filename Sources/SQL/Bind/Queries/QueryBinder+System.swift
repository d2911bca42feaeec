internal import Dataflow

// Compiles reads of system relations, such as those of `pg_catalog` (see `SystemObjects`). Their rows describe the node
// at this moment and do not come from the log of records. Materialized views and sinks must be reproducible from that
// log, so they are refused such reads. The file also converts result columns of catalog types such as `regclass` from
// numbers to the names that clients expect.

extension QueryBinder {
    /// Binds the system relation with this name. Returns nil if there is none.
    func systemRelation(_ name: NameSyntax) throws(Failure) -> (plan: Plan, columns: [Scope.Column])? {
        // A view is bound again with other search paths, so only a query's own names use it.
        let path: [String] = name.qualifier == nil && mode == .adHoc && viewDepth == 0 ? catalog.searchPath : []
        let found: SystemRelation? =
            catalog.system.relation(name.name, in: name.qualifier)
            ?? path.compactMap { catalog.system.relation(name.name, in: $0) }.first
        guard let relation: SystemRelation = found else { return nil }
        try useSystem("\(relation.schema).\(relation.name)", at: name.location)
        var columns: [Scope.Column] = relation.columns.enumerated().map { index, column in
            Scope.Column(
                name: column.name, type: column.type, isNullable: column.isNullable,
                isKey: relation.key.contains(index),
                label: TypeLabel(column))
        }
        let types: [DataType] = relation.columns.map(\.type)
        columns.append(
            Scope.Column(
                name: "tableoid", type: .bigint, isNullable: false, isHidden: true,
                label: TypeLabel(alias: PostgresType[named: "oid"]), anchor: .catalogue))
        // The query of a view that is not materialized is bound only to find errors.
        guard mode == .adHoc else { return (.values([], types: types + [.bigint]), columns) }
        let leaf: Plan.Leaf = Plan.Leaf(
            id: relation.id, name: "\(relation.schema).\(relation.name)", node: nil,
            names: relation.columns.map(\.name), types: types, isNullable: relation.columns.map(\.isNullable),
            isAppendOnly: true, key: relation.key, eventTimes: [])
        let names: [Expression] = [leaf.name, "regclass"].map { .literal(.text($0), type: .text) }
        let rows: Plan = .leaf(leaf)
        return (.project(rows, rows.columns + [.system(SystemSignature.toOID, names, type: .bigint)]), columns)
    }

    /// A whole query, with the texts of its columns of types such as `regclass`. They are still ordered by their
    /// values.
    func printed(_ query: BoundQuery) throws(Failure) -> BoundQuery {
        guard query.columns.contains(where: \.label.printsOtherwise) else { return query }
        let binder: ExpressionBinder = ExpressionBinder(scope: Scope(), clause: "SELECT", queries: self)
        var result: BoundQuery = query
        var values: [Expression] = query.plan.columns
        for (index, column) in query.columns.enumerated() where column.label.printsOtherwise {
            let value: Bound = Bound(expression: values[index], location: column.location)
            for key in query.orderBy.indices where query.orderBy[key].column == index {
                result.orderBy[key].column = values.count
                values.append(value.expression)
            }
            values[index] = try binder.printed(value, column.label).expression
            result.columns[index].type = values[index].type
        }
        result.plan = .project(query.plan, values)
        return result
    }

    /// Notes that the query reads the node's present state, and refuses that in a materialized view or a sink.
    func useSystem(_ what: String, at location: Int) throws(Failure) {
        guard mode == .adHoc || allowsSystem else {
            throw .unsupported(
                "\(what) in a materialized view or a sink", at: location,
                hint: "Their rows depend only on the log. Use it in a query, or in a view that is not materialized.")
        }
        readsSystem = true
    }
}

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Binds the relation or query that a subscription follows, at its start and again after definitions or rights have
// changed. The client keeps getting the columns that it was first told, even if the relation has gained others.

extension LiveRequest {
    /// The settings under which the query is bound and runs. Only its first rows wait for anything.
    var settingsForRuns: SessionSettings {
        var own: SessionSettings = settings
        own.after = Frontier()
        own.waitFor = nil
        own.waitsForSources = false
        own.deadline = nil
        // The relation's name includes its schema, so the client's search path must not matter.
        if case .relation = subject { own.searchPath = [Namespace.standard] }
        return own
    }
}

extension SQLSession {
    /// Binds the subject of a subscription.
    ///
    /// - Parameter columns: those that the client was told. It does not see columns that were added since.
    /// - Returns: the query, and the subject under its present names.
    func prepare(_ subject: LiveRequest.Subject, columns: [ColumnSchema]?) async throws(SessionError)
        -> (PreparedQuery, LiveRequest.Subject)
    {
        switch subject {
        case .query(let text, let arguments):
            let prepared: PreparedQuery = try await preparedQuery(text, arguments: arguments)
            guard prepared.relations.allSatisfy({ $0.ownerOfDeadLetters == nil }) else {
                throw SessionError(.statement, .featureNotSupported, "SUBSCRIBE to dead letters is not supported")
            }
            guard let own: PreparedQuery = prepared.showing(columns) else {
                throw SessionError(
                    .statement, .featureNotSupported, "the query now has other columns", hint: "Subscribe again.")
            }
            return (own, subject)
        case .relation(let known, let choice):
            let catalog: Catalog = await backend.catalogForQueries()
            // If the relation was replaced by a new version, the subscription follows the version that now serves
            // queries, unless the client has named an inactive version.
            guard let found: Relation = catalog[known.id] ?? catalog[named: known.name],
                var relation: Relation = known.inactive == nil ? catalog[catalog.serving(for: found.id)] : found,
                relation.hasShards
            else { throw SessionError(CoordinationError(.relationUnknown, "\"\(known.name)\" was dropped")) }
            var rows: RowQuery = choice ?? RowQuery(relation: relation.name)
            rows.relation = relation.name
            // A column that was renamed in place keeps its position.
            rows.columns = (relation.id == known.id ? relation.columns.prefix(known.columns.count) : known.columns[...])
                .map(\.name)
            var reshaped = SessionError(
                CoordinationError(.notWritable, "the columns of \"\(known.name)\" have changed"))
            reshaped.hint = LiveQueries.beginAgain
            let shown: [ColumnSchema] = rows.columns.compactMap { name in relation.columns.first { $0.name == name } }
            guard shown.map(\.type) == known.columns.map(\.type) else { throw reshaped }
            let statement: ParsedStatement = try await compile(bytes: rows.condition?.utf8.count) {
                [rows] () throws(SQLError) in
                try rows.statement()
            }
            guard let prepared: PreparedQuery = try await preparedQuery(statement).showing(columns, byPosition: true)
            else { throw reshaped }
            if relation.columns != shown { relation.columns = shown }
            return (prepared, .relation(relation, rows: choice))
        }
    }
}

extension PreparedQuery {
    /// Returns a copy of the query that shows only the `wanted` columns, or nil if the query lacks one of them.
    fileprivate func showing(_ wanted: [ColumnSchema]?, byPosition: Bool = false) -> PreparedQuery? {
        guard let wanted, wanted != columns else { return self }
        var plan: QueryPlan = plan
        let isPrefix: Bool = columns.starts(with: wanted) { $0.type == $1.type && (byPosition || $0.name == $1.name) }
        if !isPrefix {
            let numbers: [Int] = wanted.compactMap { own in
                columns.firstIndex { $0.name == own.name && $0.type == own.type }
            }
            guard numbers.count == wanted.count,
                let last: GraphNode = plan.graph.nodes.first(where: { $0.id == plan.output })
            else { return nil }
            // The former columns follow, because the order may need them.
            let all: [Int] = numbers + last.types.indices
            plan.output = OperatorID((plan.graph.nodes.map(\.id.rawValue).max() ?? 0) + 1)
            plan.graph.nodes.append(
                GraphNode(
                    id: plan.output, kind: .project(all.map { .column($0, type: last.types[$0]) }), inputs: [last.id],
                    types: all.map { last.types[$0] }, owner: last.owner))
            for index in plan.orderBy.indices { plan.orderBy[index].column += numbers.count }
        }
        plan.columns = wanted
        return replacing(plan, relations: relations)
    }
}

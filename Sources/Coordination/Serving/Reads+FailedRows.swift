internal import Actors
internal import Dataflow
internal import Log

// Keeps failed rows from misleading a query. A row that fails in a view, for example by a division by zero, is set
// aside as a "dead letter" and is missing from the result. That can make a count or a `NOT EXISTS` wrong.
//
// `Reads` uses these functions to find out whether a query is affected, so that the client can be told. A view can also
// be "held", which means that it must not be read while such dead letters exist. The functions find out whether that
// was so at the epoch (numbered step of the pipeline) that is read, and make the error that refuses the read.

extension CatalogState {
    /// Returns, for each view whose missing rows could mislead the query's reader, the views in which rows may have
    /// failed, the nearest first. The result is empty for other queries, which then need not read dead letters.
    func sourcesOfMissingRows(in relations: [RelationID], _ query: QueryPlan?, _ read: ViewRead)
        -> [RelationID: [RelationID]]
    {
        let views: [Relation] = relations.compactMap { self[$0] }.filter { $0.kind == .materializedView }
        guard let query, query.isSample != true, !views.isEmpty else { return [:] }
        let effects = MissingRowEffects(of: query)
        var sources: [RelationID: [RelationID]] = [:]
        for view in views {
            let isEmpty: Bool = read.rows[view.id]?.allSatisfy { $0.count == 0 } == true
            guard isEmpty || effects.negated.contains(view.id) || effects.counted.contains(view.id) else { continue }
            sources[view.id] = sourcesOfMissingRows(in: view.id)
        }
        return sources
    }
}

extension Serving {
    /// Returns the kinds of hold that the relation's dead letters trigger at this epoch. The set is empty if there are
    /// no dead letters.
    func holds(setOffBy relation: RelationID) async throws(CoordinationError) -> Set<FailureHold> {
        let answer: FragmentRows = try await group.rows(
            .errors, of: relation, asOf: epoch, through: .kindsOfDeadLetters)
        switch answer {
        case .failure(let error):
            throw CoordinationError(
                .tooLarge, "the dead letters of \"\(relation.label)\" cannot be read: \(error.message)")
        case .success(let rows):
            let kinds: [Datum] = rows.flatMap { part in (0..<part.count).map { part.columns[0].datum(at: $0) } }
            return FailureHold.setOff(by: kinds.count, ofResults: kinds.count { $0 == .boolean(true) })
        }
    }
}

extension QueryFragment {
    /// A fragment over dead letters that yields a row `true` if some have one of the ``FailureHold/resultMessages``,
    /// and a row `false` if there are others. Rows that wait for a recorded function do not count.
    fileprivate static let kindsOfDeadLetters: QueryFragment = {
        func compare(_ column: Int, _ symbol: String, _ text: String) -> Expression {
            .call(
                "\(symbol)(text,text)", [.column(column, type: .text), .literal(.text(text), type: .text)],
                type: .boolean)
        }
        let types: [DataType] = TableSchema.rowErrorColumns.map(\.type)
        let steps: [(kind: OperatorKind, types: [DataType])] = [
            (.scan(relation: ""), types),
            (.filter(compare(0, "<>", RecordedFunction.waiting.text)), types),
            (.project([.or(FailureHold.resultMessages.map { compare(1, "=", $0) })]), [.boolean]),
            (.aggregate(.init(groupBy: [0], calls: [], inputIsAppendOnly: true)), [.boolean]),
        ]
        let nodes: [GraphNode] = steps.enumerated().map { index, step in
            GraphNode(
                id: OperatorID(index + 1), kind: step.kind, inputs: index == 0 ? [] : [OperatorID(index)],
                types: step.types, owner: "")
        }
        let plan = QueryPlan(
            graph: Graph(nodes: nodes), output: OperatorID(nodes.count),
            columns: [ColumnSchema(name: "is_of_result", type: .boolean)])
        guard let fragment: QueryFragment = plan.split({ _ in true }).fragments[""] else {
            preconditionFailure("a shard can filter and group its own rows")
        }
        return fragment
    }()
}

extension ViewHold {
    /// For a hold of dead letters: the error that a read of these relations gets.
    func refusal(of relations: [RelationID], _ catalog: CatalogState) -> CoordinationError {
        CoordinationError(.refused, reason(for: relations.first(where: behind.contains) ?? cause, catalog))
    }
}

extension ViewRead {
    /// Checks a read of an earlier epoch.
    ///
    /// - Throws: `refused` if dead letters held one of the relations at that epoch.
    func refuseIfHeld(_ relations: [RelationID], _ catalog: CatalogState) throws(CoordinationError) {
        guard holdingLetters.values.contains(where: { !$0.isEmpty }) else { return }
        for rule in catalog.failureRules(over: relations) {
            guard let cause: RelationID = rule.cause(holdingLetters) else { continue }
            throw CoordinationError(
                .refused,
                "\"\(catalog.name(of: rule.relation))\" was held back at that time, because \(catalog.name(of: cause))\(RelationID.deadSuffix) had rows that could change its results; choose a time before they failed, or after their correction"
            )
        }
    }
}

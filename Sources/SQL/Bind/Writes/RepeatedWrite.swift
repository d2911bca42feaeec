package import Dataflow

/// Client libraries load data by executing one prepared statement, such as `INSERT INTO t VALUES ($1, $2)`, thousands
/// of times. Running each execution separately is slow. This type is such a statement's plan, rewritten so that each
/// parameter is a column and each execution a row, so one pass handles them all. It exists only for an INSERT, UPDATE
/// or DELETE of at most one row.
///
/// The result equals that of the single statements as long as no two of them touch the same row, which the session that
/// runs them ensures. See docs/decisions/0141-pipelines.md.
package struct RepeatedWrite: Sendable {
    /// A query of filters and projections, over rows that have the arguments behind their own columns.
    package struct Steps: Sendable {
        package enum Step: Sendable {
            case filter(Expression)
            /// The arguments follow these values.
            case project([Expression])
        }

        package let steps: [Step]
        /// How many of the last step's columns the query shows.
        package let width: Int
    }

    package enum Source: Sendable {
        /// INSERT: the values of its row, over the arguments.
        case values([Expression])
        /// UPDATE and DELETE: the primary key of the row, over the arguments. The steps take that row.
        case row(key: [Expression], Steps)
    }

    package let source: Source
    /// The query of ON CONFLICT DO UPDATE.
    package let conflictUpdate: Steps?

    /// nil if the statement is of another kind, or if the order of its runs could matter.
    ///
    /// - Parameter plan: with its parameters.
    package init?(_ plan: WritePlan) {
        guard plan.steps.isEmpty, plan.form == nil, plan.operations.isEmpty, !plan.isUnderPolicies,
            let target: WriteTarget = plan.targets.first, let rewrite: WritePlan.Rewrite = plan.rewrite,
            !target.references.contains(where: { $0.parent.table.id == target.relation.id }),
            plan.returning.map(Self.readsOnlyItsRow) != false
        else { return nil }
        if case .update(let update) = plan.conflict {
            guard let query: WritePlan.Query = update.query, !update.movesKey, !target.schema.primaryKey.isEmpty,
                let steps = Steps(query.plan, over: WritePlan.given)
            else { return nil }
            conflictUpdate = steps
        } else {
            conflictUpdate = nil
        }
        switch plan.verb {
        case .insert:
            guard rewrite.query == nil, rewrite.values.count == 1, !rewrite.values[0].isEmpty else { return nil }
            source = .values(rewrite.values[0].map { $0.readingArguments(from: 0) })
        case .update, .delete:
            // One deletion's cascade may remove the row that forbids another.
            let cascades: Bool = target.referrers.contains {
                ![nil, "restrict"].contains($0.constraint.onDelete?.lowercased())
            }
            guard !rewrite.movesKey, plan.verb == .update || !cascades, let query: WritePlan.Query = rewrite.query,
                let steps = Steps(query.plan, over: target.relation.id),
                let key: [Expression] = Self.key(of: target.schema, in: query.plan)
            else { return nil }
            source = .row(key: key, steps)
        default: return nil
        }
    }

    private static func readsOnlyItsRow(_ query: WritePlan.Query) -> Bool {
        Steps(query.plan, over: WritePlan.given) != nil
            && query.plan.graph.nodes.allSatisfy { !$0.kind.expressions.contains(where: \.readsParameters) }
    }

    /// For each column of the primary key, the value with which a filter of the query compares it.
    private static func key(of table: TableSchema, in query: QueryPlan) -> [Expression]? {
        var origins: [Int?] = Array(table.sourceColumns.indices)
        var found: [Int: Expression] = [:]
        for node in query.graph.nodes {
            if case .project(let values) = node.kind { origins = values.map { $0.columnIndex.flatMap { origins[$0] } } }
            guard case .filter(let condition) = node.kind else { continue }
            for case (let first, let second, false)? in condition.conjuncts.map(JoinSides.equality) {
                for (own, value) in [(first, second), (second, first)]
                where value.columnsUsed.isEmpty && !value.isVolatile {
                    guard let column: Int = own.unwidened.columnIndex.flatMap({ origins[$0] }) else { continue }
                    let type: DataType = own.unwidened.type
                    let cast: Cast? = type == value.type ? nil : FunctionRegistry.cast(from: value.type, to: type)
                    found[column] = cast.map { .call($0.functionKey, [value], type: type) } ?? value
                }
            }
        }
        let key: [Expression] = table.primaryKey.compactMap { found[$0]?.readingArguments(from: 0) }
        return !key.isEmpty && key.count == table.primaryKey.count ? key : nil
    }
}

extension RepeatedWrite.Steps {
    /// nil unless the query only filters and projects the rows of this relation.
    fileprivate init?(_ query: QueryPlan, over relation: RelationID) {
        let nodes: [GraphNode] = query.graph.nodes
        guard nodes.first?.kind == .scan(relation: relation), nodes.last?.id == query.output, query.limit == nil,
            query.offset == 0, query.readsSystem != true
        else { return nil }
        var steps: [Step] = []
        for (input, node) in zip(nodes, nodes.dropFirst()) {
            guard node.inputs == [input.id] else { return nil }
            switch node.kind {
            case .filter(let condition): steps.append(.filter(condition.readingArguments(from: input.types.count)))
            case .project(let values):
                steps.append(.project(values.map { $0.readingArguments(from: input.types.count) }))
            default: return nil
            }
        }
        self.steps = steps
        width = query.columns.count
    }
}

extension Expression {
    /// The expression over rows that have the values of its parameters in the columns from `first` on.
    fileprivate func readingArguments(from first: Int) -> Expression {
        rewriting { part in part.parameterIndex.map { .column(first + $0, type: part.type) } }
    }
}

/// Says when a whole view or sink must be held back because rows have failed. A row that fails, as on a division by
/// zero, is set aside as a *dead letter*. Results that depend on the row, such as a sum, are then wrong, and for some
/// plans nothing tells which results these are. While such dead letters exist, the relation is *held*: queries of the
/// view are refused, and the sink waits.
///
/// This file also finds the rules in the catalog, and works out which ``FailureHold`` a plan needs, that is, which
/// kinds of dead letters hold it. A failure is *untraced* if a plan cannot find the failed row again by repeating an
/// expression.
package struct FailureRule: Sendable {
    package let relation: RelationID
    package let hold: FailureHold
    /// The relations whose dead letters count: the relation itself, and then the materialized views that it reads.
    package let sources: [RelationID]

    /// The first source whose dead letters hold the relation. nil if it is not held.
    package func cause(_ failures: HoldingLetters) -> RelationID? {
        sources.first { failures[$0]?.contains(hold) == true }
    }

    /// Explains why `held` shows no rows, and what to do. `held` is the rule's relation, or a relation that reads it.
    package static func reason(
        for held: RelationID, behind relation: RelationID, cause: RelationID, _ catalog: CatalogState
    ) -> String {
        let other: String =
            catalog[relation]?.kind == .sink
            ? "give the sink a materialized view WITH (partial = true)"
            : "replace \"\(catalog.name(of: relation))\" by a view WITH (partial = true)"
        return
            "\"\(catalog.name(of: held))\" is held back, because rows have failed and nothing tells which results they could change. "
            + "Correct or delete the rows in \(catalog.name(of: cause))\(RelationID.deadSuffix), or \(other), which goes on without them"
    }
}

/// For each relation that has dead letters, the kinds of ``FailureHold`` that these dead letters trigger.
package typealias HoldingLetters = [RelationID: Set<FailureHold>]

extension FailureHold {
    /// The messages with which an aggregate or a window call fails. A dead letter does not name its step, so a value
    /// that overflows in an expression with one of these messages also counts for ``results``.
    package static let resultMessages: [String] = [
        RowFailure.doubleOverflow.message, RowFailure.numericOverflow.message, "interval out of range",
        "argument of ntile must be greater than zero", "argument of nth_value must be greater than zero",
    ]

    /// Returns the holds that a number of dead letters trigger. `ofResults` counts those with one of the
    /// ``resultMessages``.
    package static func setOff(by letters: Int, ofResults: Int) -> Set<FailureHold> {
        letters <= 0 ? [] : ofResults > 0 ? [.all, .results] : [.all]
    }
}

extension CatalogState {
    /// The rules of all views and sinks that have a ``FailureHold``.
    package var failureRules: [FailureRule] { nodes(with: .failureHold).compactMap(failureRule) }

    /// The rules that can hold one of these relations: their own, and those of the views that they read.
    package func failureRules(over ids: [RelationID]) -> [FailureRule] {
        nodes(upTo: Set(ids.compactMap { self[$0]?.node })).compactMap(failureRule)
    }

    private func failureRule(of node: GraphNode) -> FailureRule? {
        guard let hold: FailureHold = node.kind.failureHold else { return nil }
        let views: [RelationID] = materializedViews(upTo: node.id).filter { $0 != node.owner }
        return FailureRule(relation: node.owner, hold: hold, sources: [node.owner] + views)
    }

    /// The materialized views whose rows flow into an operator, the nearest first.
    package func materializedViews(upTo id: OperatorID) -> [RelationID] {
        nodes(upTo: [id]).reversed().compactMap { if case .view(let view) = $0.kind { view.id } else { nil } }
    }

    /// The relations that a rule holds. A sink that exports dead letters goes on, because it shows what must be
    /// corrected.
    package func relations(heldBy rule: FailureRule) -> Set<RelationID> {
        dependents(of: [rule.relation]).filter { id in
            if case .sink(let sink)? = node(self[id]?.node)?.kind { sink.deadLetters == nil } else { true }
        }
    }

    /// Returns the hold that a new reader of a materialized view needs for untraced dead letters of that view, and of
    /// the views that it reads. nil if there can be none.
    ///
    /// A reader finds failed rows by computing the failing expressions once more from the tables. That misses the rows
    /// that an operator fails by itself, and those whose records the retention has deleted.
    package func untracedFailures(of view: Relation) -> FailureHold? {
        guard view.kind == .materializedView else { return nil }
        var cuts: [OperatorID: Set<Relation.TrimPoint>] = [:]
        return nodes(upTo: Set([view.node].compactMap(\.self))).map { node -> FailureHold? in
            var own: Set<Relation.TrimPoint> = Set(node.inputs.flatMap { cuts[$0] ?? [] })
            if let cut: Relation.TrimPoint = self[node.owner]?.lostRows { own.insert(cut) }
            cuts[node.id] = own
            if own.contains(where: { $0.wasSeen(by: node.id) }), node.kind.failsRows { return .all }
            return untracedFailures(in: node)
        }.widest
    }

    /// Returns the hold for the dead letters that an operator can make by itself, outside any expression that a plan
    /// could compute once more. nil if there can be none.
    func untracedFailures(in node: GraphNode) -> FailureHold? {
        let types: [DataType] = self.node(node.inputs.first)?.types ?? []
        switch node.kind {
        case .aggregate(let aggregate): return aggregate.calls.untracedFailures(over: types)
        case .over(let over): return over.untracedFailures(over: types)
        case .process: return .all
        case .recursion(let recursion): return recursion.step.contains(where: \.kind.failsRows) ? .all : nil
        default: return nil
        }
    }
}

extension [AggregateCall] {
    /// Returns the hold for the ways in which a group can fail, other than ``failGroups``. Sums of integers are left
    /// out: they have room for billions of the greatest value.
    package func untracedFailures(over types: [DataType]) -> FailureHold? {
        map { call -> FailureHold? in
            guard let type: DataType = call.argument.map({ types[$0] }) else { return nil }
            switch call.function {
            case .arrayAgg: return type.element == nil ? nil : .all
            case .percentileCont: return type == .interval ? .results : nil
            case .sum, .avg, .stddevPop, .stddevSamp, .varPop, .varSamp:
                return [.smallint, .integer, .bigint].contains(type) ? nil : .results
            default: return call.function.argumentsChecked == 2 && call.function != .regrCount ? .results : nil
            }
        }.widest
    }
}

extension OperatorKind.Over {
    /// How the window calls themselves can fail a row.
    package func untracedFailures(over types: [DataType]) -> FailureHold? {
        calls.map { call -> FailureHold? in
            switch call.function {
            case .ntile, .nthValue: .results
            case .aggregate(let own): [own].failGroups ? .all : [own].untracedFailures(over: types)
            default: nil
            }
        }.widest
    }
}

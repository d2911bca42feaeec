internal import Dataflow

/// When a user changes a view so that the new query applies only to later records, the new operators must continue from
/// the state of the *former* (old) version instead of reading the log again. ``StateMatch`` finds that state, and this
/// part of it handles aggregates.
///
/// For each aggregate of the new version, it finds the former aggregate with the same input and the same groups, pairs
/// their calls, such as `sum(x)`, and notes the steps that convert the former state. If no former aggregate fits, the
/// change is refused.
extension StateMatch {
    /// An aggregate as the query has it, whether one operator computes it or two phases do.
    private struct Grouping {
        /// The operator with the results.
        var node: GraphNode
        var partial: GraphNode?
        /// The specification of the aggregate operator that reads the input.
        var spec: OperatorKind.Aggregate
        var input: Flow

        /// A call in each branch of the input.
        func call(_ index: Int) -> [PlanMerge.Call] { input.map { PlanMerge.Call(spec.calls[index], over: $0.values) } }

        func values(_ columns: [Int]) -> [[Expression]] { input.map { branch in columns.map { branch.values[$0] } } }

        /// Whether no row counts for the call.
        func isEmpty(_ index: Int) -> Bool {
            call(index).allSatisfy { own in
                let checked: Int = min(own.shape.function.argumentsChecked, own.shape.arguments.count)
                return own.filter.isNeverTrue || own.operands.prefix(checked).contains { $0.literalValue == .null }
            }
        }

        /// The calls that share one set of distinct values with this call. Empty if the call has no such set.
        func sharers(of index: Int) -> [Int] {
            func hasSet(_ call: AggregateCall) -> Bool {
                call.isDistinct && call.arguments.count == 1 && ![.min, .max].contains(call.function)
                    && !call.function.isOrdered
            }
            let own: AggregateCall = spec.calls[index]
            return hasSet(own)
                ? spec.calls.indices.filter { hasSet(spec.calls[$0]) && spec.calls[$0].argument == own.argument } : []
        }
    }

    func groups(of node: GraphNode) throws(Failure) -> Flow {
        guard let own: Grouping = try grouping(of: node) else { return [] }
        guard !own.input.isEmpty || own.spec.groupBy.isEmpty else { return [] }
        for candidate in isFormer(node.id) ? [node] : formerNodes {
            guard let former: Grouping = try grouping(of: candidate), hasSameGroups(own, former),
                let sources: [Int?] = sources(of: own, in: former)
            else { continue }
            note(own, from: former, sources)
            let width: Int = own.spec.groupBy.count
            let keys: [Expression] = node.types.prefix(width).enumerated().map { .column($0, type: $1) }
            let results: [Expression] = zip(own.spec.calls, sources).map { call, source in
                var result: Expression = source.map { .column(width + $0, type: call.type) } ?? call.resultOfNoRows
                if source != nil, call.function == .count { result = Marker.count.applied(to: result) }
                let isCast: Bool = own.partial != nil && TwoPhaseAggregation.final(call, argument: 0).isCast
                return isCast ? Marker.total.applied(to: result) : result
            }
            return [Branch(origin: former.node.id, values: keys + results)]
        }
        throw .noStart("one of its aggregates cannot go on from the groups that it has now")
    }

    /// Returns the aggregate that ends at `node`, or nil if the node is no aggregate.
    private func grouping(of node: GraphNode) throws(Failure) -> Grouping? {
        guard case .aggregate(let spec) = node.kind else { return nil }
        let keys: [Int] = Array(spec.groupBy.indices)
        if let exchange: GraphNode = nodes[node.inputs[0]], exchange.kind == .exchange(key: keys),
            let partial: GraphNode = nodes[exchange.inputs[0]], case .aggregate(let first) = partial.kind,
            spec.groupBy == keys,
            first.groupBy.count == keys.count,
            spec.calls
                == first.calls.enumerated().map({ TwoPhaseAggregation.final($1, argument: keys.count + $0).call })
        {
            return Grouping(node: node, partial: partial, spec: first, input: try flow(partial.inputs[0]))
        }
        return Grouping(node: node, partial: nil, spec: spec, input: try flow(node.inputs[0]))
    }

    private func hasSameGroups(_ own: Grouping, _ former: Grouping) -> Bool {
        func expiry(_ side: Grouping) -> Expiry? {
            side.spec.expiry.map {
                Expiry(
                    column: side.spec.groupBy.firstIndex(of: $0.column) ?? -1, offset: $0.offset,
                    sources: formerTables($0.sources))
            }
        }
        /// Returns where the aggregate's input rows are placed. Append-only rows may take any way to the worker of
        /// their group.
        func placements(_ side: Grouping) -> [Branch.Placement] {
            side.partial == nil || side.spec.apart != nil
                ? side.input.map(\.placement) : side.values(side.spec.groupBy).map { .by($0) }
        }
        return own.input.map(\.origin) == former.input.map(\.origin)
            && own.input.map(\.conditions) == former.input.map(\.conditions)
            && own.values(own.spec.groupBy) == former.values(former.spec.groupBy)
            && own.spec.groupBy.count == former.spec.groupBy.count
            && own.spec.apart.map(own.values) == former.spec.apart.map(former.values)
            && placements(own) == placements(former)
            && (own.spec.inputIsAppendOnly == former.spec.inputIsAppendOnly || mayLearnToRetract(former))
            && expiry(own) == expiry(former)
            && own.spec.resultExpiry.map { own.call($0.column) }
                == former.spec.resultExpiry.map { former.call($0.column) }
            && own.spec.resultExpiry?.offset == former.spec.resultExpiry?.offset
    }

    /// Whether an aggregate of rows that are only added can go on as one whose later rows may be taken back.
    private func mayLearnToRetract(_ former: Grouping) -> Bool {
        former.spec.inputIsAppendOnly
            && !former.node.types.prefix(former.spec.groupBy.count).contains(where: \.hasSeveralEncodings)
            && former.spec.calls.indices.allSatisfy {
                former.sharers(of: $0).isEmpty
                    && ![.accumulator, .sketchCells].contains(former.spec.calls[$0].function)
            }
    }

    /// For each call of the new aggregate, the index of the former call with the same state, or nil if no earlier row
    /// counts for the call. The whole result is nil if some call needs state that the former aggregate lacks.
    private func sources(of own: Grouping, in former: Grouping) -> [Int?]? {
        var sources: [Int?] = []
        for index in own.spec.calls.indices {
            let source: Int? =
                own.isEmpty(index) ? nil : former.spec.calls.indices.first { former.call($0) == own.call(index) }
            guard source != nil || own.isEmpty(index) else { return nil }
            sources.append(source)
        }
        guard !isFormer(own.node.id) else { return sources }
        for case (let index, let source?) in sources.enumerated() {
            guard own.sharers(of: index).map({ sources[$0] }) == former.sharers(of: source) else { return nil }
        }
        return sources
    }

    private func note(_ own: Grouping, from former: Grouping, _ sources: [Int?]) {
        let hasSamePhases: Bool = (own.partial == nil) == (former.partial == nil)
        let hasSameInput: Bool = own.spec.inputIsAppendOnly == former.spec.inputIsAppendOnly
        let isSame: Bool = hasSamePhases && hasSameInput && sources == Array(former.spec.calls.indices)
        func step(_ node: GraphNode, isFinal: Bool) -> [StateConversion.Step] {
            let calls: [StateConversion.CallSource] = zip(own.spec.calls, sources).map { call, source in
                // A minimum or maximum over rows that can be retracted keeps all its values, and not only the best one.
                let hasSameState: Bool = hasSamePhases && (hasSameInput || ![.min, .max].contains(call.function))
                return source.map(hasSameState ? StateConversion.CallSource.state : StateConversion.CallSource.result)
                    ?? (isFinal && own.spec.apart != nil && call.function == .count ? .zeros : .empty)
            }
            return [
                .groups(StateConversion.PreviousOperator(node: node, inputTypes: inputTypes(of: node)), calls: calls)
            ]
        }
        note(own.node, from: former.node, isSame: isSame, step(former.node, isFinal: true))
        // Over append-only input, the first phase of a two-phase aggregate begins empty and inherits nothing.
        if own.spec.apart != nil, let partial: GraphNode = own.partial, let earlier: GraphNode = former.partial {
            note(partial, from: earlier, isSame: isSame, step(earlier, isFinal: false))
        }
    }
}

extension AggregateCall {
    fileprivate var resultOfNoRows: Expression {
        switch function {
        case .count, .regrCount: .literal(.bigint(0), type: type)
        case .plugin, .accumulator, .sketchCells:
            .call("result of no rows for \(key ?? function.rawValue)", [], type: type)
        default: .literal(.null, type: type)
        }
    }
}

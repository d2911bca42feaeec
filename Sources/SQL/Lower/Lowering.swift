internal import Dataflow

/// Turns an optimised ``Plan`` into the operators of a dataflow graph. This is the last stage of the compiler.
///
/// One instance lowers the plan of one relation or query, and collects the new operators in ``nodes``. It adds the
/// exchanges that move rows between workers, proves when state can be deleted, and shares equal sub-plans. Each step
/// returns a ``Lowered``, which is an operator together with what is proved about its rows. The instance also collects
/// the line that EXPLAIN shows for each operator.
final class Lowering {
    let mode: QueryBinder.Mode
    /// The relation that the operators belong to.
    let owner: RelationID
    let catalog: Catalog
    private(set) var nodes: [GraphNode] = []
    /// The operator with the final rows.
    private(set) var root: OperatorID?
    /// The line of EXPLAIN for each operator, including shared ones from other deployments.
    private(set) var titles: [OperatorID: String] = [:]
    /// The estimated row counts of an ad-hoc query.
    var estimate: PlanEstimate?
    /// The part of a query's plan that each operator ends.
    private(set) var plans: [OperatorID: Plan] = [:]
    /// What is proved of the rows of a view's operators.
    private(set) var claims: [OperatorID: RowClaims] = [:]
    /// The most levels that a recursion may have, which is an option of the view.
    var recursionLimit: Int = ViewOptions.standardRecursionLimit
    /// The nodes of the step of each recursion, in order. Only EXPLAIN needs them.
    var steps: [OperatorID: [OperatorID]] = [:]
    var nextID: Int
    /// Whether an expression of a view uses the clock in a place where it cannot.
    private(set) var usesClock = false
    /// The reasons why one change may cost the view as much as all its rows do.
    var costs: [String] = []
    /// Why joins that compare event times keep rows for ever.
    private(set) var keepings: [OperatorID: String] = [:]
    /// The joins that find what failed rows could change.
    private(set) var joinsOfFailedRows: Set<OperatorID> = []
    private var known: [KnownNodes.Key: OperatorID] = [:]
    /// How many operations lie between the one that is being lowered and the result.
    private var depth: Int = 0
    private var standIns: [OperatorID: Lowered] = [:]
    /// Whether ``lower(rewritten:)`` is running.
    var isRewriting: Bool = false
    /// The nodes that were deployed before. An equal node that keeps state is shared instead of made again.
    private var deployed = KnownNodes()

    /// The operators of a view come after those of the catalog. With `unshared`, it may read all others (``ImportPlan``).
    init(mode: QueryBinder.Mode, owner: RelationID, catalog: Catalog, unshared: Set<OperatorID>? = nil) {
        self.mode = mode
        self.owner = owner
        self.catalog = catalog
        nextID = mode == .maintained ? catalog.nextOperator : 1
        guard mode == .maintained else { return }
        switch catalog.sharing {
        case .ordinary, .withState:
            deployed = unshared.map { KnownNodes(withState: catalog.nodes, without: $0) } ?? catalog.known
        case .nothing: break
        }
    }

    /// Adds an operator, or finds an equal one.
    func node(_ kind: OperatorKind, _ inputs: [OperatorID], _ types: [DataType], _ title: @autoclosure () -> String)
        -> OperatorID
    {
        if mode == .maintained, kind.expressions.contains(where: \.readsClock) { usesClock = true }
        let key = deployed.key(kind, inputs)
        if let id = known[key] { return id }
        if let equivalent = deployed[key], equivalent.isShareable {
            known[key] = equivalent.id
            titles[equivalent.id] = "\(title()) (shared with \(catalog.name(of: equivalent.owner)))"
            return equivalent.id
        }
        let id = OperatorID(nextID)
        nextID += 1
        known[key] = id
        if let equivalent = deployed[key] { deployed.add(id, like: equivalent) }
        nodes.append(GraphNode(id: id, kind: kind, inputs: inputs, types: types, owner: owner))
        titles[id] = title()
        return id
    }

    subscript(id: OperatorID) -> GraphNode? { nodes.last { $0.id == id } ?? catalog.state.node(id) }

    /// Whether a view adds the operator, and does not share it.
    func isNew(_ id: OperatorID) -> Bool { id.rawValue >= catalog.nextOperator }

    /// Marks a step of a view that is costly by its nature.
    func note(cost: String, of id: OperatorID) {
        guard mode == .maintained else { return }
        if !costs.contains(cost) { costs.append(cost) }
        if titles[id]?.hasSuffix(cost) == false { titles[id]?.append("; costly: \(cost)") }
    }

    func explain(_ id: OperatorID, keepsBecause reason: String) { titles[id]?.append("; for ever, because \(reason)") }

    /// Names a deployed operator of a table or view for EXPLAIN.
    func read(_ node: GraphNode) { titles[node.id] = "Read \(catalog.name(of: node.owner))" }

    /// Removes operators that nothing on the way to `root` reads, because their readers existed already.
    func finish(_ root: OperatorID) {
        self.root = root
        var needed: Set<OperatorID> = [root]
        for node in nodes.reversed() where needed.contains(node.id) { needed.formUnion(node.inputs) }
        nodes.removeAll { !needed.contains($0.id) }
    }

    var hasFullJoin: Bool { known.keys.contains { $0.kind.anyJoin?.kind == .full } }

    func descending<Value>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        try DeepStack.checkWanted()
        depth += 1
        defer { depth -= 1 }
        guard depth <= Limits.planDepthMax else { throw Limits.tooDeep(at: nil) }
        return try body()
    }

    func lower(_ plan: Plan) throws(Failure) -> Lowered {
        let result: Lowered = try descending { () throws(Failure) in try operators(of: plan) }
        if mode == .adHoc { plans[result.id] = plan } else { claims[result.id] = RowClaims(result) }
        return result
    }

    /// The join of two sides that are lowered already.
    func join(_ left: Plan, _ right: Plan, _ join: Plan.Join, over first: Lowered, _ second: Lowered) throws(Failure)
        -> Lowered
    {
        if join.leftKeys.isEmpty, join.failedSide == nil,
            let keyed = ProductRule.keyed(left, right, join, mode, over: (standIn(first), standIn(second)))
        {
            return try lower(ProjectMerge.apply(ColumnPruning.apply(keyed)))
        }
        let joined: Lowered = self.join(
            first, second, join, isOneRow: (left.isAtMostOneRow, right.isAtMostOneRow),
            isConstant: (left.isConstant, right.isConstant),
            isLeftSmaller: join.failedSide.map { $0 == .left } ?? (Cardinality.rows(left) < Cardinality.rows(right)))
        if join.failedSide != nil {
            if joinsOfFailedRows.insert(joined.id).inserted { titles[joined.id]?.append("; for failed rows") }
            return joined
        }
        if let other: Lowered = try cheaper(left, right, join, over: first, second, than: joined) { return other }
        if !isRewriting, mode == .maintained, let reason: String = IntervalJoin.whyRowsStay(join, first, second) {
            keepings[joined.id] = reason
        }
        if !isRewriting, let cost: String = join.cost(left, right, ends: !joined.eventTimes.isEmpty) {
            note(cost: cost, of: joined.id)
        }
        return joined
    }

    private func operators(of plan: Plan) throws(Failure) -> Lowered {
        switch plan {
        case .leaf(let leaf): return try self.leaf(leaf)
        case .values(let rows, let types): return values(rows, types)
        case .filter(let input, let condition): return filter(try lower(input), condition)
        case .project(let input, let expressions): return project(try lower(input), expressions)
        case .cross(_, _, let location):
            throw .unsupported("a join without an equality between its sides", at: location)
        case .join where mode == .maintained && !isRewriting:
            return multiway(try joinTree(plan))
        case .join(let left, let right, let join):
            return try self.join(left, right, join, over: try lower(left), try lower(right))
        case .asOf(let left, let right, let join): return try asOf(try lower(left), try lower(right), join)
        case .repeated(let input): return repeated(try lower(input))
        case .shared(let input, _): return try lower(input)
        case .aggregate(let input, let groupBy, let calls):
            if let sessions = try combinedSessions(input, groupBy, calls) { return sessions }
            if let windows = OverlappingWindows(input) { return try aggregate(over: windows, groupBy, calls) }
            return aggregate(try lower(input), groupBy, calls)
        case .rowNumber(_, _, _, let location): throw .unsupported("row_number() without a bound", at: location)
        case .topN(let input, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            return topN(try lower(input), partitionBy, orderBy, limit, emitsRowNumber)
        case .unionAll(let inputs):
            var lowered: [Lowered] = []
            for input in inputs { lowered.append(try lower(input)) }
            return union(lowered)
        case .analytic(.unionAll(let parts), .recursion(let own)): return try recursion(parts[0], parts[1], own)
        case .analytic(let input, let analytic): return try self.analytic(try lower(input), analytic)
        }
    }

    // MARK: Leaves

    /// A plan that stands for an operator that is already there.
    func standIn(_ lowered: Lowered) -> Plan {
        standIns[lowered.id] = lowered
        return .leaf(
            Plan.Leaf(
                id: "", name: "", node: lowered.id, names: lowered.names, types: lowered.types,
                isNullable: lowered.isNullable,
                isAppendOnly: lowered.isAppendOnly, key: lowered.bestKey ?? [], eventTimes: lowered.eventTimes))
    }

    private func leaf(_ leaf: Plan.Leaf) throws(Failure) -> Lowered {
        if leaf.name.isEmpty, let node = leaf.node, let known = standIns[node] { return known }
        if let copy: ViewCopy = leaf.copy { return try rows(of: copy, for: leaf) }
        let id: OperatorID
        switch mode {
        case .adHoc: id = node(.scan(relation: leaf.id), [], leaf.types, "Scan \(leaf.name)")
        case .maintained where leaf.isRecursive:
            id = node(.scan(relation: leaf.id), [], leaf.types, "Newest rows of \(leaf.name)")
        case .maintained:
            guard let existing = leaf.node else { throw .unsupported("a view over \"\(leaf.name)\"", at: nil) }
            id = existing
            titles[id] = "Read \(leaf.name)"
            if let spec: OperatorKind.Versions = leaf.versions { return versions(leaf, spec, source: id) }
        }
        return Lowered(
            id: id, types: leaf.types, names: leaf.names, isNullable: leaf.isNullable,
            placement: leaf.isPlacedByKey && mode == .maintained ? .keyed([leaf.key]) : .anywhere,
            isAppendOnly: leaf.isAppendOnly,
            eventTimes: leaf.eventTimes, keys: leaf.key.isEmpty ? [] : [leaf.key])
    }

    /// Constant rows come once, on the first worker.
    private func values(_ rows: [[Datum]], _ types: [DataType]) -> Lowered {
        let id = node(.values(rows), [], types, "Values: \(rows.count) row\(rows.count == 1 ? "" : "s")")
        return Lowered(
            id: id, types: types, names: types.indices.map { "column\($0 + 1)" },
            isNullable: types.indices.map { index in rows.contains { $0[index].isNull } }, isAppendOnly: true,
            eventTimes: [], keys: [])
    }

    // MARK: linear operators

    private static let nameBytesMax: Int = 800

    func filter(_ input: Lowered, _ condition: Expression) -> Lowered {
        var result: Lowered = input
        result.sessions = nil
        result.id = node(
            .filter(condition), [input.id], input.types, "Filter: \(ExpressionText.describe(condition, input.names))")
        return result
    }

    /// Projects the input to these values. Returns the input itself if they are just its columns.
    func projected(_ input: Lowered, _ values: [Expression]) -> Lowered {
        values == input.columns ? input : project(input, values)
    }

    func project(_ input: Lowered, _ expressions: [Expression]) -> Lowered {
        let types = expressions.map(\.type)
        let shown = expressions.map { ExpressionText.describe($0, input.names) }
        // A name stands in the texts of all expressions that read its column, so it must not grow with each of them.
        let names: [String] = zip(expressions, shown).map { expression, text in
            Self.windowName(expression)
                ?? (text.utf8.count > Self.nameBytesMax ? text.prefix(Self.nameBytesMax / 4) + "…" : text)
        }
        var places: [Int: Int] = [:]
        for (index, expression) in expressions.enumerated() {
            if let column = expression.columnIndex, places[column] == nil { places[column] = index }
        }
        var (placement, keys, times, bounds) = input.moved { places[$0] }
        for (index, expression) in expressions.enumerated() {
            guard let (proof, isWindow) = EventTimeProof.derive(expression, from: input) else { continue }
            if !times.contains(where: { $0.column == index }) {
                times.append(EventTimeColumn(column: index, offset: proof.offset, sources: proof.sources))
            }
            if isWindow { bounds.insert(index) }
        }
        if mode == .maintained { placement = input.placement == .oneWorker ? .oneWorker : placement }
        let id = node(.project(expressions), [input.id], types, "Project: \(shown.joined(separator: ", "))")
        var result = Lowered(
            id: id, types: types, names: names,
            isNullable: expressions.map { expression in
                if let column = expression.columnIndex { return input.isNullable[column] }
                return expression.literalValue.map(\.isNull) ?? true
            }, placement: placement, isAppendOnly: input.isAppendOnly, eventTimes: times, windowBounds: bounds,
            keys: keys, sessions: input.sessions?.moved { places[$0] })
        if placement == .anywhere, case .keyed(let lists) = input.placement, let list = lists.first {
            result.unplaced = (
                id,
                // `standIns` keeps such results, so a strong reference would be a cycle.
                { [unowned self] in
                    let place = list.map { Expression.column($0, type: input.types[$0]) }
                    return (project(input, expressions + place), Array(types.count..<types.count + list.count))
                }
            )
        }
        return result
    }

    /// The bounds of windows get names that are easier to read than their computation.
    private static func windowName(_ expression: Expression) -> String? {
        guard case .call(let key, _, _) = expression, key.hasPrefix("tumble_") else { return nil }
        return key.hasPrefix("tumble_pane(") ? "pane" : key.hasPrefix("tumble_start(") ? "window_start" : "window_end"
    }

    func union(_ inputs: [Lowered]) -> Lowered {
        var result = inputs[0]
        var lists: [[Int]]? = nil
        var isEverywhereOne = true
        for input in inputs {
            if input.placement != .oneWorker { isEverywhereOne = false }
            guard case .keyed(let own) = input.placement else {
                lists = []
                continue
            }
            lists = lists.map { $0.filter { own.contains($0) } } ?? own
        }
        result.placement = isEverywhereOne ? .oneWorker : (lists ?? []).isEmpty ? .anywhere : .keyed(lists ?? [])
        result.isAppendOnly = inputs.allSatisfy(\.isAppendOnly)
        result.isNullable = result.types.indices.map { index in inputs.contains { $0.isNullable[index] } }
        result.eventTimes = result.eventTimes.compactMap { time in
            var merged = time
            for input in inputs {
                guard let other = input.proof(of: time.column) else { return nil }
                merged.offset = max(merged.offset, other.offset)
                merged.sources = Set(merged.sources + other.sources).sorted()
            }
            return merged
        }
        result.windowBounds = inputs.reduce(result.windowBounds) { $0.intersection($1.windowBounds) }
        result.keys = []
        result.sessions = nil
        result.id = node(.unionAll, inputs.map(\.id), result.types, "Union all")
        return result
    }

    func repeated(_ input: Lowered) -> Lowered {
        let count = input.types.count - 1
        var (placement, _, times, bounds) = input.moved { $0 == count ? nil : $0 }
        if input.placement == .oneWorker { placement = .oneWorker }
        let types = Array(input.types.dropLast())
        return Lowered(
            id: node(.repeated(count: count), [input.id], types, "Repeat \(input.names[count]) times"), types: types,
            names: input.names.dropLast(), isNullable: input.isNullable.dropLast(), placement: placement,
            isAppendOnly: input.isAppendOnly, eventTimes: times, windowBounds: bounds, keys: [])
    }

    // MARK: exchange

    /// Moves rows with equal values in `key` to the same worker. With an empty key, all rows go to one worker.
    ///
    /// With `combine`, rows with frequent keys are combined before they are sent.
    func exchange(_ input: Lowered, _ key: [Int], combine: OperatorKind.Combine? = nil) -> Lowered {
        guard mode == .maintained else { return input }
        var result = input
        let shown = key.map { input.names[$0] }.joined(separator: ", ")
        result.id = node(
            .exchange(key: key, combine: combine), [input.id], input.types,
            (key.isEmpty ? "Exchange to one worker" : "Exchange by (\(shown))")
                + (combine == nil ? "" : ", frequent keys combined"))
        result.placement = key.isEmpty ? .oneWorker : .keyed([key])
        return result
    }

    /// Sends all rows to all workers.
    func broadcast(_ input: Lowered) -> Lowered {
        guard mode == .maintained else { return input }
        var result = input
        result.id = node(.broadcast, [input.id], input.types, "Broadcast to all workers")
        result.placement = .anywhere
        return result
    }

    /// Exchanges the rows, unless they are placed by some of these columns already.
    func placed(_ input: Lowered, by columns: [Int]) -> Lowered {
        input.isPlaced(by: columns) ? input : exchange(input, columns)
    }
}

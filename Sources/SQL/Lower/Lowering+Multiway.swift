internal import Dataflow

/// A materialized view that joins many tables two at a time stores every intermediate result, which can take far more
/// memory than the tables. This part of lowering (turning a plan into dataflow operators) builds a *multiway* join
/// instead, where that pays: it stores only indexes of the inputs. The changes of each input pass through a chain of
/// operators of their own, a *path*, which looks up their partners in the other inputs' indexes. See
/// `docs/decisions/0101-multiway-joins.md`.
extension Lowering {
    func joinTree(_ plan: Plan) throws(Failure) -> JoinTree {
        func below(_ input: Plan) throws(Failure) -> JoinTree {
            try descending { () throws(Failure) in try joinTree(input) }
        }
        switch plan {
        case .join(let left, let right, let join):
            let first: JoinTree = try below(left)
            let second: JoinTree = try below(right)
            guard Self.suitsIndexes(left, right, join, first.plain, second.plain),
                var tree: JoinTree = first.joined(to: second, join)
            else {
                return JoinTree(try self.join(left, right, join, over: multiway(first), multiway(second)))
            }
            tree.plain = try self.join(left, right, join, over: first.plain, second.plain)
            return tree
        case .leaf(let leaf) where leaf.isPlacedByKey && leaf.versions == nil:
            return JoinTree(try lower(plan), table: leaf)
        case .filter(let input, _), .project(let input, _):
            var tree: JoinTree = try below(input)
            // Each path computes these expressions again, so they must be cheap and unable to fail.
            guard tree.inputs.count > 1 || tree.inputs[0].table != nil,
                plan.expressions.allSatisfy({
                    !$0.mayFail
                        && ($0.children.isEmpty || $0.columnsUsed.allSatisfy { tree.outputs[$0].children.isEmpty })
                })
            else { return JoinTree(try lower(plan.with(inputs: [standIn(multiway(tree))]))) }
            let values: [Expression] = plan.expressions.map { $0.substituting(tree.outputs) }
            if case .filter = plan { tree.conditions += values[0].conjuncts } else { tree.outputs = values }
            tree.plain = try lower(plan.with(inputs: [standIn(tree.plain)]))
            return tree
        default: return JoinTree(try lower(plan))
        }
    }

    /// Whether a join can be replaced by look-ups in indexes. Other joins keep less state than an index would, or find
    /// their partners by order.
    private static func suitsIndexes(
        _ left: Plan, _ right: Plan, _ join: Plan.Join, _ first: Lowered, _ second: Lowered
    ) -> Bool {
        let read: (left: Set<Int>, right: Set<Int>) = join.columnsRead(width: first.types.count)
        return [.inner, .left].contains(join.kind) && !join.leftKeys.isEmpty && join.nullSafe.isEmpty
            && join.range == nil
            && ![left, right].contains { $0.isConstant || $0.isAtMostOneRow || $0.readsRecursion }
            && first.expiry(of: Array(read.left)) == nil && second.expiry(of: Array(read.right)) == nil
            && join.condition.map {
                !$0.mayFail && !$0.comparesByOrder
                    && (left.hasFewRows(by: join.leftKeys) || right.hasFewRows(by: join.rightKeys))
            } != false
    }

    /// Whether the multiway form is better than the plain joins. A join of two tables has no intermediate rows, so
    /// their indexes pay only if views share them.
    private func pays(_ tree: JoinTree) -> Bool {
        guard tree.inputs.count > 1, catalog.startOrder?.joinsPlainly != true else { return false }
        // If the plain join runs already, a view's new version keeps that form, so that it can use the existing state.
        if !isNew(tree.plain.id), !catalog.replans || tree.inputs.count == 2 { return false }
        guard tree.inputs.count == 2 else { return true }
        guard let first: RelationID = tree.inputs[0].table, let second: RelationID = tree.inputs[1].table,
            first != second
        else { return false }
        return catalog.entries(with: .reads(first)).contains {
            $0.isQueryable && $0.dependencies.contains(second)
        }
    }

    func multiway(_ tree: JoinTree) -> Lowered {
        guard pays(tree), case let orders = tree.inputs.indices.compactMap(tree.steps),
            orders.count == tree.inputs.count
        else { return tree.plain }
        // The first path does all the work of a first epoch.
        let costs: [Int] = orders.indices.map {
            tree.inputs[$0].parent == nil ? orders[$0].count { !$0.isUnique } : .max
        }
        let origins: [Int] = orders.indices.sorted { costs[$0] < costs[$1] }
        let needed: [Int] = Set(tree.outputs.flatMap(\.columnsUsed)).sorted()
        var values: [Expression] = needed.map(tree.column)
        var place: [Int] = []
        var paths: [Lowered] = []
        for (number, origin) in origins.enumerated() {
            var path = JoinPath(from: origin, orders[origin], giving: values, of: tree, self)
            for step in orders[origin] { path.add(step, seesChanges: !origins[..<number].contains(step.input)) }
            if number == 0 { place = path.place.map { values.place(of: $0) } }
            // A row must be taken back on the worker where it came.
            paths.append(placed(path.rows(values), exactlyBy: place))
        }
        var all: Lowered = paths[0]
        all.id = node(.paths, paths.map(\.id), all.types, "Multiway join: one path for the changes of each input")
        all.placement = .keyed([place])
        all.isAppendOnly = tree.plain.isAppendOnly
        var result: Lowered = project(all, tree.outputs.map { $0.mappingColumns { needed.firstIndex(of: $0) ?? $0 } })
        result.names = tree.plain.names
        result.keys = tree.plain.keys
        result.isNullable = tree.plain.isNullable
        return result
    }

    func placed(_ rows: Lowered, exactlyBy key: [Int]) -> Lowered {
        if case .keyed(let lists) = rows.placement, lists.contains(key) { rows } else { exchange(rows, key) }
    }
}

/// Builds the operators that the changes of one input pass.
private struct JoinPath {
    private let tree: JoinTree
    private let lowering: Lowering
    private var current: Lowered
    /// The value that each column of `current` holds. nil for a column that is of no more use.
    private var values: [Expression?]
    private var conditions: [Expression]
    /// The values that each remaining step reads, followed by those of the result.
    private var uses: [[Expression]]
    private var isFirst: Bool = true
    /// The columns that hold the key of an input whose row may be missing. They hold the key even while the row is
    /// missing.
    private var missingKey: [Expression: Int] = [:]
    /// The values by which the rows are placed on workers after the last step.
    private(set) var place: [Expression] = []

    init(
        from origin: Int, _ steps: [JoinTree.Step], giving results: [Expression], of tree: JoinTree,
        _ lowering: Lowering
    ) {
        self.tree = tree
        self.lowering = lowering
        let input: JoinTree.Input = tree.inputs[origin]
        current = input.rows
        values = input.columns.map(tree.column)
        conditions = tree.conditions
        for equals in tree.classes {
            let own: [Expression] = equals.filter { tree.input(of: $0) == origin || tree.inputs[origin].parent != nil }
            for (index, value) in own.enumerated() {
                guard let other = own[..<index].first(where: { tree.input(of: $0) == tree.input(of: value) }) else {
                    continue
                }
                conditions.append(Self.equal(other, value))
            }
        }
        uses = steps.map { $0.keys.map(\.known) } + [results]
        if let parent = input.parent { addMissingRows(key: parent.map { tree.column($0.column) }) }
        check()
    }

    private static func equal(_ first: Expression, _ second: Expression) -> Expression {
        .call("=(\(first.type.name),\(first.type.name))", [first, second], type: .boolean)
    }

    /// Makes the changes of an outer join's optional input also change the rows with NULLs. An added row takes the
    /// place of the NULLs, and a removed row brings them back.
    private mutating func addMissingRows(key: [Expression]) {
        let kept: [Expression] = live
        let nulls: [Expression] = kept.map { .literal(.null, type: $0.type) }
        current = lowering.union([
            rows(kept + key), lowering.repeated(rows(nulls + key + [.literal(.bigint(-1), type: .bigint)])),
        ])
        // Negative numbers stand for that key.
        missingKey = Dictionary(uniqueKeysWithValues: key.enumerated().map { ($1, -1 - $0) })
        values = kept + key.enumerated().map { .column(-1 - $0, type: $1.type) }
        uses[uses.count - 1] += values.suffix(key.count).compactMap(\.self)
    }

    private var read: Set<Int> { Set((uses.joined() + conditions).flatMap(\.columnsUsed)) }

    /// The columns that the path has and still needs.
    private var live: [Expression] {
        let read: Set<Int> = read
        return values.compactMap(\.self).filter { $0.columnIndex.map(read.contains) == true }
    }

    private func local(_ value: Expression) -> Expression {
        value.rewriting { part in
            part.columnsUsed.isEmpty ? part : values.firstIndex(of: part).map { .column($0, type: part.type) }
        }
    }

    func rows(_ wanted: [Expression]) -> Lowered { lowering.projected(current, wanted.map(local)) }

    private mutating func check() {
        let present = Set(values.compactMap { $0?.columnIndex })
        let ready: [Expression] = conditions.filter { $0.columnsUsed.isSubset(of: present) }
        conditions.removeAll(where: ready.contains)
        if let test: Expression = Plan.conjunction(ready.map(local)) { current = lowering.filter(current, test) }
    }

    mutating func add(_ step: JoinTree.Step, seesChanges: Bool) {
        let input: JoinTree.Input = tree.inputs[step.input]
        var keys: [(known: Expression, own: Expression)] = step.keys.map { key in
            (
                step.isOuter ? key.known : missingKey[key.known].map { .column($0, type: key.known.type) } ?? key.known,
                key.own
            )
        }
        let unique: [Expression]? = input.keys.map { $0.map(tree.column) }.first {
            !$0.isEmpty && Set(keys.map(\.own)).isSuperset(of: $0)
        }
        if let unique, !step.isOuter || unique.count == keys.count {
            let chosen: [Int] = unique.compactMap { column in keys.firstIndex { $0.own == column } }
            conditions += keys.indices.filter { !chosen.contains($0) }.map { Self.equal(keys[$0].known, keys[$0].own) }
            keys = chosen.map { keys[$0] }
        }
        uses.removeFirst()
        let primary: [Expression] = input.tableKey.map { tree.column(input.first + $0) }
        let wanted: [Expression] = input.columns.filter { input.table == nil || read.contains($0) }.map(tree.column)
        if input.table != nil, keys.map(\.own) != primary {
            // This index holds nothing but keys, so all views can share it.
            lookUp(primary, of: step, by: keys, seesChanges)
            keys = wanted.allSatisfy(values.contains) ? [] : primary.map { ($0, $0) }
        }
        if !keys.isEmpty { lookUp(wanted, of: step, by: keys, seesChanges) }
        check()
    }

    private mutating func lookUp(
        _ wanted: [Expression], of step: JoinTree.Step, by keys: [(known: Expression, own: Expression)],
        _ seesChanges: Bool
    ) {
        let input: JoinTree.Input = tree.inputs[step.input]
        var kept: [Expression] = live
        var stored: [Expression] = wanted
        let join = OperatorKind.Join(
            kind: step.isOuter ? .left : .inner, leftKeys: keys.map { kept.place(of: $0.known) },
            rightKeys: keys.map { stored.place(of: $0.own) })
        let left: Lowered = lowering.placed(rows(kept), exactlyBy: join.leftKeys)
        let right: Lowered = lowering.placed(
            lowering.projected(input.rows, stored.map { $0.mappingColumns { $0 - input.first } }),
            exactlyBy: join.rightKeys)
        let isTable: Bool = keys.map(\.own.columnIndex) == input.tableKey.map { input.first + $0 }
        let names: [String] = join.rightKeys.map { right.names[$0] }
        let index: OperatorID = lowering.node(
            .index(key: join.rightKeys), [right.id], right.types,
            "Index by (\(names.joined(separator: ", "))); \(isTable ? "the table has its rows" : "state kept")")
        let on: String = zip(join.leftKeys, names).map { "\(left.names[$0]) = \($1)" }.joined(separator: " AND ")
        let lookup = OperatorKind.Lookup(join, seesChanges: seesChanges, consolidates: exchange(&isFirst, with: false))
        let types: [DataType] = left.types + right.types
        current = Lowered(
            id: lowering.node(
                .lookup(lookup), [left.id, index], types, "\(step.isOuter ? "Left lookup" : "Lookup") on \(on)"),
            types: types, names: left.names + right.names, isNullable: types.map { _ in true },
            placement: .keyed([join.leftKeys] + (step.isOuter ? [] : [join.rightKeys.map { $0 + kept.count }])),
            isAppendOnly: false, eventTimes: [], keys: [])
        values = kept + stored.map { kept.contains($0) ? nil : $0 }
        place = keys.map(\.known)
    }
}

extension [Expression] {
    /// Returns the index of the value, and appends the value first if it is missing.
    mutating func place(of value: Expression) -> Int {
        if let index: Int = firstIndex(of: value) { return index }
        append(value)
        return count - 1
    }
}

extension Expression {
    fileprivate var comparesByOrder: Bool {
        conjuncts.contains {
            if case .call(let key, _, _) = $0 { ["<", "<=", ">", ">="].contains(key.functionName) } else { false }
        }
    }
}

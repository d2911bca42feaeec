internal import Dataflow

/// A view that joins many tables two at a time stores every intermediate result. It needs less state if a change of any
/// input instead looks up its partners in the other inputs, one after the other. To plan that, this type flattens a
/// tree of joins into a list of inputs, equalities and conditions, and finds the order of the look-ups for each input.
/// `Lowering+Multiway.swift` builds the operators from it.
///
/// The expressions here number the columns of all inputs consecutively.
struct JoinTree {
    struct Input {
        var rows: Lowered
        var first: Int = 0
        /// The key of a table, which is then read as it is. Empty for other rows.
        var tableKey: [Int] = []
        var table: RelationID?
        /// Set if a left join may leave the input out. It has the input's unique key, and the values of another input
        /// that equal this key.
        var parent: [(value: Expression, column: Int)]?

        var columns: Range<Int> { first..<first + rows.types.count }
        var keys: [[Int]] { rows.keys.map { $0.map { $0 + first } } }
    }

    /// The same rows, computed by ordinary joins of two sides.
    var plain: Lowered
    var outputs: [Expression]
    private(set) var inputs: [Input]
    /// Values that must all be equal. Each reads one input.
    private(set) var classes: [[Expression]] = []
    /// The other conditions. None of them can fail, so they can be checked anywhere.
    var conditions: [Expression] = []

    /// The limit on the inputs, because the number of operators grows with the square of their number.
    private static let inputsMax: Int = 12

    init(_ rows: Lowered, table: Plan.Leaf? = nil) {
        plain = rows
        outputs = rows.columns
        inputs = [Input(rows: rows, tableKey: table?.key ?? [], table: table?.id)]
    }

    func column(_ number: Int) -> Expression { .column(number, type: inputs.flatMap(\.rows.types)[number]) }

    /// Returns the input that a value reads. nil unless the value reads exactly one input.
    func input(of value: Expression) -> Int? {
        let used: Set<Int> = value.columnsUsed
        return used.isEmpty ? nil : inputs.firstIndex { used.allSatisfy($0.columns.contains) }
    }

    /// Whether the inputs are linked in more than one way.
    var hasCycle: Bool {
        Set(classes.map { Set($0.map(input)) }).reduce(1) { $0 + $1.count - 1 } > inputs.count { $0.parent == nil }
    }

    /// Returns this tree together with the inputs of the join's right side. nil if the join cannot be flattened.
    func joined(to given: JoinTree, _ join: Plan.Join) -> JoinTree? {
        var right: JoinTree = given
        if join.kind == .left {
            guard join.condition == nil, given.plain.keys.contains(where: Set(join.rightKeys).isSuperset) else {
                return nil
            }
            // Conditions and computed values must come before the NULLs of a missing row.
            let isBare: Bool =
                given.inputs.count == 1 && given.conditions.isEmpty
                && given.outputs.allSatisfy { $0.columnIndex != nil }
            if !isBare
                || join.rightKeys.compactMap({ given.outputs[$0].columnIndex }).sorted()
                    != given.inputs[0].tableKey.sorted()
            {
                right = JoinTree(given.plain)
            }
        }
        guard inputs.count + right.inputs.count <= Self.inputsMax else { return nil }
        var tree: JoinTree = appending(right)
        let pairs: [(Expression, Expression)] = zip(join.leftKeys, join.rightKeys).map {
            (outputs[$0], tree.outputs[outputs.count + $1])
        }
        if join.kind == .left {
            guard let parent: Int = input(of: pairs[0].0), Set(pairs.map(\.1)).count == pairs.count,
                pairs.allSatisfy({
                    input(of: $0.0) == parent && NullRejection.isNull($0.0, whereNull: $0.0.columnsUsed)
                })
            else { return nil }
            tree.inputs[inputs.count].parent = pairs.compactMap { value, key in key.columnIndex.map { (value, $0) } }
            return tree
        }
        for (first, second) in pairs {
            guard [first, second].allSatisfy({ tree.input(of: $0).map { tree.inputs[$0].parent == nil } == true })
            else { return nil }
            let old: [Expression] = tree.classes.filter { $0.contains(first) || $0.contains(second) }.flatMap(\.self)
            tree.classes.removeAll { old.contains($0[0]) }
            tree.classes.append(old + [first, second].filter { !old.contains($0) })
        }
        tree.conditions += join.condition?.substituting(tree.outputs).conjuncts ?? []
        return tree
    }

    private func appending(_ other: JoinTree) -> JoinTree {
        let shift: Int = inputs[inputs.count - 1].columns.upperBound
        func moved(_ value: Expression) -> Expression { value.mappingColumns { $0 + shift } }
        var tree: JoinTree = self
        for var input in other.inputs {
            input.first += shift
            input.parent = input.parent?.map { (moved($0.value), $0.column + shift) }
            tree.inputs.append(input)
        }
        tree.outputs += other.outputs.map(moved)
        tree.classes += other.classes.map { $0.map(moved) }
        tree.conditions += other.conditions.map(moved)
        return tree
    }
}

/// The order in which a change of one input looks up the others.
extension JoinTree {
    struct Step {
        let input: Int
        /// Values of the rows so far, and the values of the input that equal them.
        var keys: [(known: Expression, own: Expression)]
        var isOuter: Bool = false
        var isUnique: Bool = false
    }

    /// Returns the look-ups for a change of the input `origin`. nil if they could meet many more rows than the join
    /// gives, which only stored intermediate rows prevent.
    func steps(from origin: Int) -> [Step]? {
        var steps: [Step] = []
        // An input such that each joined row so far contains a different row of it. While there is such an input, the
        // joined rows cannot outnumber that input's rows.
        var identity: Int? = origin
        while steps.count < inputs.count - 1 {
            let placed: [Int] = [origin] + steps.map(\.input)
            let open: [Step] = inputs.indices.filter { !placed.contains($0) }.compactMap { step(to: $0, from: placed) }
            func rank(_ step: Step) -> Int {
                if step.isUnique { return step.isOuter ? 2 : isFiltered(step.input) ? 0 : 1 }
                let known: [Expression] = step.keys.flatMap { key in
                    classes.first { $0.contains(key.known) } ?? [key.known]
                }
                return identity.map { inputs[$0].keys.contains(where: Self.columns(in: known).isSuperset) } == true
                    ? 3 : 4
            }
            guard let next: Step = open.min(by: { rank($0) < rank($1) }) else { return nil }
            if rank(next) == 4,
                hasCycle || inputs.indices.contains(where: { !placed.contains($0) && mayDropRows($0, after: next) })
            {
                return nil
            }
            if !next.isUnique { identity = rank(next) == 3 ? next.input : nil }
            steps.append(next)
        }
        return steps
    }

    private func isFiltered(_ index: Int) -> Bool {
        conditions.contains { $0.columnsUsed.contains(where: inputs[index].columns.contains) }
    }

    /// Whether joining this input may remove rows. An unfiltered table is assumed to have every row that others refer
    /// to.
    private func mayDropRows(_ index: Int, after step: Step) -> Bool {
        isFiltered(index) || index != step.input && inputs[index].table == nil && inputs[index].parent == nil
    }

    private static func columns(in values: [Expression]) -> Set<Int> { Set(values.compactMap(\.unwidened.columnIndex)) }

    private func step(to index: Int, from placed: [Int]) -> Step? {
        var step = Step(input: index, keys: [])
        if let child = placed.compactMap({ inputs[$0].parent }).first(where: { input(of: $0[0].value) == index }) {
            step.keys = child.map { (column($0.column), $0.value) }
        } else if let parent = inputs[index].parent {
            guard input(of: parent[0].value).map(placed.contains) == true else { return nil }
            step.keys = parent.map { ($0.value, column($0.column)) }
            step.isOuter = true
        } else {
            for values in classes {
                guard let known: Expression = values.first(where: { input(of: $0).map(placed.contains) == true }) else {
                    continue
                }
                step.keys += values.filter { input(of: $0) == index }.map { (known, $0) }
            }
        }
        step.keys.sort { $0.own.columnsUsed.min() ?? 0 < $1.own.columnsUsed.min() ?? 0 }
        step.isUnique = inputs[index].keys.contains(where: Self.columns(in: step.keys.map(\.own)).isSuperset)
        return step.keys.isEmpty ? nil : step
    }
}

extension Lowered {
    var columns: [Expression] { types.enumerated().map { .column($0, type: $1) } }
}

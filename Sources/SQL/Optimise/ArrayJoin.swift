internal import Dataflow

/// An optimiser rule for a join on `x = ANY (array)`, `&&`, `@>` or `<@`. It expands the arrays and makes their
/// elements the join's key, so that the join need not compare every pair of rows. See ``ArrayKeys``.
enum ArrayJoin {
    /// The array that a condition compares of one side. It refers to the columns of a pair.
    private struct Operand {
        var array: Expression
        var keys: ArrayKeys
    }

    /// Rewrites a join that has no keys yet. Returns nil if the join has no such condition.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        let width: Int = left.types.count
        let conditions: [Expression] = join.condition?.conjuncts ?? []
        guard join.kind != .full, let place: Int = conditions.firstIndex(where: { operands(of: $0, width) != nil }),
            let (first, second) = operands(of: conditions[place], width),
            // An earlier condition may guard against an error in the arrays.
            place == 0 || !mayFail(first.array) && !mayFail(second.array)
        else { return nil }
        let pairs: Plan = pairs(left, right, conditions, place, first, second)
        guard join.kind != .inner else { return pairs }
        // A left row is there once for each key. So whether it has a partner is asked of the pairs.
        let used: [Int] = (join.condition?.columnsUsed ?? []).filter { $0 < width }.sorted()
        let isPlain: Bool = used.allSatisfy { column in
            !left.types[column].hasSeveralEncodings && (left.types[column].element ?? left.types[column]) != .json
        }
        guard let read: [Int] = left.uniqueKeys.first ?? (isPlain ? used : nil) else { return nil }
        let places: [Int] = Array(read.indices)
        let matched: Plan = .aggregate(.selecting(pairs, read), groupBy: places, calls: [])
        let kind: OperatorKind.Join.Kind = join.kind == .semi ? .semi : .anti
        let rows: Plan = .join(
            left, matched, Plan.Join(kind: kind, leftKeys: read, rightKeys: places, nullSafe: places))
        guard join.kind == .left else { return rows }
        return .unionAll([pairs, .project(rows, left.columns + right.types.map { .literal(.null, type: $0) })])
    }

    private static func mayFail(_ array: Expression) -> Bool {
        guard case .call(let key, let elements, _) = array, key.functionName == "{}" else { return array.mayFail }
        return elements.contains { $0.mayFail || $0.type.element != nil }
    }

    /// Returns the left and the right array that a condition compares, or nil for other conditions.
    private static func operands(of condition: Expression, _ width: Int) -> (Operand, Operand)? {
        guard case .call(let key, var values, _) = condition, values.count == 2, let element = values[1].type.element,
            values.allSatisfy(\.readsRowAlone), !condition.isVolatile, !condition.readsClock
        else { return nil }
        let keys: [ArrayKeys]
        switch key.functionName {
        case "= any" where values[0].type == element:
            guard let maker = FunctionRegistry.candidates(named: "{}", for: [element]).first else { return nil }
            values[0] = .call(maker.key, [values[0]], type: values[1].type)
            keys = [.part, .whole]
        case "&&": keys = [.first, .second]
        case "@>": keys = [.whole, .part]
        case "<@": keys = [.part, .whole]
        default: return nil
        }
        guard values[0].type == values[1].type else { return nil }
        let both: [Operand] = zip(values, keys).map(Operand.init)
        return [(both[0], both[1]), (both[1], both[0])].first { first, second in
            first.array.columnsUsed.max() ?? width < width && second.array.columnsUsed.min() ?? 0 >= width
        }
    }

    private static func pairs(
        _ left: Plan, _ right: Plan, _ conditions: [Expression], _ place: Int, _ first: Operand, _ second: Operand
    ) -> Plan {
        let width: Int = left.types.count
        let own: Plan = expanded(left, first.array, first.keys)
        let other: Plan = expanded(right, second.array.mappingColumns { $0 - width }, second.keys)
        func moved(_ column: Int) -> Int { column < width ? column : column - width + own.types.count }
        var rest: [Expression] = conditions.map { $0.mappingColumns(moved) }
        if case .call(let key, let arrays, _) = rest[place], key.functionName == "&&" {
            // A pair belongs to the first element that both have.
            let end: Int = own.types.count + (first.keys == .first ? 0 : other.types.count)
            rest.append(.not(.call(key, [.column(end - 1, type: arrays[1].type), arrays[1]], type: .boolean)))
        }
        var sides = JoinSides(left: own, right: other)
        for column in 0...1 { sides.add(own.columns[width + column], other.columns[right.types.count + column], true) }
        rest.removeAll { sides.add($0) }
        let all: Plan = sides.joined(own, other, Plan.Join(kind: .inner), where: rest)
        return .selecting(all, (0..<width + right.types.count).map(moved))
    }

    private static func expanded(_ side: Plan, _ array: Expression, _ keys: ArrayKeys) -> Plan {
        let call = OperatorKind.Expand.Call(
            key: "array_keys(\(array.type.name),integer)",
            arguments: [array, .literal(.integer(keys.rawValue), type: .integer)],
            types: [.integer, array.type.element ?? array.type, array.type])
        return .analytic(side, .expand(OperatorKind.Expand(functions: [call])))
    }
}

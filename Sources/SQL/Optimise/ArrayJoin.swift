internal import Dataflow

/// Rule: a join on `x = ANY (array)`, `&&`, `@>` or `<@` gets the arrays' elements as its key.
enum ArrayJoin {
    /// What a condition compares of one side. `keys` is nil for a value that is no array.
    private struct Operand {
        var value: Expression
        var keys: ArrayKeys?
    }

    /// The join has no keys yet. nil if it has no such condition.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        let width: Int = left.types.count
        let conditions: [Expression] = join.condition?.conjuncts ?? []
        guard join.kind != .full, let place: Int = conditions.firstIndex(where: { operands(of: $0, width) != nil }),
            let (first, second) = operands(of: conditions[place], width)
        else { return nil }
        func joined(_ kind: OperatorKind.Join.Kind) -> Plan {
            self.joined(left, right, Plan.Join(kind: kind, location: join.location), conditions, place, first, second)
        }
        guard first.keys != nil, join.kind != .inner else { return joined(join.kind) }
        // A left row is there once for each element. So whether it has a partner is asked of the pairs.
        let read: [Int] = (join.condition?.columnsUsed ?? []).filter { $0 < width }.sorted()
        guard
            read.allSatisfy({
                !left.types[$0].hasSeveralEncodings && (left.types[$0].element ?? left.types[$0]) != .json
            })
        else { return nil }
        let pairs: Plan = joined(.inner)
        let places: [Int] = Array(read.indices)
        let matched: Plan = .aggregate(.selecting(pairs, read), groupBy: places, calls: [])
        let kind: OperatorKind.Join.Kind = join.kind == .semi ? .semi : .anti
        let rows: Plan = .join(
            left, matched, Plan.Join(kind: kind, leftKeys: read, rightKeys: places, nullSafe: places))
        guard join.kind == .left else { return rows }
        return .unionAll([pairs, .project(rows, left.columns + right.types.map { .literal(.null, type: $0) })])
    }

    /// The left and the right one. Both refer to the columns of a pair.
    private static func operands(of condition: Expression, _ width: Int) -> (Operand, Operand)? {
        guard case .call(let key, let values, _) = condition, values.count == 2, let element = values[1].type.element,
            values.allSatisfy(\.readsRowAlone), !condition.isVolatile, !condition.readsClock
        else { return nil }
        let keys: (ArrayKeys?, ArrayKeys?)
        switch key.functionName {
        case "= any" where values[0].type == element: keys = (nil, .elements)
        case "&&" where values[0].type == values[1].type: keys = (.overlaps, .elements)
        case "@>" where values[0].type == values[1].type: keys = (.whole, .part)
        case "<@" where values[0].type == values[1].type: keys = (.part, .whole)
        default: return nil
        }
        let both: [Operand] = [Operand(value: values[0], keys: keys.0), Operand(value: values[1], keys: keys.1)]
        for (first, second) in [(both[0], both[1]), (both[1], both[0])] {
            if let last: Int = first.value.columnsUsed.max(), last < width,
                let next: Int = second.value.columnsUsed.min(),
                next >= width
            {
                return (first, second)
            }
        }
        return nil
    }

    private static func joined(
        _ left: Plan, _ right: Plan, _ join: Plan.Join, _ conditions: [Expression], _ place: Int, _ first: Operand,
        _ second: Operand
    ) -> Plan {
        let width: Int = left.types.count
        var sides = JoinSides(left: left, right: right)
        for condition in conditions[..<place] { sides.note(condition) }
        let pair = sides.columns(first.value, second.value.mappingColumns { $0 - width })
        let (own, ownKey) = expanded(sides.leftPlan(left), pair.left, first.keys)
        let (other, otherKey) = expanded(sides.rightPlan(right), pair.right, second.keys)
        let shift: Int = own.types.count
        func moved(_ column: Int) -> Int { column < width ? column : column - width + shift }
        let columns: [Expression] = Plan.cross(own, other, location: -1).columns
        var rest: [Expression] = conditions.map { $0.mappingColumns(moved) }
        let hasPart: Bool = first.keys == .part || second.keys == .part
        if case .call(let key, _, _) = conditions[place], key.functionName == "&&" {
            // A pair belongs to the first element that both have.
            let compared: [Int] =
                first.keys == .overlaps ? [ownKey + 1, shift + pair.right] : [shift + otherKey + 1, pair.left]
            rest[place] = .not(.call(key, compared.map { columns[$0] }, type: .boolean))
        } else if !hasPart {
            rest.remove(at: place)
        }
        var keyed = JoinSides(left: own, right: other)
        keyed.add(own.columns[ownKey], other.columns[otherKey], hasPart)
        let all: Plan = keyed.joined(own, other, join, where: rest.filter { !keyed.add($0) })
        return .selecting(all, (0..<width + (join.kind.isWide ? right.types.count : 0)).map(moved))
    }

    /// A side with a row for each key, and the column of that key.
    private static func expanded(_ side: Plan, _ column: Int, _ keys: ArrayKeys?) -> (plan: Plan, key: Int) {
        guard let keys, let element: DataType = side.types[column].element else { return (side, column) }
        let array: Expression = side.columns[column]
        let call = OperatorKind.Expand.Call(
            key: "array_keys(\(array.type.name),integer)",
            arguments: [array, .literal(.integer(keys.rawValue), type: .integer)], types: [element, array.type])
        return (.analytic(side, .expand(OperatorKind.Expand(functions: [call]))), side.types.count)
    }
}

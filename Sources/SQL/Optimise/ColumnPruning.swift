internal import Dataflow

/// An optimiser rule that drops the columns which no later step of a plan reads. Joins, aggregates and other operators
/// then store, and send between workers, only the columns that the query needs.
///
/// A top-n keeps all columns of its input if they break its ties.
enum ColumnPruning {
    static func apply(_ plan: Plan) -> Plan {
        let all = Array(plan.types.indices)
        return narrowed(plan, all)
    }

    /// The plan with exactly these columns, in this order.
    private static func narrowed(_ plan: Plan, _ wanted: [Int]) -> Plan {
        let (pruned, place) = prune(plan, Set(wanted))
        return .selecting(pruned, wanted.map { place[$0] ?? $0 })
    }

    /// Returns a plan with at least the needed columns, and a map from each column's old index to its new one.
    private static func prune(_ plan: Plan, _ needed: Set<Int>) -> (plan: Plan, place: [Int: Int]) {
        switch plan {
        case .leaf, .values, .cross: return (plan, identity(plan))
        case .shared(let input, _):
            // All readers of a shared plan must get the same columns, so that it stays one plan.
            return (.shared(narrowed(input, Array(input.types.indices))), identity(plan))
        case .filter(let input, let condition):
            let (pruned, place) = prune(input, needed.union(condition.columnsUsed))
            return (.filter(pruned, condition.mappingColumns { place[$0] ?? $0 }), place)
        case .project(let input, let expressions):
            let kept = expressions.indices.filter { needed.contains($0) || expressions[$0].hasEffect }
            let (pruned, place) = prune(input, kept.reduce(into: []) { $0.formUnion(expressions[$1].columnsUsed) })
            return (.project(pruned, kept.map { expressions[$0].mappingColumns { place[$0] ?? $0 } }), places(kept))
        case .join(let left, let right, let join): return self.join(left, right, join, needed)
        case .asOf(let left, let right, let join): return asOf(left, right, join, needed)
        case .repeated(let input):
            // The rows may get smaller, but their number stays.
            let kept = needed.sorted()
            return (.repeated(narrowed(input, kept + [input.types.count - 1])), places(kept))
        case .aggregate(let input, let groupBy, let calls): return aggregate(input, groupBy, calls, needed)
        case .rowNumber(let input, let partitionBy, let orderBy, let location):
            let (kept, inner, place) = numbered(input, partitionBy, orderBy, needed)
            return (
                .rowNumber(
                    kept, partitionBy: partitionBy.map { inner[$0] ?? $0 },
                    orderBy: orderBy.map { $0.mappingColumn { inner[$0] ?? $0 } }, location: location), place
            )
        case .topN(let input, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            let (kept, inner, place) = numbered(input, partitionBy, orderBy, needed)
            return (
                .topN(
                    kept, partitionBy: partitionBy.map { inner[$0] ?? $0 },
                    orderBy: orderBy.map { $0.mappingColumn { inner[$0] ?? $0 } }, limit: limit,
                    emitsRowNumber: emitsRowNumber), place
            )
        case .unionAll(let inputs):
            let kept = needed.sorted()
            return (.unionAll(inputs.map { narrowed($0, kept) }), places(kept))
        case .analytic(let input, let analytic): return self.analytic(input, analytic, needed)
        }
    }

    /// The input of an operator that numbers its rows, and where the columns of the input and of the result are.
    private static func numbered(_ input: Plan, _ partitionBy: [Int], _ orderBy: [SortKey], _ needed: Set<Int>)
        -> (input: Plan, inner: [Int: Int], place: [Int: Int])
    {
        let count = input.types.count
        let read = Set(partitionBy + orderBy.map(\.column))
        let isTotal = input.uniqueKeys.contains { read.isSuperset(of: $0) }
        let kept = isTotal ? needed.filter { $0 < count }.union(read).sorted() : Array(0..<count)
        let inner = places(kept)
        var place = inner
        place[count] = kept.count
        return (narrowed(input, kept), inner, place)
    }

    private static func join(_ left: Plan, _ right: Plan, _ join: Plan.Join, _ needed: Set<Int>)
        -> (plan: Plan, place: [Int: Int])
    {
        let width = left.types.count
        let read = join.columnsRead(width: width)
        let leftKept = read.left.union(needed.filter { $0 < width }).sorted()
        let rightKept = read.right.union(needed.filter { $0 >= width }.map { $0 - width }).sorted()
        let leftPlace = places(leftKept)
        let rightPlace = places(rightKept)
        var place = leftPlace
        for (column, index) in rightPlace { place[column + width] = index + leftKept.count }
        let kept = join.mappingColumns(
            width: width, to: leftKept.count, left: { leftPlace[$0] ?? $0 }, right: { rightPlace[$0] ?? $0 })
        return (.join(narrowed(left, leftKept), narrowed(right, rightKept), kept), place)
    }

    private static func asOf(_ left: Plan, _ right: Plan, _ join: OperatorKind.AsOf, _ needed: Set<Int>)
        -> (plan: Plan, place: [Int: Int])
    {
        let width: Int = left.types.count
        let leftKept: [Int] = join.leftRead.union(needed.filter { $0 < width }).sorted()
        let rightKept: [Int] = join.rightRead.union(needed.filter { $0 >= width }.map { $0 - width }).sorted()
        let (leftPlace, rightPlace): ([Int: Int], [Int: Int]) = (places(leftKept), places(rightKept))
        let kept: OperatorKind.AsOf = join.mappingColumns(
            left: { leftPlace[$0] ?? $0 }, right: { rightPlace[$0] ?? $0 })
        return (
            .asOf(narrowed(left, leftKept), narrowed(right, rightKept), kept),
            places(leftKept + rightKept.map { $0 + width })
        )
    }

    private static func analytic(_ input: Plan, _ analytic: Analytic, _ needed: Set<Int>)
        -> (plan: Plan, place: [Int: Int])
    {
        let count = input.types.count
        let own = analytic.narrowed(needed, inputCount: count)
        let kept = own.inputsNeeded(needed, inputCount: count)?.sorted() ?? Array(0..<count)
        var place = places(kept)
        let inner = place
        for result in 0..<(own.types(input.types).count - count) { place[count + result] = kept.count + result }
        return (.analytic(narrowed(input, kept), own.mappingColumns { inner[$0] ?? $0 }), place)
    }

    /// All group columns stay, because they define the groups. Unused calls are removed.
    private static func aggregate(
        _ input: Plan, _ groupBy: [Int], _ calls: [AggregateCall], _ needed: Set<Int>
    ) -> (plan: Plan, place: [Int: Int]) {
        var kept = calls.indices.filter { needed.contains(groupBy.count + $0) }
        // Without any call, the operator would be DISTINCT, which has no rows without group columns.
        if kept.isEmpty, groupBy.isEmpty, !calls.isEmpty { kept = [0] }
        var wanted = Set(groupBy)
        for call in kept { wanted.formUnion(calls[call].columnsRead) }
        let columns = wanted.sorted()
        let inner = places(columns)
        let narrowCalls = kept.map { calls[$0].mappingColumns { inner[$0] ?? $0 } }
        var place: [Int: Int] = [:]
        for index in groupBy.indices { place[index] = index }
        for (index, call) in kept.enumerated() { place[groupBy.count + call] = groupBy.count + index }
        return (
            .aggregate(narrowed(input, columns), groupBy: groupBy.map { inner[$0] ?? $0 }, calls: narrowCalls), place
        )
    }

    private static func identity(_ plan: Plan) -> [Int: Int] { places(Array(plan.types.indices)) }

    private static func places(_ kept: [Int]) -> [Int: Int] {
        Dictionary(uniqueKeysWithValues: kept.enumerated().map { ($0.element, $0.offset) })
    }
}

internal import Dataflow

/// Chooses the order in which three or more relations are joined, because a bad order makes huge intermediate results.
/// It estimates their sizes from statistics or, without statistics, from keys and filters (``Cardinality``, below).
/// ``JoinKeys`` calls it.
///
/// The method is greedy. It begins with the pair that has the smallest estimated join, and then always adds the
/// relation that adds the fewest rows. On a tie, a query takes the first relation in the text, and a view the first by
/// name. Two relations keep their order.
enum JoinOrder {
    /// The order of the joins, as indices into `plans`. `columns` gives the numbers of their columns in `conditions`.
    static func ordered(_ plans: [Plan], _ columns: [Range<Int>], _ conditions: [Expression]) -> [Int] {
        var all = Array(plans.indices)
        guard plans.count > 2 else { return all }
        let planning: Planning? = Planning.current
        if planning?.mode == .maintained, case let names = plans.map(\.relationNames) {
            all.sort { names[$0] < names[$1] }
        }
        return planning?.order(of: plans) { ordered(all, by: $0, columns, conditions) }
            ?? ordered(all, plans, columns, conditions)
    }

    /// Chooses the order by the statistics. Each of the first 32 relations is tried as the start.
    private static func ordered(
        _ all: [Int], by estimates: [Estimate], _ columns: [Range<Int>], _ conditions: [Expression]
    ) -> [Int] {
        func side(_ value: Expression) -> (part: Int, value: Expression)? {
            all.first { value.columnsUsed.allSatisfy(columns[$0].contains) }.map { part in
                (part, value.mappingColumns { $0 - columns[part].lowerBound })
            }
        }
        // How many rows of the first index a row of the second finds.
        var keys: [Int: [Int: [(other: RowStatistics.Values?, own: Expression)]]] = [:]
        for case let equality? in conditions.map(JoinSides.equality) {
            guard let first = side(equality.first), let second = side(equality.second) else { continue }
            for (own, other) in [(first, second), (second, first)] {
                keys[own.part, default: [:]][other.part, default: []].append(
                    (estimates[other.part].values(of: other.value), own.value))
            }
        }
        let partners: [[Int: Double]] = estimates.indices.map { keys[$0]?.mapValues(estimates[$0].partners) ?? [:] }
        let orders: [(order: [Int], cost: Double)] = all.prefix(32).map { first in
            var order: [Int] = [first]
            var rows: Double = estimates[first].rows
            var cost: Double = 0
            var factors: [Double] = partners.map { $0[first] ?? .infinity }
            while let next: Int = all.filter({ !order.contains($0) }).min(by: { factors[$0] < factors[$1] }) {
                if order.count > 1 { cost += rows }
                rows = min(max(rows * min(factors[next], estimates[next].rows), 1), 1e30)
                order.append(next)
                for part in all { factors[part] = min(factors[part], partners[part][next] ?? .infinity) }
            }
            return (order, cost)
        }
        // A small gain may be chance, and is no reason for another plan.
        let least: Double = orders.map(\.cost).min() ?? 0
        return orders.first { $0.cost <= 1.2 * least }?.order ?? all
    }

    private static func ordered(_ all: [Int], _ plans: [Plan], _ columns: [Range<Int>], _ conditions: [Expression])
        -> [Int]
    {
        let rows = plans.map { Cardinality.rows($0) }
        /// Returns the factor by which a relation multiplies the rows of the relations that are already placed, or nil
        /// if nothing connects it to them.
        func factor(_ next: Int, _ placed: [Int]) -> Double? {
            var keys: [Int] = []
            var partners: Set<Int> = []
            for condition in conditions {
                guard let (first, second, _) = JoinSides.equality(condition) else { continue }
                for (own, other) in [(first, second), (second, first)] {
                    let used = other.columnsUsed
                    guard let column = own.columnIndex, columns[next].contains(column), !used.isEmpty,
                        used.allSatisfy({ column in placed.contains { columns[$0].contains(column) } })
                    else { continue }
                    keys.append(column - columns[next].lowerBound)
                    if let partner: Int = other.columnIndex { partners.insert(partner) }
                }
            }
            if keys.isEmpty { return plans[next].isAtMostOneRow ? 1 : nil }
            let isUnique = plans[next].uniqueKeys.contains { Set($0).isSubset(of: keys) }
            // A unique key matches at most one row, and fewer after filters.
            if isUnique { return rows[next] / Cardinality.base(plans[next]) }
            // A row that others refer to has a few of them. Without a key on either side, all pairs may match.
            let refersToKey: Bool = placed.contains { place in
                plans[place].uniqueKeys.contains { $0.allSatisfy { partners.contains($0 + columns[place].lowerBound) } }
            }
            let few: Double = max(1, rows[next] / Cardinality.keysOf(plans[next]))
            return refersToKey ? few : few * Cardinality.base(plans[next])
        }
        var best: (order: [Int], rows: Double)?
        for first in all {
            for second in all where second != first {
                guard let factor = factor(second, [first]) else { continue }
                let size = rows[first] * factor
                if size < (best?.rows ?? .infinity) { best = ([first, second], size) }
            }
        }
        guard var (order, _) = best else { return all }
        while order.count < plans.count {
            var next: (place: Int, factor: Double)?
            for place in all where !order.contains(place) {
                guard let factor = factor(place, order) else { continue }
                if factor < (next?.factor ?? .infinity) { next = (place, factor) }
            }
            guard let place = next?.place ?? all.first(where: { !order.contains($0) }) else { break }
            order.append(place)
        }
        return order
    }
}

/// Guesses the number of a plan's rows without statistics. The guesses serve to compare plans with each other.
enum Cardinality {
    /// The number of rows of a relation about which nothing is known.
    private static let unknown = 1_000_000.0

    static func rows(_ plan: Plan) -> Double {
        switch plan {
        case .leaf: unknown
        case .values(let rows, _): Double(max(rows.count, 1))
        case .filter(let input, let condition):
            max(1, rows(input) * condition.conjuncts.reduce(1) { $0 * selectivity($1) })
        case .project(let input, _), .shared(let input, _), .repeated(let input), .rowNumber(let input, _, _, _):
            rows(input)
        case .asOf(let left, _, _): rows(left)
        case .cross(let left, let right, _): rows(left) * rows(right)
        case .join(let left, let right, let join):
            join.kind == .semi || join.kind == .anti ? rows(left) / 2 : max(rows(left), rows(right))
        case .aggregate(let input, let groupBy, _): groupBy.isEmpty ? 1 : max(1, rows(input) / 10)
        case .topN(let input, let partitionBy, _, let limit, _):
            partitionBy.isEmpty ? min(Double(limit), rows(input)) : max(1, rows(input) / 10)
        case .unionAll(let inputs): inputs.reduce(0) { $0 + rows($1) }
        case .analytic(let input, let analytic): rows(input) * analytic.rowsPerRow
        }
    }

    /// The number of rows before conditions.
    static func base(_ plan: Plan) -> Double {
        switch plan {
        case .filter(let input, _), .project(let input, _), .shared(let input, _): base(input)
        default: rows(plan)
        }
    }

    /// The number of different values in a column that is not a key.
    static func keysOf(_ plan: Plan) -> Double { max(1, base(plan) / 10) }

    static func selectivity(_ condition: Expression) -> Double {
        switch condition {
        case .call(let key, _, _):
            switch key.functionName {
            case "=": 0.02
            case "<>": 0.9
            case "<", "<=", ">", ">=": 0.4
            case "~~": 0.1
            default: 0.5
            }
        case .or(let operands): min(0.9, operands.reduce(0) { $0 + selectivity($1) })
        case .and(let operands): operands.reduce(1) { $0 * selectivity($1) }
        case .not(let operand): max(0.1, 1 - selectivity(operand))
        case .isNull: 0.1
        default: 0.5
        }
    }
}

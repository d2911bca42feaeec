internal import Dataflow

/// Estimates how many rows a plan gives, from the statistics of the relations that it reads. ``JoinOrder`` compares
/// these estimates to choose the order of joins.
struct Estimate {
    private(set) var rows: Double
    /// The number of rows of the largest relation that the plan reads.
    private(set) var rowsRead: Double
    private var columns: [RowStatistics.Values?]
    /// A sample of the plan's rows. It is kept only through filters and projections.
    private var sample: Delta?

    /// Returns nil if a relation has no statistics.
    init?(_ plan: Plan, _ statistics: (RelationID) -> RowStatistics?) {
        let inputs: [Estimate] = plan.inputs.compactMap { Estimate($0, statistics) }
        guard inputs.count == plan.inputs.count else { return nil }
        rows = inputs.first?.rows ?? 1
        rowsRead = inputs.map(\.rowsRead).max() ?? 1
        columns = inputs.flatMap(\.columns)
        switch plan {
        case .leaf(let leaf):
            guard let known: RowStatistics = statistics(leaf.id), known.sample.columns.map(\.type) == leaf.types else {
                return nil
            }
            rows = known.rows
            rowsRead = known.rows
            columns = known.columns
            sample = known.sample
        case .values(let list, _): rows = Double(list.count)
        case .filter(_, let condition):
            self = inputs[0]
            for test in condition.conjuncts { keep(test) }
        case .project(_, let values):
            columns = values.map(inputs[0].values)
            if let some: Delta = inputs[0].sample, case let made = values.compactMap({ Self.compute($0, some) }),
                made.count == values.count
            {
                sample = Delta(columns: made, count: some.count)
            }
        case .cross: rows *= inputs[1].rows
        case .join(let left, let right, let join):
            let keys = zip(join.leftKeys.map { left.columns[$0] }, join.rightKeys.map { right.columns[$0] })
            let partners: Double =
                inputs[1].partners(keys.map { (inputs[0].values(of: $0), $1) })
                * (join.condition.map(Cardinality.selectivity) ?? 1)
            switch join.kind {
            case .inner: rows *= partners
            case .left, .full: rows *= max(partners, 1)
            case .semi: rows *= min(partners, 1)
            case .anti: rows *= max(1 - partners, 0.01)
            }
        case .aggregate(_, let groupBy, _):
            rows = groupBy.isEmpty ? 1 : groups(by: groupBy)
            columns = groupBy.map { column in
                var values: RowStatistics.Values? = inputs[0].columns[column]
                values?.frequent = [:]
                return values
            }
        case .topN(_, let partitionBy, _, let limit, _): rows = min(rows, groups(by: partitionBy) * Double(limit))
        case .unionAll: rows = inputs.reduce(0) { $0 + $1.rows }
        case .analytic(_, let analytic): rows *= analytic.rowsPerRow
        case .asOf, .rowNumber, .repeated, .shared: break
        }
        rows = min(rows, 1e15)
        columns = plan.types.indices.map { [columns] in $0 < columns.count ? columns[$0] : nil }
    }

    /// Returns the statistics of a column's values, also if the column is wrapped in a cast.
    func values(of value: Expression) -> RowStatistics.Values? {
        if let column: Int = value.columnIndex { return columns[column] }
        guard case .call(let key, let operands, _) = value, key.hasPrefix("cast_") else { return nil }
        var own: RowStatistics.Values? = values(of: operands[0])
        own?.frequent = [:]
        return own
    }

    /// Estimates how many of the plan's rows one row of another side finds. Several keys together are taken to name at
    /// least one row.
    func partners(_ keys: [(other: RowStatistics.Values?, own: Expression)]) -> Double {
        let shares: [Double] = keys.map { other, own in
            let both: [RowStatistics.Values] = [other, values(of: own)].compactMap(\.self)
            return both.count == 2 ? both[0].share(equalTo: both[1]) : 1 / max(both.first?.distinct ?? 100, 1)
        }
        return rows * max(shares.reduce(1, *), shares.reduce(1 / max(rowsRead, 1), min))
    }

    private func groups(by keys: [Int]) -> Double {
        keys.reduce(1) { min(rows, $0 * max(columns[$1]?.distinct ?? 100, 1)) }
    }

    private mutating func keep(_ test: Expression) {
        var share: Double = Cardinality.selectivity(test)
        if let (first, second, _) = JoinSides.equality(test), let known = values(of: first) ?? values(of: second) {
            share = 1 / max(known.distinct, 1)
        }
        if let some: Delta = sample, some.count > 0, let truth: Column = Self.compute(test, some) {
            let kept: Delta = some.kept { truth.datum(at: $0) == .boolean(true) }
            share = kept.count > 1 ? Double(kept.count) / Double(some.count) : min(share, 1 / Double(some.count))
            sample = kept
        }
        rows *= share
    }

    private static func compute(_ value: Expression, _ rows: Delta) -> Column? {
        guard !value.mayFail, value.readsNoSlot else { return nil }
        var errors: [RowError] = []
        do { return try CompiledExpression(value).evaluate(rows.columns, count: rows.count, errors: &errors) } catch {
            return nil
        }
    }
}

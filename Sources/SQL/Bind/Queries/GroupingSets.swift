internal import Dataflow

/// Plans GROUPING SETS, CUBE and ROLLUP, which group the same rows in several ways at once. The plan is the union of
/// one aggregate for each set, with NULL for the keys that a set does not use.
struct GroupingSets {
    /// Stands for `GROUPING(…)` while the select list is bound. There is no such function.
    static let functionKey = "grouping()"

    /// Each set lists its keys by their index.
    let sets: [[Int]]
    /// The calls of GROUPING that were found. Each lists its keys by their index.
    private(set) var calls: [[Int]] = []

    init(_ sets: [[Int]]) { self.sets = sets }

    /// Notes a call and returns its number. nil if an argument is not a key.
    mutating func note(_ arguments: [Expression], _ keys: [Expression]) -> Int? {
        let places = arguments.compactMap { keys.firstIndex(of: $0) }
        guard places.count == arguments.count else { return nil }
        if let known = calls.firstIndex(of: places) { return known }
        calls.append(places)
        return calls.count - 1
    }

    /// The plan of all groups: first the keys, then the aggregates, then a column for each call of GROUPING. The keys
    /// are the input's first columns.
    func plan(_ input: Plan, keyCount: Int, _ aggregates: [AggregateCall]) -> Plan {
        let types = input.types
        let branches = sets.map { set -> Plan in
            // An aggregate with neither keys nor calls would give no row, so a count is added.
            let counted = [AggregateCall(function: .count, argument: nil, type: .bigint)]
            let calls = aggregates.isEmpty && set.isEmpty ? counted : aggregates
            let grouped = Plan.aggregate(input, groupBy: set, calls: calls)
            let keys = (0..<keyCount).map { key -> Expression in
                set.firstIndex(of: key).map { .column($0, type: types[key]) } ?? .literal(.null, type: types[key])
            }
            let results = aggregates.indices.map { Expression.column(set.count + $0, type: aggregates[$0].type) }
            let masks = self.calls.map { places -> Expression in
                let mask = places.reduce(0) { $0 * 2 + (set.contains($1) ? 0 : 1) }
                return .literal(.integer(Int32(mask)), type: .integer)
            }
            return .project(grouped, keys + results + masks)
        }
        return branches.count == 1 ? branches[0] : .unionAll(branches)
    }
}

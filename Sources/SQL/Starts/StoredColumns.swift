internal import Dataflow

/// A view whose query was changed for later records only has several *versions* of that query, and ``PlanMerge``
/// combines them into one plan. In that plan, each version has its own expressions for its columns. But an operator
/// such as a join needs one set of input columns for all versions. This type lays out these shared, *stored* columns,
/// builds the projection that computes them, and remembers where each version finds its own columns.
///
/// A column that two consecutive versions compute alike is stored once. So is a column whose formula has changed. A
/// column is NULL in the rows of versions that did not have it yet. The last columns say to which version a row
/// belongs.
struct StoredColumns {
    /// The plan that computes the stored columns, for each of the inputs.
    private(set) var plans: [Plan] = []
    /// For each version, where its columns are stored.
    private(set) var places: [[Int]] = []
    /// For each version, the types of its columns.
    private let types: [[DataType]]
    private var births: [Int: Int] = [:]
    private var since: [Expression] = []

    /// - Parameters:
    ///   - inputs: more than one for the parts of a union.
    ///   - mayWiden: whether a numeric column of this version may share a stored column with the narrower one that it
    ///     replaces.
    init(_ inputs: [PlanMerge.Rows], _ hints: PlanMerge.Hints, mayWiden: (Int) -> Bool = { _ in false }) throws(Failure)
    {
        let versions: Range<Int> = inputs[0].columns.indices
        types = inputs[0].columns.map { $0.map(\.type) }
        // For each stored column: by version, the column of that version which it stands for.
        var members: [[Int: Int]] = []
        for version in versions {
            func isEqual(_ old: Int, _ new: Int) -> Bool {
                inputs.allSatisfy { $0.columns[version - 1][old] == $0.columns[version][new] }
            }
            let columns: [Expression] = inputs[0].columns[version]
            let former: [Expression] = version == 0 ? [] : inputs[0].columns[version - 1]
            var own: [Int?] = columns.indices.map { new in
                let candidates: [Int] = former.indices.filter { isEqual($0, new) }
                return (candidates.first { $0 == new } ?? candidates.first).map { places[version - 1][$0] }
            }
            // A changed time would move its row to another window, and to another point at which state is dropped.
            for (old, new) in hints[version].flatMap({ $0.pairs(isEqual: isEqual) })
            where own[new] == nil && !own.contains(places[version - 1][old])
                && (former[old].type == columns[new].type
                    || mayWiden(version) && former[old].widened(to: columns[new].type) != nil)
                && !TimeSum.types.contains(columns[new].type)
            {
                own[new] = places[version - 1][old]
            }
            places.append(
                own.enumerated().map { column, place in
                    if place == nil { members.append([:]) }
                    members[place ?? members.count - 1][version] = column
                    return place ?? members.count - 1
                })
        }
        for input in inputs {
            var values: [Expression] = []
            for (place, member) in members.enumerated() {
                let known: [Expression?] = versions.map { version in member[version].map { input.columns[version][$0] }
                }
                let widest: DataType? = known.compactMap(\.self).last?.type
                let stored: [Expression?] = known.map { value in widest.flatMap { value?.widened(to: $0) } }
                values.append(try input.choice(stored.completed))
                births[place] = max(
                    births[place] ?? 0, member.keys.min() ?? 0, known.compactMap(\.self).map(input.birth).max() ?? 0)
            }
            plans.append(.project(input.plan, values + input.since.dropFirst()))
        }
        since = versions.map { version in
            version == 0 || inputs.allSatisfy { $0.since[version] == .boolean(false) }
                ? .boolean(version == 0) : .column(members.count + version - 1, type: .boolean)
        }
    }

    /// The rows of an operator whose first columns are the stored ones.
    func rows(over plan: Plan) -> PlanMerge.Rows {
        let stored: [Expression] = plan.columns
        // The rows of a version fit the types that this version has had.
        let columns: [[Expression]] = zip(places, types).map { places, types in
            zip(places, types).map { stored[$0].type == $1 ? stored[$0] : stored[$0].cast(to: $1) ?? stored[$0] }
        }
        return PlanMerge.Rows(plan: plan, columns: columns, since: since, births: births)
    }
}

extension [Expression?] {
    /// Fills in a column's value for the versions that lack the column. The value is NULL before the column was added.
    /// After the column was dropped, its last formula is still computed, unless that formula could fail a row.
    var completed: [Expression] {
        guard let first: Expression = compactMap(\.self).first else { return [] }
        var last: Expression = first.null
        return map { value in
            last = value ?? (last.dependsOnGoodValues ? last.null : last)
            return last
        }
    }
}

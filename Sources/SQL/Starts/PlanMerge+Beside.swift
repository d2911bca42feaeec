internal import Dataflow

/// A user can change a materialized view *from now on*: earlier records keep the old query's results, and later records
/// get the new query. ``PlanMerge`` normally combines the queries (the *versions*) operator by operator. This file is
/// its fallback for versions with different operators, as when the new query adds a look-up join. Each version then
/// keeps its own operators and reads only the records of its own period, and a union puts the results side by side.
extension PlanMerge {
    /// Consecutive versions that can be merged, and their rows.
    struct Run {
        var versions: Range<Int>
        var rows: Rows
    }

    /// Divides the versions into the longest runs that can be merged.
    ///
    /// - Parameter mayStandBeside: see ``rows(of:_:mayStandBeside:)``.
    func runs(of plans: [Plan], _ hints: Hints, mayStandBeside: Bool) throws(Failure) -> [Run]? {
        func merged(_ run: Range<Int>) throws(Failure) -> Run? {
            try narrowed(to: run).rows(
                of: Array(plans[run]), [[]] + hints[run].dropFirst(), mayStandBeside: mayStandBeside
            )
            .map { Run(versions: run, rows: $0) }
        }
        var runs: [Run] = []
        while case let first = runs.last?.versions.upperBound ?? 0, first < plans.count {
            var end: Int = first + 1
            while end < plans.count, try merged(first..<end + 1) != nil { end += 1 }
            guard let run: Run = try merged(first..<end) else { return nil }
            runs.append(run)
        }
        return runs
    }

    /// Returns the rows of plans that treat each record by itself, such as a plan with a look-up and a plan without.
    /// These rows form one input for the operators above, so groups go on across the versions. nil for other plans.
    func rowsBeside(_ plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        let tables: [RelationID?] = plans.map { mainTable(of: $0, throughGroups: false) }
        guard plans.count > 1, tables[0] != nil, Set(tables).count == 1,
            let runs: [Run] = try runs(of: plans, hints, mayStandBeside: false)
        else { return nil }
        var origins: [[Expression]] = []
        for plan in plans { origins.append(try plan.origins()) }
        // Equal origins find the same stored column. Each run then computes that column from its own rows.
        var traced: Rows = timeless(plans[0])
        traced.columns = origins
        traced.since = plans.map { _ in .boolean(true) }
        let places: [[Int]] = try StoredColumns([traced], hints).places
        var types: [Int: DataType] = [:]
        for (plan, own) in zip(plans, places) { types.merge(zip(own, plan.types)) { first, _ in first } }
        var parts: [Plan] = []
        for run in runs {
            var values: [Expression] = []
            for (place, type) in types.sorted(by: { $0.key < $1.key }) {
                let known: [Expression?] = zip(places[run.versions], run.rows.columns).map { own, columns in
                    own.firstIndex(of: place).map { columns[$0] }
                }
                values.append(
                    known.completed.isEmpty ? .literal(.null, type: type) : try run.rows.choice(known.completed))
            }
            let since: [Expression] = plans.indices.dropFirst().map { version in
                run.versions.contains(version)
                    ? run.rows.since[version - run.versions.lowerBound] : .boolean(version < run.versions.lowerBound)
            }
            parts.append(.project(run.rows.plan, values + since))
        }
        let union: Plan = .unionAll(parts)
        var rows = Rows(
            plan: union, columns: places.map { $0.map { union.columns[$0] } },
            since: [.boolean(true)] + union.columns.dropFirst(types.count))
        for (version, own) in places.enumerated().reversed() { for place in own { rows.births[place] = version } }
        return rows
    }

    /// Returns the table or view whose rows each give rows of the plan independently of its other rows. nil if there is
    /// none.
    ///
    /// - Parameter throughGroups: whether the rows may also be grouped.
    func mainTable(of plan: Plan, throughGroups: Bool) -> RelationID? {
        switch plan {
        case .leaf(let leaf): hasRecords(leaf) ? leaf.id : nil
        case .filter(let input, _), .project(let input, _), .shared(let input, _), .analytic(let input, .expand),
            .analytic(let input, .temporal):
            mainTable(of: input, throughGroups: throughGroups)
        case .aggregate(let input, _, _), .analytic(let input, .session):
            throughGroups ? mainTable(of: input, throughGroups: true) : nil
        case .join, .asOf:
            lookedUpPort(of: plan).flatMap { mainTable(of: plan.inputs[1 - $0], throughGroups: throughGroups) }
        default: nil
        }
    }
}

extension Plan {
    /// Describes each column by an expression that says how it comes from the relations' columns. These expressions are
    /// only compared, and never computed.
    func origins() throws(Failure) -> [Expression] {
        var below: [Expression] = []
        for input in inputs { below += try input.origins() }
        switch self {
        case .leaf(let leaf):
            return zip(leaf.names, leaf.types).map { .call("\(leaf.id.rawValue).\($0)", [], type: $1) }
        case .project(_, let values): return try values.composed(with: below)
        case .analytic(_, .expand(let expand)):
            let arguments: [Expression] = try expressions.composed(with: below)
            let name: String = expand.functions.map(\.key).joined()
            return below
                + types.enumerated().dropFirst(below.count).map {
                    .call("\(name) \($0 - below.count)", arguments, type: $1)
                }
        case .filter, .shared, .join, .asOf, .analytic(_, .temporal): return Array(below.prefix(types.count))
        default: return types.enumerated().map { .call("\(relationNames) \($0)", below, type: $1) }
        }
    }
}

internal import Dataflow

/// A user can change a view *from now on*: earlier records keep the results of the old query, and only later records
/// get the new query. The log position of such a change is a *start*. After several such changes, the view has several
/// versions of its query, each for its own stretch of the log. The last version is the present one.
///
/// This type collects these versions and has ``PlanMerge`` combine them into the plan that the view really runs. It
/// matches the output columns of the versions by name, and writes the notes that tell the user what a new start cannot
/// carry over. The ``Catalog`` extension at the end gives the plans of an existing view.
struct ViewVersions {
    private(set) var starts: [ViewStart] = []
    private var plans: [Plan]
    private let present: ViewStart.Logic
    private let leaves: [Plan.Leaf]
    private let catalog: Catalog

    /// The view without any start.
    ///
    /// - Parameter orders: the relation whose orders of joins the view keeps.
    init(of view: Relation, joinedLike orders: RelationID, _ catalog: Catalog) throws(Failure) {
        let plan: Plan = try catalog.optimisedPlan(of: view, joinedLike: orders)
        self.catalog = catalog
        leaves = plan.leaves
        present = try ViewStart.Logic(plan, statement: view.statement, columns: view.columns.map(\.name))
        plans = [try present.plan(over: leaves, catalog)]
    }

    /// The logic of another version of the view, over what this one reads.
    func logic(of other: Relation) throws(Failure) -> ViewStart.Logic {
        let plan: Plan = try catalog.optimisedPlan(of: other, joinedLike: other.id)
        return try updated(try ViewStart.Logic(plan, statement: other.statement, columns: other.columns.map(\.name)))
            .logic
    }

    /// Whether the logic gives the same rows as the present version, whatever their columns are called.
    func isPresent(_ logic: ViewStart.Logic) -> Bool { logic.steps == present.steps }

    /// Adds a start after the existing ones.
    mutating func append(_ given: ViewStart) throws(Failure) {
        var start: ViewStart = given
        let (logic, plan) = try updated(start.former)
        start.former = logic
        starts.append(start)
        plans.insert(plan, at: plans.count - 1)
    }

    private func updated(_ logic: ViewStart.Logic) throws(Failure) -> (logic: ViewStart.Logic, plan: Plan) {
        let plan: Plan = try logic.plan(over: leaves, catalog)
        return (try ViewStart.Logic(plan, statement: logic.statement, columns: logic.columns), plan)
    }

    /// Returns the merged plans, whose rows together are the rows of the view.
    ///
    /// - Parameter isLastNew: whether the last start is being made. That start then gets notes on what cannot be
    /// carried over.
    mutating func merged(isLastNew: Bool = false) throws(Failure) -> [Plan] {
        let names: [[String]] = starts.map(\.former.columns) + [present.columns]
        let hints: PlanMerge.Hints = names.indices.map { version in
            names[version].enumerated().compactMap { new, name in
                version == 0
                    ? nil : names[version - 1].firstIndex(of: name).map { PlanMerge.Hint(old: [$0], new: [new]) }
            }
        }
        var merge = PlanMerge(
            starts: starts.map(\.offsets), catalog: catalog, versions: plans.indices, findings: PlanMerge.Findings())
        merge.continuing = Set(
            starts.indices.dropLast(isLastNew ? 1 : 0).filter { !starts[$0].isBeside }.map { $0 + 1 })
        let runs: [PlanMerge.Run] = try merge.runs(of: plans, hints, mayStandBeside: true) ?? []
        let tables = Set(plans.map { merge.mainTable(of: $0, throughGroups: true) })
        guard runs.count == 1 || !runs.isEmpty && tables.count == 1 && !tables.contains(nil) else {
            let next: Int = runs.count > 1 ? runs[runs.count - 1].versions.lowerBound : plans.count - 1
            throw .noStart(
                try plans[next].obstacle(toMergingWith: plans[max(next - 1, 0)])
                    ?? "one of its joins matches other rows, so an earlier row and a later one have no rule for matching"
            )
        }
        if isLastNew { starts[starts.count - 1].isBeside = runs[runs.count - 1].versions.count == 1 }
        guard starts.indices.filter({ starts[$0].isBeside }) == runs.dropLast().map({ $0.versions.upperBound - 1 })
        else {
            throw .noStart("its versions no longer group their rows as they did")
        }
        var parts: [Plan] = []
        var report = StartReport(findings: merge.findings)
        for run in runs {
            var values: [Expression] = run.rows.columns[0]
            for version in plans.indices.dropFirst(run.versions.lowerBound + 1) {
                report = StartReport(findings: merge.findings)
                values = try columns(of: version, in: run, after: values, names, &report)
            }
            parts.append(try merge.finishedPlan(of: values, over: run.rows))
        }
        report.copied = catalog.names(of: Set(parts.flatMap(\.copiedViews)).sorted())
        if isLastNew { starts[starts.count - 1].notes = report.notes(isBeside: starts[starts.count - 1].isBeside) }
        return parts
    }

    /// Returns the expressions for the view's columns in one version, over the rows of a run. A run is a series of
    /// consecutive versions that share one merged plan.
    ///
    /// - Parameter earlier: this function's result for the version before.
    private func columns(
        of version: Int, in run: PlanMerge.Run, after earlier: [Expression], _ names: [[String]],
        _ report: inout StartReport
    ) throws(Failure) -> [Expression] {
        let step: Int = version - run.versions.lowerBound
        let isInRun: Bool = run.versions.contains(version)
        var values: [Expression] = []
        for (index, (name, type)) in zip(names[version], plans[version].types).enumerated() {
            func isSame(_ old: Int) -> Bool {
                isInRun && run.rows.columns[step - 1][old] == run.rows.columns[step][index]
            }
            let renamed: Int? = earlier.indices.first { !names[version].contains(names[version - 1][$0]) && isSame($0) }
            let origin: Int? = names[version - 1].firstIndex(of: name) ?? renamed
            let kept: Expression? = origin.flatMap { earlier[$0].keptValue(as: type) }
            if origin == nil { report.added.append(name) } else if kept == nil { report.retyped.append(name) }
            guard isInRun, origin.map(isSame) != true else {
                values.append(kept ?? .literal(.null, type: type))
                continue
            }
            let own: Expression = run.rows.columns[step][index]
            // A key that has got a wider type is one column for both versions, so the view keeps its key.
            if let old: Int = origin, own.columnIndex != nil, plans[version].hasAggregate, earlier[old].type != type,
                earlier[old] == own.cast(to: earlier[old].type), [.integer, .bigint].contains(type),
                earlier[old].widened(to: type) != nil
            {
                values.append(own)
                continue
            }
            if own.columnsUsed.contains(where: { run.rows.births[$0] == step }), plans[version].hasAggregate {
                report.restarted.append(name)
            }
            values.append(try run.rows.choice(own, since: step, before: kept ?? own.null))
        }
        return values
    }
}

/// Collects what a change of a view from now on cannot carry over from the previous version, so that the user can be
/// told.
private struct StartReport {
    let findings: PlanMerge.Findings
    /// The names of the columns that were added, that got another type, and whose aggregates begin anew.
    var added: [String] = []
    var retyped: [String] = []
    var restarted: [String] = []
    /// The names of the views that are computed a second time. See ``ViewCopy``.
    var copied: [String] = []

    func notes(isBeside: Bool) -> [String] {
        func list(_ names: [String]) -> String { names.map { "\"\($0)\"" }.joined(separator: ", ") }
        var notes: [String] = []
        if !added.isEmpty { notes.append("Earlier rows have NULL in \(list(added)).") }
        if !retyped.isEmpty {
            notes.append("Earlier rows lose their values of \(list(retyped)), because these do not fit the new type.")
        }
        if !copied.isEmpty {
            notes.append(
                "A row of \(list(copied)) counts as later once it has a later record. To tell that, the view keeps a copy of the state behind these rows."
            )
        }
        if isBeside {
            notes.append(
                "The groups differ, so they begin empty. The earlier rows stay beside the new ones and get no later records, and the view has no key."
            )
            return notes
        }
        if !restarted.isEmpty { notes.append("The new aggregates of \(list(restarted)) count only later records.") }
        if findings.changesArguments {
            notes.append("Aggregates keep what the earlier records have added by the former formula.")
        }
        if findings.changesConditions { notes.append("The new conditions neither add nor remove earlier records.") }
        return notes
    }
}

extension Expression {
    /// The value in a column that gets another type. nil if some values would not fit.
    fileprivate func keptValue(as type: DataType) -> Expression? {
        if let wide: Expression = widened(to: type) { return wide }
        return Expression.column(0, type: self.type).cast(to: type)?.dependsOnGoodValues == false ? cast(to: type) : nil
    }
}

extension Plan {
    fileprivate var hasAggregate: Bool {
        if case .aggregate = self { true } else { inputs.contains(where: \.hasAggregate) }
    }
}

extension Catalog {
    /// The plan of a materialized view's own statement, whatever the client may see, and whatever the statistics say now.
    func optimisedPlan(of view: Relation, joinedLike orders: RelationID) throws(Failure) -> Plan {
        var own: Catalog = self
        own.refusal = nil
        own.restriction = nil
        own.statistics = nil
        own.replaced = orders
        let rows: Plan = try QueryBinder(catalog: own, mode: .maintained).inlined(view, at: -1).plan
        return try Planning(.maintained, own).optimise(ArrivalOrder(mode: .maintained).apply(rows))
    }

    /// Returns the view's plan, merged with the logic of its earlier versions if the view has starts.
    func planWithStarts(of view: Relation) throws(Failure) -> Plan {
        guard view.starts != nil else { return try optimisedPlan(of: view, joinedLike: view.id) }
        let parts: [Plan] = try mergedPlans(of: view)
        return parts.count == 1 ? parts[0] : .unionAll(parts)
    }

    /// Returns the view's plans as ``merged(isLastNew:)`` gives them. Their rows together are the rows of the view.
    func mergedPlans(of view: Relation) throws(Failure) -> [Plan] {
        var versions = try ViewVersions(of: view, joinedLike: view.id, self)
        for start in view.starts ?? [] { try versions.append(start) }
        return try versions.merged()
    }
}

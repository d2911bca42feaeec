internal import Dataflow

/// Lets a user change a materialized view *from now on*: earlier records keep the results of the old query, and later
/// records get the new one, as when a tax rate in a formula changes. The history need not be computed again. The log
/// position at which a query (a *version* of the view) begins to apply is called its *start*.
///
/// This type merges the plans of consecutive versions into one plan. Operators with state, such as joins and
/// aggregates, exist once for all versions. Where the versions' expressions differ, the plan chooses for each row, much
/// like `CASE WHEN the record is later THEN new ELSE old END`.
///
/// A record belongs to the version that was the newest when it was appended. A row that is made of several records
/// belongs to the newest of their versions. So a row that no later record has touched stays as it was. See
/// `docs/decisions/0127-from-now-on.md`.
struct PlanMerge {
    /// The result of merging the corresponding sub-plans of all versions.
    struct Rows {
        var plan: Plan
        /// For each version, the columns of its sub-plan, as expressions over the columns of ``plan``.
        var columns: [[Expression]]
        /// For each version, whether a row belongs to it or to a later one. The first is always true.
        var since: [Expression]
        /// For each column of ``plan`` that covers only the records since some version, the number of that version.
        var births: [Int: Int] = [:]
        /// For results of aggregates and for a version: the same result over only the records since that version.
        var restricted: [Int: [Int: Expression]] = [:]

        /// The newest version since which a column that the value reads has existed.
        func birth(of value: Expression) -> Int { value.columnsUsed.compactMap { births[$0] }.max() ?? 0 }

        /// The value of the row's own version. `values` has one for each version.
        func choice(_ values: [Expression]) throws(Failure) -> Expression {
            var chosen: Expression = values[0]
            for version in values.indices.dropFirst() where values[version] != values[version - 1] {
                chosen = try choice(values[version], since: version, before: chosen)
            }
            return chosen
        }

        func choice(_ value: Expression, since version: Int, before earlier: Expression) throws(Failure) -> Expression {
            guard since[version] != .boolean(false) else {
                throw .noStart(
                    "the change applies to constant rows, or to those of an INTERSECT ALL or EXCEPT ALL, which do not tell when their records came"
                )
            }
            if value == .boolean(true), earlier == .boolean(false) { return since[version] }
            return .branches(
                [Expression.Branch(condition: since[version], value: value)], otherwise: earlier, type: value.type)
        }

        /// The conditions of the row's own version. Those that all versions share stay apart, because the planner derives
        /// from them when state can go.
        func choice(conditions: [[Expression]]) throws(Failure) -> [Expression] {
            guard conditions.contains(where: { $0 != conditions[0] }) else { return conditions[0] }
            let common: [Expression] = PlanMerge.safeConditions(inAllOf: conditions)
            let rests: [Expression] = conditions.map { all in
                Plan.conjunction(all.filter { !common.contains($0) }) ?? .boolean(true)
            }
            return common + [try choice(rests)]
        }
    }

    /// Says that these columns of a version take the place of those of the version before, because both feed a column of the
    /// view that has kept its name.
    struct Hint {
        var old: [Int]
        var new: [Int]

        /// The columns that have changed, each with its successor. Empty unless they can be paired one by one.
        func pairs(isEqual: (_ old: Int, _ new: Int) -> Bool) -> [(old: Int, new: Int)] {
            let gone: [Int] = old.filter { column in !new.contains { isEqual(column, $0) } }
            let come: [Int] = new.filter { column in !old.contains { isEqual($0, column) } }
            return gone.count == come.count ? zip(gone, come).map { ($0, $1) } : []
        }
    }

    /// For each version, the hints that link it to the version before.
    typealias Hints = [[Hint]]

    /// The offsets at which each version begins. The view's first version has no entry.
    let starts: [[StartOffsets]]
    let catalog: Catalog
    /// The numbers of the versions that are merged. Records of other versions are left out.
    var versions: Range<Int>
    /// What the last version does differently from the one before it.
    let findings: Findings
    /// The versions that are known to go on with the groups of the version before. They do so even if a key gets a wider type.
    var continuing: Set<Int> = []

    final class Findings {
        var changesConditions: Bool = false
        var changesArguments: Bool = false
    }

    /// The same merge for some of its versions, which are counted from its first.
    func narrowed(to run: Range<Int>) -> PlanMerge {
        var part: PlanMerge = self
        part.versions = versions.lowerBound + run.lowerBound..<versions.lowerBound + run.upperBound
        return part
    }

    /// Whether the merge ends with the view's newest version.
    var hasNewest: Bool { versions.count > 1 && versions.upperBound > starts.count }

    static func safeConditions(inAllOf conditions: [[Expression]]) -> [Expression] {
        conditions[0].filter { own in !own.dependsOnGoodValues && conditions.allSatisfy { $0.contains(own) } }
    }

    /// Returns the merged rows of the versions' plans, or nil if the plans have different stateful operators.
    ///
    /// - Parameter mayStandBeside: whether versions whose topmost operators differ may have their rows put side by
    /// side, or may get one join.
    func rows(of plans: [Plan], _ hints: Hints, mayStandBeside: Bool = true) throws(Failure) -> Rows? {
        try DeepStack.checkWanted()
        var stages: [Stage] = []
        for plan in plans { stages.append(try Stage(plan)) }
        let below: Hints = Self.hints(hints) { version, column in stages[version].values[column].columnsInOrder }
        guard var rows: Rows = try core(stages.map(\.core), below) else {
            guard mayStandBeside else { return nil }
            if let beside: Rows = try rowsBeside(plans, hints) { return beside }
            guard let alike: [Plan] = try withOneJoin(stages) else { return nil }
            return try self.rows(of: alike, hints, mayStandBeside: false)
        }
        let conditions: [[Expression]] = zip(stages, rows.columns).map { stage, columns in
            stage.conditions.map { $0.over(columns) }
        }
        if hasNewest, Set(conditions[plans.count - 1]) != Set(conditions[plans.count - 2]) {
            findings.changesConditions = true
        }
        rows.plan = .filtered(rows.plan, try rows.choice(conditions: conditions))
        // A new column must not mix results over all records with results over the later ones.
        var settled: [Expression: Expression] = [:]
        for (version, stage) in stages.enumerated() {
            let columns: [Expression] = rows.columns[version]
            rows.columns[version] = stage.values.enumerated().map { index, written in
                let value: Expression = written.over(columns)
                let birth: Int = rows.birth(of: value)
                if settled[value] == nil {
                    let isNew: Bool = !hints[version].contains { $0.new.contains(index) }
                    settled[value] =
                        isNew ? value.rewriting { $0.columnIndex.flatMap { rows.restricted[$0]?[birth] } } : value
                }
                return settled[value] ?? value
            }
        }
        return rows
    }

    /// The same hints for the input of a step. `reads` gives the input's columns that a version's column is made of.
    static func hints(_ hints: Hints, reads: (_ version: Int, _ column: Int) -> [Int]) -> Hints {
        func read(_ columns: [Int], by version: Int) -> [Int] {
            var seen: Set<Int> = []
            return columns.flatMap { reads(version, $0) }.filter { seen.insert($0).inserted }
        }
        return hints.indices.map { version in
            version == 0
                ? [] : hints[version].map { Hint(old: read($0.old, by: version - 1), new: read($0.new, by: version)) }
        }
    }

    private func core(_ plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        guard plans.allSatisfy({ $0.inputs.count == plans[0].inputs.count }) else { return nil }
        switch plans[0] {
        case .leaf(let leaf): return plans.allSatisfy { $0 == plans[0] } ? try records(of: leaf) : nil
        case .values: return plans.allSatisfy { $0 == plans[0] } ? timeless(plans[0]) : nil
        case .aggregate: return try groups(of: plans, hints)
        case .join, .asOf: return try pairs(of: plans, hints)
        case .unionAll: return try union(of: plans, hints)
        case .topN, .analytic: return try neighbours(of: plans, hints)
        case .repeated, .cross, .rowNumber, .filter, .project, .shared:
            return plans.allSatisfy { $0 == plans[0] } ? timeless(plans[0]) : nil
        }
    }

    /// Returns the rows of a plan that cannot tell which version a row belongs to, so that all versions must treat them
    /// alike.
    func timeless(_ plan: Plan) -> Rows {
        Rows(
            plan: plan, columns: versions.map { _ in plan.columns },
            since: versions.map { .boolean($0 == versions.lowerBound) })
    }

    private func records(of leaf: Plan.Leaf) throws(Failure) -> Rows {
        guard hasRecords(leaf) else { return timeless(.leaf(leaf)) }
        guard let table: TableSchema = catalog[leaf.id]?.schema else {
            let marked: Plan = .leaf(leaf.addingMarks(starts.count))
            var rows: Rows = try self.rows(ofLeaf: marked) { marked.columns[leaf.types.count + $0 - 1] }
            rows.columns = rows.columns.map { Array($0.prefix(leaf.types.count)) }
            return rows
        }
        if starts.joined().contains(where: { $0.topic == table.topic && $0.moved(in: table) == nil }) {
            throw .noStart(
                "\"\(leaf.name)\" has another primary key, so its rows no longer tell when they were written")
        }
        return try rows(ofLeaf: .leaf(leaf)) { version throws(Failure) in
            guard let start: StartOffsets = starts[version - 1].first(where: { $0.topic == table.topic }) else {
                throw .noStart("\"\(leaf.name)\" has other records than the versions before have read")
            }
            return start.isLater(in: table)
        }
    }

    /// Whether a leaf's rows come of records: it is a table, or a view over tables.
    func hasRecords(_ leaf: Plan.Leaf) -> Bool {
        guard let relation: Relation = catalog[leaf.id] else { return false }
        return relation.schema != nil || relation.kind == .materializedView && !catalog.tables(under: relation).isEmpty
    }

    /// - Parameter isSince: gives the test whether a row belongs to the version with this number, or to a later one.
    private func rows(ofLeaf leaf: Plan, isSince: (Int) throws(Failure) -> Expression) throws(Failure) -> Rows {
        var rows: Rows = timeless(leaf)
        for version in versions.dropFirst() { rows.since[version - versions.lowerBound] = try isSince(version) }
        var bounds: [Expression] = []
        if versions.lowerBound > 0 { bounds.append(try isSince(versions.lowerBound)) }
        if versions.upperBound <= starts.count { bounds.append(.not(try isSince(versions.upperBound))) }
        rows.plan = .filtered(rows.plan, bounds)
        return rows
    }

    private func union(of plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        guard plans.allSatisfy({ if case .unionAll = $0 { true } else { false } }) else { return nil }
        var parts: [Rows] = []
        for index in plans[0].inputs.indices {
            guard let part: Rows = try rows(of: plans.map { $0.inputs[index] }, hints) else { return nil }
            parts.append(part)
        }
        let stored = try StoredColumns(parts, hints)
        return stored.rows(over: .unionAll(stored.plans))
    }

    /// Merges operators that pass their input's columns on and add results of their own. All versions must ask for the
    /// same results.
    private func neighbours(of plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        let widths: [Int] = plans.map { $0.inputs[0].types.count }
        let below: Hints = Self.hints(hints) { version, column in
            column < widths[version] ? [column] : plans[version].columnsReadForResult(column - widths[version])
        }
        guard let input: Rows = try rows(of: plans.map { $0.inputs[0] }, below) else { return nil }
        // A number by which the rows are ranked may have got a wider type, also if the view does not show it.
        let widened: Hints = plans.indices.map { version in
            zip(plans[max(version - 1, 0)].rankingColumns, plans[version].rankingColumns)
                .filter { input.columns[max(version - 1, 0)][$0].type != input.columns[version][$1].type }
                .map { Hint(old: [$0], new: [$1]) }
        }
        let stored = try StoredColumns([input], zip(widened, below).map { $0 + $1 }) { _ in true }
        let merged: [Plan?] = zip(plans, stored.places).map { plan, places in plan.moved(to: stored.plans[0], places) }
        guard let plan: Plan = merged[0], merged.allSatisfy({ $0 == plan }) else { return nil }
        var rows: Rows = stored.rows(over: plan)
        for version in plans.indices { rows.columns[version] += plan.columns.dropFirst(stored.plans[0].types.count) }
        return rows
    }
}

extension Plan {
    /// The same operator over another input, which has its columns at these places. nil for other kinds of operators.
    fileprivate func moved(to input: Plan, _ places: [Int]) -> Plan? {
        switch self {
        case .topN(_, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            .topN(
                input, partitionBy: partitionBy.map { places[$0] },
                orderBy: orderBy.map { $0.mappingColumn { places[$0] } }, limit: limit, emitsRowNumber: emitsRowNumber)
        case .analytic(_, let analytic): .analytic(input, analytic.mappingColumns { places[$0] })
        default: nil
        }
    }

    /// The columns by which a ranking or a window function partitions and orders its rows.
    fileprivate var rankingColumns: [Int] {
        switch self {
        case .topN(_, let partitionBy, let orderBy, _, _): partitionBy + orderBy.map(\.column)
        case .analytic(_, .top(let top)): top.partitionBy + top.orderBy.map(\.column)
        case .analytic(_, .over(let over)): over.partitionBy + over.orderBy.map(\.column)
        case .analytic(_, .session(let session)): session.partitionBy
        default: []
        }
    }

    /// The arguments of a window function. Empty for the results of other operators.
    fileprivate func columnsReadForResult(_ index: Int) -> [Int] {
        if case .analytic(_, .over(let over)) = self { over.calls[index].columnsRead.sorted() } else { [] }
    }
}

extension StartOffsets {
    /// Returns the test whether a row of the table comes from a record at or after these offsets. The test only
    /// compares, so it cannot fail.
    func isLater(in table: TableSchema) -> Expression {
        let offsets: [Int64] = moved(in: table)?.offsets ?? self.offsets
        let partition: Expression = .column(table.columns.count, type: .integer)
        func offset(in partitions: Range<Int>) -> Expression {
            guard Set(offsets[partitions]).count > 1 else {
                return .literal(.bigint(offsets[partitions].first ?? 0), type: .bigint)
            }
            let middle: Int = (partitions.lowerBound + partitions.upperBound) / 2
            let bound: Expression = .literal(.integer(Int32(middle)), type: .integer)
            let lower = Expression.Branch(
                condition: .call("<(integer,integer)", [partition, bound], type: .boolean),
                value: offset(in: partitions.lowerBound..<middle))
            return .branches([lower], otherwise: offset(in: middle..<partitions.upperBound), type: .bigint)
        }
        let own: Expression = .column(table.columns.count + 1, type: .bigint)
        return .call(">=(bigint,bigint)", [own, offset(in: offsets.indices)], type: .boolean)
    }
}

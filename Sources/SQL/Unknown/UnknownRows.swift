internal import Dataflow

/// A view keeps running when one of its rows fails, as by a division by zero, or waits for the answer of a *recorded
/// function*, which is a call of an external model or service. Such a row is called *unknown*. Simply leaving it out
/// would make other results wrong, such as the sum of its group.
///
/// This type rewrites a view's optimised plan so that the view holds back those results. For each step, this file
/// builds ``Part``s: sub-plans that yield the step's unknown rows, with the columns that are known of them.
/// ``knownRows(of:)``, the entry point, then adds the steps that remove the results which these rows could change. See
/// `docs/decisions/0117-failed-rows.md`.
struct UnknownRows {
    /// The findings that all copies of an ``UnknownRows`` share.
    final class Findings {
        fileprivate var definitions: [RelationID: Plan] = [:]
        fileprivate var parts: [[Bool]: [Plan: [Part]]] = [:]
        /// The results of ``UnknownRows/guarded(_:)``, for the view's own plan and for those of other views.
        var guarded: [Bool: [Plan: Plan]] = [:]
        /// Whether results of aggregates or ranks are held back while rows wait.
        var holdsResults: Bool = false
        /// Whether some step cannot hold back single results for a failed row, because it could then not close its windows or
        /// stay append-only. The whole view is held instead: see ``UnknownRows/failureHold(of:)``.
        var passesOverFailures: Bool = false
    }

    let lowering: Lowering
    let findings = Findings()
    /// Whether aggregates and ranks show their results over the rows that are known.
    var isPartial: Bool = false
    /// Whether aggregates and ranks show such results at least while rows wait, because ``complete(_:of:times:)`` holds
    /// back whole windows.
    var holdsWholeWindows: Bool = false
    /// Whether a row whose call of a recorded function has failed is unknown too.
    var includesFailedCalls: Bool = true
    /// Whether the plan is that of another view, whose errors are not ours.
    private(set) var isForeign: Bool = false

    /// The number of parts with failed rows that a step passes on. More are merged, so that the plan stays small.
    private static let failedPartsMax: Int = 6

    init(_ lowering: Lowering) { self.lowering = lowering }

    /// Whether aggregates and ranks go on without the rows that wait.
    var ignoresWaitingRows: Bool { isPartial || holdsWholeWindows }

    /// A copy of these settings for the plan of another view.
    var foreign: UnknownRows {
        var other: UnknownRows = self
        other.isForeign = true
        return other
    }

    /// The plan without the results that an unknown row could change. It is the same plan if there can be none.
    func knownRows(of plan: Plan) throws(Failure) -> Plan {
        try guarded(computingCostlyValuesOnce(try failingEarly(isPartial ? plan : stoppingFailedKeys(plan))))
    }

    func lowerKnownRows(of plan: Plan) throws(Failure) -> Lowered { try lower(try knownRows(of: plan), of: plan) }

    /// Lowers `rows`, which are the known rows of `plan`.
    ///
    /// They are a subset of the plan's rows. So the plan's keys hold for them too, although the added steps hide that.
    func lower(_ rows: Plan, of plan: Plan) throws(Failure) -> Lowered {
        var result: Lowered = try lowering.lower(rows)
        guard rows != plan, plan.mayFail else { return result }
        let trial = Lowering(mode: .maintained, owner: lowering.owner, catalog: lowering.catalog)
        let unguarded: Lowered = try trial.lower(plan)
        result.keys = unguarded.keys
        result.isNullable = unguarded.isNullable
        lowering.costs = trial.costs
        return result
    }

    /// The plan as if answers never changed. It shows when windows close.
    func withoutAnswers(_ plan: Plan) throws(Failure) -> Plan {
        if plan.mayWait, let own: Plan = try definition(of: plan) { return try withoutAnswers(own) }
        guard case .join(let left, let right, let join) = plan, join.kind == .left, right.isAnswers else {
            return plan.with(inputs: try plan.inputs.map(withoutAnswers))
        }
        return .project(try withoutAnswers(left), left.columns + right.types.map { .literal(.null, type: $0) })
    }

    /// A plan that stands for the operators of `plan`. Unknown rows are read in many places, and the plan would otherwise
    /// double with each level of the query.
    func standIn(_ plan: Plan) throws(Failure) -> Plan {
        plan.isConstant ? plan : lowering.standIn(try lowering.lower(plan))
    }

    // MARK: Finding them

    /// The plan of a materialized view whose rows may wait or fail.
    func definition(of plan: Plan) throws(Failure) -> Plan? {
        guard case .leaf(let leaf) = plan, leaf.mayWait || leaf.mayFail, let view: Relation = lowering.catalog[leaf.id],
            view.kind == .materializedView
        else { return nil }
        if let known: Plan = findings.definitions[view.id] { return known }
        let optimised: Plan = try lowering.catalog.planWithStarts(of: view)
        findings.definitions[view.id] = try failingEarly(stoppingFailedKeys(optimised))
        return findings.definitions[view.id]
    }

    /// Returns the test whether one of these values lacks an answer. nil if they call no recorded function.
    func lack(in values: [Expression]) -> Expression? {
        .any(
            values.filter { !$0.waits.isEmpty }.map { value in
                let waits: [Expression] = value.waits
                let answered: Expression = value.rewriting {
                    waits.contains($0) ? .literal(.boolean(true), type: .boolean) : nil
                }
                return includesFailedCalls ? value.fails : .and([value.fails, .not(answered.fails)])
            })
    }

    /// Returns a plan for the rows that are present. Where possible, it reads the operators that the view has anyway.
    func present(_ plan: Plan) throws(Failure) -> Plan {
        guard isForeign else { return plan.mayWait ? plan : try guarded(plan) }
        return step(plan, over: try plan.inputs.map(present))
    }

    /// The last step of a plan over other inputs. A step of another view makes no dead letters here.
    func step(_ plan: Plan, over inputs: [Plan]) -> Plan {
        guard isForeign else { return plan.with(inputs: inputs) }
        switch plan {
        case .project(_, let values):
            let tests: [Expression] = values.filter(\.dependsOnGoodValues).map { .not($0.fails) }
            return .project(.filtered(inputs[0], tests), values.map(\.quiet))
        case .analytic(_, .expand(var expand)) where expand.failsRows:
            expand.failedRows = .dropped
            return .analytic(inputs[0], .expand(expand))
        default: return plan.with(inputs: inputs).mappingExpressions(\.quiet)
        }
    }

    func parts(of plan: Plan) throws(Failure) -> [Part] {
        guard plan.mayWait || plan.mayFail else { return [] }
        if let known: [Part] = findings.parts[[includesFailedCalls, isForeign]]?[plan] { return known }
        try DeepStack.checkWanted()
        let all: [Part] = try ownParts(of: plan) + heldParts(of: plan)
        var failed: [Part] = all.filter(\.hasFailed).merged { [$0.known, $0.tried] }
        while failed.count > Self.failedPartsMax { failed.mergeMostAlike() }
        for index in failed.indices { failed[index].rows = try standIn(failed[index].rows) }
        findings.parts[[includesFailedCalls, isForeign], default: [:]][plan] = all.waiting + failed
        return all.waiting + failed
    }

    private func ownParts(of plan: Plan) throws(Failure) -> [Part] {
        let types: [DataType] = plan.types
        switch plan {
        case .leaf:
            // An older version of Dataprism may have given a column of that view another type than the statement gets
            // today.
            return try (definition(of: plan).map(foreign.parts) ?? []).map { part in
                let columns: [Expression] = part.rows.columns
                guard columns.map(\.type) != types else { return part }
                return part.projected(types) { $0 < columns.count && columns[$0].type == types[$0] ? columns[$0] : nil }
            }
        case .join(let left, let right, let join): return try parts(of: left, right, join, types)
        case .asOf(let left, let right, _):
            // The rows that a failed row on the right could match are among the held parts.
            return try parts(of: left).map { $0.padded(to: types) }
                + parts(of: right).waiting.map { $0.padded(to: types, at: left.types.count) }
        case .cross(let left, let right, _):
            return try parts(of: left).map { $0.repeatable.padded(to: types) }
                + parts(of: right).map { $0.repeatable.padded(to: types, at: left.types.count) }
        // In a recursion, any row may follow from an unknown row.
        case .analytic(let sides, .recursion):
            return try sides.withoutRecursion.map(parts).joined().map { $0.repeatable.projected(types) { _ in nil } }
        default: break
        }
        var below: [Part] = Array(try plan.inputs.map(parts).joined())
        if let test: Expression = lack(in: plan.expressions) {
            var own = Part(.filter(try present(plan.inputs[0]), test), hasFailed: false)
            own.kind = .sure
            below.append(own)
        }
        let passing: [Part] = below.flatMap { part in
            passed(part, through: plan).map { next in
                var next: Part = next
                next.kind = Self.kind(of: part, as: next, behind: plan)
                return next
            }
        }
        return try passing + failures(of: plan)
    }

    private static func kind(of part: Part, as next: Part, behind plan: Plan) -> Part.Kind {
        switch plan {
        case .filter(_, let condition) where part.kind == .sure && !part.knows(condition): .possible
        case .filter, .project, .unionAll, .shared: part.kind
        case .aggregate(_, _, let calls) where !calls.isEmpty && !next.known.isEmpty: .held
        case .analytic(_, .over) where part.kind == .sure: .held
        case .analytic, .topN, .aggregate: part.kind == .held ? .held : .possible
        default: .possible
        }
    }

    /// The rows that fail in a step with one input, as the step would have given them.
    private func failures(of plan: Plan) throws(Failure) -> [Part] {
        guard plan.failsOwnRows else { return [] }
        let input: Plan = try present(plan.inputs[0])
        switch plan {
        case .analytic(_, .expand(let expand)):
            return [Part(input, hasFailed: true).failing(in: expand, types: plan.types)]
        case .aggregate(_, let groupBy, _):
            // A group has failed if it has rows, but no result.
            let keys: Plan = groupBy.isEmpty ? .values([[]], types: []) : .aggregate(input, groupBy: groupBy, calls: [])
            let results: Plan = isForeign ? plan.with(inputs: [input]) : try present(plan)
            return [Part(keys.without(results, by: Set(groupBy.indices)), hasFailed: true).padded(to: plan.types)]
        default:
            guard let test: Expression = plan.expressions.failureTest else { return [] }
            var own: [Part] = passed(Part(.filter(input, test), hasFailed: true), through: plan)
            // If only one value can fail, it has failed in each of these rows.
            if plan.expressions.failing.count == 1 { own[0].tried = [] }
            return own
        }
    }

    /// Returns the parts that a part becomes in a step with one input.
    func passed(_ part: Part, through plan: Plan) -> [Part] {
        let types: [DataType] = plan.types
        switch plan {
        case .filter(_, let condition): return [part.filtered(condition)]
        case .project(_, let values): return [part.projected(types) { values[$0] }]
        case .aggregate(_, let groupBy, _):
            let groups: Part = part.known.isSuperset(of: groupBy) ? part : part.repeatable
            let keys: Part = groups.projected(types) {
                $0 < groupBy.count ? .column(groupBy[$0], type: types[$0]) : nil
            }
            // Failed rows are reduced to one for each group. Otherwise later joins would multiply the rows of a group,
            // of which the query itself has only one.
            return [part.hasFailed ? keys.distinct(keys.known.union(keys.tried)) : keys]
        case .analytic(let input, .expand(var expand)):
            let mayFail: Bool = part.hasFailed && expand.failsRows
            if mayFail { expand.failedRows = .dropped }
            return part.resolved(plan.expressions.flatMap(\.columnsUsed)).flatMap { own -> [Part] in
                guard plan.expressions.allSatisfy(own.knows) else { return [own.repeatable.padded(to: types)] }
                let made: Part = own.with(
                    rows: .analytic(own.rows, .expand(expand)), knowing: input.types.count..<types.count)
                return mayFail ? [made, own.failing(in: expand, types: types)] : [made]
            }
        case .analytic(_, .temporal(let own)):
            let bounds: [Int] = own.bounds.map(\.column)
            return part.resolved(bounds).map {
                $0.known.isSuperset(of: bounds) ? $0.with(rows: plan.with(inputs: [$0.rows])) : $0
            }
        case .analytic(_, .session(let own)) where part.hasFailed: return [part.anyRow(of: own.partitionBy, types)]
        case .analytic(_, .process(let own)) where part.hasFailed: return [part.anyRow(of: own.partitionBy, types)]
        case .repeated: return [part.repeatable.padded(to: types)]
        default: return [part.padded(to: types)]
        }
    }
}

extension UnknownRows.Part {
    /// Returns the rows for which the functions of `expand` fail. Each stands for all rows that the functions might
    /// have given for it.
    fileprivate func failing(in expand: OperatorKind.Expand, types: [DataType]) -> UnknownRows.Part {
        var own = OperatorKind.Expand(functions: expand.functions)
        own.failedRows = .only
        return with(rows: .analytic(rows, .expand(own))).repeatable.padded(to: types)
    }

    /// Stands for all rows of its partitions.
    fileprivate func anyRow(of partition: [Int], _ types: [DataType]) -> UnknownRows.Part {
        repeatable.projected(types) { partition.contains($0) ? .column($0, type: types[$0]) : nil }
    }
}

extension Catalog {
    /// The views that call a recorded function, or read one that does.
    var waitingRelations: Set<RelationID> {
        let functions: [RelationID] = relations(with: .recorded).map(\.id)
        return functions.isEmpty ? [] : state.dependents(of: Set(functions))
    }
}

extension Plan {
    /// Whether the plan reads the answers of a recorded function.
    var isAnswers: Bool {
        switch self {
        case .leaf(let leaf): leaf.isAnswers
        case .filter(let input, _), .project(let input, _): input.isAnswers
        default: false
        }
    }

    var mayWait: Bool {
        if case .leaf(let leaf) = self { leaf.mayWait } else { inputs.contains(where: \.mayWait) }
    }

    /// The largest sub-plans that do not read the rows of a recursion.
    fileprivate var withoutRecursion: [Plan] { readsRecursion ? inputs.flatMap(\.withoutRecursion) : [self] }

    func joined(_ kind: OperatorKind.Join.Kind, _ right: Plan, _ like: Join) -> Plan {
        var join: Join = like
        join.kind = kind
        if join.leftKeys.isEmpty { join.condition = join.condition ?? .literal(.boolean(true), type: .boolean) }
        return .join(self, right, join)
    }

    func without(_ others: Plan, by columns: Set<Int>) -> Plan {
        let keys: [Int] = columns.sorted()
        return joined(.anti, others, Join(kind: .anti, leftKeys: keys, rightKeys: keys, nullSafe: Array(keys.indices)))
    }
}

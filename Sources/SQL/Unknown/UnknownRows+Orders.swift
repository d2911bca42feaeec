internal import Dataflow

// Holds back the results of rankings, window functions, sessions and ASOF joins that an *unknown* row could change. A
// row is unknown if it has failed, as by a division by zero, or if it waits for the answer of an external call (see
// `UnknownRows`). In these steps, a missing row also makes its neighbours wrong: if the best score is missing, every
// other rank is off by one.
//
// `OrderedStep` describes which neighbours a row can affect. The extension of `UnknownRows` joins the step's results
// with the unknown rows, which sub-plans called parts yield, to remove the affected results.

/// A step in which a row changes others of its partition: a ranking, a window function, sessions, or an ASOF join.
struct OrderedStep {
    /// The rows that change others. For a join, its right side.
    let input: Plan
    /// The partition columns, each with its position in the input and in the step's own rows.
    private(set) var keys: [(input: Int, own: Int)] = []
    /// The step's sort key, if a row cannot change the rows that come before it in that order.
    private(set) var order: SortKey?
    /// The step's top-n, if the step is a ranking that does not output its row numbers.
    private(set) var top: OperatorKind.TopN?
    /// The sort key and the frame, if the step has window functions that look only a limited number of rows back and
    /// ahead.
    private(set) var near: (key: SortKey, frame: WindowFrame)?
    private(set) var asOf: OperatorKind.AsOf?

    /// Returns nil if the plan's last step is not of a kind that this type describes.
    init?(_ plan: Plan) {
        guard let rows: Plan = plan.inputs.last else { return nil }
        input = rows
        if let own: OperatorKind.TopN = plan.ranking {
            rank(own)
            return
        }
        switch plan {
        case .analytic(_, .session(let own)): keys = own.partitionBy.map { ($0, $0) }
        case .analytic(_, .over(let own)):
            keys = own.partitionBy.map { ($0, $0) }
            if own.calls.allSatisfy({ $0.ahead == 0 }) { order = own.orderBy.first }
            guard let reach: OperatorKind.Over.Reach = own.reach, reach.timeBefore == 0, reach.timeAfter == 0 else {
                return
            }
            let frame = WindowFrame(
                unit: .groups, start: .preceding(.bigint(Int64(reach.rowsBefore))),
                end: .following(.bigint(Int64(reach.rowsAfter))))
            near = (own.orderBy[0], frame)
        case .asOf(_, _, let own):
            keys = zip(own.rightKeys, own.leftKeys).map { ($0, $1) }
            asOf = own
        default: return nil
        }
    }

    private mutating func rank(_ own: OperatorKind.TopN) {
        keys = own.partitionBy.map { ($0, $0) }
        order = own.orderBy.first { !own.partitionBy.contains($0.column) }
        top = own.emitsRowNumber || own.limit == 1 ? nil : own
    }

    /// The columns of the input that tell which rows a row changes.
    private var placingColumns: [Int] {
        keys.map(\.input) + [order?.column, near?.key.column, asOf?.rightTime].compactMap(\.self)
    }

    /// Whether nothing tells which rows a row of the part changes.
    func changesAll(_ part: UnknownRows.Part) -> Bool { part.known.isDisjoint(with: placingColumns) }

    /// Returns the join between the step's own rows and the rows of a part that may change them.
    ///
    /// - Parameter isTimed: whether the order is by an event time. An event time is never NULL, and a plain comparison
    /// lets the join delete old rows.
    fileprivate func join(_ own: [Expression], _ part: UnknownRows.Part, isTimed: Bool = false) throws(Failure)
        -> Plan.Join
    {
        let known: [(input: Int, own: Int)] = keys.filter { part.known.contains($0.input) }
        func other(_ column: Int) -> Expression { .column(own.count + column, type: input.types[column]) }
        var join = Plan.Join(
            kind: .anti, leftKeys: known.map(\.own), rightKeys: known.map(\.input),
            nullSafe: asOf == nil ? Array(known.indices) : [])
        if part.hasFailed { join.failedSide = .right }
        if let order, part.known.contains(order.column) {
            let comparison: String = "a \(order.descending ? ">=" : "<=") b"
            join.condition = try .formula(
                isTimed ? comparison : "(\(comparison)) IS NOT FALSE", other(order.column), own[order.column])
        } else if let asOf, part.known.contains(asOf.rightTime) {
            join.condition = try .formula(
                "a \(asOf.comparison.rawValue) b AND (b \(asOf.comparison.looksBack ? ">=" : "<=") c) IS NOT FALSE",
                own[asOf.leftTime], other(asOf.rightTime), own[own.count - input.types.count + asOf.rightTime])
        }
        return join
    }
}

extension Plan {
    /// The specification of a step that keeps the first rows of each partition. nil for other steps.
    var ranking: OperatorKind.TopN? {
        switch self {
        case .topN(_, let partition, let sorted, let limit, let isNumbered):
            .init(
                partitionBy: partition, orderBy: sorted, limit: limit, emitsRowNumber: isNumbered,
                inputIsAppendOnly: false)
        case .analytic(_, .top(let own)): own
        default: nil
        }
    }
}

extension UnknownRows {
    /// The largest top-n that is guarded precisely. To keep the rows that failed rows cannot push out, a ranking must
    /// number its rows, and each change then costs work in proportion to the ranking's limit. A longer ranking holds
    /// back all rows behind a failed one instead.
    private static let numberedLimitMax: Int = 100

    /// Returns the rows of an ``OrderedStep`` that an unknown row may change.
    func heldParts(of plan: Plan) throws(Failure) -> [Part] {
        guard let step = OrderedStep(plan) else { return [] }
        let known: Set<Int> = Set(plan.inputs[0].types.indices)
        // A row that is held back must not push another out of a ranking.
        var rows: Plan = plan.with(inputs: try plan.inputs.map(guarded))
        var all: [Part] = []
        if let (others, join) = try changes(of: plan, step) {
            all.append(Part(rows.joined(.semi, others, join), known: known, hasFailed: false))
            all[0].kind = .held
        }
        // The part that passes a session stands for all rows of its partition.
        guard plan.windowTime == nil else { return all }
        var failed: [Part] = try failedParts(step)
        if let marked: MarkedRows = try markedRows(rows, step, &failed) {
            all.append(Part(marked.held, known: known, hasFailed: true))
        }
        // A row that has no partner yet may get a failed one.
        if case .asOf(let left, let right, var join) = rows {
            join.isOuter = true
            rows = .asOf(left, right, join)
        }
        for part in failed {
            all.append(Part(rows.joined(.semi, part.rows, try join(rows, step, part)), known: known, hasFailed: true))
        }
        return all
    }

    /// - Parameter result: the step over its guarded inputs.
    func ordered(_ result: Plan, _ step: OrderedStep) throws(Failure) -> Plan {
        var failed: [Part] = try failedParts(step)
        let waiting: (Plan, Plan.Join)? = holdsWholeWindows ? nil : try changes(of: result, step)
        if waiting != nil { findings.holdsResults = true }
        if let top: OperatorKind.TopN = step.top {
            if failed.isEmpty, waiting != nil, let part: Part = try merged(step) {
                return try keepingPlaces(result, top, step, part)
            }
            if waiting == nil, failed.count == 1, failed[0].isSingle, top.limit <= Self.numberedLimitMax,
                let rows: Plan = try keepingPromises(of: result, try keepingPlaces(result, top, step, failed[0]))
            {
                return rows
            }
        }
        var rows: Plan = try markedRows(result, step, &failed)?.rows ?? result
        for part in failed { rows = try without(part, on: try join(result, step, part), rows) }
        return waiting.map { rows.joined(.anti, $0.0, $0.1) } ?? rows
    }

    private typealias MarkedRows = (rows: Plan, held: Plan)

    /// Takes those parts out of `failed` that can pass through the step itself. nil if there are none.
    private func markedRows(_ result: Plan, _ step: OrderedStep, _ failed: inout [Part]) throws(Failure) -> MarkedRows?
    {
        func knowsPartition(_ part: Part) -> Bool { part.known.isSuperset(of: step.keys.map(\.input)) }
        guard let marked: MarkedRows = try markedNeighbours(result, failed.filter(knowsPartition)),
            try keepingPromises(of: result, marked.rows) != nil
        else { return nil }
        failed.removeAll(where: knowsPartition)
        return marked
    }

    /// The failed rows that may reach the step, with one part for each combination of known partition and time columns.
    private func failedParts(_ step: OrderedStep) throws(Failure) -> [Part] {
        try parts(of: step.input).failed(knowing: step.keys.map(\.input) + [step.asOf?.rightTime].compactMap(\.self))
    }

    private func join(_ rows: Plan, _ step: OrderedStep, _ part: Part) throws(Failure) -> Plan.Join {
        var isTimed: Bool = false
        if part.hasFailed, let order: SortKey = step.order {
            isTimed = try lowering.lower(rows).eventTime(order.column) != nil
        }
        return try step.join(rows.columns, part, isTimed: isTimed)
    }

    /// Keeps each row of a top-n that would stay within the limit even if all unknown rows that may rank before it
    /// arrived.
    private func keepingPlaces(_ result: Plan, _ ranking: OperatorKind.TopN, _ step: OrderedStep, _ part: Part)
        throws(Failure) -> Plan
    {
        let width: Int = result.types.count
        var top: OperatorKind.TopN = ranking
        top.emitsRowNumber = true
        let numbered: Plan = .analytic(result.inputs[0], .top(top))
        var own: Plan.Join = try join(numbered, step, part)
        let ahead: Plan = .topN(
            part.rows, partitionBy: own.rightKeys,
            orderBy: [step.order].compactMap(\.self).filter { part.known.contains($0.column) },
            limit: top.limit, emitsRowNumber: true)
        let isOut: Expression = try .formula(
            "a > \(top.limit) - b", .column(width, type: .bigint), .column(2 * width + 1, type: .bigint))
        own.condition = Plan.conjunction((own.condition?.conjuncts ?? []) + [isOut])
        return .selecting(numbered.joined(.anti, ahead, own), Array(0..<width))
    }

    /// All waiting rows that may come to the step, and change only some of its rows.
    private func merged(_ step: OrderedStep) throws(Failure) -> Part? {
        try parts(of: step.input).waiting.filter { !step.changesAll($0) }.merged
    }

    /// A row of the plan may be changed by a waiting row if it has a partner in this join.
    private func changes(of plan: Plan, _ step: OrderedStep) throws(Failure) -> (Plan, Plan.Join)? {
        guard let part: Part = try merged(step) else { return nil }
        let place: [Int] = step.keys.map(\.input) + [step.near?.key.column].compactMap(\.self)
        guard case (var key, let frame)? = step.near, part.known.isSuperset(of: place) else {
            return (part.rows, try step.join(plan.columns, part))
        }
        // The rows that may come stand among the others.
        let all: Plan = .unionAll(
            [(try present(step.input), false), (part.rows, true)].map { rows, waits in
                .project(rows, place.map { rows.columns[$0] } + [.literal(.boolean(waits), type: .boolean)])
            })
        key.column = place.count - 1
        let any = OverCall(
            function: .aggregate(AggregateCall(function: .boolOr, argument: place.count, type: .boolean)),
            arguments: [],
            frame: frame, type: .boolean)
        let marked: Plan = .analytic(
            all, .over(.init(partitionBy: Array(0..<key.column), orderBy: [key], tieBy: [], calls: [any])))
        return (
            .filter(marked, marked.columns[place.count + 1]),
            Plan.Join(kind: .anti, leftKeys: place, rightKeys: Array(place.indices), nullSafe: Array(place.indices))
        )
    }
}

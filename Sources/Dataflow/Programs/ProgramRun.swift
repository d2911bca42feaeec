// Executes a `QueryProgram`, the fast path for queries that read only a few rows. A run pulls rows through the query's
// operators, its *steps*, and reads them from *shards*, each of which is one worker's share of a view or table. If the
// rows turn out to be many, the run *declines*, and the caller runs the query with the general `QueryRunner`.

/// The rows that a step has produced.
struct StepRows {
    /// The rows, or nil if there are none. All weights are positive.
    var rows: Delta?
    /// False if the rows after some point of the requested order are missing.
    var isAll: Bool = true
}

/// One run of a ``QueryProgram`` with its arguments. It does no I/O, and never waits.
///
/// If a read cannot be done at once, the run stops and returns a description of that read. The caller fetches the rows,
/// and the run begins again with all rows that have been read so far, its *findings*. It asks for the same reads in the
/// same order each time, because it is a pure function of its arguments and its findings.
// SAFETY: one task owns a run, and uses it on one thread at a time.
package final class ProgramRun: @unchecked Sendable {
    package enum RunProgress {
        case answered(QueryResult)
        /// Call ``supply(_:)`` with what this read finds, and advance again.
        case needs(ShardRead)
        /// The query must run in the ordinary way, which also finds the error if there is one.
        case declined
    }

    private enum RunHalt: Error {
        case needs(ShardRead)
        case declined
    }

    private let program: QueryProgram
    /// The program's plan, with the LIMIT and OFFSET of this run.
    private let plan: QueryPlan
    private let arguments: [Datum]
    private let steps: ProgramSteps
    private let notesProbes: Bool
    private var constants: [Column] = []
    private var findings: [ShardRead.FoundRows] = []
    /// How many of the `findings` this attempt has used.
    private var used: Int = 0
    private var visits: Int = 0
    /// Reads from shards without waiting. Returns nil if the read must wait.
    private var readAtOnce: (ShardRead) -> ShardRead.ReadOutcome? = { _ in nil }
    /// The rows that the answer depends on. The list is empty unless `notesProbes` was set.
    package private(set) var probes: [ShardProbe] = []
    /// How long the run has worked. The caller updates this, because the run has no clock.
    package var nanoseconds: Int64 = 0
    /// The most bytes that the rows of one step have taken.
    package private(set) var peakBytes: Int = 0

    /// The most rows that shards may look at for one run, and how often it may ask steps for their rows.
    private static let examinedMax: Int = 4 * Delta.rowsMax
    private static let visitsMax: Int = 1_000

    /// Each argument is NULL, or has the type that the plan gives it.
    ///
    /// - Parameter page: takes the place of the plan's LIMIT and OFFSET.
    package init(
        _ program: QueryProgram, arguments: [Datum], page: (limit: Int?, offset: Int)? = nil, notesProbes: Bool = false
    ) {
        var plan: QueryPlan = program.plan
        if let page { (plan.limit, plan.offset) = page }
        self.plan = plan
        self.program = program
        self.arguments = arguments
        self.notesProbes = notesProbes
        steps = program.takeSteps()
    }

    /// How many rows the shards have looked at.
    package var examined: Int { findings.reduce(0) { $0 + $1.examined } }

    package func supply(_ finding: ShardRead.FoundRows) { findings.append(finding) }

    /// Runs as far as it can. It must not be called again once it has answered or declined.
    ///
    /// - Parameters:
    ///   - read: gives nil if the rows are not at hand.
    ///   - isOver: is asked between steps and within long functions. The run declines if it says so.
    package func advance(
        reading read: @escaping (ShardRead) -> ShardRead.ReadOutcome?, until isOver: @escaping () -> Bool
    ) -> RunProgress {
        readAtOnce = read
        used = 0
        visits = 0
        probes = []
        steps.stop.pause = { [unowned steps] in if isOver() || steps.large.byteCount > 0 { steps.stop.isSet = true } }
        var progress: RunProgress = .declined
        DecimalScratch.scoped { steps.large.counting { LongWork.asking(steps.stop) { progress = attempt() } } }
        steps.stop.pause = nil
        for step in steps.shared { step.whole = nil }
        steps.passedBytes += peakBytes
        // After any other end, an operator may be in the midst of its work, or a join may have begun on the wrong side.
        if case .answered = progress { program.giveBack(steps) }
        return progress
    }

    private func attempt() -> RunProgress {
        do throws(RunHalt) {
            if constants.isEmpty { try computeConstants() }
            var wanted = WantedRows()
            if let limit: Int = plan.limit, limit <= Delta.rowsMax, plan.offset <= Delta.rowsMax {
                wanted.ask(forFirst: limit + plan.offset, by: plan.orderBy)
            }
            let result: QueryResult = try arranged(try firstRows(of: steps.output, wanted))
            for view in program.failureSources.always { try requireNoDeadLetters(in: view) }
            for view in program.failureSources.ifEmpty where result.batches.isEmpty {
                try requireNoDeadLetters(in: view)
            }
            return steps.stop.isSet ? .declined : .answered(result)
        } catch {
            if case .needs(let read) = error { return .needs(read) }
            return .declined
        }
    }

    private func computeConstants() throws(RunHalt) {
        if steps.constants == nil {
            var compiled: [CompiledExpression] = []
            do throws(GraphError) {
                for expression in program.constants { compiled.append(try CompiledExpression(expression)) }
            } catch { throw .declined }
            steps.constants = compiled
        }
        let columns: [Column] = zip(arguments, program.argumentTypes).map { value, type in
            let builder = ColumnBuilder(type: type ?? .boolean, capacity: 1)
            builder.append(type == nil ? .null : value)
            return builder.finish()
        }
        var errors: [RowError] = []
        constants = (steps.constants ?? []).map { $0.evaluate(columns, count: 1, errors: &errors) }
        guard errors.isEmpty else { throw .declined }
    }

    private func arranged(_ rows: Delta?) throws(RunHalt) -> QueryResult {
        if let rows, rows.count == 1, rows.weights == nil, plan.offset == 0, plan.limit != 0 {
            let shown = Delta(columns: Array(rows.columns.prefix(plan.columns.count)), count: 1)
            return QueryResult(columns: plan.columns, batches: [shown])
        }
        do throws(QueryError) {
            return try QueryRunner.arrange(rows.map { [$0] } ?? [], plan, { steps.stop.endsWork() }) { bytes in
                peakBytes = max(peakBytes, bytes)
                return QueryRunner.tooMuchMemory(bytes, limit: QueryProgram.bytesMax)
            }
        } catch { throw .declined }
    }

    private func requireNoDeadLetters(in view: RelationID) throws(RunHalt) {
        let access = RowAccess(WantedRows(), types: TableSchema.rowErrorColumns.map(\.type), key: [], indexes: [])
        let read = ShardRead(relation: view, isOfErrors: true, columns: [], key: [], access: access)
        guard try finding(of: read).rows.isEmpty else { throw .declined }
    }

    // MARK: Steps

    /// Returns all rows of a step, or at least the wanted first rows. It asks for more until enough rows pass the
    /// filters and joins.
    private func firstRows(of step: ProgramStep, _ wanted: WantedRows) throws(RunHalt) -> Delta? {
        var asked: WantedRows = wanted
        while true {
            let found: StepRows = try rows(of: step, asked)
            guard !found.isAll, let limit: Int = wanted.limit, found.rows?.count ?? 0 < limit else { return found.rows }
            guard let count: Int = asked.limit, count < Delta.rowsMax else { throw .declined }
            asked.limit = min(4 * count + 8, Delta.rowsMax)
        }
    }

    private func rows(of step: ProgramStep, _ wanted: WantedRows) throws(RunHalt) -> StepRows {
        visits += 1
        guard visits <= Self.visitsMax, !steps.stop.endsWork() else { throw .declined }
        if let whole: StepRows = step.whole { return StepRows(rows: whole.rows?.within(wanted.ranges)) }
        let found: StepRows
        if let scan: QueryProgram.ScannedRelation = step.scan {
            found = try read(scan, for: step, wanted)
        } else {
            guard let (asked, rest) = step.split(wanted, constants) else { return StepRows() }
            let made: StepRows = try compute(step, from: asked, shape: wanted.shape)
            found = StepRows(rows: made.rows?.within(rest), isAll: made.isAll)
        }
        if step.isShared || step.isConstant, found.isAll, wanted.ranges.isEmpty, wanted.bounds.isEmpty {
            step.whole = found
        }
        return found
    }

    private func compute(_ step: ProgramStep, from asked: [WantedRows], shape: Int) throws(RunHalt) -> StepRows {
        switch step.node.kind {
        case .join(let join): return try self.join(step, join, asked, shape: shape)
        case .topN: return StepRows(rows: try apply(step, to: [try firstRows(of: step.inputs[0], asked[0])]))
        case .filter, .project:
            let input: StepRows = try rows(of: step.inputs[0], asked[0])
            guard let given: Delta = input.rows, !step.onlyNarrows else { return input }
            if let picked: [Int] = step.picked {
                let rows = Delta(columns: picked.map { given.columns[$0] }, weights: given.weights, count: given.count)
                return StepRows(rows: rows, isAll: input.isAll)
            }
            let made: Delta? = step.keepsOperator ? try applyKept(step, to: given) : try apply(step, to: [given])
            return StepRows(rows: made, isAll: input.isAll)
        default:
            var given: [StepRows] = []
            for (input, wanted) in zip(step.inputs, asked) { given.append(try rows(of: input, wanted)) }
            return StepRows(rows: try apply(step, to: given.map(\.rows)), isAll: given.allSatisfy(\.isAll))
        }
    }

    /// Reads the side that seems to have fewer rows, and then only their partners.
    private func join(_ step: ProgramStep, _ join: OperatorKind.Join, _ given: [WantedRows], shape: Int) throws(RunHalt)
        -> StepRows
    {
        let needsBoth: Bool = join.kind == .inner || join.kind == .semi
        if needsBoth, step.firstInputs[shape] == nil {
            let costs: [Int] = zip(step.inputs, given).map { $0.cost(of: $1, constants) }
            step.firstInputs[shape] = costs[1] < costs[0] ? 1 : 0
        }
        let first: Int = step.firstInputs[shape] ?? 0
        if join.kind == .semi, join.leftKeys.count == 1, join.condition == nil, join.nullSafe.isEmpty,
            step.inputTypes[0][join.leftKeys[0]].comparesAsStored
        {
            return try rowsWithPartners(step, keys: (join.leftKeys[0], join.rightKeys[0]), given, first: first)
        }
        let leading: StepRows = try rows(of: step.inputs[first], given[first])
        var asked: WantedRows = given[1 - first]
        if join.kind != .full {
            guard let known: Delta = leading.rows else { return leading }
            for (place, keys) in zip(join.leftKeys, join.rightKeys).enumerated() {
                let values: Column = known.columns[first == 0 ? keys.0 : keys.1]
                guard OperatorKind.Join.Range.serves(values.type),
                    !join.nullSafe.contains(place) || !(0..<values.count).contains(where: values.isNull)
                else { continue }
                asked.ranges[first == 0 ? keys.1 : keys.0, default: ColumnRange()].add(values: values)
            }
        }
        let partners: StepRows = try rows(of: step.inputs[1 - first], asked)
        let isAll: Bool = leading.isAll && partners.isAll
        guard partners.rows != nil || !needsBoth else { return StepRows(isAll: isAll) }
        let sides: [Delta?] = first == 0 ? [leading.rows, partners.rows] : [partners.rows, leading.rows]
        return StepRows(rows: try apply(step, to: sides), isAll: isAll)
    }

    /// Runs a semi join on one column, such as a row policy's test of membership. The right side is only a list of
    /// values, so no operator is needed.
    private func rowsWithPartners(_ step: ProgramStep, keys: (left: Int, right: Int), _ given: [WantedRows], first: Int)
        throws(RunHalt) -> StepRows
    {
        var asked: WantedRows = given[1 - first]
        guard first == 0 else {
            guard let values: Column = try values(of: step.inputs[1], keys.right, given[1]) else { return StepRows() }
            asked.ranges[keys.left, default: ColumnRange()].add(values: values)
            return try rows(of: step.inputs[0], asked)
        }
        let left: StepRows = try rows(of: step.inputs[0], given[0])
        guard let candidates: Delta = left.rows else { return left }
        asked.ranges[keys.right, default: ColumnRange()].add(values: candidates.columns[keys.left])
        guard let values: Column = try values(of: step.inputs[1], keys.right, asked) else {
            return StepRows(isAll: left.isAll)
        }
        var range = ColumnRange()
        range.add(values: values)
        return StepRows(rows: candidates.within([keys.left: range]), isAll: left.isAll)
    }

    /// The values of a column, in any order and perhaps repeated. nil if the step has no rows.
    private func values(of step: ProgramStep, _ column: Int, _ wanted: WantedRows) throws(RunHalt) -> Column? {
        guard case .aggregate(let distinct) = step.node.kind, distinct.calls.isEmpty,
            let (asked, rest) = step.split(wanted, constants), rest.isEmpty
        else { return try rows(of: step, wanted).rows?.columns[column] }
        return try rows(of: step.inputs[0], asked[0]).rows?.columns[distinct.groupBy[column]]
    }

    // MARK: Operators

    private func makeOperator(_ step: ProgramStep, constant: (Int) -> Expression) throws(RunHalt) -> Operator {
        var kind: OperatorKind = step.node.kind
        if !step.constants.isEmpty { kind = kind.mapping { $0.rewriting { $0.constantNumber.map(constant) } } }
        // A join need not store its left rows if it gets all right ones first.
        if case .join(var join) = kind, join.kind != .full {
            join.constant = .right
            kind = .join(join)
        }
        do throws(GraphError) { return try steps.makeOperator(kind, for: step) } catch { throw .declined }
    }

    /// Creates an operator for this run, and gives it the rows of each input, the last input first.
    private func apply(_ step: ProgramStep, to inputs: [Delta?]) throws(RunHalt) -> Delta? {
        let operation: Operator = try makeOperator(step) {
            .literal(constants[$0].datum(at: 0), type: constants[$0].type)
        }
        return try collect(step) { emit in
            for port in inputs.indices.reversed() {
                if let rows: Delta = inputs[port] { operation.process(rows, port: port, emit: emit) }
                if port > 0 { operation.flush(emit) }
            }
            operation.flush(emit)
        }
    }

    /// Applies a filter or a projection whose operator is created once and reused by all runs.
    private func applyKept(_ step: ProgramStep, to rows: Delta) throws(RunHalt) -> Delta? {
        if step.operation == nil {
            step.operation = try makeOperator(step) { number in
                .column(rows.columns.count + step.constants.count { $0 < number }, type: constants[number].type)
            }
        }
        var given: Delta = rows
        for number in step.constants {
            guard constants[number].byteCount * rows.count <= QueryProgram.bytesMax else { throw .declined }
            given.columns.append(constants[number].repeated(rows.count))
        }
        var made: Delta? = try collect(step) { step.operation?.process(given, port: 0, emit: $0) }
        if let width: Int = made?.columns.count { made?.columns.removeLast(width - step.node.types.count) }
        return made
    }

    /// All rows that `work` emits, as one batch.
    private func collect(_ step: ProgramStep, _ work: ((Delta) -> Void) -> Void) throws(RunHalt) -> Delta? {
        var parts: [Delta] = []
        var count: Int = 0
        var bytes: Int = 0
        work { rows in
            count += rows.count
            bytes += rows.byteCount
            if count > Delta.rowsMax || bytes > QueryProgram.bytesMax { steps.stop.isSet = true }
            if rows.count > 0, !steps.stop.isSet { parts.append(rows) }
        }
        guard !steps.stop.isSet else { throw .declined }
        peakBytes = max(peakBytes, bytes)
        if parts.contains(where: { $0.hasWeight { $0 <= 0 } }) {
            parts = Consolidation.consolidate(parts, types: step.node.types)
        }
        return try batch(of: parts)
    }

    private func batch(of parts: [Delta]) throws(RunHalt) -> Delta? {
        guard parts.contains(where: { $0.count > 0 }) else { return nil }
        var rows: Delta = parts.count == 1 ? parts[0] : Delta(joining: parts)
        guard !rows.hasWeight({ $0 <= 0 }) else { throw .declined }
        if !rows.hasWeight({ $0 != 1 }) { rows.weights = nil }
        return rows
    }

    // MARK: Reading

    private func finding(of read: ShardRead) throws(RunHalt) -> ShardRead.FoundRows {
        if used == findings.count {
            switch readAtOnce(read) {
            case .found(let finding): findings.append(finding)
            case .lacksIndex, nil: throw .needs(read)
            case .declined: throw .declined
            }
        }
        guard examined <= Self.examinedMax else { throw .declined }
        used += 1
        return findings[used - 1]
    }

    private func read(_ scan: QueryProgram.ScannedRelation, for step: ProgramStep, _ wanted: WantedRows) throws(RunHalt)
        -> StepRows
    {
        let access = RowAccess(wanted, types: step.node.types, key: scan.key, indexes: scan.indexes)
        if case .nothing = access.path { return StepRows() }
        let found: ShardRead.FoundRows = try finding(
            of: ShardRead(
                relation: scan.relation, isOfErrors: false, columns: scan.columns, key: scan.key, access: access))
        var result = StepRows(rows: try batch(of: found.rows), isAll: found.isAll)
        var last: [(key: SortKey, value: Column)] = []
        if var rows: Delta = result.rows {
            var given = rows.columns.makeIterator()
            var places: ArraySlice<Int> = scan.columns[...]
            rows.columns = step.unread.indices.map { column in
                guard places.first == column, let values: Column = given.next() else {
                    return step.unread[column].column(count: rows.count)
                }
                places.removeFirst()
                return values
            }
            // Shards stop at different points of the order. Up to the first `limit` rows, all shards have given their
            // rows.
            if let limit: Int = wanted.limit, !found.isAll || rows.count > 2 * limit {
                (rows, last) = rows.first(limit, by: wanted.order)
                result.isAll = false
            }
            guard rows.count <= Delta.rowsMax, rows.byteCount <= QueryProgram.bytesMax else { throw .declined }
            peakBytes = max(peakBytes, found.rows.reduce(0) { $0 + $1.byteCount })
            result.rows = rows
        }
        if notesProbes { probes.append(ShardProbe(scan.relation, ranges: wanted.ranges, last: last)) }
        return result
    }
}

extension Delta {
    fileprivate func hasWeight(_ test: (Int64) -> Bool) -> Bool {
        weights?.withValues(as: Int64.self) { $0.prefix(count).contains(where: test) } ?? false
    }

    /// Returns the first `count` rows of an order with all rows that tie with the last of them, and that row's sort
    /// keys. The batch must have at least `count` rows.
    fileprivate func first(_ count: Int, by order: [SortKey]) -> (Delta, [(key: SortKey, value: Column)]) {
        let sorted: [Int] = (0..<self.count).sorted { SortedRows.compare(columns, $0, columns, $1, by: order) < 0 }
        let last: Int = sorted[count - 1]
        return (
            kept { SortedRows.compare(columns, $0, columns, last, by: order) <= 0 },
            order.map { ($0, columns[$0.column].row(last)) }
        )
    }
}

/// Why a query has no answer.
package struct QueryError: Error, Equatable, CustomStringConvertible {
    package var code: SQLState
    package var message: String

    package init(code: SQLState, message: String) {
        self.code = code
        self.message = message
    }

    package var description: String { "\(message) [\(code)]" }

    package static let cancelled = QueryError(
        code: .queryCanceled, message: "canceling statement due to user request or time limit")
}

/// The answer of a query: rows in order, repeated as often as they occur.
package struct QueryResult: Sendable {
    package var columns: [ColumnSchema]
    /// All weights are +1. Each batch has at most ``Delta/rowsMax`` rows.
    package var batches: [Delta]

    package init(columns: [ColumnSchema], batches: [Delta]) {
        self.columns = columns
        self.batches = batches
    }

    package var rowCount: Int { batches.reduce(0) { $0 + $1.count } }
}

/// Runs an ad-hoc query over given rows, on one worker, with the same engine as maintained views.
package struct QueryRunner {
    /// The most rows that an answer may have before LIMIT; more gives error 54000.
    package static let rowsMax = 50_000_000
    /// The most memory that a query's operators and its answer before LIMIT may take; more gives error 53200.
    package static let memoryMax = 2 << 30
    /// How many batches to pass on between two checks of the memory.
    private static let batchesPerLook = 64

    /// Gives further rows of a relation, and may wait for them. nil after the last.
    package typealias MoreRows = (RelationID) throws(QueryError) -> [Delta]?

    /// `scans` and `more` have the rows of each relation that the plan scans, all of one epoch. A row error becomes the query's
    /// error. `hold` is told how much memory the query takes, and may end it. `observe` gets the statistics of the
    /// operators, timed by `clock` in nanoseconds. However the query ends, it keeps no memory.
    package static func run(
        _ plan: QueryPlan, scans: [RelationID: [Delta]], more: MoreRows? = nil,
        hold: (Int) -> QueryError? = { tooMuchMemory($0, limit: memoryMax) },
        isCancelled: () -> Bool = { false },
        clock: (() -> Int64)? = nil,
        observe: ([OperatorStatistics]) -> Void = { _ in }
    ) throws(QueryError) -> QueryResult {
        var scans = scans
        for recursion in plan.recursions ?? [] {
            scans[recursion.name] = try rows(of: recursion, in: plan, scans, hold, isCancelled)
        }
        let given = scans.values.reduce(0) { $0 + $1.reduce(0) { $0 + $1.byteCount } }
        if let error = hold(given) { throw error }
        let types = plan.graph.nodes.first { $0.id == plan.output }?.types ?? []
        let collector = RowCollector(types)
        let worker = try RowCollector.worker(plan.graph.nodes, output: plan.output, collector)
        collector.takesErrorsBack = plan.graph.nodes.contains {
            if case .join(let join) = $0.kind { join.kind != .inner } else { false }
        }
        worker.clock = clock
        try withoutActuallyEscaping(isCancelled) { (isCancelled) throws(QueryError) in
            try withoutActuallyEscaping(hold) { (hold) throws(QueryError) in
                // An error or too many rows end the work as quickly as a cancellation does.
                let large = LargeBuffers()
                var (looks, held) = (0, 0)
                worker.pause = { [unowned worker] in
                    looks += 1
                    if looks % batchesPerLook == 0 || max(large.byteCount, collector.bytes) > held
                        || ProcessMemory.isShort, collector.error == nil
                    {
                        held = max(worker.stateBytes + collector.bytes + collector.errorBytes, large.byteCount)
                        collector.error = hold(given + held)
                    }
                    if collector.error != nil || isCancelled() { worker.end() }
                }
                defer { worker.pause = nil }
                try large.counting { () throws(QueryError) in try feed(worker, plan, scans, more) }
            }
        }
        if let error = collector.error { throw error }
        if isCancelled() { throw .cancelled }
        if let error = collector.finalError { throw error }
        observe(worker.statistics())
        // The rows in order are made beside those that were found.
        if let error = hold(given + 2 * collector.bytes) { throw error }
        let found = collector.bytes
        var rows: [Delta] = collector.take()
        // Only rows with weights can cancel each other.
        if rows.contains(where: { $0.weights != nil }) { rows = Consolidation.consolidate(rows, types: types) }
        return try arrange(rows, plan, isCancelled) {
            hold(given + found + max(found, $0))
        }
    }

    static let tooManyRows = QueryError(
        code: .programLimitExceeded, message: "the answer has more than \(rowsMax) rows; add a LIMIT")

    /// The error of a query that takes more memory than it may; nil if it does not.
    package static func tooMuchMemory(_ bytes: Int, limit: Int) -> QueryError? {
        guard bytes > limit else { return nil }
        return QueryError(
            code: .outOfMemory,
            message:
                "the query holds more than \(limit >> 20) MiB; read fewer rows, or make what it joins or groups a view"
        )
    }

    private static func feed(_ worker: Worker, _ plan: QueryPlan, _ scans: [RelationID: [Delta]], _ more: MoreRows?)
        throws(QueryError)
    {
        worker.beginEpoch(watermarks: [:])
        for node in plan.graph.nodes {
            guard case .scan(let relation) = node.kind else { continue }
            guard let rows = scans[relation] else {
                throw QueryError(code: .internalError, message: "no rows were given for \(relation.label)")
            }
            for delta in rows { worker.push(delta, source: node.id) }
            while !worker.stop.isSet, let rows: [Delta] = try more?(relation) {
                for delta in rows { worker.push(delta, source: node.id) }
            }
        }
        worker.finishSources()
    }

    /// Sorts, applies OFFSET and LIMIT, repeats rows by their weights, and drops the columns that are only for
    /// ordering. `hold` is told the size of the answer while it grows.
    static func arrange(
        _ deltas: [Delta], _ plan: QueryPlan, _ isCancelled: () -> Bool, hold: (Int) -> QueryError?
    ) throws(QueryError) -> QueryResult {
        let count = deltas.reduce(0) { $0 + $1.count }
        guard count > 0 else { return QueryResult(columns: plan.columns, batches: []) }
        let sorted: SortedRows = SortedRows(deltas, by: plan.orderBy, isCancelled: isCancelled)
        if isCancelled() { throw .cancelled }
        let shown = sorted.rows.columns.prefix(plan.columns.count)
        var (batches, bytes, total) = ([Delta](), 0, 0)
        var picked: [Int32] = []
        var pickedBytes: Int = 0
        let hasLongRows: Bool = sorted.rows.longestText > Pieces.bytesMax / Delta.rowsMax
        func endBatch() throws(QueryError) {
            let batch = picked.withUnsafeBufferPointer { rows in
                Delta(columns: shown.map { $0.gather(rows) }, count: rows.count)
            }
            picked.removeAll(keepingCapacity: true)
            pickedBytes = 0
            batches.append(batch)
            bytes += batch.byteCount
            if let error = hold(bytes) { throw error }
            if isCancelled() { throw .cancelled }
        }
        var skip = Int64(plan.offset)
        let limit = plan.limit ?? rowsMax
        for row in sorted.order {
            let copies: Int64 = sorted.rows.weight(at: Int(row))
            guard copies > 0 else {
                throw QueryError(
                    code: .internalError,
                    message: "a row of the answer has weight \(copies); this is a defect")
            }
            let skipped = min(skip, copies)
            skip -= skipped
            let taken = Int(min(copies - skipped, Int64(limit - total)))
            total += taken
            if plan.limit == nil, total >= rowsMax { throw tooManyRows }
            for _ in 0..<taken {
                picked.append(row)
                if hasLongRows { pickedBytes += sorted.rows.textBytes(at: Int(row)) }
                if picked.count == Delta.rowsMax || pickedBytes >= Pieces.bytesMax { try endBatch() }
            }
            if total >= limit { break }
        }
        if !picked.isEmpty { try endBatch() }
        return QueryResult(columns: plan.columns, batches: batches)
    }
}

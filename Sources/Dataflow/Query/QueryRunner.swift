// Runs ad-hoc queries. `QueryRunner` installs a query's plan on a temporary worker, feeds it the rows of the scanned
// relations, and sorts the output into a `QueryResult`. So queries use the same operators as maintained views.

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
    /// Replaces `batches` if the query was given a disk and its answer exceeds memory.
    package var onDisk: (file: RowFile, places: [Range<Int>])?

    package init(columns: [ColumnSchema], batches: [Delta]) {
        self.columns = columns
        self.batches = batches
    }

    package var rowCount: Int { batches.reduce(0) { $0 + $1.count } }
}

/// Rows of a relation that a query takes a part at a time, because all of them may exceed memory.
package protocol RowPages: Sendable {
    /// Returns more rows, in no order, or nil after the last.
    func next() async throws(QueryError) -> [Delta]?
}

/// Runs an ad-hoc query over given rows, on one worker, with the same engine as maintained views.
package struct QueryRunner {
    /// The most rows that an answer may have before LIMIT; more gives error 54000.
    package static let rowsMax = 50_000_000
    /// The most memory that a query's operators and its answer before LIMIT may take. More gives error 53200, unless
    /// the answer can go to disk.
    package static let memoryMax = 2 << 30
    /// How many batches to pass on between two checks of the memory.
    private static let batchesPerLook = 64

    /// Gives further rows of a relation, and may wait for them. nil after the last.
    package typealias MoreRows = (RelationID) throws(QueryError) -> [Delta]?

    /// Runs a plan, and returns its answer.
    ///
    /// `scans` and `more` supply the rows of each relation that the plan scans, all as of the same moment (epoch). The
    /// error of a failed row becomes the query's error. `hold` is told how much memory the query takes, and may return
    /// an error to end the query. With a `disk`, an answer for which `hold` refuses memory is sorted there. `observe`
    /// gets the statistics of the operators, timed by `clock` in nanoseconds. However the query ends, it keeps no
    /// memory.
    package static func run(
        _ plan: QueryPlan, scans: [RelationID: [Delta]], more: MoreRows? = nil, disk: ColdDisk? = nil,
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
        var sort: DiskSort?
        /// Moves the collected rows to disk if there is no room to sort them in memory, beside `bytes` of other data.
        func spillIfNeeded(beside bytes: Int, _ hold: (Int) -> QueryError?, _ isCancelled: () -> Bool)
            throws(QueryError)
        {
            guard let disk, collector.bytes >= sort?.runBytes ?? DiskSort.bytesMin,
                sort != nil || hold(bytes + 2 * collector.bytes) != nil
            else { return }
            let runs: DiskSort =
                if let sort { sort } else {
                    try DiskSort(by: plan.orderBy, types: types, memoryBytes: collector.bytes, on: disk)
                }
            sort = runs
            try runs.add(collector.take(), isCancelled: isCancelled)
            if runs.rowCount > rowsMax { throw tooManyRows }
        }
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
                        let state: Int = worker.stateBytes + collector.errorBytes
                        do throws(QueryError) {
                            try spillIfNeeded(beside: given + state, hold, isCancelled)
                            held = max(state + collector.bytes, large.byteCount)
                            collector.error = hold(given + held)
                        } catch { collector.error = error }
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
        try spillIfNeeded(beside: given, hold, isCancelled)
        if let sort, let disk {
            try sort.add(collector.take(), isCancelled: isCancelled)
            return try arrange(sort, on: disk, plan, isCancelled) { hold(given + $0) }
        }
        // Sorting makes a second copy of the collected rows.
        if let error = hold(given + 2 * collector.bytes) { throw error }
        let found = collector.bytes
        var rows: [Delta] = collector.take()
        // Only rows with weights can cancel each other.
        if rows.contains(where: { $0.weights != nil }) { rows = Consolidation.consolidate(rows, types: types) }
        return try arrange(rows, plan, disk: disk, isCancelled) {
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

    /// Sorts the rows in memory, and makes the answer. `hold` is told the size of the answer while it grows.
    ///
    /// Rows that have many copies may fit into memory although their answer does not. With a `disk`, that answer goes
    /// there.
    static func arrange(
        _ deltas: [Delta], _ plan: QueryPlan, disk: ColdDisk? = nil, _ isCancelled: () -> Bool,
        hold: (Int) -> QueryError?
    ) throws(QueryError) -> QueryResult {
        var result = QueryResult(columns: plan.columns, batches: [])
        guard deltas.contains(where: { $0.count > 0 }) else { return result }
        let sorted: SortedRows = SortedRows(deltas, by: plan.orderBy, isCancelled: isCancelled)
        if isCancelled() { throw .cancelled }
        var builder = AnswerBuilder(plan)
        var bytes: Int = 0
        _ = try builder.add(sorted) { (batch: Delta) throws(QueryError) in
            try result.append(batch)
            bytes += batch.byteCount
            if result.onDisk == nil, let error: QueryError = hold(bytes) {
                guard let disk, bytes >= DiskSort.bytesMin else { throw error }
                try result.move(to: disk)
                if let error: QueryError = hold(0) { throw error }
            }
            if isCancelled() { throw .cancelled }
        }
        return result
    }

    /// Merges the runs into a file with the answer. So every error comes before the first row.
    private static func arrange(
        _ sort: DiskSort, on disk: ColdDisk, _ plan: QueryPlan, _ isCancelled: () -> Bool, hold: (Int) -> QueryError?
    ) throws(QueryError) -> QueryResult {
        var result = QueryResult(columns: plan.columns, batches: [])
        try result.move(to: disk)
        var builder = AnswerBuilder(plan)
        try sort.merge(hold: hold) { (sorted: SortedRows) throws(QueryError) in
            if isCancelled() { throw .cancelled }
            return try builder.add(sorted) { (batch: Delta) throws(QueryError) in
                try result.append(batch)
                if isCancelled() { throw .cancelled }
            }
        }
        return result
    }
}

extension QueryResult {
    fileprivate mutating func append(_ batch: Delta) throws(QueryError) {
        guard let file: RowFile = onDisk?.file else { return batches.append(batch) }
        let place: Range<Int> = try file.append(batch)
        onDisk?.places.append(place)
    }

    /// Moves the batches so far to a file. All later batches go there too.
    fileprivate mutating func move(to disk: ColdDisk) throws(QueryError) {
        onDisk = (try RowFile(on: disk), [])
        for batch in exchange(&batches, with: []) { try append(batch) }
    }
}

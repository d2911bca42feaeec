/// Turns a query's sorted rows into its final answer. It applies OFFSET and LIMIT, repeats each row as often as its
/// weight says, and drops the columns that were needed only for ordering.
struct AnswerBuilder {
    private let plan: QueryPlan
    /// The rows that OFFSET has still to pass over.
    private var skip: Int64
    private var rowCount: Int = 0

    init(_ plan: QueryPlan) {
        self.plan = plan
        skip = Int64(plan.offset)
    }

    /// Takes the next rows of the order, and passes on batches of the answer. Returns false once the LIMIT is reached.
    mutating func add(_ sorted: SortedRows, emit: (Delta) throws(QueryError) -> Void) throws(QueryError) -> Bool {
        let shown: ArraySlice<Column> = sorted.rows.columns.prefix(plan.columns.count)
        let hasLongRows: Bool = sorted.rows.longestText > OutputChunker.bytesMax / Delta.rowsMax
        let limit: Int = plan.limit ?? QueryRunner.rowsMax
        var picked: [Int32] = []
        var pickedBytes: Int = 0
        func endBatch() throws(QueryError) {
            let batch: Delta = picked.withUnsafeBufferPointer { rows in
                Delta(columns: shown.map { $0.gather(rows) }, count: rows.count)
            }
            picked.removeAll(keepingCapacity: true)
            pickedBytes = 0
            try emit(batch)
        }
        for row in sorted.order {
            let copies: Int64 = sorted.rows.weight(at: Int(row))
            guard copies > 0 else {
                throw QueryError(
                    code: .internalError, message: "a row of the answer has weight \(copies); this is a defect")
            }
            let skipped: Int64 = min(skip, copies)
            skip -= skipped
            let taken = Int(min(copies - skipped, Int64(limit - rowCount)))
            rowCount += taken
            if plan.limit == nil, rowCount >= QueryRunner.rowsMax { throw QueryRunner.tooManyRows }
            for _ in 0..<taken {
                picked.append(row)
                if hasLongRows { pickedBytes += sorted.rows.textBytes(at: Int(row)) }
                if picked.count == Delta.rowsMax || pickedBytes >= OutputChunker.bytesMax { try endBatch() }
            }
            if rowCount >= limit { break }
        }
        if !picked.isEmpty { try endBatch() }
        return rowCount < limit
    }
}

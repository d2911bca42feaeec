/// An external merge sort, with which ``QueryRunner`` sorts a query's answer that is too large for memory.
///
/// ``add(_:isCancelled:)`` writes sorted runs to a file. ``merge(hold:_:)`` then holds two batches of each run, and
/// passes on the rows in the same order as ``SortedRows`` would give them.
final class DiskSort {
    /// The size of the rows that are sorted in memory at a time.
    let runBytes: Int
    /// The size of the batches in files.
    private var batchBytes: Int { min(max(runBytes / 128, 16 << 10), 256 << 10) }
    private(set) var rowCount: Int = 0
    private let order: [SortKey]
    private let totalOrder: [SortKey]
    private let types: [DataType]
    private let file: RowFile
    private var runs: [Run] = []
    /// Whether rows have weights (signed numbers of copies), so that an insertion and a retraction may cancel each
    /// other.
    private var hasWeights: Bool = false

    /// A smaller answer never goes to disk, because that would free too little memory.
    static let bytesMin: Int = 2 << 20

    private struct Run {
        /// The byte ranges in the file of the batches that have not been read yet.
        var unread: ArraySlice<Range<Int>>
        var batches: [Delta] = []
        /// The rows of the first batch that have been passed on.
        var passed: Int = 0
    }

    /// - Parameter memoryBytes: the size of the rows that the query could hold in memory. A run is half as large.
    init(by order: [SortKey], types: [DataType], memoryBytes: Int, on disk: ColdDisk) throws(QueryError) {
        self.order = order
        totalOrder = SortedRows.breakingTies(order, width: types.count)
        self.types = types
        runBytes = max(memoryBytes / 2, Self.bytesMin / 2)
        file = try RowFile(on: disk)
    }

    func add(_ rows: consuming [Delta], isCancelled: () -> Bool) throws(QueryError) {
        while !rows.isEmpty {
            var part: [Delta] = []
            var bytes: Int = 0
            while bytes < runBytes, let batch: Delta = rows.popLast() {
                if batch.count > 0 { part.append(batch) }
                bytes += batch.byteCount
            }
            guard !part.isEmpty else { continue }
            let sorted = SortedRows(exchange(&part, with: []), by: order, isCancelled: isCancelled)
            if isCancelled() { throw .cancelled }
            let count: Int = sorted.rows.count
            let step: Int = min(max(count * batchBytes / max(bytes, 1), 1), Delta.rowsMax)
            var places: [Range<Int>] = []
            for start in stride(from: 0, to: count, by: step) {
                places.append(try file.append(sorted[start..<min(start + step, count)]))
            }
            runs.append(Run(unread: places[...]))
            rowCount += count
            if sorted.rows.weights != nil { hasWeights = true }
        }
    }

    /// Passes on all rows in order, a part at a time, for as long as `body` returns true.
    ///
    /// - Parameter hold: is told how much memory the merge takes, and may return an error to end the merge.
    func merge(hold: (Int) -> QueryError?, _ body: (SortedRows) throws(QueryError) -> Bool) throws(QueryError) {
        // The copies of the last row so far are carried over, because the next part may have copies that cancel them.
        var carried: [Delta] = []
        while true {
            try readOn()
            let held: Int = runs.reduce(0) { $0 + $1.batches.reduce(0) { $0 + $1.byteCount } }
            if let error: QueryError = hold(3 * held) { throw error }
            // No unread row of a run comes before the last row of that run that is in memory.
            let bound: Delta? = runs.filter { !$0.unread.isEmpty }.compactMap(\.batches.last).min {
                compare($0, $0.count - 1, toLastOf: $1) < 0
            }
            var part: [Delta] = exchange(&carried, with: [])
            for place in runs.indices { part += take(upTo: bound, from: &runs[place]) }
            if hasWeights { part = Consolidation.consolidate(part, types: types) }
            if hasWeights, let bound {
                carried = part.map { rows in rows.kept { compare(rows, $0, toLastOf: bound) == 0 } }.filter {
                    $0.count > 0
                }
                part = part.map { rows in rows.kept { compare(rows, $0, toLastOf: bound) < 0 } }
            }
            part.removeAll { $0.count == 0 }
            if !part.isEmpty, try !body(SortedRows(part, by: order)) { return }
            if bound == nil { return }
        }
    }

    private func readOn() throws(QueryError) {
        for place in runs.indices {
            while runs[place].batches.count < 2, let next: Range<Int> = runs[place].unread.popFirst() {
                runs[place].batches.append(try file.rows(at: next))
            }
        }
    }

    /// The rows of a run that are in memory, and do not come after the last row of `bound`.
    private func take(upTo bound: Delta?, from run: inout Run) -> [Delta] {
        var taken: [Delta] = []
        while let rows: Delta = run.batches.first {
            var low: Int = run.passed
            var end: Int = rows.count
            while let bound, low < end {
                let middle: Int = (low + end) / 2
                if compare(rows, middle, toLastOf: bound) <= 0 { low = middle + 1 } else { end = middle }
            }
            if end > run.passed { taken.append(rows.slice(run.passed..<end)) }
            run.passed = end % rows.count
            guard end == rows.count else { break }
            run.batches.removeFirst()
        }
        return taken
    }

    private func compare(_ rows: Delta, _ row: Int, toLastOf other: Delta) -> Int {
        let result: Int = SortedRows.compare(rows.columns, row, other.columns, other.count - 1, by: totalOrder)
        return result != 0 ? result : SortedRows.compareEncodings(rows.columns, row, other.columns, other.count - 1)
    }
}

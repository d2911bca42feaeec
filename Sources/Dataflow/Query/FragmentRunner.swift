/// A query such as `SELECT count(*) FROM orders WHERE paid` should not copy all orders to one place. So its filters,
/// partial aggregates and top-n (the first rows of an order) are cut out as a ``QueryFragment``, which runs where the
/// rows are kept. This class runs such a fragment, on a temporary ``Worker``.
///
/// A scan feeds the rows in parts with ``push(_:)``, may ``take()`` results in between, and ends with ``finish()``.
package final class FragmentRunner {
    private let fragment: QueryFragment
    /// The fragment's operators that the worker runs. A final top-n is left out, because this class computes it.
    private let nodes: [GraphNode]
    private var worker: Worker?
    private let collector: RowCollector
    private let large: LargeBuffers = LargeBuffers()
    private let reservation: MemoryBudget.Share?
    private let isCancelled: () -> Bool
    private let visible: ((Delta) -> Delta)?
    private let wanted: ((Delta) -> Delta)?
    /// The results that wait to be taken. For a top-n, these are the rows that may be among the first.
    private var kept: [Delta] = []
    private var (keptCount, keptBytes): (Int, Int) = (0, 0)
    /// If the fragment ends in a top-n, this drops rows that cannot be among the first. It uses the top-n's columns.
    private var firstRows = RowPrefilter()
    /// All rows that the fragment was given. They are kept only for `EXPLAIN ANALYZE`.
    private var given: [Delta] = []
    private var givenBytes: Int = 0
    /// How many rows have reached the top-n, or the end.
    package private(set) var passed: Int = 0

    /// When the groups take more memory than this, they are passed on, and new groups begin.
    private static let groupBytesMax: Int = 16 << 20

    /// `isCancelled` is asked before each batch and between the parts of long work. `reservation` counts large batches.
    package init(
        _ fragment: QueryFragment, in reservation: MemoryBudget.Share? = nil,
        isCancelled: @escaping () -> Bool = { false }
    ) throws(QueryError) {
        self.fragment = fragment
        self.reservation = reservation
        self.isCancelled = isCancelled
        nodes = fragment.nodes.dropLast(fragment.top == nil ? 0 : 1)
        collector = RowCollector(nodes[nodes.count - 1].types)
        visible = try fragment.hidden?.filter()
        wanted = try fragment.wanted?.filter(keeps: true)
        try begin()
    }

    private func begin() throws(QueryError) {
        guard nodes.count > 1 else { return }
        let worker: Worker = try RowCollector.worker(nodes, output: nodes[nodes.count - 1].id, collector)
        worker.pause = { [collector, large, reservation, isCancelled, unowned worker] in
            let bytes: Int = large.byteCount
            if collector.error == nil, bytes > 0, let reservation, !reservation.set(collector.bytes + bytes) {
                collector.error = reservation.queryError
            }
            if collector.error == nil, isCancelled() { collector.error = .cancelled }
            if collector.error != nil { worker.end() }
        }
        worker.beginEpoch(watermarks: [:])
        self.worker = worker
    }

    /// The size of the results so far.
    package var byteCount: Int { keptBytes + givenBytes + (fragment.hasGroups ? worker?.stateBytes ?? 0 : 0) }

    /// Once a top-n has enough rows, the first sort key of its last row, as a column with one row.
    package var lastKey: Column? { firstRows.last.first?.value }

    /// Returns a prefilter that drops the further rows that cannot be among the results.
    package func prefilter(_ access: RowAccess) -> RowPrefilter {
        guard fragment.isAnalyzed != true else { return RowPrefilter() }
        var prefilter: RowPrefilter = access.prefilter
        prefilter.last = zip(access.order, firstRows.last).map { ($0, $1.value) }
        return prefilter
    }

    package func push(_ rows: [Delta]) throws(QueryError) {
        for delta in rows {
            var delta: Delta = visible?(delta) ?? delta
            if fragment.isAnalyzed == true {
                given.append(delta)
                givenBytes += delta.byteCount
            }
            delta = wanted?(delta) ?? delta
            if let rows: VNodeRows = fragment.vnodes { delta = delta.kept(rows) }
            guard delta.count > 0 else { continue }
            large.counting {
                if let worker { worker.push(delta, source: nodes[0].id) } else { collector.consume(delta) }
            }
            if fragment.hasGroups, let worker, worker.stateBytes > Self.groupBytesMax {
                worker.finishSources()
                try begin()
            }
            try collect()
        }
    }

    private func collect() throws(QueryError) {
        if let error: QueryError = collector.error { throw error }
        for delta in collector.take() {
            passed += delta.count
            let rows: Delta = firstRows.narrow(delta)
            guard rows.count > 0, fragment.isAnalyzed != true || fragment.top != nil else { continue }
            kept.append(rows)
            keptCount += rows.count
            keptBytes += rows.byteCount
        }
        if let top: OperatorKind.TopN = fragment.top, keptCount > 2 * top.limit { cut(to: top) }
    }

    /// Keeps only the first rows.
    private func cut(to top: OperatorKind.TopN) {
        let sorted: SortedRows = SortedRows(kept, by: top.orderBy)
        let first: Delta = sorted[0..<top.limit]
        (kept, keptCount, keptBytes) = ([], first.count, first.byteCount)
        first.forEachBatch { kept.append($0) }
        guard first.count > 0 else { return }
        firstRows.last = top.orderBy.map { ($0, first.columns[$0.column].row(first.count - 1)) }
    }

    /// Returns the results that later rows cannot change, and forgets them.
    package func take() -> [Delta] {
        if fragment.isAnalyzed == true {
            defer { (given, givenBytes) = ([], 0) }
            return given
        }
        return fragment.top == nil ? takeKept() : []
    }

    private func takeKept() -> [Delta] {
        defer { (kept, keptCount, keptBytes) = ([], 0, 0) }
        return kept
    }

    /// All results that were not taken.
    package func finish() throws(QueryError) -> [Delta] {
        worker?.finishSources()
        try collect()
        if let top: OperatorKind.TopN = fragment.top, keptCount > top.limit { cut(to: top) }
        return fragment.isAnalyzed == true ? take() : takeKept()
    }
}

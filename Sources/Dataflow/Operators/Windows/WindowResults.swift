/// When a row is inserted into a window partition or deleted from it, the results of other rows change too, such as the
/// ranks of all later rows. This class finds these changes for ``OverOperator``. It computes the results of the
/// affected rows before and after the changes, and emits a retraction and an insertion for each result that differs.
final class WindowResults {
    let calls: [WindowCall]
    private let partition: WindowPartition
    /// The rows whose results the calls were asked for. `removed`, `added` and `staying` have indexes into this list.
    private var asked: [Int32] = []
    /// The size of the texts in the `asked` rows. It is counted only if rows may be long.
    private var askedBytes: Int = 0
    var hasLongRows: Bool = false
    private var removed: [Int32] = []
    private var added: [Int32] = []
    private var staying: [(old: Int32, new: Int32)] = []
    private var ranges: [Range<Int>] = []

    init(_ spec: OperatorKind.Over, _ partition: WindowPartition) throws(GraphError) {
        self.partition = partition
        calls = try spec.calls.map { call throws(GraphError) in try WindowCall.make(call, of: spec, partition) }
    }

    var isFull: Bool { asked.count >= Delta.rowsMax || askedBytes >= OutputChunker.bytesMax }

    /// Changes the partition, which has the rows of this key. Rows that go must stay in the store until
    /// ``finish(emit:report:)``.
    func apply(_ changes: [WindowPartition.Change], key: Int32) {
        findRanges(changes)
        var old = Int32(asked.count)
        for call in calls { call.begin(key: key) }
        for range in ranges { ask(range) }
        for call in calls { call.follow(changes) }
        partition.apply(changes)
        var next: Int = 0
        var shift: Int = 0
        for range in ranges {
            let start: Int = range.lowerBound + shift
            var new = Int32(asked.count)
            var position: Int = range.lowerBound
            func stay(upTo end: Int) {
                for _ in position..<end {
                    staying.append((old, new))
                    old += 1
                    new += 1
                }
            }
            while next < changes.count, changes[next].position <= range.upperBound {
                let change: WindowPartition.Change = changes[next]
                stay(upTo: change.position)
                for _ in 0..<abs(change.weight) {
                    if change.weight > 0 { added.append(new) } else { removed.append(old) }
                    if change.weight > 0 { new += 1 } else { old += 1 }
                }
                position = change.removed.upperBound
                shift += change.weight
                next += 1
            }
            stay(upTo: range.upperBound)
            ask(start..<range.upperBound + shift)
        }
        for call in calls { call.end(key: key) }
    }

    /// Finds the ranges of positions that the changes touch or affect. The ranges are in order, and do not touch each
    /// other.
    private func findRanges(_ changes: [WindowPartition.Change]) {
        ranges.removeAll(keepingCapacity: true)
        guard partition.count > 0 else { return ranges.append(0..<0) }
        for change in changes { ranges.append(change.removed) }
        for call in calls { call.reach(of: changes, &ranges) }
        let all: Range<Int> = 0..<partition.count
        if !zip(ranges, ranges.dropFirst()).allSatisfy({ $0.lowerBound <= $1.lowerBound }) {
            ranges.sort { $0.lowerBound < $1.lowerBound }
        }
        var count: Int = 0
        for index in ranges.indices {
            let range: Range<Int> = ranges[index].clamped(to: all)
            if count > 0, range.lowerBound <= ranges[count - 1].upperBound {
                ranges[count - 1] = ranges[count - 1].lowerBound..<max(ranges[count - 1].upperBound, range.upperBound)
            } else {
                ranges[count] = range
                count += 1
            }
        }
        ranges.removeLast(ranges.count - count)
    }

    private func ask(_ positions: Range<Int>) {
        guard !positions.isEmpty else { return }
        for position in positions { asked.append(partition.rows.row(at: position)) }
        if hasLongRows {
            for row in asked[(asked.count - positions.count)...] { askedBytes += partition.store.textBytes(of: row) }
        }
        for call in calls { call.ask(positions) }
    }

    /// Emits the differences. A row with an error is not shown, and goes to `report`.
    func finish(emit: (Delta) -> Void, report: ([RowError], Delta) -> Void) {
        guard !asked.isEmpty else { return }
        var failures: [RowError] = []
        let results: [Column] = calls.map { $0.results(for: asked, &failures) }
        let errors: [Int32: [RowError]] = Dictionary(grouping: failures) { Int32($0.row) }
        for (old, new) in staying {
            let isSame: Bool =
                errors.isEmpty || errors[old] == nil && errors[new] == nil
                ? results.allSatisfy { RowOrder.isIdentical($0, Int(old), $0, Int(new)) }
                : errors[old]?.map(\.message) == errors[new]?.map(\.message)
            if isSame { continue }
            removed.append(old)
            added.append(new)
        }
        for (places, isGone) in [(removed, true), (added, false)] {
            let shown: [Int32] = errors.isEmpty ? places : places.filter { errors[$0] == nil }
            forEachBatch(of: shown, results) { _, rows in emit(isGone ? rows.negated() : rows) }
            forEachBatch(of: errors.isEmpty ? [] : places.filter { errors[$0] != nil }, []) { failed, rows in
                let own: [RowError] = failed.enumerated().flatMap { row, place in
                    (errors[place] ?? []).map { RowError(row: row, code: $0.code, message: $0.message) }
                }
                report(own, isGone ? rows.negated() : rows)
            }
        }
        asked = []
        askedBytes = 0
        removed = []
        added = []
        staying = []
    }

    private func forEachBatch(of places: [Int32], _ results: [Column], _ body: (ArraySlice<Int32>, Delta) -> Void) {
        let made = Delta(columns: results, count: asked.count)
        OutputChunker.forEach(of: places.count, longest: made.longestText + partition.store.longestText) {
            made.textBytes(at: Int(places[$0])) + partition.store.textBytes(of: asked[Int(places[$0])])
        } _: { chunk in
            let batch: ArraySlice<Int32> = places[chunk]
            var columns: [Column] = batch.map { asked[Int($0)] }.withUnsafeBufferPointer { partition.store.gather($0) }
            batch.withUnsafeBufferPointer { places in columns += results.map { $0.gather(places) } }
            body(batch, Delta(columns: columns, count: batch.count))
        }
    }
}

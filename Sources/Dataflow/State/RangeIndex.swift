/// Finds the stored rows of a key that can match a row by inequalities. The time depends on how many do.
///
/// The rows' spans (``JoinSpans``) are in sorted runs, each at least twice as long as the next. New rows are sorted at the
/// next search, so a side that is never searched costs only a list of numbers.
final class RangeIndex {
    typealias Span = JoinSpans.Span

    /// A search for one row of a batch.
    struct Probe: BitwiseCopyable {
        var place: Int32
        var slot: Int32
        var span: Span
    }

    /// A row's key and number, and how many rows had this number before.
    private struct Stamped: BitwiseCopyable {
        var slot: Int32
        var row: Int32
        var stamp: UInt32
    }

    private struct Entry: BitwiseCopyable {
        var span: Span
        var number: Stamped

        var order: (Int32, Int64) { (number.slot, span.low) }
    }

    /// Entries ascending by key and `low`, with a tree of their greatest `high`.
    private struct Run {
        var entries: ContiguousArray<Entry>
        /// A Fenwick tree: at `i` is the maximum of the entries from `i & (i + 1)` to `i`.
        var greatest: ContiguousArray<Int64>

        init(_ entries: ContiguousArray<Entry>) {
            self.entries = entries
            greatest = ContiguousArray(entries.lazy.map(\.span.high))
            for index in entries.indices {
                let parent = index | (index + 1)
                if parent < entries.count { greatest[parent] = max(greatest[parent], greatest[index]) }
            }
        }

        /// The end of the probe's key's entries that begin within or before its span.
        func end(_ probe: Probe) -> Int {
            var (low, end) = (0, entries.count)
            while low < end {
                let middle = (low + end) / 2
                if entries[middle].order <= (probe.slot, probe.span.high) { low = middle + 1 } else { end = middle }
            }
            return low
        }

        /// The last entry before `end` that reaches `low`.
        func last(before end: Int, reaching low: Int64) -> Int? {
            var end = end
            while end > 0 {
                if entries[end - 1].span.high >= low { return end - 1 }
                end = greatest[end - 1] < low ? end & (end - 1) : end - 1
            }
            return nil
        }
    }

    let spans: JoinSpans
    private var runs: [Run] = []
    /// Rows that are not in a run yet.
    private var added = ContiguousArray<Stamped>()
    /// For each row number, how many rows had it and were removed. This shows which entries of a run are outdated.
    private var stamps = ContiguousArray<UInt32>()
    private var removed = 0
    private var count: Int = 0

    init(_ spans: JoinSpans) { self.spans = spans }

    var byteCount: Int {
        runs.reduce(0) { $0 + $1.entries.capacity * (MemoryLayout<Entry>.stride + 8) } + added.capacity * 12
            + stamps.capacity * 4
    }

    func insert(_ number: Int32, slot: Int32) {
        // Rows may come and go for a long time without a search.
        if added.count > 2 * count + 64 { added = ContiguousArray(added.lazy.filter(isLive)) }
        while stamps.count <= Int(number) { stamps.append(0) }
        added.append(Stamped(slot: slot, row: number, stamp: stamps[Int(number)]))
        count += 1
    }

    func remove(_ number: Int32) {
        stamps[Int(number)] &+= 1
        removed += 1
        count -= 1
    }

    /// Calls `body` with every pair of a probe and a stored row of its key whose spans overlap, until it returns false.
    @inline(__always)
    func search(_ probes: ContiguousArray<Probe>, in rows: RowStore, _ body: (_ place: Int32, _ row: Int32) -> Bool) {
        settle(rows)
        for run in runs {
            for probe in probes {
                var end = run.end(probe)
                while let found = run.last(before: end, reaching: probe.span.low) {
                    let number = run.entries[found].number
                    guard number.slot == probe.slot else { break }
                    if isLive(number), !body(probe.place, number.row) { return }
                    end = found
                }
            }
        }
    }

    private func isLive(_ number: Stamped) -> Bool { stamps[Int(number.row)] == number.stamp }

    /// Puts new rows into runs, and removes outdated entries once they are the majority.
    private func settle(_ rows: RowStore) {
        var entries = ContiguousArray<Entry>()
        if removed > max(count, 64) {
            while let run = runs.popLast() { take(run, &entries) }
            removed = 0
        }
        if added.isEmpty, entries.isEmpty { return }
        let live = added.filter(isLive)
        added.removeAll(keepingCapacity: live.count < Delta.rowsMax)
        for start in stride(from: 0, to: live.count, by: Delta.rowsMax) {
            let part = live[start..<min(start + Delta.rowsMax, live.count)]
            // Only the span's columns are read.
            var values: [Column] = [Column](repeating: Column.bigints([]), count: rows.types.count)
            part.map(\.row).withUnsafeBufferPointer { numbers in
                for column in spans.columns { values[column] = rows.gather(column: column, numbers) }
            }
            for (span, number) in zip(spans.spans(values, count: part.count, isStored: true), part) {
                entries.append(Entry(span: span, number: number))
            }
        }
        while let last = runs.last, last.entries.count < 2 * entries.count {
            take(last, &entries)
            runs.removeLast()
        }
        if entries.isEmpty { return }
        entries.sort { $0.order < $1.order }
        runs.append(Run(entries))
    }

    private func take(_ run: Run, _ entries: inout ContiguousArray<Entry>) {
        entries.append(contentsOf: run.entries.lazy.filter { self.isLive($0.number) })
    }
}

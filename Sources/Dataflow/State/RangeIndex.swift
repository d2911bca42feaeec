/// Finds the stored rows that can match a row by inequalities. The time depends on how many do.
///
/// Each row has a span of numbers (``RangeKeys``), and two rows can only match if their spans overlap. The spans are in
/// sorted runs, each at least twice as long as the next. New rows are sorted at the next search, so a side that is
/// never searched costs only a list of numbers.
final class RangeIndex {
    /// The columns with a row's least and greatest value; nil if the span has no such end.
    struct Columns {
        var low: Int?
        var high: Int?
    }

    struct Span: BitwiseCopyable {
        var low: Int64
        var high: Int64
    }

    /// A row's number, and how many rows had this number before.
    private struct Stamped: BitwiseCopyable {
        var row: Int32
        var stamp: UInt32
    }

    private struct Entry: BitwiseCopyable {
        var span: Span
        var number: Stamped
    }

    /// Entries ascending by `low`, with a tree of their greatest `high`.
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

        /// The number of entries that begin at or below `high`.
        func end(_ high: Int64) -> Int {
            var (low, end) = (0, entries.count)
            while low < end {
                let middle = (low + end) / 2
                if entries[middle].span.low <= high { low = middle + 1 } else { end = middle }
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

    private let columns: Columns
    private var runs: [Run] = []
    /// Rows that are not in a run yet.
    private var added = ContiguousArray<Stamped>()
    /// For each row number, how many rows had it and were removed. This shows which entries of a run are outdated.
    private var stamps = ContiguousArray<UInt32>()
    private var removed = 0

    init(_ columns: Columns) { self.columns = columns }

    var byteCount: Int {
        runs.reduce(0) { $0 + $1.entries.capacity * (MemoryLayout<Entry>.stride + 8) } + added.capacity * 8
            + stamps.capacity * 4
    }

    func insert(_ numbers: UnsafeBufferPointer<Int32>) {
        // Rows may come and go for a long time without a search.
        if added.count > 2 * stamps.count { added = ContiguousArray(added.lazy.filter(isLive)) }
        for number in numbers {
            while stamps.count <= Int(number) { stamps.append(0) }
            added.append(Stamped(row: number, stamp: stamps[Int(number)]))
        }
    }

    func remove(_ number: Int32) {
        stamps[Int(number)] &+= 1
        removed += 1
    }

    /// The spans of a batch's rows, from the columns of their own side; nil for a row that matches nothing because a
    /// value is NULL.
    static func spans(_ batch: [Column], _ columns: Columns) -> ContiguousArray<Span?> {
        guard let count = (columns.low ?? columns.high).map({ batch[$0].count }) else { return [] }
        let low = columns.low.map { RangeKeys.encode(batch[$0]) }
        let high = columns.high == columns.low ? low : columns.high.map { RangeKeys.encode(batch[$0]) }
        return ContiguousArray(
            (0..<count).map { row in
                if let column = columns.low, batch[column].isNull(row) { return nil }
                if let column = columns.high, batch[column].isNull(row) { return nil }
                return Span(low: low?[row] ?? .min, high: high?[row] ?? .max)
            })
    }

    /// Calls `body` with every pair of a position in `spans` and a stored row whose spans overlap, until it returns
    /// false.
    @inline(__always)
    func search(_ spans: ContiguousArray<Span?>, in rows: RowStore, _ body: (_ place: Int, _ row: Int32) -> Bool) {
        settle(rows)
        for run in runs {
            for (place, span) in spans.enumerated() {
                guard let span else { continue }
                var end = run.end(span.high)
                while let found = run.last(before: end, reaching: span.low) {
                    let number = run.entries[found].number
                    if isLive(number), !body(place, number.row) { return }
                    end = found
                }
            }
        }
    }

    private func isLive(_ number: Stamped) -> Bool { stamps[Int(number.row)] == number.stamp }

    /// Puts new rows into runs, and removes outdated entries once they are the majority.
    private func settle(_ rows: RowStore) {
        var entries = ContiguousArray<Entry>()
        if removed > max(rows.count, 64) {
            while let run = runs.popLast() { take(run, &entries) }
            removed = 0
        }
        if added.isEmpty, entries.isEmpty { return }
        let live = added.filter(isLive)
        added.removeAll(keepingCapacity: live.count < Delta.rowsMax)
        for start in stride(from: 0, to: live.count, by: Delta.rowsMax) {
            let part = live[start..<min(start + Delta.rowsMax, live.count)]
            // Only the span's columns are read.
            let needed = [columns.low, columns.high].compactMap { $0 }
            let values = part.map { $0.row }.withUnsafeBufferPointer { numbers in
                needed.map { rows.gather(column: $0, numbers) }
            }
            let own = Columns(
                low: columns.low == nil ? nil : 0, high: columns.high == nil ? nil : needed.count - 1)
            for (span, number) in zip(Self.spans(values, own), part) {
                if let span { entries.append(Entry(span: span, number: number)) }
            }
        }
        while let last = runs.last, last.entries.count < 2 * entries.count {
            take(last, &entries)
            runs.removeLast()
        }
        if entries.isEmpty { return }
        entries.sort { $0.span.low < $1.span.low }
        runs.append(Run(entries))
    }

    private func take(_ run: Run, _ entries: inout ContiguousArray<Entry>) {
        entries.append(contentsOf: run.entries.lazy.filter { self.isLive($0.number) })
    }
}

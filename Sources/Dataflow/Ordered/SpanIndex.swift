/// An interval index for joins with inequalities, so that a row need not be compared with all stored rows of its key.
/// ``JoinSpans`` gives each row a span of numbers, and this index finds the stored rows whose spans overlap a given
/// span.
final class SpanIndex {
    typealias Span = JoinSpans.Span

    /// A search for one row of a batch.
    struct Probe: BitwiseCopyable {
        var place: Int32
        var slot: Int32
        var span: Span
    }

    let spans: JoinSpans
    /// The spans of each key. An entry's `place` is the span's low end, and its `value` is the high end.
    private let lists = RowLists()
    private let highest: BestEntries
    /// The lower end of each row's span, by row number.
    private var lows = StateArray<Int64>()
    /// The width of the widest span so far.
    private var widest: UInt64 = 0
    /// The common prefix of all texts in the spans, such as a year or an address. nil before the first text.
    private(set) var prefix: [UInt8]?
    private var slotEnd: Int32 = 0

    init(_ spans: JoinSpans) {
        self.spans = spans
        highest = BestEntries(lists) { $0.value > $1.value }
    }

    var byteCount: Int { lists.byteCount + highest.byteCount + lows.byteCount }

    /// Adds rows of the store to the index. Each comes with the slot of its key.
    func insert(_ rows: [(number: Int32, slot: Int32)], of store: RowStore) {
        lows.grow(to: Int(store.rowEnd), with: 0)
        for start in stride(from: 0, to: rows.count, by: Delta.rowsMax) {
            let part: ArraySlice<(number: Int32, slot: Int32)> = rows[start...].prefix(Delta.rowsMax)
            // Only the span's columns are read.
            var values: [Column] = Array(repeating: Column.bigints([]), count: store.types.count)
            part.map(\.number).withUnsafeBufferPointer { numbers in
                for column in spans.columns { values[column] = store.gather(column: column, numbers) }
            }
            let common: [UInt8]? = spans.commonPrefix(values, count: part.count, with: prefix)
            if let former: [UInt8] = exchange(&prefix, with: common), former != common {
                insert(removeAll(), of: store)
            }
            for (span, (number, slot)) in zip(
                spans.spans(values, count: part.count, isStored: true, prefix: prefix ?? []), part)
            {
                slotEnd = max(slotEnd, slot + 1)
                lists.grow(to: Int(slotEnd))
                lows[Int(number)] = span.low
                if span.low < span.high { widest = max(widest, UInt64(bitPattern: span.high &- span.low)) }
                let entry = RowLists.Entry(place: span.low, value: span.high, row: number)
                lists.insert(entry, at: position(of: number, slot), in: slot)
            }
        }
        lists.tidy()
    }

    private func removeAll() -> [(number: Int32, slot: Int32)] {
        var rows: [(number: Int32, slot: Int32)] = []
        for slot in 0..<slotEnd {
            lists.forEach(slot) { entry in
                rows.append((entry.row, slot))
                return true
            }
            lists.remove(0..<lists.count(of: slot), in: slot)
        }
        widest = 0
        return rows
    }

    private func position(of number: Int32, _ slot: Int32) -> Int {
        let low: Int64 = lows[Int(number)]
        return lists.search(slot) { $0.place != low ? $0.place < low : $0.row < number }
    }

    func remove(_ number: Int32, slot: Int32) {
        let position: Int = position(of: number, slot)
        lists.remove(position..<position + 1, in: slot)
    }

    /// Calls `body` with every pair of a probe and a stored row of its key whose spans overlap, until it returns false.
    func search(_ probes: ContiguousArray<Probe>, _ body: (_ place: Int32, _ row: Int32) -> Bool) {
        for probe in probes {
            let room = UInt64(bitPattern: probe.span.low &- .min)
            let least: Int64 = probe.span.low &- Int64(bitPattern: min(widest, room))
            let start: Int = lists.search(probe.slot) { $0.place < least }
            let end: Int = lists.search(probe.slot) { $0.place <= probe.span.high }
            let goesOn: Bool = highest.forEach(probe.slot, start..<max(start, end)) {
                $0.value >= probe.span.low
            } while: { entry, _ in
                body(probe.place, entry.row)
            }
            guard goesOn else { return }
        }
    }
}

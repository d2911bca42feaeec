/// The rows of one side of an ``AsOfOperator``: for each key, in the order of their times.
///
/// A time is *later* if it is further in the direction in which the join looks away from. So a join that looks ahead
/// sees all times reversed. Left rows are kept from early to late, and right rows from late to early. A search then
/// finds the left rows from a time on, and the partner of a time.
final class AsOfSide {
    struct Entry {
        /// See ``AsOfTimes``.
        var time: Int64
        var row: Int32
    }

    let keys: KeyTable
    let rows: RowStore
    let key: [Int]
    let time: Int
    private let times: AsOfTimes
    private let isRight: Bool
    private let tieBy: [SortKey]
    private(set) var bags: ContiguousArray<SortedBag<Entry>> = []
    /// Rows that are in no bag any more, and keys that may be empty. They stay until ``tidy()``.
    private var leaving: [Entry] = []
    private var emptied: [Int32] = []
    private var pace: ExpiryPace = ExpiryPace()

    init(types: [DataType], key: [Int], time: Int, times: AsOfTimes, isRight: Bool, tieBy: [SortKey]) {
        keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        rows = RowStore(types: types)
        (self.key, self.time, self.times, self.isRight, self.tieBy) = (key, time, times, isRight, tieBy)
    }

    var byteCount: Int { rows.byteCount + keys.byteCount + bags.capacity * 16 + keys.count * 64 + rows.count * 24 }

    /// Whether the row has a time and a whole key. Others match nothing.
    func canMatch(_ delta: Delta, _ row: Int) -> Bool {
        !delta.columns[time].isNull(row) && !key.contains { delta.columns[$0].isNull(row) }
    }

    func mayHaveNulls(_ delta: Delta) -> Bool { (key + [time]).contains { delta.columns[$0].validity != nil } }

    func encode(_ delta: Delta) -> EncodedKeys {
        keys.encoder.encode(key.map { delta.columns[$0] }, count: delta.count)
    }

    /// The slot of each key, or −1.
    func find(_ encoded: EncodedKeys) -> [Int32] {
        var slots: [Int32] = Array(repeating: -1, count: encoded.count)
        keys.find(encoded, &slots)
        return slots
    }

    /// Stores rows that can match. Each must then be given to ``add(_:weight:to:)``.
    func store(_ delta: Delta, _ encoded: EncodedKeys) -> (entries: [Entry], slots: [Int32]) {
        var slots: [Int32] = Array(repeating: 0, count: delta.count)
        keys.findOrInsert(encoded, &slots)
        let missing: Int = Int(keys.slotEnd) - bags.count
        if missing > 0 { bags.append(contentsOf: repeatElement(SortedBag(), count: max(missing, bags.count))) }
        var numbers: [Int32] = slots
        Array(0..<Int32(delta.count)).withUnsafeBufferPointer {
            rows.insert(delta.columns, rows: $0, numbers: &numbers)
        }
        if times.isPlain { pace.note(delta.columns[time]) }
        return (zip(times.store(delta.columns[time]), numbers).map { Entry(time: $0, row: $1) }, slots)
    }

    func order(_ a: Entry, _ b: Entry) -> Int {
        var result: Int = times.compare(a.time, b.time)
        if result == 0 { result = rows.compare(by: tieBy, a.row, b.row) }
        if result == 0 { result = rows.compareWhole(a.row, b.row) }
        return isRight ? -result : result
    }

    func add(_ entry: Entry, weight: Int64, to slot: Int32) {
        keys.noteChange(slot)
        guard weight != 0 else {
            emptied.append(slot)
            return leaving.append(entry)
        }
        switch bags[Int(slot)].add(entry, weight: weight, order: order) {
        case .inserted: break
        case .merged: leaving.append(entry)
        case .removed(let stored):
            leaving.append(entry)
            leaving.append(stored)
            emptied.append(slot)
        }
    }

    func add(_ delta: Delta, _ encoded: EncodedKeys) {
        let (entries, slots) = store(delta, encoded)
        for row in 0..<delta.count { add(entries[row], weight: delta.weight(at: row), to: slots[row]) }
    }

    func tidy() {
        for entry in leaving { release(entry) }
        for slot in emptied where keys.isLive(slot) && bags[Int(slot)].count == 0 { keys.remove(slot) }
        (leaving, emptied) = ([], [])
    }

    private func release(_ entry: Entry) {
        rows.remove(entry.row)
        times.release(entry.time)
    }

    /// Drops the rows up to a timestamp. On the right, the newest of them stays: later left rows may need it.
    func expire(through limit: Int64) {
        guard pace.isDue(limit: limit, entries: keys.count) else { return }
        pace.begin()
        for slot in keys.liveSlots() {
            let index: Int = Int(slot)
            var old: [Entry] = []
            func take(_ entry: Entry, _: Int64) -> Bool {
                if entry.time <= limit { old.append(entry) } else { pace.keep(entry.time) }
                return entry.time <= limit
            }
            if isRight { bags[index].forEachReversed(take) } else { bags[index].forEach(take) }
            if isRight { _ = old.popLast() }
            guard !old.isEmpty else { continue }
            [slot].withUnsafeBufferPointer { keys.willChange($0) }
            keys.noteChange(slot)
            if isRight { for _ in old { bags[index].removeLast() } } else { bags[index].removeFirst(old.count) }
            for entry in old { release(entry) }
            if bags[index].count == 0 { keys.remove(slot) }
        }
    }

    var table: StateTable {
        var table: StateTable = StateTable(
            keys: keys, key: key, types: rows.types,
            write: { [self] slots, body in
                rows.batches { add in
                    for slot in slots {
                        bags[Int(slot)].forEach { entry, weight in
                            add(entry.row, weight)
                            return true
                        }
                    }
                } _: { _, delta in
                    body(0, delta)
                }
            },
            read: { [self] delta, _ in
                add(delta, encode(delta))
                tidy()
            })
        table.store = rows
        table.drop = { [self] slot in
            bags[Int(slot)].forEach { entry, _ in
                release(entry)
                return true
            }
            bags[Int(slot)] = SortedBag()
            keys.remove(slot)
        }
        return table
    }
}

/// The times of both sides, as numbers. A timestamp or a bigint is its own number. A value of any other type is stored
/// here, and its number names it.
final class AsOfTimes {
    private let values: RowStore?
    private let sign: Int

    init(_ type: DataType, looksBack: Bool) {
        values = type.storage == .int64 ? nil : RowStore(types: [type])
        sign = looksBack ? 1 : -1
    }

    var isPlain: Bool { values == nil }
    var byteCount: Int { values?.byteCount ?? 0 }

    /// Each of the numbers must be released.
    func store(_ column: Column) -> [Int64] {
        guard let values else { return column.withValues(as: Int64.self) { Array($0.prefix(column.count)) } }
        var numbers: [Int32] = Array(repeating: 0, count: column.count)
        Array(0..<Int32(column.count)).withUnsafeBufferPointer { values.insert([column], rows: $0, numbers: &numbers) }
        return numbers.map(Int64.init)
    }

    func release(_ time: Int64) { values?.remove(Int32(time)) }

    @inline(__always)
    func compare(_ a: Int64, _ b: Int64) -> Int {
        guard let values else { return a == b ? 0 : a < b ? -sign : sign }
        return sign * values.compare(column: 0, Int32(a), Int32(b))
    }
}

/// Stores the rows of one side of an AS OF join (``AsOfOperator``), sorted by time within each key, so that a binary
/// search finds the nearest row.
///
/// A join that looks ahead in time sorts its rows in reverse. So the words *early* and *late* refer to this order, and
/// a partner is always the latest right row that is early enough.
final class AsOfSide {
    typealias Entry = OrderedRows.Entry

    let keys: KeyTable
    let rows: OrderedRows
    private let key: [Int]
    private let time: SortKey
    /// Whether an entry's `place`, its 64-bit sort key, is enough to compare times without reading the rows.
    private let isExact: Bool
    /// Keys that may be empty. They stay until ``tidy()``.
    private var emptied: [Int32] = []
    private var pace = ExpiryPace()

    init(types: [DataType], key: [Int], time: Int, looksBack: Bool, tieBy: [SortKey]) {
        self.key = key
        self.time = SortKey(column: time, descending: !looksBack, nullsFirst: false)
        isExact = RangeKeys.isExact(types[time])
        keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        rows = OrderedRows(types: types, order: [self.time] + tieBy, keys: keys)
    }

    var byteCount: Int { rows.byteCount + keys.byteCount }

    /// Whether the row has a time and a whole key. Others match nothing.
    func canMatch(_ delta: Delta, _ row: Int) -> Bool {
        !delta.columns[time.column].isNull(row) && !key.contains { delta.columns[$0].isNull(row) }
    }

    func mayHaveNulls(_ delta: Delta) -> Bool { (key + [time.column]).contains { delta.columns[$0].validity != nil } }

    /// Compares the time of one of its rows with that of a row of either side.
    @inline(__always)
    func compareTimes(_ own: Entry, _ entry: Entry, of other: AsOfSide) -> Int {
        guard own.place == entry.place, !isExact else {
            return own.place < entry.place ? -1 : own.place > entry.place ? 1 : 0
        }
        let result: Int = rows.store.compare(
            column: time.column, own.row, with: other.rows.store, column: other.time.column, entry.row)
        return time.descending ? -result : result
    }

    func encode(_ delta: Delta) -> EncodedKeys {
        keys.encoder.encode(key.map { delta.columns[$0] }, count: delta.count)
    }

    /// The slot of each key, or −1.
    func find(_ encoded: EncodedKeys) -> [Int32] {
        var slots: [Int32] = Array(repeating: -1, count: encoded.count)
        keys.find(encoded, &slots)
        return slots
    }

    /// The slots for a batch whose rows will all be given to ``add(_:to:)``.
    func insertKeys(_ encoded: EncodedKeys, of delta: Delta) -> [Int32] {
        var slots: [Int32] = Array(repeating: 0, count: delta.count)
        keys.findOrInsert(encoded, &slots)
        rows.lists.grow(to: Int(keys.slotEnd))
        if delta.columns[time.column].type.storage == .int64 { pace.note(delta.columns[time.column]) }
        return slots
    }

    func add(_ entry: Entry, to slot: Int32) {
        rows.add(entry, to: slot)
        if rows.count(of: slot) == 0 { emptied.append(slot) }
    }

    func tidy() {
        rows.tidy()
        for slot in exchange(&emptied, with: []) where keys.isLive(slot) && rows.count(of: slot) == 0 {
            keys.remove(slot)
        }
    }

    /// Drops the rows up to a timestamp, but for the last `kept` of them.
    func expire(through limit: Int64, kept: Int) {
        guard pace.isDue(limit: limit, entries: keys.count) else { return }
        pace.begin()
        for slot in keys.liveSlots() {
            let old: Int = rows.lists.search(slot) { $0.place <= limit }
            if old < rows.count(of: slot) { pace.keep(rows.lists[slot, old].place) }
            guard old > kept else { continue }
            rows.expire(0..<old - kept, of: slot)
            emptied.append(slot)
        }
        tidy()
    }

    var table: StateTable {
        var table: StateTable = rows.table(key: key) { [self] delta in
            for (entry, slot) in zip(rows.store(delta), insertKeys(encode(delta), of: delta)) { add(entry, to: slot) }
            tidy()
        }
        table.drop = { [self] slot in
            rows.removeAll(of: slot)
            rows.freeRows()
            keys.remove(slot)
        }
        return table
    }
}

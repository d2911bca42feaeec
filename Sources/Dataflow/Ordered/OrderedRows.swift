/// Stores the rows of each key in sorted order, for top-N, window functions and all other operators that need an order.
/// Each row has a *weight*, its number of copies, which is not zero. Within an *epoch* (a step of the pipeline), a
/// weight may be negative, because a row's deletion can arrive before its insertion.
///
/// A key is identified by its *slot*, the small integer that a ``KeyTable`` gives it. See
/// docs/decisions/0095-ordered-state.md.
final class OrderedRows {
    /// An entry's value is the row's weight.
    typealias Entry = RowLists.Entry

    let store: RowStore
    let lists = RowLists()
    private let order: [SortKey]
    /// These columns break the ties that `order` leaves. Rows that are identical in these columns are merged.
    private let whole: Range<Int>
    /// Whether an entry's `place` determines its whole row, unless the place is the least or the greatest number.
    private let isOneNumber: Bool
    /// Records the changes for snapshots. nil if the rows are not recorded in a journal.
    private(set) var notes: RowJournal.Notes?
    /// Rows that are in no list any more. They can be read until ``tidy()``.
    private var leaving: [Int32] = []
    /// The entries of the last small batch. The next batch uses the array again.
    private var entries: [Entry] = []

    init(types: [DataType], order: [SortKey], whole: Range<Int>? = nil) {
        store = RowStore(types: types)
        self.order = order
        self.whole = whole ?? types.indices
        isOneNumber = types.count == 1 && RangeKeys.isExact(types[0]) && !types[0].hasSeveralEncodings
    }

    convenience init(types: [DataType], order: [SortKey], keys: KeyTable) {
        self.init(types: types, order: order)
        note(in: RowJournal(keys))
    }

    /// Records all changes in `journal`. With a `list`, the rows are a further list of the journal's table, whose owner
    /// decides which keys are large.
    func note(in journal: RowJournal, list: Int? = nil) { notes = RowJournal.Notes(journal, store, list: list) }

    var byteCount: Int { store.byteCount + lists.byteCount + (notes?.ownByteCount ?? 0) }

    @inline(__always)
    func count(of slot: Int32) -> Int { lists.count(of: slot) }

    /// Compares two entries in the lists' order. Only identical rows are equal.
    @inline(__always)
    func compare(_ a: Entry, _ b: Entry) -> Int {
        if a.place != b.place { return a.place < b.place ? -1 : 1 }
        return a.row == b.row || isOneNumber && a.place != .min && a.place != .max ? 0 : compare(rows: a.row, b.row)
    }

    private func compare(rows a: Int32, _ b: Int32) -> Int {
        let result: Int = store.compare(by: order, a, b)
        return result != 0 ? result : store.compareWhole(a, b, columns: whole)
    }

    // MARK: Changing

    /// Stores the rows of a batch. Each must then be added to a list, or be released.
    func store(_ columns: [Column], count: Int, weights: UnsafeBufferPointer<Int64>?) -> [Entry] {
        let key: SortKey = order.first ?? SortKey(column: 0, descending: false, nullsFirst: false)
        entries.removeAll(keepingCapacity: true)
        entries.reserveCapacity(count)
        withUnsafeTemporaryAllocation(of: Int64.self, capacity: count) { places in
            if columns.isEmpty {
                places.initialize(repeating: 0)
            } else {
                RangeKeys.encode(columns[key.column], as: key, into: places)
            }
            withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * count) { memory in
                guard let indices: UnsafeMutablePointer<Int32> = memory.baseAddress else { return }
                for row in 0..<count { indices[row] = Int32(truncatingIfNeeded: row) }
                store.insert(columns, rows: UnsafeBufferPointer(start: indices, count: count), numbers: indices + count)
                for row in 0..<count {
                    entries.append(Entry(place: places[row], value: weights?[row] ?? 1, row: indices[count + row]))
                }
            }
        }
        return count <= 256 ? entries : exchange(&entries, with: [])
    }

    func store(_ rows: Delta) -> [Entry] {
        guard let weights: Column = rows.weights else { return store(rows.columns, count: rows.count, weights: nil) }
        return weights.withValues(as: Int64.self) { store(rows.columns, count: rows.count, weights: $0) }
    }

    /// Marks a row to be freed by the next ``tidy()``.
    func release(_ row: Int32) { leaving.append(row) }

    /// Adds a stored row to a list. Returns the number under which it can be read until ``tidy()``.
    @discardableResult
    func add(_ entry: Entry, to slot: Int32) -> Int32 {
        let end: Int = lists.search(slot) { compare($0, entry) <= 0 }
        var row: Int32 = entry.row
        if end > 0, case let stored = lists[slot, end - 1], compare(stored, entry) == 0 {
            store.remove(exchange(&row, with: stored.row))
            if stored.value &+ entry.value == 0 {
                lists.remove(end - 1..<end, in: slot)
                release(row)
            } else {
                lists.add(entry.value, at: end - 1, in: slot)
            }
        } else if entry.value == 0 {
            release(row)
        } else {
            lists.insert(entry, at: end, in: slot)
        }
        note(row, weight: entry.value, of: slot)
        return row
    }

    /// Notes a change that the owner has made directly in the lists.
    @inline(__always)
    func note(_ row: Int32, weight: Int64, of slot: Int32) {
        if notes?.takes(slot, rows: count(of: slot)) == true { notes?.add(row, weight: weight, of: slot) }
    }

    /// Removes rows of a key that was not looked up in this epoch.
    func expire(_ range: Range<Int>, of slot: Int32) {
        withUnsafePointer(to: slot) { notes?.journal.keys.willChange(UnsafeBufferPointer(start: $0, count: 1)) }
        remove(range, of: slot)
    }

    func remove(_ range: Range<Int>, of slot: Int32) {
        remove(range, of: slot, isNoted: notes?.takes(slot, rows: count(of: slot) - range.count) == true)
    }

    /// Removes all rows of a key that is being dropped. The caller removes the key from its table.
    func removeAll(of slot: Int32) { remove(0..<count(of: slot), of: slot, isNoted: notes?.journal.isCopying == true) }

    private func remove(_ range: Range<Int>, of slot: Int32, isNoted: Bool) {
        var last: Int32 = -1
        lists.forEach(slot, range) { entry in
            if isNoted { notes?.add(entry.row, weight: -entry.value, of: slot) }
            // Copies of a row may be entries of their own.
            if exchange(&last, with: entry.row) != entry.row { release(entry.row) }
            return true
        }
        lists.remove(range, in: slot)
    }

    /// Frees the rows that have gone.
    func freeRows() {
        notes?.flush()
        guard !leaving.isEmpty else { return }
        store.remove(all: leaving)
        leaving.removeAll(keepingCapacity: leaving.count <= Delta.rowsMax)
    }

    /// Frees the rows that have left, and gives unused memory back.
    func tidy() {
        freeRows()
        lists.tidy()
    }

    // MARK: Snapshots

    /// Passes on the rows of a key with their weights.
    func forEachRow(of slot: Int32, _ body: (Int32, Int64) -> Void) {
        var last: Int32 = -1
        var weight: Int64 = 0
        lists.forEach(slot) { entry in
            if entry.row != last, last >= 0 { body(last, exchange(&weight, with: 0)) }
            last = entry.row
            weight += entry.value
            return true
        }
        if last >= 0 { body(last, weight) }
    }

    /// - Parameter extra: names further rows of a key.
    func table(
        key: [Int], types: [DataType]? = nil, extra: ((Int32, (Int32, Int64) -> Void) -> Void)? = nil,
        read: @escaping (Delta) throws(StateError) -> Void
    ) -> StateTable {
        var table = StateTable(
            keys: notes?.journal.keys, key: key, types: types ?? store.types,
            write: { [self] slots, body in
                store.batches { add in
                    for slot in slots {
                        forEachRow(of: slot, add)
                        extra?(slot, add)
                    }
                } _: { _, rows in
                    body(0, rows)
                }
            }, read: { (rows, _) throws(StateError) in try read(rows) })
        table.store = store
        table.journal = notes?.journal
        table.rowCount = { [lists] slot, _ in lists.count(of: slot) }
        return table
    }
}

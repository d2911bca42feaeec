/// Lets queries read one worker's share of the rows of a table with a primary key. It shares the rows of the table's
/// ``UpsertOperator``, so they are stored only once.
///
/// The table changes in numbered steps, called *epochs*, and a query must see all workers at the same epoch even if
/// some have gone further. So each row is stamped with the epochs in which it came and went, and a replaced row stays
/// in the operator's store until no query can ask for it. The `follow` methods keep the table readable when its
/// operator is replaced, as when the rows move to disk.
package final class TableRows: ShardRows {
    package let types: [DataType]
    package let key: [Int]
    package private(set) var indexes = RowIndexes()
    package var findsByKey: Bool { true }
    package var layout: Int { 64 * moves + (cold?.slotBits ?? 0) }
    private var moves: Int = 0
    /// Replaces the in-memory fields below, once the operator's rows have moved to disk.
    package private(set) var cold: ColdRows?
    /// Tells the epoch of the changes that are about to be noted.
    package var epochOfChange: () -> Int64 = { .min }
    private var upsert: UpsertOperator
    private var visibilities: StateArray<Visibility> = StateArray()
    private var pages: [Page] = []
    private var history: [Change] = []
    private var unread: [UnreadColumn]
    private weak var held: Hold?
    /// See ``reading(with:_:)``.
    private var appended: RowStore?

    /// While such an object lives, replaced rows stay in the store.
    final class Hold {}

    /// A row is seen from the end of epoch `first` until before the end of epoch `end`.
    private struct Visibility: BitwiseCopyable {
        var first: Int64 = .max
        var end: Int64 = .max

        @inline(__always)
        func covers(_ epoch: Int64) -> Bool { first <= epoch && epoch < end }
    }

    /// ``Delta/rowsMax`` neighbouring slots. If all have a row and none has changed, a scan need not look at each.
    private struct Page {
        var rows: Int = 0
        var changed: Int64 = .min
    }

    struct Change {
        var epoch: Int64 = 0
        var added: [Int32] = []
        var removed: [Int32] = []
        /// The hashes of the removed rows' keys.
        var hashes: [UInt64] = []
    }

    init(_ upsert: UpsertOperator) {
        (self.upsert, types, key) = (upsert, upsert.rows.types, upsert.key)
        unread = types.map { UnreadColumn($0) }
        upsert.reader = self
    }

    // MARK: Changes

    /// Switches to the operator that replaces the present operator. Its rows count as if they had always been there.
    func follow(_ next: UpsertOperator) {
        (upsert.reader, next.reader, upsert) = (nil, self, next)
        visibilities = StateArray()
        (pages, history, cold) = ([], [], nil)
        moves += 1
        indexes.clear()
        stamp(next.currentRows, epoch: .min)
    }

    /// Switches to an operator on disk. If that operator has the same rows, earlier epochs can stay readable.
    func follow(_ next: ColdOperator, keepsHistory: Bool) {
        let past: [(epoch: Int64, rows: [Delta])] = (keepsHistory ? history : []).map {
            ($0.epoch, batches($0.removed, nil).map { $0.negated() } + batches($0.added, nil))
        }
        follow(UpsertOperator(key: key, types: types))
        (next.reader, cold) = (self, ColdRows(next.stores[0], types: types, past: past))
    }

    /// Goes on with an operator that has taken the rows of another version of the table. Earlier epochs stay readable,
    /// and so do the indexes whose columns keep their places. The other version has no rows afterwards.
    func follow(_ next: UpsertOperator, after other: TableRows, _ origins: ColumnOrigins) {
        follow(UpsertOperator(key: key, types: types))
        swap(&visibilities, &other.visibilities)
        swap(&pages, &other.pages)
        swap(&history, &other.history)
        swap(&indexes, &other.indexes)
        indexes.keep { keys in keys.allSatisfy { $0.column < types.count && origins.origin(of: $0.column) == $0.column }
        }
        moves = other.moves
        upsert = next
        next.reader = self
        other.follow(UpsertOperator(key: other.key, types: other.types))
    }

    /// Takes over the rows of the table's other version, which are on disk. The other version keeps them as they are
    /// now.
    func follow(_ next: ColdOperator, after other: TableRows, _ origins: ColumnOrigins) {
        follow(next, keepsHistory: false)
        moves = other.moves
        cold = other.cold.map { ColdRows(next.stores[0], after: $0, origins) } ?? cold
    }

    /// Makes running scans begin again, because some rows are about to get other numbers in an epoch that has ended.
    func willRenumber() { moves += 1 }

    func willChangeCold() { cold?.willChange(in: epochOfChange()) }

    /// Records the changes that the operator has flushed. This object must later remove the `removed` rows from the
    /// store.
    func note(added: [Int32], removed: [Int32], hashes: [UInt64]) {
        let epoch: Int64 = epochOfChange()
        stamp(added, epoch: epoch)
        for row in removed {
            visibilities[Int(row)].end = epoch
            pages[Int(row) / Delta.rowsMax].rows -= 1
            pages[Int(row) / Delta.rowsMax].changed = epoch
        }
        history.append(Change(epoch: epoch, added: added, removed: removed, hashes: hashes))
        guard !indexes.isEmpty else { return }
        Self.forEachBatch(of: added) { slots in indexes.add(slots) { upsert.rows.gather(column: $0, slots) } }
    }

    private func stamp(_ rows: [Int32], epoch: Int64) {
        visibilities.grow(to: Int(upsert.rows.rowEnd), with: Visibility())
        while pages.count * Delta.rowsMax < visibilities.count { pages.append(Page()) }
        pages.withUnsafeMutableBufferPointer { pages in
            for row in rows {
                visibilities[Int(row)] = Visibility(first: epoch)
                pages[Int(row) / Delta.rowsMax].rows += 1
                pages[Int(row) / Delta.rowsMax].changed = epoch
            }
        }
    }

    package var hasHistory: Bool { cold?.hasHistory ?? !history.isEmpty }

    func hold() -> Hold {
        let hold = held ?? Hold()
        held = hold
        return hold
    }

    /// Frees the rows that only epochs before `epoch` can see. It stops between two epochs once it has freed `rowsMax`
    /// rows, and returns whether any are left.
    @discardableResult
    package func forget(before epoch: Int64, rowsMax: Int = .max) -> Bool {
        cold?.forget(before: epoch)
        guard held == nil else { return false }
        var count = 0
        var freed = 0
        while count < history.count, history[count].epoch <= epoch,
            freed < rowsMax || history[count].epoch == history[count - 1].epoch
        {
            freed += history[count].removed.count
            count += 1
        }
        let store: RowStore = upsert.rows
        for change in history[..<count] {
            for row in change.removed { visibilities[Int(row)] = Visibility() }
            store.remove(all: change.removed)
            indexes.remove(change.removed)
        }
        if count > 0, history[0].added.capacity + history[0].removed.capacity <= 512 { upsert.spentChange = history[0] }
        history.removeFirst(count)
        return history.first.map { $0.epoch <= epoch } == true
    }

    /// Call this when the worker has stopped for good, so that the worker which replaces it may take over its
    /// operators. With `stay`, the rows stay readable here, and the new worker gets a copy. Otherwise they must not be
    /// read here again.
    package func leave(stay: Bool) {
        upsert.isLent = stay
        guard !stay else { return }
        indexes.clear()
        held = nil
        forget(before: .max)
        follow(UpsertOperator(key: key, types: types))
    }

    package var rowCount: Int { cold?.store.rowCount ?? pages.reduce(0) { $0 + $1.rows } }

    package var rowBytes: Int { cold?.rowBytes ?? upsert.rows.byteCount }

    /// The memory in use, without the operator and the indexes.
    package var byteCount: Int {
        if let cold { return cold.byteCount }
        return history.reduce(visibilities.byteCount) {
            $0 + 4 * $1.added.count + 12 * $1.removed.count
        }
    }

    // MARK: Reading

    package var slotEnd: Int32 { cold?.slotEnd ?? Int32(visibilities.count) }

    package func rows(asOf epoch: Int64, slots: Range<Int32>, needed: Set<Int>?, prefilter: RowPrefilter) -> [Delta] {
        if let cold { return cold.rows(asOf: epoch, slots: slots, needed: needed) }
        let (slots, store): (Range<Int32>, RowStore) = (slots.clamped(to: 0..<slotEnd), upsert.rows)
        var (found, start): ([Delta], Int32) = ([], slots.lowerBound)
        while start < slots.upperBound {
            let number: Int = Int(start) / Delta.rowsMax
            let range: Range<Int32> = start..<min(Int32((number + 1) * Delta.rowsMax), slots.upperBound)
            start = range.upperBound
            let seen: [Int32] =
                pages[number].rows == Delta.rowsMax && pages[number].changed <= epoch
                ? prefilter.candidates(range) { (store, $0) }
                : KeyTable.select(range) { visibilities[Int($0)].covers(epoch) }
            found += batches(prefilter.narrow(seen) { store.gather(column: $0, $1) }, needed)
        }
        return found
    }

    package func rows(asOf epoch: Int64, key values: [Column]) -> [Delta] {
        if let cold { return cold.rows(asOf: epoch, key: values) }
        let wanted: EncodedKeys = upsert.keys.encoder.encode(values, count: values[0].count)
        var (found, missed): ([Int32], Set<UInt64>) = ([], [])
        for (place, row) in upsert.flushedRows(of: wanted).enumerated() {
            for column in types.indices where row >= 0 { upsert.rows.prefetch(column: column, row: row) }
            if row >= 0, visibilities[Int(row)].covers(epoch) {
                found.append(row)
            } else {
                missed.insert(wanted.hash(at: place))
            }
        }
        for change in history.reversed() {
            guard change.epoch > epoch, !missed.isEmpty else { break }
            let only: UInt64? = missed.count == 1 ? missed.first : nil
            for (row, hash) in zip(change.removed, change.hashes)
            where (only.map { $0 == hash } ?? missed.contains(hash)) && visibilities[Int(row)].covers(epoch) {
                found.append(row)
            }
        }
        return batches(found, nil)
    }

    package func rows(
        asOf epoch: Int64, indexed slots: [Int32], needed: Set<Int>?
    ) -> (found: [Delta], others: [Delta]) {
        (batches(KeyTable.select(slots) { visibilities[Int($0)].covers(epoch) }, needed), [])
    }

    /// An index has the replaced rows too, for as long as they are kept.
    package func entries(in slots: Range<Int32>, columns: [Int]) -> (slots: [Int32], columns: [Column]) {
        let kept: [Int32] = KeyTable.select(slots.clamped(to: 0..<slotEnd)) { visibilities[Int($0)].first != .max }
        return (kept, kept.withUnsafeBufferPointer { kept in columns.map { upsert.rows.gather(column: $0, kept) } })
    }

    package func changes(from: Int64, to: Int64) -> [Delta] {
        if let cold { return cold.changes(from: from, to: to) }
        var (added, removed): ([Int32], [Int32]) = ([], [])
        for change in history where change.epoch > from && change.epoch <= to {
            added += change.added.filter { visibilities[Int($0)].covers(to) }
            removed += change.removed.filter { visibilities[Int($0)].covers(from) }
        }
        return batches(removed, nil).map { $0.negated() } + batches(added, nil)
    }

    private func batches(_ rows: [Int32], _ needed: Set<Int>?) -> [Delta] {
        var made: [Delta] = []
        upsert.rows.forEachChunk(of: rows) { chunk in
            let columns: [Column] = rows[chunk].withUnsafeBufferPointer { rows in
                types.indices.map { column in
                    needed?.contains(column) == false
                        ? unread[column].column(count: rows.count) : upsert.rows.gather(column: column, rows)
                }
            }
            let more: [Column] = rows[chunk].withUnsafeBufferPointer { appended?.gather($0) ?? [] }
            made.append(Delta(columns: more.isEmpty ? columns : columns + more, count: chunk.count))
        }
        return made
    }

    /// Within `read`, each row also has the columns that another store keeps under its number.
    func reading(with store: RowStore?, _ read: () -> [Delta]) -> [Delta] {
        appended = store
        defer { appended = nil }
        return read()
    }

    static func forEachBatch(of rows: [Int32], _ body: (UnsafeBufferPointer<Int32>) -> Void) {
        rows.withUnsafeBufferPointer { rows in
            for start in stride(from: 0, to: rows.count, by: Delta.rowsMax) {
                body(UnsafeBufferPointer(rebasing: rows[start..<min(start + Delta.rowsMax, rows.count)]))
            }
        }
    }
}

extension Worker {
    /// Makes the rows of a table readable. nil unless the node is an upsert. Call it before the node's first epoch.
    package func rows(ofUpsert id: OperatorID) -> TableRows? {
        (nodes[id]?.operation as? UpsertOperator).map(TableRows.init)
    }
}

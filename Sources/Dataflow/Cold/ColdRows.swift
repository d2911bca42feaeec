/// Lets queries read a view or a table that has outgrown memory, and whose rows are on disk in a ``ColdStore``. A query
/// reads all views as of one *epoch*, a numbered step of the pipeline, while the pipeline moves on. So this class keeps
/// the store's versions and changes of recent epochs. It also maintains the secondary indexes (``ColdIndex``).
///
/// Queries scan ``ShardRows`` by ranges of row numbers ("slots"). Rows on disk have no numbers, so here a slot is a
/// range of key hashes. A *vnode* is a fixed range of key hashes, by which keys are assigned to workers.
package final class ColdRows {
    let store: ColdStore
    private let types: [DataType]
    private var history: [Change] = []
    /// The binary logarithm of the number of slots. It grows with the rows, so that a slot has about one row.
    private(set) var slotBits: Int = 8
    /// The total size of ``Change/rows`` over the whole history.
    private var historyBytes: Int = 0
    /// The indexes, by their first column.
    private var indexes: [SortKey: ColdIndex] = [:] {
        didSet { store.copies = indexes.values.map(\.store) }
    }

    private struct Change {
        let epoch: Int64
        let before: ColdVersion
        /// The versions, before this change, of the indexes that were complete.
        var indexes: [SortKey: ColdVersion] = [:]
        var rows: [Delta] = []
        /// The rows that have found no room in memory.
        var others: ColdStore?
    }

    /// `past` has the recent changes that have led to the store's rows, the oldest first. They become the history.
    init(_ store: ColdStore, types: [DataType], past: [(epoch: Int64, rows: [Delta])] = [], pause: () -> Void = {}) {
        (self.store, self.types) = (store, types)
        let earlier: ColdStore = store.fork(store.version)
        for (epoch, rows) in past.reversed() {
            for delta in rows {
                earlier.add(delta.negated())
                pause()
            }
            history.append(Change(epoch: epoch, before: earlier.version))
            for delta in rows {
                note(delta)
                pause()
            }
        }
        history.reverse()
    }

    /// Takes over the history of `former`, an earlier version of the table. `origins` converts its rows to the new
    /// columns.
    init(_ store: ColdStore, after former: ColdRows, _ origins: ColumnOrigins) {
        self.store = store
        types = origins.types
        slotBits = former.slotBits
        for change in former.history {
            var before: ColdVersion = change.before
            before.codec.reshape(origins)
            history.append(Change(epoch: change.epoch, before: before))
            for rows in change.rows { note(origins.apply(rows)) }
            change.others?.version.forEachList(on: store.disk) { note(origins.apply($1)) }
        }
    }

    /// Call it before the store changes.
    func willChange(in epoch: Int64) {
        guard history.last?.epoch != epoch else { return }
        let complete: [SortKey: ColdVersion] = indexes.compactMapValues { $0.missing == nil ? $0.store.version : nil }
        history.append(Change(epoch: epoch, before: store.version, indexes: complete))
    }

    /// Records rows of the change that ``willChange(in:)`` has begun, in the history and in the indexes.
    func note(_ rows: Delta) {
        for index in indexes.values { index.add(rows) }
        let last: Int = history.count - 1
        guard historyBytes > 2 * store.disk.bufferBytes, rows.count > 64 else {
            historyBytes += rows.byteCount
            return history[last].rows.append(rows)
        }
        if history[last].others == nil { history[last].others = ColdStore(key: [], for: .queue, on: store.disk) }
        history[last].others?.isOfTable = store.isOfTable
        history[last].others?.add(rows, hashes: ColdCodec.hashes(store.key.map { rows.columns[$0] }, count: rows.count))
    }

    var hasHistory: Bool { !history.isEmpty }

    func forget(before epoch: Int64) {
        let count: Int = history.prefix { $0.epoch <= epoch }.count
        for change in history[..<count] { for rows in change.rows { historyBytes -= rows.byteCount } }
        history.removeFirst(count)
    }

    /// Estimates the rows' size as if all vnodes were as full as the fullest, because a range of slots may lie in that
    /// vnode.
    var rowBytes: Int {
        (store.diskBytes + store.memoryBytes) / max(store.rowCount, 1) * store.vnodeRowsMax * VNode.count
    }

    /// The memory that the history takes. The store's own memory is not included.
    var byteCount: Int { history.reduce(historyBytes) { $0 + ($1.others?.memoryBytes ?? 0) } }

    func version(asOf epoch: Int64) -> ColdVersion { history.first { $0.epoch > epoch }?.before ?? store.version }

    /// Reading this property may change ``slotBits``.
    var slotEnd: Int32 {
        while slotBits < 30, store.vnodeRowsMax > 2 << slotBits / VNode.count { slotBits += 2 }
        return 1 << Int32(slotBits)
    }

    /// The slots that have these rows. nil if they may be in any slot.
    package func slots(of wanted: VNodeRows) -> Range<Int32>? {
        let slotsPerVNode = Int(slotEnd) / VNode.count
        guard wanted.columns == store.key, slotsPerVNode > 0 else { return nil }
        return Int32(wanted.vnodes.lowerBound * slotsPerVNode)..<Int32(wanted.vnodes.upperBound * slotsPerVNode)
    }

    /// Reads the rows of a range of slots. A large result counts against the memory budget of ``HeldRows``.
    func rows(asOf epoch: Int64, slots: Range<Int32>, needed: Set<Int>?) -> [Delta] {
        let (slots, shift): (Range<Int32>, Int) = (slots.clamped(to: 0..<1 << Int32(slotBits)), 64 - slotBits)
        guard !slots.isEmpty else { return [] }
        var found: HeldRows = HeldRows()
        let version: ColdVersion = version(asOf: epoch)
        let hashes: ClosedRange<UInt64> = (UInt64(slots.lowerBound) << shift)...(UInt64(slots.upperBound) << shift &- 1)
        version.forEachBatch(hashes, on: store.disk) { version.codec.decode($0, needed: needed) { found.append($1) } }
        return found.all
    }

    func rows(asOf epoch: Int64, key values: [Column]) -> [Delta] {
        let version: ColdVersion = version(asOf: epoch)
        var found: [Delta] = []
        version.codec.decode(version.read(ColdCodec.keys(values), on: store.disk)) { found.append($1) }
        return found
    }

    /// Drops the indexes that serve none of these orders.
    package func keep(indexes orders: [[SortKey]]) { indexes = indexes.filter { orders.map(\.first).contains($0.key) } }

    /// Returns whether the index with this order is complete. If not, the call adds more rows to the index, which takes
    /// a few milliseconds.
    package func build(index keys: [SortKey]) -> Bool {
        guard keys[0].words == nil else { return true }
        guard let index: ColdIndex = indexes[keys[0]] else {
            // The store may have only a part of the last change so far.
            let new: ColdIndex = ColdIndex(keys[0], of: history.last?.before ?? store.version, on: store.disk)
            history.last?.rows.forEach(new.add)
            history.last?.others?.version.forEachList(on: store.disk) { new.add($1) }
            indexes[keys[0]] = new
            return false
        }
        index.build()
        return index.missing == nil
    }

    /// See ``ColdIndex/rows(_:first:of:type:needed:)``. Also nil if the index was not complete at that epoch.
    package func rows(asOf epoch: Int64, _ scan: IndexScan, first count: Int, needed: Set<Int>?) -> (
        found: [Delta], isAll: Bool
    )? {
        let (key, later): (SortKey, Change?) = (scan.keys[0], history.first { $0.epoch > epoch })
        guard let index: ColdIndex = indexes[key], index.missing == nil,
            let version: ColdVersion = later == nil ? index.store.version : later?.indexes[key]
        else { return nil }
        return index.rows(scan, first: count, of: version, type: types[key.column], needed: needed)
    }

    func changes(from: Int64, to: Int64) -> [Delta] {
        let changes: [Change] = history.filter { $0.epoch > from && $0.epoch <= to }
        guard changes.contains(where: { $0.others != nil }) else {
            return Consolidation.consolidate(changes.flatMap(\.rows), types: types)
        }
        let sum: ColdStore = ColdStore(key: store.key, for: .queue, on: store.disk)
        for change in changes {
            for rows in change.rows { sum.add(rows) }
            if let others: ColdStore = change.others { sum.attach(others.version) }
        }
        var found: HeldRows = HeldRows()
        sum.version.forEachList(on: store.disk) { found.append($1) }
        return found.all
    }
}

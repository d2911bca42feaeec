internal import CXXHash

/// Stores one worker's rows of a materialized view, each with its number of copies (its weight). Queries read the rows
/// by scan, key or index, and snapshots save and restore them. The rows can move to disk, and are then called *cold*.
///
/// A view changes in numbered steps, called *epochs*, and a query must see all workers at the same epoch. The table
/// holds the newest rows. To read an older epoch, later changes are subtracted, so changes are kept until
/// ``forget(before:)`` says that no query will ask for that epoch.
package final class ViewTable: ShardRows {
    package let types: [DataType]
    /// Columns that identify a row, if known.
    package let key: [Int]
    /// The columns in the order in which rows are encoded. The key's come first: their bytes alone make the hash, so a
    /// row can be found by its key.
    private let order: [Int]
    /// Encodes only the key's columns. nil if rows cannot be found by key, because there is none or because equal
    /// values may have different bytes.
    private let keyEncoder: KeyEncoder?
    private var rows: KeyTable
    private var weights: StateArray<Int64>
    package let home: StateHome
    private let encoded = EncodedKeys()
    private var history: ViewHistory
    private var rowTotal: Int64 = 0
    /// How many rows in memory have a negative weight.
    package private(set) var negativeCount: Int = 0
    package let indexes: RowIndexes = RowIndexes()
    /// Takes the place of the rows and their history, once they have gone to disk.
    package private(set) var cold: ColdRows?
    /// The memory that a table without rows may keep for later ones.
    private static let emptyBytesMax = 1 << 20

    package init(types: [DataType], key: [Int], in home: StateHome = .state) {
        self.home = home
        weights = StateArray(in: home)
        self.types = types
        self.key = key
        order = key + types.indices.filter { !key.contains($0) }
        let isFindable = !key.isEmpty && !key.contains { types[$0].hasSeveralEncodings }
        keyEncoder = isFindable ? KeyEncoder(types: key.map { types[$0] }, equality: .exact) : nil
        rows = KeyTable(
            encoder: KeyEncoder(
                types: order.map { types[$0] }, equality: .exact, hashed: isFindable ? key.count : nil), in: home)
        history = ViewHistory(rows.encoder, order: order)
    }

    /// The number of rows, each counted by its weight.
    package var rowCount: Int { cold?.store.rowCount ?? Int(rowTotal) }
    /// The number of different rows.
    package var distinctCount: Int { cold?.store.rowCount ?? rows.count }

    package var byteCount: Int { rows.byteCount + weights.byteCount + history.byteCount + coldBytes }
    /// The bytes that the rows occupy, without spare capacity.
    package var usedByteCount: Int { rows.usedByteCount + Int(rows.slotEnd) * 8 + history.byteCount + coldBytes }

    private var coldBytes: Int { cold.map { $0.byteCount + $0.store.memoryBytes } ?? 0 }
    package var rowBytes: Int { cold?.rowBytes ?? rows.usedByteCount }

    /// nil unless the rows have gone to disk.
    package var diskBytes: Int? { cold?.store.diskBytes }

    /// Moves the rows of a view to disk, also within an epoch. A sink's changes must not go there.
    ///
    /// - Parameter pause: called between parts of the work. Nothing may read or change the rows meanwhile.
    package func spill(to disk: ColdDisk, pause: () -> Void = {}) {
        guard cold == nil else { return }
        rows.willChangeAll()
        indexes.clear()
        let store: ColdStore = ColdStore(key: key.isEmpty ? Array(types.indices) : key, on: disk)
        stateTable(name: "", place: .unmovable).forEachList { list, rows in
            store.add(rows, list: list)
            pause()
        }
        var past: [(epoch: Int64, rows: [Delta])] = []
        for change in history.changes(after: nil) {
            if past.last?.epoch != change.epoch { past.append((change.epoch, [])) }
            past[past.count - 1].rows.append(change.delta)
        }
        history.forget(upTo: .max)
        rows = KeyTable(encoder: rows.encoder, in: home)
        rowTotal = 0
        negativeCount = 0
        weights = StateArray(in: home)
        cold = ColdRows(store, types: types, past: past, pause: pause)
    }

    /// Applies changes of an epoch, which must not be older than those before.
    package func apply(_ delta: Delta, epoch: Int64) { apply(delta, remembered: epoch) }

    /// Adds rows that count for all epochs.
    package func adopt(_ delta: Delta) { apply(delta, remembered: nil) }

    /// Without an epoch, the rows count as if they had always been there.
    private func apply(_ delta: Delta, remembered epoch: Int64?) {
        guard delta.count > 0 else { return }
        if let cold {
            if let epoch {
                cold.willChange(in: epoch)
                cold.note(delta)
            }
            return cold.store.add(delta)
        }
        rows.encoder.encode(order, of: delta, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { memory in
            let slots = memory.baseAddress.unsafelyUnwrapped
            rows.findOrInsert(encoded, slots)
            if rows.isTracked { rows.noteChanges(UnsafeBufferPointer(memory)) }
            weights.grow(to: Int(rows.slotEnd), with: 0)
            if let epoch {
                history.add(delta, as: encoded, at: UnsafeBufferPointer(memory), slotEnd: rows.slotEnd, epoch: epoch)
            }
            indexes.add(UnsafeBufferPointer(memory)) { delta.columns[$0] }
            guard add(delta, at: UnsafeBufferPointer(memory)) else { return }
            if !indexes.isEmpty { indexes.remove(memory.filter { weights[Int($0)] == 0 }) }
            for row in 0..<delta.count {
                if row + 16 < delta.count { rows.prepareEntry(of: slots[row + 16]) }
                if row + 8 < delta.count { rows.prepareRemoval(of: slots[row + 8]) }
                if weights[Int(slots[row])] == 0 && rows.isLive(slots[row]) { rows.remove(slots[row]) }
            }
        }
        if rows.count == 0, rows.byteCount > Self.emptyBytesMax {
            rows = KeyTable(encoder: rows.encoder, in: home)
            weights = StateArray(in: home)
        }
    }

    /// Adds the rows' weights to those of their slots. Returns whether a weight became zero, even temporarily.
    private func add(_ delta: Delta, at slots: UnsafeBufferPointer<Int32>) -> Bool {
        func add(_ weight: (Int) -> Int64) -> Bool {
            var hasVanished = false
            var negatives: Int = negativeCount
            defer { negativeCount = negatives }
            weights.withElements { weights in
                guard let base = weights.baseAddress else { return }
                for row in 0..<slots.count {
                    if row &+ 16 < slots.count { cache_prefetch(base + Int(slots[row &+ 16])) }
                    let sum = base[Int(slots[row])] + weight(row)
                    negatives &+= Int(truncatingIfNeeded: base[Int(slots[row])] >> 63 &- sum >> 63)
                    base[Int(slots[row])] = sum
                    rowTotal += weight(row)
                    if sum == 0 { hasVanished = true }
                }
            }
            return hasVanished
        }
        guard let column = delta.weights else { return add { _ in 1 } }
        return column.withValues(as: Int64.self) { values in add { values[$0] } }
    }

    /// Whether it keeps changes, to be read as of earlier epochs.
    package var hasHistory: Bool { cold?.hasHistory ?? !history.isEmpty }

    /// No epoch before this one will be read again.
    package func forget(before epoch: Int64) {
        cold?.forget(before: epoch)
        history.forget(upTo: epoch)
    }

    /// The consolidated rows at the end of an epoch that has not been forgotten.
    package func rows(asOf epoch: Int64) -> [Delta] { rows(asOf: epoch, slots: 0..<Int32.max) }

    /// Passes on the consolidated rows at the end of an epoch, a few megabytes at a time.
    package func forEachPart(asOf epoch: Int64, needed: Set<Int>? = nil, _ body: (Delta) -> Void) {
        if let cold { return cold.version(asOf: epoch).forEachList(on: cold.store.disk) { body($1) } }
        // The number of parts is limited, because each part costs a pass over all later changes.
        let parts: Int = min(1 + usedByteCount / Self.partBytes, Self.partsMax)
        let (end, step): (Int, Int) = (Int(slotEnd), Int(slotEnd) / parts + 1)
        for start in stride(from: 0, to: end, by: step) {
            rows(asOf: epoch, slots: Int32(start)..<Int32(min(start + step, end)), needed: needed).forEach(body)
        }
    }

    private static let (partBytes, partsMax): (Int, Int) = (2 << 20, 256)

    /// A number that changes when rows have moved to other slots. A scan by ranges must then start again.
    package var layout: Int { 64 * restores + (cold?.slotBits ?? 0) }
    /// How often ``restore(to:)`` has discarded the history.
    package private(set) var restores: Int = 0

    /// One past the last slot that has or had a row. A reader can go through all slots in ranges, and the table may
    /// change in between.
    package var slotEnd: Int32 { cold?.slotEnd ?? max(rows.slotEnd, history.slotEnd) }

    /// The consolidated rows of some slots at the end of an epoch. Columns that are not `needed` may lack values.
    package func rows(asOf epoch: Int64, slots range: Range<Int32>, needed: Set<Int>? = nil) -> [Delta] {
        if let cold { return cold.rows(asOf: epoch, slots: range, needed: needed) }
        let range = range.clamped(to: 0..<slotEnd)
        var isTouched: [Bool] = []
        var undone: [Delta] = []
        for change in history.changes(after: epoch) {
            let changed = change.slots.indices.filter { range.contains(change.slots[$0]) }.map { Int32($0) }
            guard !changed.isEmpty else { continue }
            if isTouched.isEmpty { isTouched = Array(repeating: false, count: range.count) }
            for row in changed { isTouched[Int(change.slots[Int(row)] - range.lowerBound)] = true }
            undone.append(changed.withUnsafeBufferPointer { change.delta.gather($0) }.negated())
        }
        let live = rows.liveSlots(in: range)
        guard !undone.isEmpty else { return batches(live, needed) }
        let touched = live.filter { isTouched[Int($0 - range.lowerBound)] }
        let others = live.filter { !isTouched[Int($0 - range.lowerBound)] }
        return Consolidation.consolidate(batches(touched, nil) + undone, types: types) + batches(others, needed)
    }

    /// Rows are kept whole, so a prefilter would spare nothing.
    package func rows(asOf epoch: Int64, slots: Range<Int32>, needed: Set<Int>?, prefilter: RowPrefilter) -> [Delta] {
        rows(asOf: epoch, slots: slots, needed: needed)
    }

    package func rows(
        asOf epoch: Int64, indexed slots: [Int32], needed: Set<Int>?
    ) -> (found: [Delta], others: [Delta]) {
        let later: [ViewHistory.Change] = history.changes(after: epoch)
        guard !later.isEmpty else { return (batches(slots, needed), []) }
        let touched: Set<Int32> = Set(later.flatMap(\.slots))
        let now: [Delta] = batches(touched.filter(rows.isLive).sorted(), nil)
        return (
            batches(slots.filter { !touched.contains($0) }, needed),
            Consolidation.consolidate(now + later.map { $0.delta.negated() }, types: types)
        )
    }

    package func entries(in slots: Range<Int32>, columns: [Int]) -> (slots: [Int32], columns: [Column]) {
        let (live, places): ([Int32], [Int]) = (rows.liveSlots(in: slots), columns.compactMap(order.firstIndex))
        let decoded: [Column] = live.withUnsafeBufferPointer { rows.decode($0, needed: Set(places)) }
        return (live, places.map { decoded[$0] })
    }

    private func batches(_ slots: [Int32], _ needed: Set<Int>?) -> [Delta] {
        let places = needed.map { needed in Set(order.indices.filter { needed.contains(order[$0]) }) }
        return Consolidation.batches(of: slots, rows, needed: places) { weights[Int($0)] }.map { delta in
            var delta = delta
            let encoded = delta.columns
            for (place, column) in order.enumerated() { delta.columns[column] = encoded[place] }
            return delta
        }
    }

    /// Whether ``rows(asOf:key:)`` can find rows.
    package var findsByKey: Bool { keyEncoder != nil }

    /// The rows at the end of an epoch whose key columns have the values of one of these rows. The result may include
    /// other rows and changes that cancel each other, so the caller must check the key again.
    package func rows(asOf epoch: Int64, key values: [Column]) -> [Delta] {
        guard let keyEncoder else { preconditionFailure("rows cannot be found by this key") }
        if let cold { return cold.rows(asOf: epoch, key: values) }
        let later: [ViewHistory.Change] = history.changes(after: epoch)
        var (slots, hashes): ([Int32], Set<UInt64>) = ([], [])
        for row in 0..<values[0].count {
            let wanted = keyEncoder.encode(values[0].count == 1 ? values : values.map { $0.row(row) }, count: 1)
            slots += rows.slots(beginningWith: wanted)
            if !later.isEmpty { hashes.insert(wanted.hash(at: 0)) }
        }
        let (found, only): ([Delta], UInt64?) = (batches(slots, nil), hashes.count == 1 ? hashes.first : nil)
        let undone = later.compactMap { change -> Delta? in
            let changed: [Int32] = KeyTable.select(0..<Int32(change.hashes.count)) { row in
                only.map { $0 == change.hashes[Int(row)] } ?? hashes.contains(change.hashes[Int(row)])
            }
            return changed.isEmpty ? nil : changed.withUnsafeBufferPointer { change.delta.gather($0) }.negated()
        }
        return undone.isEmpty ? found : Consolidation.consolidate(found + undone, types: types)
    }

    /// Undoes the changes after `epoch` permanently, or all changes. What is left can only be read at that epoch, and
    /// takes no more memory than it needs.
    package func restore(to epoch: Int64?) {
        restores += 1
        if let old: ColdRows = cold {
            return cold = epoch.map { ColdRows(old.store.fork(old.version(asOf: $0)), types: types) }
        }
        rows.willChangeAll()
        indexes.clear()
        for change in history.changes(after: epoch ?? .max).reversed() { adopt(change.delta.negated()) }
        history.forget(upTo: .max)
        let kept = epoch == nil ? [] : batches(rows.liveSlots(), nil)
        rows = KeyTable(encoder: rows.encoder, in: home)
        weights = StateArray(in: home)
        rowTotal = 0
        negativeCount = 0
        for delta in kept { adopt(delta) }
    }

    /// Returns the newest rows as a table for snapshots. Restored rows count as those of a finished epoch.
    ///
    /// - Parameter epoch: set for a move of vnodes. The rows that the table loses or gains are changes of this epoch.
    package func stateTable(name: String, place: StatePlacement, epoch: Int64? = nil) -> StateTable {
        if let cold {
            var table: StateTable = StateTable(cold.store, key: order, types: types)
            (table.name, table.place) = (name, place)
            guard let epoch else { return table }
            table.willChangeCold = { rows in
                cold.willChange(in: epoch)
                cold.note(rows)
            }
            return table
        }
        var table = StateTable(
            keys: rows, key: order, types: types,
            write: { [self] slots, body in for delta in batches(Array(slots), nil) { body(0, delta) } },
            read: { [self] rows, _ in apply(rows, remembered: epoch) })
        (table.name, table.place) = (name, place)
        table.prefetch = { [self] slots in
            rows.prefetch(slots)
            weights.prefetch(slots)
        }
        table.removeKeys = { [self] slots in
            for rows in batches(slots, nil) { apply(rows.negated(), remembered: epoch) }
        }
        table.drop = { [self] slot in
            rowTotal -= weights[Int(slot)]
            if weights[Int(slot)] < 0 { negativeCount -= 1 }
            weights[Int(slot)] = 0
            rows.remove(slot)
        }
        return table
    }

    /// The sizes of the memory blocks that a copy of this table needs; see ``SpareMemory``.
    package var blockSizes: [SpareMemory.Size] { rows.blockSizes + [(weights.capacity * 8, weights.count * 8)] }

    /// During a recovery, takes over the rows of a former worker's table, and lets `undo` roll them back to the
    /// snapshot. Returns false if `undo` cannot do that. Call it before the first epoch.
    ///
    /// The rows are copied, because queries read the former table until this table has caught up.
    package func inherit(
        _ former: ViewTable, name: String, place: StatePlacement, _ undo: StateUndo, on worker: Worker,
        spare: SpareMemory? = nil
    )
        -> Bool
    {
        guard undo.restores(former.stateTable(name: name, place: place), as: stateTable(name: name, place: place))
        else {
            return false
        }
        rows = KeyTable(copying: former.rows, into: spare)
        weights.copy(former.weights, into: spare)
        rowTotal = former.rowTotal
        negativeCount = former.negativeCount
        undo.restore(stateTable(name: name, place: place), own: worker.ownVNodes)
        return true
    }

    /// Applies the changes after an epoch that has not been forgotten to another table too.
    package func copyChanges(after epoch: Int64, to other: ViewTable) {
        for change in history.changes(after: epoch) { other.apply(change.delta, epoch: change.epoch) }
    }

    /// The epochs after one that has not been forgotten, as far as they changed anything.
    package func epochs(after epoch: Int64) -> [Int64] {
        Set(history.changes(after: epoch).map(\.epoch)).sorted()
    }

    /// The net changes after epoch `from` and up to epoch `to`.
    package func changes(from: Int64, to: Int64) -> [Delta] {
        if let cold { return cold.changes(from: from, to: to) }
        return Consolidation.consolidate(
            history.changes(after: from).filter { $0.epoch <= to }.map(\.delta), types: types)
    }
}

/// The changed rows of a table's large keys since the last snapshot. The next one writes only these, not the whole keys.
///
/// A key gets into the journal while snapshots have it as it is. Any other key is marked as changed in its ``KeyTable``.
final class RowJournal {
    /// Rows of one list of the ``StateTable``, with the slot of each one's key.
    typealias Changes = (list: Int, rows: Delta, slots: [Int32])

    var keys: KeyTable
    /// Keys with more rows are large. Snapshots set it.
    private(set) var largeRows: Int = .max
    /// Its operator has the large keys of a ``ColdOperator``, which copies all changes to the disk.
    var isResident: Bool = false
    /// Takes those. It is set except when rows come from the disk.
    var copy: ((_ list: Int, Delta) -> Void)?
    private var changes: [Changes] = []
    /// So many of the last ones have few rows.
    private var smallCount: Int = 0
    private var slots: Set<Int32> = []
    private var lastSlot: Int32 = -1
    private var rowCount: Int = 0
    /// The most rows that any list has had meanwhile.
    private var stateRows: Int = 0
    private(set) var byteCount: Int = 0

    /// With more than so many bytes, or half as many rows as the state has, the keys are written whole.
    private static var bytesMax: Int { 16 << 20 }
    /// So many small batches are joined.
    private static var smallMax: Int { 64 }

    init(_ keys: KeyTable) { self.keys = keys }

    var isCopying: Bool { copy != nil }

    /// false if it takes no key now.
    var isOpen: Bool { isCopying || largeRows < .max && keys.isTracked }

    /// A key changes. If this returns true, the change must be added.
    @inline(__always)
    func takes(_ slot: Int32, rows: @autoclosure () -> Int) -> Bool {
        if isCopying { return true }
        if keys.isSaved(slot), slot == lastSlot || rows() > largeRows || slots.contains(slot) {
            if exchange(&lastSlot, with: slot) != slot { slots.insert(slot) }
            return true
        }
        keys.noteChange(slot)
        return false
    }

    func add(_ more: Changes, stateRows: Int = 0) {
        if let copy { return copy(more.list, more.rows) }
        changes.append(more)
        rowCount += more.rows.count
        byteCount += more.rows.byteCount + more.rows.count * 4
        self.stateRows = max(self.stateRows, stateRows)
        if more.rows.count >= Self.smallMax {
            changes.swapAt(changes.count - 1, changes.count - 1 - smallCount)
        } else {
            smallCount += 1
        }
        if smallCount == Self.smallMax { joinSmall() }
        if byteCount > Self.bytesMax || rowCount > max(self.stateRows / 2, Delta.rowsMax) { giveUp() }
    }

    private func joinSmall() {
        let lists: [Int: [Changes]] = Dictionary(grouping: changes.suffix(smallCount), by: \.list)
        changes.removeLast(exchange(&smallCount, with: 0))
        for (list, parts) in lists.sorted(by: { $0.key < $1.key }) {
            let weights: [Int64] = parts.flatMap { part in (0..<part.rows.count).map(part.rows.weight) }
            let columns: [Column] = parts[0].rows.columns.indices.map { column in
                Column.concatenating(parts.map { $0.rows.columns[column] })
            }
            let rows = Delta(columns: columns, weights: Column.bigints(weights), count: weights.count)
            changes.append((list, rows, parts.flatMap(\.slots)))
        }
    }

    private func giveUp() {
        for slot in slots where keys.isLive(slot) && keys.isSaved(slot) { keys.noteChange(slot) }
        _ = take()
    }

    private func take() -> [Changes] {
        slots = []
        lastSlot = -1
        rowCount = 0
        smallCount = 0
        stateRows = 0
        byteCount = 0
        return exchange(&changes, with: [])
    }

    /// Returns the changes of the keys that this snapshot need not write whole. Without `largeRows`, there are none.
    func beginSnapshot(largeRows: Int?) -> [(list: Int, rows: Delta)] {
        self.largeRows = largeRows ?? .max
        if largeRows == nil || keys.isUnsaved { giveUp() }
        return take().map { list, rows, slots in
            (list, rows.kept { keys.isLive(slots[$0]) && keys.isSaved(slots[$0]) })
        }.filter { $0.rows.count > 0 }
    }
}

extension RowJournal {
    /// Changes by the numbers of their rows, on their way into the journal. The rows must stay until ``flush()``.
    final class Notes {
        let journal: RowJournal
        private let store: RowStore
        /// Rows of a further list begin with the columns of their key.
        private let list: Int?
        private var rows: [Int32] = []
        private var weights: [Int64] = []
        private var slots: [Int32] = []
        /// A last column, if the rows have one that the store lacks.
        private var tallies: [Int64] = []

        init(_ journal: RowJournal, _ store: RowStore, list: Int? = nil) {
            self.journal = journal
            self.store = store
            self.list = list
        }

        var isEmpty: Bool { rows.isEmpty }
        var ownByteCount: Int { list == nil ? journal.byteCount : 0 }

        @inline(__always)
        func takes(_ slot: Int32, rows: @autoclosure () -> Int) -> Bool {
            journal.takes(slot, rows: list == nil ? rows() : .max)
        }

        func add(_ row: Int32, weight: Int64, of slot: Int32, tally: Int64? = nil) {
            guard weight != 0 else { return }
            rows.append(row)
            weights.append(weight)
            slots.append(slot)
            if let tally { tallies.append(tally) }
            if rows.count == Delta.rowsMax { flush() }
        }

        func flush() {
            guard !rows.isEmpty else { return }
            var columns: [Column] = list == nil ? [] : slots.withUnsafeBufferPointer { journal.keys.decode($0) }
            columns += rows.withUnsafeBufferPointer { store.gather($0) }
            if !tallies.isEmpty { columns.append(Column.bigints(exchange(&tallies, with: []))) }
            let changes = Delta(columns: columns, weights: Column.bigints(weights), count: rows.count)
            journal.add((list ?? 0, changes, exchange(&slots, with: [])), stateRows: store.count)
            rows.removeAll(keepingCapacity: true)
            weights.removeAll(keepingCapacity: true)
        }
    }
}

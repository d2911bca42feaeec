/// An incremental snapshot normally writes all rows of each key that has changed. For a *large* key, such as a join key
/// with a million rows, that is wasteful if only one row has changed. This journal records the changed rows of an
/// operator's large keys, so that the next snapshot writes only these rows.
///
/// A key can enter the journal only while earlier snapshots hold its current state. Any other key is marked as changed
/// in its ``KeyTable``, where a key's number is called its *slot*, and is written whole.
///
/// The journal has a second use. If an operator on disk (``ColdOperator``) keeps its large keys in memory too, the
/// journal passes all their changes to ``copy``, which writes them to disk.
final class RowJournal {
    /// Rows of one list of the ``StateTable``, with the slot of each one's key.
    typealias Changes = (list: Int, rows: Delta, slots: [Int32])

    var keys: KeyTable
    /// A key with more rows than this is large. Each snapshot sets the value.
    private(set) var largeRows: Int = .max
    /// Whether the journal's operator holds the large keys of a ``ColdOperator``, which copies all changes to disk.
    var isResident: Bool = false
    /// Receives the changes that are copied to disk. It is set except while rows are loaded from the disk.
    var copy: ((_ list: Int, Delta) -> Void)?
    private var changes: [Changes] = []
    /// For each list, the small changes that are being gathered into one batch.
    private var gathered: [Gathered?] = []
    /// A bit for each slot whose key is in the journal.
    private var slots: [UInt64] = []
    private var rowCount: Int = 0
    /// The most rows that any list has had since the journal was last emptied.
    private var stateRows: Int = 0
    private(set) var byteCount: Int = 0

    /// If the journal has more bytes than this, or half as many rows as the state, the keys are written whole.
    private static var bytesMax: Int { 16 << 20 }

    /// Copies of small changes. Keeping the original batches would keep the worker from reusing their buffers.
    private final class Gathered {
        let columns: [ColumnBuilder]
        var weights: [Int64] = []
        var slots: [Int32] = []

        /// The row limits for a single batch, and for all gathered batches together.
        static var smallRows: Int { 64 }
        static var rowsMax: Int { 1024 }

        init(like rows: Delta) { columns = rows.columns.map { ColumnBuilder(type: $0.type) } }

        func add(_ rows: Delta, _ own: some Collection<Int32>) {
            for (builder, column) in zip(columns, rows.columns) {
                for row in 0..<rows.count {
                    if column.isNull(row) {
                        builder.appendNull()
                    } else {
                        column.withRaw(row) { builder.append(raw: $0) }
                    }
                }
            }
            for row in 0..<rows.count { weights.append(rows.weight(at: row)) }
            slots.append(contentsOf: own)
        }
    }

    init(_ keys: KeyTable) { self.keys = keys }

    var isCopying: Bool { copy != nil }

    /// Whether the journal accepts any key now.
    var isOpen: Bool { isCopying || largeRows < .max && keys.isTracked }

    /// Notes that a key changes. If this returns true, the caller must add the changed rows to the journal.
    @inline(__always)
    func takes(_ slot: Int32, rows: @autoclosure () -> Int) -> Bool {
        if isCopying { return true }
        if keys.isSaved(slot) {
            if has(slot) { return true }
            if rows() > largeRows {
                while slots.count <= Int(slot) >> 6 { slots.append(0) }
                slots[Int(slot) >> 6] |= 1 << UInt64(slot & 63)
                return true
            }
        }
        keys.noteChange(slot)
        return false
    }

    @inline(__always)
    private func has(_ slot: Int32) -> Bool {
        Int(slot) >> 6 < slots.count && slots[Int(slot) >> 6] >> UInt64(slot & 63) & 1 != 0
    }

    /// - Parameter slots: the slots of the rows' keys.
    func add(_ rows: Delta, list: Int = 0, slots: some Collection<Int32>, stateRows: Int = 0) {
        if let copy { return copy(list, rows) }
        rowCount += rows.count
        byteCount += rows.byteCount + rows.count * 4
        self.stateRows = max(self.stateRows, stateRows)
        if rows.count >= Gathered.smallRows {
            changes.append((list, rows, Array(slots)))
        } else {
            while gathered.count <= list { gathered.append(nil) }
            let small: Gathered = gathered[list] ?? Gathered(like: rows)
            gathered[list] = small
            small.add(rows, slots)
            if small.slots.count >= Gathered.rowsMax { finishGathering(list) }
        }
        if byteCount > Self.bytesMax || rowCount > max(self.stateRows / 2, Delta.rowsMax) { giveUp() }
    }

    private func finishGathering(_ list: Int) {
        guard let small: Gathered = gathered[list].take() else { return }
        let rows = Delta(
            columns: small.columns.map { $0.finish() }, weights: Column.bigints(small.weights),
            count: small.weights.count)
        changes.append((list, rows, small.slots))
    }

    private func giveUp() {
        for (place, word) in slots.enumerated() where word != 0 {
            for slot in Int32(place << 6)..<Int32((place + 1) << 6)
            where has(slot) && keys.isLive(slot) && keys.isSaved(slot) {
                keys.noteChange(slot)
            }
        }
        _ = take()
    }

    private func take() -> [Changes] {
        gathered.indices.forEach(finishGathering)
        slots = []
        rowCount = 0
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
    /// Buffers changes as row numbers on their way into the journal. The rows must stay in the store until ``flush()``.
    final class Notes {
        let journal: RowJournal
        private let store: RowStore
        /// Set if the rows are a further list of the table. Such rows begin with the columns of their key.
        private let list: Int?
        private var rows: [Int32] = []
        private var weights: [Int64] = []
        private var slots: [Int32] = []
        /// The values of a last column, if the rows have a column that the store lacks.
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
            let key: [Column] = list == nil ? [] : slots.withUnsafeBufferPointer { journal.keys.decode($0) }
            let stored: [Column] = rows.withUnsafeBufferPointer { store.gather($0) }
            let width: Int = key.count + stored.count
            let columns: [Column] = Column.list(width + (tallies.isEmpty ? 0 : 1), rows: rows.count) {
                $0 < key.count ? key[$0] : $0 < width ? stored[$0 - key.count] : Column.bigints(tallies)
            }
            let changes = Delta(columns: columns, weights: Column.bigints(weights), count: rows.count)
            journal.add(changes, list: list ?? 0, slots: slots, stateRows: store.count)
            slots.removeAll(keepingCapacity: true)
            tallies.removeAll(keepingCapacity: true)
            rows.removeAll(keepingCapacity: true)
            weights.removeAll(keepingCapacity: true)
        }
    }
}

/// An undo log that takes a worker's tables back to the state that they had in a snapshot, which speeds up recovery.
///
/// After a failure, the cluster assigns its vnodes (hash ranges of keys) anew, and all workers go back to the last
/// snapshot. With this log, a worker reuses the tables in memory, and reads only its new vnodes from the snapshot's
/// files. A table that cannot be undone is read from the files as a whole.
package final class StateUndo {
    /// The unique name of the snapshot. nil until it is known.
    package var name: String?
    /// For each vnode, whether the worker has it.
    let held: [Bool]
    private var undos: [String: KeyUndo] = [:]
    private var isOver = false

    /// Begins the log between two epochs, while the tables are as the snapshot has them.
    ///
    /// With `mayBeBrief`, a table that has changed much since the last snapshot gets a lower limit for its log. A long
    /// log would most likely be given up, after much work.
    package init(_ tables: [StateTable], of worker: Worker, mayBeBrief: Bool = false) {
        held = worker.ownVNodes
        for table in tables where table.drop != nil && (table.place == .everywhere || table.placeInKey != nil) {
            let undo = KeyUndo(table, isBrief: mayBeBrief && table.keys?.changesMuch == true)
            undo.era = table.growing?.growth?.endEra()
            if undo.era == nil { table.keys?.begin(undo) }
            undos[table.name] = undo
        }
    }

    deinit { end() }

    /// Stops recording, when the worker has stopped for good. Call this on the worker's thread. Later calls may come
    /// from another thread.
    package func end() {
        guard !isOver else { return }
        isOver = true
        for undo in undos.values { undo.table.keys?.end(undo) }
    }

    /// Whether this log can still roll the table back to the snapshot.
    package func covers(_ table: String) -> Bool { undos[table]?.isGivenUp == false }

    /// Whether a table of the former worker can go back, and then take the place of a new one.
    func restores(_ former: StateTable, as new: StateTable) -> Bool {
        guard let undo = undos[new.name] else { return false }
        return !undo.isGivenUp && undo.table.keys === former.keys && undo.table.place == new.place
            && (undo.era == nil || former.growing != nil)
    }

    /// Rolls a table or its copy back to the snapshot, and drops the keys of the vnodes that are not `own`.
    func restore(_ table: StateTable, own: [Bool]) {
        guard isOver, let undo = undos[table.name], let keys = table.keys, let drop = table.drop else {
            preconditionFailure("\(table.name) cannot go back")
        }
        func dropAll(_ slots: [Int32]) {
            for (index, slot) in slots.enumerated() where keys.isLive(slot) {
                if index + 8 < slots.count { keys.prepareRemoval(of: slots[index + 8]) }
                drop(slot)
            }
        }
        table.forgetSnapshots()
        if let era = undo.era { table.growing?.drop(after: era) }
        dropAll(undo.slots)
        for (list, rows) in undo.before {
            let scratch = DecimalScratch.count
            defer { DecimalScratch.release(to: scratch) }
            do throws(StateError) {
                try table.read(rows, list)
            } catch {
                preconditionFailure("\(table.name) refuses its own rows: \(error)")
            }
        }
        guard table.place != .everywhere, zip(held, own).contains(where: { $0 && !$1 }) else { return }
        // The keys are visited in runs that stay in the CPU's cache.
        for start in stride(from: 0, to: keys.slotEnd, by: Delta.rowsMax) {
            var leaving: [Int32] = []
            let slots = keys.liveSlots(in: start..<start + Int32(Delta.rowsMax))
            table.forVNodes(of: slots) { slot, vnode in if !own[vnode] { leaving.append(slot) } }
            dropAll(leaving)
        }
    }
}

/// The undo log of one table: the keys that have changed since the snapshot, and their former rows.
final class KeyUndo {
    typealias Rows = [(list: Int, rows: Delta)]

    let table: StateTable
    /// For a table that only grows, the last era before the barrier. Only rows of later eras have changed.
    var era: UInt32?
    /// The bit with which the table marks the keys that this log has.
    var bit: UInt8 = 0
    /// The slots of changed and new keys.
    var slots: [Int32] = []
    /// The former rows of the changed keys.
    private(set) var before: Rows = []
    private(set) var isGivenUp = false
    private var rowBytes = 0
    private let isBrief: Bool

    /// The log is given up when more than one key in `share` has changed, or when its rows take more than `bytesPerKey`
    /// for each key of the table. Reading the snapshot then costs little more. Small tables count as `keysMin` keys.
    private static let (share, bytesPerKey, keysMin) = (4, 32, 8192)
    /// This replaces `share` if `isBrief` is set.
    private static let briefShare = 64
    /// The approximate size of a column without its values.
    private static let columnBytes = 160

    init(_ table: StateTable, isBrief: Bool) { (self.table, self.isBrief) = (table, isBrief) }

    var byteCount: Int { rowBytes + slots.capacity * 4 }

    /// Copies the present rows of these keys. Returns nil if a key has too many rows.
    func rows(of slots: [Int32], keys: Int) -> Rows? {
        let most: Int = max(keys, Self.keysMin)
        if let count = table.rowCount, slots.contains(where: { count($0, most) > most }) { return nil }
        var rows: Rows = []
        DecimalScratch.scoped { slots.withUnsafeBufferPointer { table.write($0) { rows.append(($0, $1)) } } }
        return rows
    }

    func add(_ changed: [Int32], _ rows: Rows?) {
        slots += changed
        guard let rows else { return rowBytes = .max / 2 }
        before += rows
        for (_, delta) in rows { rowBytes += delta.byteCount + delta.columns.count * Self.columnBytes }
    }

    func isTooLarge(keys: Int) -> Bool {
        let keys = max(isBrief ? keys / (Self.briefShare / Self.share) : keys, Self.keysMin)
        return slots.count > keys / Self.share || rowBytes > keys * Self.bytesPerKey
    }

    func giveUp() { (isGivenUp, slots, before, rowBytes) = (true, [], [], 0) }
}

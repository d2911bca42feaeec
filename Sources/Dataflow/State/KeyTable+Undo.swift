// After a failure, all workers go back to the last snapshot. That is quicker if a worker can undo its later changes in
// memory than if it reads the snapshot's files. This file feeds the undo logs (`KeyUndo`) of a `KeyTable`, the hash
// table of an operator's keys: before a key changes for the first time, each log gets a copy of the key's state.

extension KeyTable {
    /// The number of keys that are sampled to estimate how many have changed.
    private static let samples = 64

    /// From now on, `undo` learns how each key was before its first change.
    func begin(_ undo: KeyUndo) {
        undoMark = advanceMark()
        undo.bit = ~undoBits & (undoBits + 1)
        undoBits |= undo.bit
        undos.append(undo)
    }

    /// Whether more than a third of the keys seem to have changed since the newest undo began.
    var changesMuch: Bool {
        let slots = Swift.stride(from: 0, to: Int(slotEnd), by: Int(slotEnd) / Self.samples + 1)
        let changed = slots.count { pageMarks[$0 >> Self.pageShift] >= undoMark && entries[$0].changed >= undoMark }
        return changed > Self.samples / 3
    }

    /// Stops telling `undo` about changes.
    func end(_ undo: KeyUndo) {
        guard let index = undos.firstIndex(where: { $0 === undo }) else { return }
        undos.remove(at: index)
        undoBits &= ~undo.bit
        for slot in undo.slots { entries[Int(slot)].undoBits &= undoBits }
    }

    /// Copies the state of these keys, which are about to change, into each undo log that lacks it. A log that grows
    /// too large is given up.
    func remember(_ slots: UnsafeBufferPointer<Int32>) {
        if newSlots.isEmpty, slots.allSatisfy({ $0 < 0 || entries[Int($0)].undoBits == undoBits }) { return }
        let undos = undos
        for undo in undos { undo.slots += newSlots }
        newSlots.removeAll(keepingCapacity: true)
        // A key that is unchanged since an older undo log began is unchanged for all later logs, too.
        for (index, undo) in undos.enumerated() {
            let (entries, bit, all) = (entries, undo.bit, undoBits)
            let first = Self.select(slots) { slot in
                guard slot >= 0, entries[Int(slot)].undoBits & bit == 0 else { return false }
                entries[Int(slot)].undoBits = all
                return true
            }
            guard !first.isEmpty else { continue }
            let rows = undo.rows(of: first, keys: count)
            for later in undos[index...] { later.add(first, rows) }
        }
        for undo in undos where undo.isTooLarge(keys: count) {
            end(undo)
            undo.giveUp()
        }
    }
}

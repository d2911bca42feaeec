// When the cluster is rebalanced, keys move between workers, and the operators' state (a `StateTable`) must follow.
// This file has the operations for that: finding each row's *vnode* (the hash range that decides its worker), removing
// the rows that another worker has taken, and adding the rows that arrive. A large vnode moves in several smaller hash
// ranges, its *parts*.

extension StatePlacement {
    package var isByVNode: Bool {
        switch self {
        case .columns, .vnode: true
        case .anywhere, .everywhere, .unmovable, .nowhere: false
        }
    }

    func vnodes(of rows: Delta) -> [Int] { vnodes(count: rows.count) { rows.columns[$0] } }

    /// Returns the vnode of each row. `column` supplies the columns that decide a row's vnode.
    ///
    /// With ``VNode/partShift``, the result has parts of vnodes. A row that stands for a whole vnode belongs to the
    /// last part.
    func vnodes(count: Int, shift: UInt64 = VNode.shift, column: (Int) -> Column) -> [Int] {
        if case .vnode(let place) = self {
            let each: Int = 1 << Int(VNode.shift - shift)
            return column(place).withValues(as: Int16.self) { $0.map { (Int($0) + 1) * each - 1 } }
        }
        guard case .columns(let places) = self else { preconditionFailure("rows that lie \(self) have no vnode") }
        let columns: [Column] = places.map(column)
        let keys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
        return (0..<count).map { VNode.of(hash: keys.hash(at: $0), shift: shift) }
    }
}

extension StateTable {
    var hasVNodeInKey: Bool {
        if case .vnode(let column) = place { return keys != nil && key.contains(column) }
        return keys != nil && placeInKey != nil
    }

    /// Computes and caches the parts of up to `keysMax` more keys. Returns how many key slots it has read, which is
    /// fewer than `keysMax` once all parts are known.
    package func findParts(keysMax: Int) -> Int {
        guard hasVNodeInKey, let keys else { return 0 }
        let range = keys.parts.end..<keys.parts.end + Int32(min(keysMax, Int(keys.slotEnd - keys.parts.end)))
        var known = exchange(&keys.parts, with: KeyParts())
        let slots: [Int32] = known.extend(to: range.upperBound).filter(keys.isLive) + keys.liveSlots(in: range)
        DecimalScratch.scoped { forVNodes(of: slots, shift: VNode.partShift) { known[$0] = $1 } }
        keys.parts = known
        return range.count
    }

    /// Stops a departing worker from compacting its texts. That would delay an epoch, and all the texts will be gone
    /// soon.
    package func prepareMove(isLeaving: Bool) {
        keys?.isLeaving = isLeaving
        store?.isLeaving = isLeaving
    }

    /// Frees the keys' parts when a move is over.
    package func forgetParts() { keys?.parts = KeyParts() }

    /// Passes on all rows, also of a table without keys.
    package func forEachPart(_ body: (_ list: Int, Delta) -> Void) {
        if keys == nil { [].withUnsafeBufferPointer { write($0, body) } } else { forEachList(body) }
    }

    /// Takes rows that another worker has sent.
    package func receive(_ rows: Delta, list: Int) throws(StateError) {
        willChangeCold?(rows)
        keys?.growAhead(of: rows.count)
        try take([(list, rows)]) { $0 }
    }

    /// Removes keys that another worker has got.
    ///
    /// - Parameter vnodes: set if all keys of these vnodes leave before the next snapshot. That snapshot then names the
    ///   vnodes as removed, and not each key.
    func remove(_ slots: [Int32], of vnodes: [Int]? = nil) {
        if let vnodes, let keys, isKeyedByColumns, !keys.isReferredTo {
            keys.leave(slots, vnodes: vnodes)
            growing?.growth?.noteRemoval()
        } else if growing != nil {
            // The snapshots of a table that normally only grows cannot name removed keys.
            forgetSnapshots()
        }
        if let removeKeys { return removeKeys(slots) }
        guard let keys, let drop else { return }
        for (index, slot) in slots.enumerated() where keys.isLive(slot) {
            if index + 8 < slots.count { keys.prepareRemoval(of: slots[index + 8]) }
            drop(slot)
        }
    }
}

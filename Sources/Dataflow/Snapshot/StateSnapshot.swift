/// Writes what a worker's tables keep at one barrier, a little at a time, while they go on changing.
///
/// A key that is about to change is written first (``KeyTable/willChange(_:)``), so that all rows are those of the
/// barrier. The others come by vnode, table by table. On the worker's thread.
package final class StateSnapshot {
    private let put: (StateBlock) -> Void
    private var parts: [Part] = []
    private var next = 0
    private(set) var isOver = false

    /// One table, and how far it is written.
    private final class Part {
        let table: StateTable
        let keys: KeyTable
        var gone: [Int32] = []
        /// Removed keys that have been named.
        var named = 0
        /// Slots below this have been looked at, up to `end`.
        var seen: Int32 = 0
        let end: Int32
        /// What was found, by vnode; those below `vnode` are written.
        var found: [[Int32]]
        var vnode = 0
        let isSorted: Bool

        init(_ table: StateTable, _ keys: KeyTable) {
            (self.table, self.keys, end) = (table, keys, keys.slotEnd)
            isSorted = table.placeInKey != nil
            found = Array(repeating: [], count: isSorted ? VNode.count : 1)
        }
    }

    /// Slots that are looked at, and keys that are written, in one go.
    private static let (slotsMax, keysMax) = (Int32(1 << 16), 1024)

    /// Between two epochs. `worker` is the number of the worker; `put` is called by ``advance()`` and whenever a table
    /// changes.
    package init(_ tables: [StateTable], worker: Int, put: @escaping (StateBlock) -> Void) {
        self.put = put
        for table in tables where table.place != .nowhere && (table.place != .everywhere || worker == 0) {
            guard let keys = table.keys else {
                begin(table)
                [].withUnsafeBufferPointer { write(table, $0) }
                continue
            }
            if keys.isUnsaved { begin(table) }
            let part = Part(table, keys)
            part.gone = keys.beginSnapshot { [unowned self] slots in self.write(table, slots) }
            parts.append(part)
        }
    }

    /// What was written so far counts as written: whoever drops a snapshot whose tables live on gives it up first.
    deinit { end() }

    /// What older snapshots have of the table does not count.
    private func begin(_ table: StateTable) {
        put(StateBlock(table: table.name, kind: .whole, rows: Delta(columns: [], count: 0)))
    }

    private func write(
        _ table: StateTable, _ slots: UnsafeBufferPointer<Int32>, vnodes: ClosedRange<Int> = StateBlock.allVNodes
    ) {
        DecimalScratch.scoped {
            table.write(slots) { list, rows in
                put(StateBlock(table: table.name, kind: .rows, list: list, vnodes: vnodes, rows: rows))
            }
        }
    }

    /// Writes on for about a millisecond; false once all is written.
    package func advance() -> Bool {
        guard next < parts.count else {
            end()
            return false
        }
        if !advance(parts[next]) { next += 1 }
        return true
    }

    /// False once the table is done.
    private func advance(_ part: Part) -> Bool {
        if part.named < part.gone.count {
            let names = part.gone[part.named..<min(part.named + Delta.rowsMax, part.gone.count)]
            let columns = names.withUnsafeBufferPointer { part.table.decode($0) }
            put(StateBlock(table: part.table.name, kind: .gone, rows: Delta(columns: columns, count: names.count)))
            part.named += names.count
        } else if part.seen < part.end {
            let slots = part.keys.unwrittenSlots(in: part.seen..<min(part.seen + Self.slotsMax, part.end))
            sort(slots, part)
            part.seen += Self.slotsMax
        } else if part.vnode < part.found.count {
            writeNext(part)
        } else {
            return false
        }
        return true
    }

    private func sort(_ slots: [Int32], _ part: Part) {
        guard part.isSorted else { return part.found[0] += slots }
        part.table.forVNodes(of: slots) { part.found[$1].append($0) }
    }

    /// Writes keys of one vnode, or of several that have few.
    private func writeNext(_ part: Part) {
        let first = part.vnode
        var slots: [Int32] = []
        while part.vnode < part.found.count {
            let room = Self.keysMax - slots.count
            if part.found[part.vnode].count > room {
                // As an array, the suffix would be found by going through all slots.
                slots += part.found[part.vnode].suffix(room) as ArraySlice
                part.found[part.vnode].removeLast(room)
                break
            }
            slots += part.found[part.vnode]
            part.found[part.vnode] = []
            part.vnode += 1
        }
        let vnodes = part.isSorted ? first...min(part.vnode, VNode.count - 1) : StateBlock.allVNodes
        let taken = part.keys.take(slots)
        if !taken.isEmpty { taken.withUnsafeBufferPointer { write(part.table, $0, vnodes: vnodes) } }
    }

    private func end() {
        guard !isOver else { return }
        isOver = true
        for part in parts { part.keys.endSnapshot(told: part.gone) }
        parts = []
    }

    /// Gives the snapshot up: nothing of it counts, nor do older ones, so that the next one is whole.
    package func giveUp() {
        let tables = parts.map(\.table)
        end()
        for table in tables { table.forgetSnapshots() }
    }
}

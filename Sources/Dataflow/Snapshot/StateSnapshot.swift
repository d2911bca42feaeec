/// Writes one worker's state into a snapshot, from which a restarted node continues without replaying the whole log.
/// The snapshot must show the state at one *barrier*, the end of an epoch (a step of the pipeline), but the worker must
/// not stop while it is written. The state comes as ``StateTable``s, and normally only the keys that have changed since
/// the last snapshot are written.
///
/// The worker creates this object between two epochs, and then calls ``advance(isBusy:)`` on its own thread until that
/// returns false. The tables go on changing meanwhile. A key that is about to change is written first
/// (``KeyTable/willChange(_:)``), so every written row is as it was at the barrier.
///
/// The other keys are written table by table, in runs of neighbouring slots (numbers of keys) that fit into the CPU's
/// cache. Each run is sorted into *bands* of neighbouring vnodes (the hash ranges by which keys are assigned to
/// workers), so that a reader can skip the vnodes of other workers.
package final class StateSnapshot {
    private let put: (StateBlock) -> Void
    private var parts: [Part] = []
    private var next = 0
    private(set) var isOver = false
    /// The number of rows that the tables had at the barrier. `rowCount` is the number written so far.
    package private(set) var keptCount = 0
    package private(set) var rowCount = 0

    /// One table, and how far it is written.
    private final class Part {
        let table: StateTable
        let keys: KeyTable
        var gone: [Int32] = []
        /// How many of the removed keys in `gone` have been written.
        var named = 0
        /// The slots below this number have been visited. The last slot to visit is before `end`.
        var seen: Int32 = 0
        let end: Int32
        /// For a table that only grows, the eras (periods between barriers) in which its unsaved rows came. Row numbers
        /// then take the place of slots.
        var eras: ClosedRange<UInt32>?
        /// Whether all rows from `seen` to `end` are new.
        var isDense = false
        /// The run's slots by band, and how many of them are left. Bands below `band` are written.
        var found: [[Int32]] = []
        var left = 0
        var band: Int?
        var isSorted = false
        /// Whether the table is written whole, so that older files do not count for it.
        let isWhole: Bool

        init(_ table: StateTable, _ keys: KeyTable) {
            (self.table, self.keys, end) = (table, keys, table.growing?.rows.rowEnd ?? keys.slotEnd)
            isWhole = table.growing?.growth.map { $0.savedEra == 0 } ?? keys.isUnsaved
        }
    }

    /// How state that lies on disk already, in a ``ColdStore``, comes into a snapshot.
    package enum ColdState: String, Sendable, Codable {
        /// The snapshot refers to the store's files.
        case shared
        /// The snapshot refers to the store's files, after the store has rewritten them all.
        case rewritten
    }

    /// The most slots that are visited, and the most keys that are written, in one step.
    private static let (slotsMax, keysMax) = (Int32(1 << 14), 1024)
    /// The number of keys in a run, and the number of keys from which a band gets blocks of its own.
    private static let (runKeys, bandKeysMin) = (1 << 14, 256)

    /// If a key has more rows than this, only its changes are written.
    package static var largeRows: Int { 128 }

    /// Begins a snapshot between two epochs. `worker` is the number of the worker. `put` receives the blocks, from
    /// ``advance(isBusy:)`` and whenever a table changes. Without `largeRows`, no block is ``StateBlock/Kind/changed``.
    package init(
        _ tables: [StateTable], worker: Int, cold: ColdState = .shared,
        largeRows: Int? = largeRows,
        put: @escaping (StateBlock) -> Void
    ) {
        self.put = put
        for table in tables {
            let version: ColdVersion? = table.cold?.save(rewrites: cold == .rewritten)
            guard table.place != .nowhere, table.place != .everywhere || worker == 0 else { continue }
            if let version, table.lookup == nil {
                name(version, of: table)
                continue
            }
            if table.isDerived || table.lookup != nil {
                table.forgetSnapshots()
                put(StateBlock(table: table.name, kind: .derived, rows: Delta(columns: [], count: 0)))
                continue
            }
            guard let keys = table.keys else {
                begin(table)
                [].withUnsafeBufferPointer { write(table, $0) }
                continue
            }
            if !keys.leftVNodes.isEmpty {
                let left: [Int64] = exchange(&keys.leftVNodes, with: []).map { Int64($0) }
                put(
                    StateBlock(
                        table: table.name, kind: .left, rows: Delta(columns: [.bigints(left)], count: left.count)))
            }
            if largeRows == nil, table.wasKeyless { table.forgetSnapshots() }
            for (list, rows) in table.journal?.beginSnapshot(largeRows: largeRows) ?? [] {
                rowCount += rows.count
                put(StateBlock(table: table.name, kind: .changed, list: list, rows: rows))
            }
            let part = Part(table, keys)
            parts.append(part)
            keptCount += table.store?.count ?? keys.count
            guard let growth = table.growing?.growth else {
                if keys.isUnsaved { begin(table) }
                part.gone = keys.beginSnapshot { [unowned self] slots in self.write(table, slots) }
                continue
            }
            if growth.savedEra == 0 { begin(table) }
            (part.eras, part.seen, part.isDense) = growth.beginSnapshot(end: part.end)
            growth.writeRest = { [unowned self, unowned part] in while self.advance(part) {} }
        }
    }

    /// The keys written so far count as saved. So call ``giveUp()`` before dropping an unfinished snapshot whose tables
    /// live on.
    deinit { end() }

    /// Writes the marker that older snapshots of the table do not count.
    private func begin(_ table: StateTable) {
        put(StateBlock(table: table.name, kind: .whole, rows: Delta(columns: [], count: 0)))
    }

    private func name(_ version: ColdVersion, of table: StateTable) {
        begin(table)
        var block: StateBlock = StateBlock(table: table.name, kind: .cold, rows: Delta(columns: [], count: 0))
        let used: [Int] = version.counts.indices.filter { version.counts[$0] != 0 }
        if table.place == .columns(table.cold?.key ?? []), let first: Int = used.first, let last: Int = used.last {
            block.vnodes = first...last
        }
        block.cold = version
        put(block)
    }

    private func write(
        _ table: StateTable, _ slots: UnsafeBufferPointer<Int32>, vnodes: ClosedRange<Int> = StateBlock.allVNodes
    ) {
        DecimalScratch.scoped {
            table.write(slots) { list, rows in
                rowCount += rows.count
                put(StateBlock(table: table.name, kind: .rows, list: list, vnodes: vnodes, rows: rows))
            }
        }
    }

    /// Writes a little more. Returns false once all is written.
    ///
    /// Sorting is most of the work. So while the worker `isBusy`, only tables that are written whole are sorted.
    package func advance(isBusy: Bool = false) -> Bool {
        guard next < parts.count else {
            // Removed keys are released only now, because a table may refer to the keys of another table.
            if let part = parts.last(where: { $0.gone.count > Self.slotsMax }) {
                let count = Int(Self.slotsMax)
                part.keys.release(part.gone.suffix(count))
                part.gone.removeLast(count)
                return true
            }
            end()
            return false
        }
        let part = parts[next]
        if part.left == 0 { part.isSorted = part.table.placeInKey != nil && (part.isWhole || !isBusy) }
        if !advance(part) { next += 1 }
        return true
    }

    /// Writes a little more of one table. Returns false once the table is done.
    private func advance(_ part: Part) -> Bool {
        if part.named < part.gone.count {
            let names = part.gone[part.named..<min(part.named + Delta.rowsMax, part.gone.count)]
            let columns = names.withUnsafeBufferPointer { part.table.decode($0) }
            put(StateBlock(table: part.table.name, kind: .gone, rows: Delta(columns: columns, count: names.count)))
            part.named += names.count
            rowCount += names.count
        } else if part.seen < part.end, part.band == nil, part.left < Self.runKeys {
            let range = part.seen..<min(part.seen + Self.slotsMax, part.end)
            if part.isDense, !part.isSorted {
                // All these rows are new. Testing each row would be half of the work.
                let numbers = Array(range)
                sort(numbers, by: numbers, part)
            } else if let eras = part.eras, let (numbers, slots) = part.table.growing?.added(in: range, eras: eras) {
                sort(numbers, by: slots, part)
            } else {
                let slots = part.keys.unwrittenSlots(in: range)
                // Prefetch in the order of memory. Band by band, each cache line would be fetched alone.
                if part.isSorted || slots.count < range.count / 4 {
                    slots.withUnsafeBufferPointer { part.table.prefetch?($0) }
                }
                sort(slots, by: slots, part)
            }
            part.seen += Self.slotsMax
        } else if part.left > 0 {
            writeNext(part)
        } else {
            part.found = []
            return false
        }
        return true
    }

    /// Puts each number into the band of the key whose slot is at the same place.
    private func sort(_ numbers: [Int32], by slots: [Int32], _ part: Part) {
        guard !slots.isEmpty else { return }
        if part.found.isEmpty { part.found = Array(repeating: [], count: VNode.count / StateBlock.bandVNodes) }
        part.left += slots.count
        guard part.isSorted else { return part.found[0] += numbers }
        let table = part.table
        part.found.withUnsafeMutableBufferPointer { found in
            var place = 0
            let bandBits: Int = StateBlock.bandVNodes.trailingZeroBitCount
            table.forVNodes(of: slots) { _, vnode in
                found[vnode &>> bandBits].append(numbers[place])
                place += 1
            }
        }
    }

    /// Writes keys of one band, or of several that have few.
    private func writeNext(_ part: Part) {
        var first = part.band ?? 0
        while part.found[first].isEmpty { first += 1 }
        var (slots, last): ([Int32], Int) = ([], first)
        for band in first..<part.found.count {
            let count = part.found[band].count
            if band > first, max(slots.count, count) >= Self.bandKeysMin { break }
            guard count > 0 else { continue }
            // A large band is cut into equal blocks.
            let most = part.isSorted || part.table.store != nil && part.eras == nil ? Self.keysMax : Delta.rowsMax
            let share = count / ((count - 1) / most + 1)
            // Without the cast, the suffix would be made as an array, by going through all slots.
            slots += part.found[band].suffix(share) as ArraySlice
            part.found[band].removeLast(share)
            last = band
        }
        part.left -= slots.count
        part.band = part.left > 0 ? last : nil
        let width = StateBlock.bandVNodes
        let vnodes = part.isSorted ? first * width...(last + 1) * width - 1 : StateBlock.allVNodes
        if let side = part.table.growing {
            rowCount += slots.count
            let rows = slots.withUnsafeBufferPointer { side.added($0) }
            return put(StateBlock(table: part.table.name, kind: .added, vnodes: vnodes, rows: rows))
        }
        let taken = part.keys.take(slots)
        if !taken.isEmpty { taken.withUnsafeBufferPointer { write(part.table, $0, vnodes: vnodes) } }
    }

    private func end() {
        guard !isOver else { return }
        isOver = true
        for part in parts {
            part.table.growing?.growth?.writeRest = nil
            guard part.eras == nil else { continue }
            part.keys.endSnapshot()
            part.keys.release(part.gone[...])
        }
        parts = []
    }

    /// Gives the snapshot up. Neither it nor older snapshots count any more, so the next snapshot is written whole.
    package func giveUp() {
        let tables = parts.map(\.table)
        end()
        for table in tables { table.forgetSnapshots() }
    }
}

/// Restores one worker's state from the files of a snapshot, as when a node starts or recovers. The cluster may have
/// had a different number of workers when the snapshot was written, so the loader picks this worker's rows from the
/// files of the *former workers*. Keys are assigned to workers by *vnode*, a range of key hashes, and each table's
/// ``StatePlacement`` says how to find a row's vnode.
///
/// Snapshots are incremental, so each former worker has several files. The caller passes one former worker's files
/// after the other's, each from the newest file on. A key that a newer file has, or says is gone, is skipped in older
/// files. For keys with many rows, a file may have only the changed rows, which are applied once all older files are
/// read.
package final class StateLoader {
    private let worker: Int
    private let workerCount: Int
    private let owners: [Int32]
    private var entries: [String: Entry] = [:]
    /// The former worker whose files are being read. `isSame` says whether all vnodes have the same owners as then.
    private var former = 0
    private var isSame = false
    private var placesAnew = false
    private var formerOwners: [Int32] = []
    /// Says whether to stop. It is asked between the parts of a long block.
    package var isOver: () -> Bool = { false }
    /// Set if the files have the rows of another version of a table. The loader then has only that one table.
    package var origins: ColumnOrigins?

    /// A table, and what has been read of it.
    private final class Entry {
        let table: StateTable
        /// Each loaded key gets a *mark*, a counter that grows with each file. Keys with a mark from `first` on come
        /// from this former worker's files. If the mark is also below `current`, they come from a newer file than the
        /// present file.
        var (first, current) = (UInt32(0), UInt32(0))
        /// The keys that newer files say are gone. `goneHere` has the keys that this file says are gone.
        var gone: KeyTable?
        var goneHere: [[Column]] = []
        /// For each vnode, whether newer files say that the whole vnode is gone. `leftHere` lists those that this file
        /// names.
        var left: [Bool]?
        var leftHere: [Int] = []
        /// Whether a newer file had the whole table, so that older files do not count. `isWholeHere` says so of this
        /// file.
        var isWhole = false
        var isWholeHere = false
        /// The changed rows of this file, by list. `changed` has the changes of newer files that still count.
        var changedHere: [Int: [Delta]] = [:]
        var changed: [[Int: [Delta]]] = []
        var placed: KeyEncoder?
        /// The number of the table's keys when this file began.
        var keysBefore = 0
        /// If the table was rolled back in memory, the vnodes that it still lacks.
        var missing: [Bool]?
        /// Whether all rows of a key go to the same worker.
        let isPlacedByKey: Bool

        init(_ table: StateTable) {
            self.table = table
            isPlacedByKey =
                switch table.place {
                case .columns(let columns): columns.allSatisfy { table.key.contains($0) }
                case .vnode(let column): table.key.contains(column)
                case .anywhere, .everywhere, .unmovable, .nowhere: true
                }
        }

        /// Finishes the present file. Call it when the next file begins.
        func turn() {
            isWhole = isWhole || isWholeHere
            if left == nil, !leftHere.isEmpty { left = Array(repeating: false, count: VNode.count) }
            for vnode in exchange(&leftHere, with: []) { left?[vnode] = true }
            if let keys = table.keys {
                (current, keysBefore) = (keys.advanceMark(), keys.count)
                for columns in goneHere where !isWhole {
                    let encoded = table.encode(columns, columns.first?.count ?? 1)
                    let gone = gone ?? KeyTable(encoder: keys.encoder)
                    var slots = [Int32](repeating: 0, count: encoded.count)
                    gone.findOrInsert(encoded, &slots)
                    self.gone = gone
                }
            }
            (goneHere, isWholeHere) = ([], false)
            guard !changedHere.isEmpty else { return }
            changed.append(exchange(&changedHere, with: [:]))
        }

        func hold(_ changes: Delta, list: Int) {
            let own: Delta = unknown(changes, marks: false)
            guard own.count > 0 else { return }
            changedHere[list, default: []].append(own)
            // Later tables of this file refer to these keys by their slots.
            guard let keys = table.keys, keys.isReferredTo, list == 0 else { return }
            keys.expect(table.encode(table.key.map { own.columns[$0] }, own.count))
        }

        /// Returns the rows whose keys no newer file of the same worker mentions. With `marks`, the keys count as
        /// changed by this file.
        func unknown(_ rows: Delta, marks: Bool) -> Delta {
            guard let keys = table.keys, rows.count > 0 else { return rows }
            let encoded = table.encode(table.key.map { rows.columns[$0] }, rows.count)
            var slots = [Int32](repeating: -1, count: rows.count)
            keys.find(encoded, &slots)
            var goneSlots = slots
            gone?.find(encoded, &goneSlots)
            return rows.kept { row in
                if gone != nil, goneSlots[row] >= 0 { return false }
                guard slots[row] >= 0 else { return true }
                let mark = keys.mark(of: slots[row])
                if mark >= first, mark < current { return false }
                if marks { keys.noteChange(slots[row]) }
                return true
            }
        }

        /// Applies the held changes, oldest file first and retractions before insertions. So no row is ever present
        /// twice, or with a negative weight.
        func applyChanges() throws(StateError) {
            for (list, batches) in exchange(&changed, with: []).reversed().flatMap({ $0.sorted { $0.key < $1.key } }) {
                let scratch: Int = DecimalScratch.count
                defer { DecimalScratch.release(to: scratch) }
                let net: [Delta] = Consolidation.consolidate(batches, types: batches[0].columns.map(\.type))
                for sign: Int64 in [-1, 1] {
                    for rows in net {
                        let own: Delta = rows.kept { rows.weight(at: $0).signum() == sign }
                        if own.count > 0 { try table.read(own, list) }
                    }
                }
            }
        }
    }

    package init(_ tables: [StateTable], worker: Int, workerCount: Int, owners: [Int32]) {
        (self.worker, self.workerCount, self.owners) = (worker, workerCount, owners)
        for table in tables where table.lookup == nil { entries[table.name] = Entry(table) }
    }

    /// Names the tables that `undo` has rolled back to the snapshot in memory. These tables load only the vnodes that
    /// their worker did not have before.
    package func skip(_ names: Set<String>, restoredBy undo: StateUndo) {
        let missing = zip(owners, undo.held).map { $0 == Int32(worker) && !$1 }
        for name in names { entries[name]?.missing = missing }
    }

    /// Begins the files of another former worker, which must come newest first. `owners` says which worker had each
    /// vnode then. With `placesAnew`, rows go where their columns say even if no vnode has moved.
    package func begin(former: Int, owners: [Int32], placesAnew: Bool = false) {
        (self.former, formerOwners) = (former, owners)
        (isSame, self.placesAnew) = (owners == self.owners, placesAnew)
        for entry in entries.values {
            entry.turn()
            (entry.first, entry.gone, entry.isWhole) = (entry.current, nil, false)
            entry.left = nil
        }
    }

    /// Begins the next older file of the same worker.
    package func beginFile() { for entry in entries.values { entry.turn() } }

    /// Finishes a former worker, after its oldest file.
    package func endFiles() throws(StateError) {
        for entry in entries.values {
            entry.turn()
            try entry.applyChanges()
        }
    }

    /// Reserves room because the file has `times` as many rows for a table as were read so far. Growing step by step
    /// would take longer.
    package func expect(times: Int, of table: String) {
        // If keys can have many rows, the first rows may already have brought all keys, so nothing is reserved.
        guard let entry = entries[table], let keys = entry.table.keys, entry.table.store == nil else { return }
        keys.reserve(entry.keysBefore + (keys.count - entry.keysBefore) * times)
    }

    /// Whether anything of a block may be for this worker.
    package func wants(_ table: String, _ vnodes: ClosedRange<Int>) -> Bool {
        guard let entry = entries[table], !entry.isWhole else { return false }
        if let missing = entry.missing {
            return entry.table.place != .everywhere
                && vnodes.contains { missing[$0] && formerOwners[$0] == Int32(former) }
        }
        switch entry.table.place {
        case .columns, .vnode:
            return isSame && !placesAnew ? former == worker : vnodes.contains { owners[$0] == Int32(worker) }
        case .anywhere: return former % workerCount == worker
        case .everywhere: return former == 0
        case .unmovable: return isSame && former == worker
        case .nowhere: return false
        }
    }

    /// Loads the part of a block that belongs to this worker.
    ///
    /// - Throws: if the rows do not fit their table. All state that was loaded must then be discarded.
    package func take(_ stored: StateBlock) throws(StateError) {
        var block: StateBlock = stored
        if let origins {
            let types: [DataType]? =
                block.kind.hasRows ? block.rows.columns.map(\.type) : block.cold?.codec.firstShape
            guard types.map(origins.fits) != false else {
                throw StateError("rows of \(block.table) have other columns")
            }
            if block.kind.hasRows { block.rows = origins.apply(block.rows) }
            block.cold?.codec.reshape(origins)
        }
        try take(converted: block)
    }

    private func take(converted block: StateBlock) throws(StateError) {
        guard let entry = entries[block.table], wants(block.table, block.vnodes) else { return }
        if isSame, !placesAnew, entry.missing == nil, origins == nil {
            entry.table.keys?.loadedKinds.insert(block.kind)
        }
        switch block.kind {
        case .whole: entry.isWholeHere = true
        case .derived: throw StateError("it leaves out the rows of \(block.table), and this build cannot compute them")
        case .cold: if let version: ColdVersion = block.cold { try take(version, of: block, entry) }
        case .gone: entry.goneHere.append(block.rows.columns)
        case .left:
            guard let column: Column = block.rows.columns.first, column.type == .bigint, entry.table.place.isByVNode,
                case let vnodes = column.withValues(as: Int64.self, { $0.map { Int($0) } }),
                vnodes.allSatisfy(owners.indices.contains)
            else { throw StateError("it names vnodes that \(block.table) does not have") }
            entry.leftHere += vnodes
        case .rows, .added, .changed:
            let types = entry.table.types
            let count = block.list == 0 ? types.count : entry.table.key.count
            guard block.rows.columns.prefix(count).map(\.type) == Array(types.prefix(count)) else {
                throw StateError("rows of \(block.table) have other columns")
            }
            var own = placed(entry, block.rows, of: block.vnodes)
            if let left: [Bool] = entry.left, own.count > 0, left[block.vnodes].contains(true) {
                let vnodes: [Int] = entry.table.place.vnodes(of: own)
                own = own.kept { !left[vnodes[$0]] }
            }
            guard block.kind != .changed else { return entry.hold(own, list: block.list) }
            if block.kind == .rows, own.count < block.rows.count, !entry.isPlacedByKey, entry.table.keys != nil {
                // Older files say nothing of these keys any more, even if all their rows go to other workers.
                entry.goneHere.append(entry.table.key.map { block.rows.columns[$0] })
            }
            guard let rows = block.kind == .added ? own : older(entry, own), rows.count > 0 else { return }
            let scratch = DecimalScratch.count
            defer { DecimalScratch.release(to: scratch) }
            try entry.table.read(rows, block.list)
        }
    }

    /// Restores state that lies on disk. The table's store adopts the files themselves if all their rows belong to it,
    /// or if their hashes tell which do. Otherwise the rows are copied.
    private func take(_ version: ColdVersion, of block: StateBlock, _ entry: Entry) throws(StateError) {
        if let store: ColdStore = entry.table.cold, store.canAttach(version),
            version.codec.earlier.count <= ColdCodec.earlierMax
        {
            guard version.codec.firstShape?.starts(with: entry.table.types) != false else {
                throw StateError("rows of \(block.table) have other columns")
            }
            if entry.table.place == .everywhere || isSame && !placesAnew && entry.missing == nil && former == worker {
                return store.attach(version)
            }
            if entry.table.place == .columns(store.key),
                zip(version.counts, formerOwners).allSatisfy({ $0 == 0 || $1 == former })
            {
                let wanted: [Bool] = entry.missing ?? owners.map { $0 == worker }
                return store.attach(version, vnodes: zip(wanted, formerOwners).map { $0 && $1 == former })
            }
        }
        var failure: StateError?
        try version.scan { batch in
            version.codec.decode(batch) { list, rows in
                do throws(StateError) {
                    try take(
                        converted: StateBlock(
                            table: block.table, kind: .added, list: list, vnodes: block.vnodes, rows: rows))
                } catch { failure = error }
            }
            if isOver() { failure = StateError("it is no longer needed") }
            return failure == nil ? Delta.rowsMax : 0
        }
        if let failure { throw failure }
    }

    /// The rows that are for this worker.
    private func placed(_ entry: Entry, _ rows: Delta, of vnodes: ClosedRange<Int>) -> Delta {
        guard !isSame || placesAnew || entry.missing != nil else { return rows }
        switch entry.table.place {
        case .anywhere, .everywhere, .unmovable, .nowhere: return rows
        case .vnode(let column):
            return rows.columns[column].withValues(as: Int16.self) { vnodes in
                rows.kept { owners[Int(vnodes[$0])] == Int32(worker) }
            }
        case .columns(let columns):
            let wanted = entry.missing ?? owners.map { $0 == Int32(worker) }
            guard wanted[vnodes].contains(false) else { return rows }
            let encoder =
                entry.placed ?? KeyEncoder(types: columns.map { rows.columns[$0].type }, equality: .sql)
            entry.placed = encoder
            let keys = encoder.encode(columns.map { rows.columns[$0] }, count: rows.count)
            let shift: UInt64 = VNode.shift
            return withExtendedLifetime(keys) { rows.kept { wanted[VNode.of(hash: keys.hashes[$0], shift: shift)] } }
        }
    }

    /// Returns the rows whose keys no newer file of the same worker mentions. The keys count as changed by this file.
    private func older(_ entry: Entry, _ rows: Delta) -> Delta? {
        // No other worker had these keys, and no newer file has been read.
        if entry.first == entry.current, entry.isPlacedByKey, isSame || entry.missing != nil,
            entry.table.placeInKey != nil
        {
            return rows
        }
        return entry.unknown(rows, marks: true)
    }
}

extension Delta {
    /// The rows for which `isKept` is true.
    package func kept(_ isKept: (Int) -> Bool) -> Delta {
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { rows in
            var found = 0
            for row in 0..<count where isKept(row) {
                rows[found] = Int32(row)
                found += 1
            }
            return found == count ? self : gather(UnsafeBufferPointer(rebasing: rows[..<found]))
        }
    }
}

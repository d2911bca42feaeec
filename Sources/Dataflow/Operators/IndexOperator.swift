/// Keeps rows by key, so that the joins of any number of views can look them up in one shared copy, instead of each
/// storing its own. The rows are in memory, or on disk ("cold") if they have outgrown memory.
///
/// The pipeline advances in steps, called *epochs*. When several inputs of a join change in one epoch, some look-ups
/// must see these changes and others must not, or a pair of new rows would be counted twice. So until the epoch ends, a
/// ``LookupOperator`` can see the rows both with and without that epoch's changes.
///
/// If the index's key is the primary key of a table, the operator keeps only the changes, and the other rows are read
/// from the table; see ``TableLookup``.
final class IndexOperator: Operator {
    /// The rows of the last epoch, unless they are in ``cold``.
    private var stored: Arrangement
    /// The rows on disk, including this epoch's changes. ``formerCold`` lacks these changes.
    private var cold: ColdStore?
    private var formerCold: ColdVersion?
    private var changes = HeldRows()
    /// An index of this epoch's changes, built when a lookup needs it. Over a table, it has only the removed rows.
    private var overlay: Arrangement?
    private var changedKeys: KeyTable?
    /// An emptied overlay and key table from an earlier epoch with few changes, kept for reuse.
    private var spareOverlay: Arrangement?
    private var spareKeys: KeyTable?
    private static var spareRowsMax: Int32 { 64 }
    private static var spareBytesMax: Int { 64 << 10 }
    /// Whether the index had no rows before this epoch.
    private(set) var wasEmpty: Bool = false

    init(key: [Int], types: [DataType]) {
        stored = Arrangement(types: types, key: key, strict: key, expiry: nil, isTallied: false)
    }

    override var lookup: TableLookup? {
        didSet {
            guard lookup != nil else { return }
            if stored.rows.count > 0 { stored = stored.renewed() }
            cold = cold?.fork(nil)
        }
    }

    // MARK: Changes

    override func beginEpoch(watermarks: [RelationID: Int64]) { wasEmpty = lookup?.wasEmpty ?? (stateEntries == 0) }

    /// Lookups never find rows with a NULL key, but such rows are kept for new versions of a view: see ``ImportPlan``.
    override func process(_ rows: Delta, port: Int, emit: (Delta) -> Void) {
        guard rows.count > 0, lookup == nil || !wasEmpty else { return }
        if lookup == nil, let cold {
            if formerCold == nil { formerCold = cold.version }
            cold.add(rows)
            cold.sealIfFull()
        } else if wasEmpty {
            stored.encode(rows)
            stored.add(rows)
        } else {
            changes.append(rows)
        }
    }

    override var needsFlush: Bool { lookup == nil }

    /// Cancels changes against each other, because most updates change no column of an index.
    override func flush(_ emit: (Delta) -> Void) { if lookup == nil { changes.consolidate(types: stored.types) } }

    func endEpoch() {
        keepSpares()
        for rows in changes.all where lookup == nil && stop?.endsWork() != true {
            stored.encode(rows)
            stored.add(rows)
        }
        abandonEpoch()
        stored = stored.renewedIfEmpty()
    }

    private func keepSpares() {
        if let used: Arrangement = overlay.take(), used.rows.rowEnd <= Self.spareRowsMax,
            used.byteCount <= Self.spareBytesMax
        {
            for slot in 0..<used.keys.slotEnd where used.keys.isLive(slot) { used.drop(key: slot) }
            spareOverlay = used
        }
        if let keys: KeyTable = changedKeys.take(), keys.slotEnd <= Self.spareRowsMax,
            keys.byteCount <= Self.spareBytesMax
        {
            for slot in 0..<keys.slotEnd where keys.isLive(slot) { keys.remove(slot) }
            spareKeys = keys
        }
    }

    override func abandonEpoch() {
        changes.removeAll()
        overlay = nil
        changedKeys = nil
        formerCold = nil
        wasEmpty = false
    }

    // MARK: Lookups

    /// Finds the partners of rows whose keys `side` has just encoded. The index must have flushed.
    func match(_ rows: Delta, of side: Arrangement, seesChanges: Bool, until stop: StopFlag?, _ body: (Pairs) -> Void) {
        func match(in own: Arrangement) {
            own.match(rows, of: side, until: stop) {
                body(Pairs(batch: $0, stored: $1, weights: $2, store: own.rows, columns: nil))
            }
        }
        guard seesChanges || !wasEmpty else { return }
        if let lookup {
            if !seesChanges, overlay == nil { changes.consolidate(types: stored.types) }
            guard !seesChanges, !changes.all.isEmpty else { return lookup.match(side.encoded, body) }
            let gone: Arrangement = overlay ?? findGoneRows()
            lookup.match(side.encoded, without: changedKeys, body)
            match(in: gone)
        } else if let cold {
            read(side.encoded, from: seesChanges ? cold.version : formerCold ?? cold.version, cold.disk, match)
        } else {
            match(in: stored)
            guard seesChanges, !changes.all.isEmpty else { return }
            let new: Arrangement = overlay ?? arranged(changes.all)
            overlay = new
            match(in: new)
        }
    }

    private func arranged(_ parts: [Delta]) -> Arrangement {
        let made: Arrangement =
            spareOverlay.take()
            ?? Arrangement(types: stored.types, key: stored.key, strict: stored.key, expiry: nil, isTallied: false)
        for rows in parts where rows.count > 0 {
            made.encode(rows)
            made.add(rows)
        }
        return made
    }

    private func findGoneRows() -> Arrangement {
        let keys: KeyTable = spareKeys.take() ?? KeyTable(encoder: stored.keys.encoder)
        for rows in changes.all {
            stored.encode(rows)
            withUnsafeTemporaryAllocation(of: Int32.self, capacity: rows.count) { slots in
                if let first = slots.baseAddress { keys.findOrInsert(stored.encoded, first) }
            }
        }
        let gone: Arrangement = arranged([])
        for rows in changes.all where rows.weights != nil {
            let left: Delta = rows.kept { rows.weight(at: $0) < 0 }
            guard left.count > 0 else { continue }
            let former: Delta = left.negated()
            gone.encode(former)
            gone.add(former)
        }
        changedKeys = keys
        overlay = gone
        return gone
    }

    /// Reads the rows of the wanted keys from disk. A key with many rows is passed to `body` in several parts.
    private func read(_ wanted: EncodedKeys, from version: ColdVersion, _ disk: ColdDisk, _ body: (Arrangement) -> Void)
    {
        func pass(_ batch: ColdBatch) {
            var parts: [Delta] = []
            version.codec.decode(batch) { parts.append($1) }
            if !parts.isEmpty { body(arranged(parts)) }
        }
        let keys: [UInt64] = ColdCodec.keys((0..<wanted.count).map(wanted.hash(at:)))
        let large: [UInt64] = version.large(among: keys)
        for key in large { version.forEachBatch(key...key, on: disk, pass) }
        var rest: ArraySlice<UInt64> = keys.without(large)[...]
        var count: Int = 64
        while !rest.isEmpty {
            let batch: ColdBatch = version.read(Array(rest.prefix(count)), on: disk)
            rest = rest.dropFirst(count)
            count = min(max(ColdVersion.batchBytes / (batch.byteCount / count + 1), 8), 4 * count)
            pass(batch)
        }
    }

    // MARK: State

    /// An index can also move to disk within an epoch, before it has flushed.
    override func spill(to disk: ColdDisk) -> Bool {
        let store = ColdStore(key: stored.key, on: disk)
        store.add(all: stored.table)
        stored.keys.willChangeAll()
        stored = arranged([])
        cold = store
        if lookup == nil { for rows in exchange(&changes, with: HeldRows()).all { process(rows, port: 0) { _ in } } }
        return true
    }

    override var tables: [StateTable] {
        if let cold { return [StateTable(cold, key: stored.key, types: stored.types)] }
        var table: StateTable = stored.table
        table.drop = stored.drop(key:)
        return [table]
    }

    override var stateEntries: Int { cold?.rowCount ?? stored.rows.count }

    override var stateBytes: Int {
        stored.byteCount + (cold?.memoryBytes ?? 0) + (overlay?.byteCount ?? 0) + (changedKeys?.byteCount ?? 0)
    }

    override var diskBytes: Int? { cold?.diskBytes }
}

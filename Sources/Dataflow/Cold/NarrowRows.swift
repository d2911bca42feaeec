/// A few columns of a table on disk, in a store of their own, for the joins that look up only these columns.
///
/// A look-up in the table reads whole rows. The narrow rows take a fraction of that space, so they often fit into the kernel's
/// cache when the table does not.
///
/// They are copied bit by bit in the order of the keys' hashes, and only in proportion to the look-ups that still go to the table.
/// So no step waits for a scan of the whole table. Snapshots do not have them.
final class NarrowRows {
    /// The table's column for each of the narrow ones.
    let columns: [Int]
    /// nil once the columns have turned out to be too large a part of the table.
    private(set) var store: ColdStore?
    /// The keys with lower hashes are copied. nil once all are.
    private var firstUncopied: UInt64? = 0
    /// How many rows the look-ups in the table have paid for, and that are not copied yet.
    private var credit: Int = 0
    /// How many rows of the table have changed since the last look-up.
    private(set) var unreadChanges: Int = 0

    /// Copying so many rows costs about twice as much as reading one key from the disk.
    private static let rowsPerLookup: Int = 8
    /// The narrow rows may take one part in so many of the table's bytes.
    static let shareMax: Int = 3

    /// - Parameter key: where the table's key is among the `columns`.
    init(columns: [Int], key: [Int], on disk: ColdDisk) {
        self.columns = columns
        store = ColdStore(key: key, on: disk)
    }

    private func isCopied(_ hash: UInt64) -> Bool { firstUncopied.map { hash < $0 } ?? true }

    private func narrowed(_ rows: Delta) -> Delta {
        Delta(columns: columns.map { rows.columns[$0] }, count: rows.count)
    }

    /// Passes on the narrow rows of these keys, which are ascending. It reads those that are not copied yet from the table.
    func read(_ keys: [UInt64], of table: ColdStore, _ body: (Delta) -> Void) {
        unreadChanges = 0
        let copied: [UInt64] = store == nil ? [] : Array(keys.prefix(while: isCopied))
        if let store, !copied.isEmpty {
            let version: ColdVersion = store.version
            version.codec.decode(version.read(copied, on: store.disk, cachedBytes: store.diskBytes)) { body($1) }
        }
        guard copied.count < keys.count else { return }
        table.read(Array(keys[copied.count...]), columns: columns, body)
        credit += (keys.count - copied.count) * Self.rowsPerLookup
        while credit >= table.disk.batchRows, copyNextBatch(of: table) { credit -= table.disk.batchRows }
    }

    /// Returns false if nothing is left to copy.
    private func copyNextBatch(of table: ColdStore) -> Bool {
        guard let target: ColdStore = store, let first: UInt64 = firstUncopied else { return false }
        let version: ColdVersion = table.version
        firstUncopied = nil
        do throws(StateError) {
            try version.scan(first ... .max, rows: table.disk.batchRows, cutsKeys: false) { batch in
                var narrowBytes: Int = 0
                version.codec.decode(batch, needed: Set(columns)) { _, wide in
                    let rows: Delta = narrowed(wide)
                    narrowBytes += rows.byteCount
                    target.add(rows)
                }
                if first == 0, narrowBytes * Self.shareMax > batch.byteCount { store = nil }
                firstUncopied = batch.entries.last.flatMap { $0.hash < .max ? $0.hash + 1 : nil }
                return 0
            }
        } catch { table.disk.fail(error) }
        return true
    }

    /// Follows ``ColdStore/replace(_:by:)`` of the table.
    func replace(_ old: ColdBatch, by table: StateTable?) {
        guard let store else { return }
        unreadChanges += old.entries.count
        // A new row replaces only those of earlier versions.
        _ = store.version
        store.replace(old.kept(isCopied)) { add in
            table?.forEachList { _, wide in
                let rows: Delta = narrowed(wide)
                let hashes: [UInt64] = ColdCodec.hashes(store.key.map { rows.columns[$0] }, count: rows.count)
                unreadChanges += rows.count
                add(0, rows.kept { isCopied(hashes[$0]) })
            }
        }
    }
}

extension ColdStore {
    /// Passes on some columns of a table's rows with these keys, which are ascending.
    ///
    /// - Parameter key: where the table's key is among the `columns`.
    func lookUp(_ keys: [UInt64], columns: [Int], key: [Int], _ body: (Delta) -> Void) {
        // Narrow rows must not take the disk from state that needs it.
        guard disk.counters.problem == nil else {
            narrowRows = []
            return read(keys, columns: columns, body)
        }
        var narrow: NarrowRows? = narrowRows.first { $0.columns == columns }
        // Together, they stay smaller than the table.
        if narrow == nil, narrowRows.count(where: { $0.store != nil }) < NarrowRows.shareMax {
            let added = NarrowRows(columns: columns, key: key, on: disk)
            narrowRows.append(added)
            narrow = added
        }
        if let narrow { narrow.read(keys, of: self, body) } else { read(keys, columns: columns, body) }
    }

    fileprivate func read(_ keys: [UInt64], columns: [Int], _ body: (Delta) -> Void) {
        let version: ColdVersion = version
        version.codec.decode(version.read(keys, on: disk), needed: Set(columns)) { _, rows in
            body(Delta(columns: columns.map { rows.columns[$0] }, count: rows.count))
        }
    }
}

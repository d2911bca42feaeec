/// A uniform view of an operator's or a view's state as rows by key. Snapshots, rebalancing and spilling to disk all
/// read and restore state through this type, so they need not know each kind of operator. A key is identified by its
/// *slot* in a ``KeyTable``, and a table may have several numbered *lists* of rows with different columns.
///
/// Once anything of a key has changed, all state of the key is written anew, unless a ``RowJournal`` has the change.
/// Feeding the rows in order to the same operator of another worker, and discarding its output, rebuilds the same
/// state.
///
/// The file also has ``StateBlock``, the unit in which a snapshot stores a table's rows, and ``StateError``.
// SAFETY: it is made and used on the thread of the worker whose state it is. Actors that live there hand it to one
// another.
package struct StateTable: @unchecked Sendable {
    /// The name is the same on every worker, for as long as the relation exists.
    package var name: String
    /// Which worker restores a row.
    package var place: StatePlacement
    /// The keys, with a record of which have changed. Without them, the table is written whole each time, at once.
    let keys: KeyTable?
    /// Where the columns of a key are among those of a row.
    let key: [Int]
    /// The types of the first columns of a row.
    let types: [DataType]
    /// Passes on the rows of some keys. Rows of several lists have different columns.
    let write: (_ slots: UnsafeBufferPointer<Int32>, _ body: (_ list: Int, _ rows: Delta) -> Void) -> Void
    /// Restores rows of a list.
    let read: (_ rows: Delta, _ list: Int) throws(StateError) -> Void
    /// `decode` gives the columns of the keys in some slots, and `encode` the bytes by which the table knows such keys.
    var decode: (UnsafeBufferPointer<Int32>) -> [Column]
    var encode: ([Column], Int) -> EncodedKeys
    /// Whether the encoded keys consist of the rows' key columns, and not of references to another table.
    var isKeyedByColumns = true
    /// Removes a key with all its state, and emits nothing. Without this function, ``StateUndo`` cannot roll the table
    /// back.
    var drop: ((_ slot: Int32) -> Void)?
    /// Takes the place of ``drop`` when keys move to another worker. A table without keys loses all its rows.
    var removeKeys: ((_ slots: [Int32]) -> Void)?
    /// Receives the changes of the rows in ``cold`` when vnodes (ranges of key hashes) move between workers.
    var willChangeCold: ((Delta) -> Void)?
    /// Brings what is kept of these keys into the CPU's cache.
    var prefetch: ((UnsafeBufferPointer<Int32>) -> Void)?
    /// The store with the rows, if a key may have several.
    var store: RowStore?
    /// For a table whose keys may be large, the journal of their changed rows. `rowCount` counts a key's rows, and may
    /// stop once it is beyond `limit`.
    var journal: RowJournal?
    var rowCount: ((_ slot: Int32, _ limit: Int) -> Int)?
    /// For a table without a `journal` that a ``ColdOperator`` can keep in memory, a journal that only that operator
    /// uses.
    var copied: RowJournal?
    /// Whether earlier versions of Dataprism, which know no journals, expect the whole table in each snapshot.
    var wasKeyless: Bool = false
    /// The side of a join, as long as rows have only been added to it.
    var growing: Arrangement?
    /// Whether the table holds the rows of a ``DerivedView``.
    package var isDerived = false
    /// Set if the table is empty, because its rows are looked up in another table.
    var lookup: TableLookup?
    /// The store with all the table's rows, if they have moved to disk.
    package internal(set) var cold: ColdStore?

    init(
        keys: KeyTable?, key: [Int], types: [DataType],
        write: @escaping (UnsafeBufferPointer<Int32>, (Int, Delta) -> Void) -> Void,
        read: @escaping (Delta, Int) throws(StateError) -> Void
    ) {
        (name, place) = ("", .unmovable)
        (self.keys, self.key, self.types, self.write, self.read) = (keys, key, types, write, read)
        decode = { keys?.decode($0) ?? [] }
        encode = { keys?.encoder.encode($0, count: $1) ?? EncodedKeys() }
    }

    /// Creates a table without keys, which is written whole each time. Rows of the first list have these types.
    package init(
        name: String, place: StatePlacement, types: [DataType],
        write: @escaping ((_ list: Int, _ rows: Delta) -> Void) -> Void,
        read: @escaping (_ rows: Delta, _ list: Int) throws(StateError) -> Void
    ) {
        self.init(keys: nil, key: [], types: types, write: { write($1) }, read: read)
        (self.name, self.place) = (name, place)
    }

    /// Creates a table for an operator whose state is the rows in a store. `list` names the rows of a key, with their
    /// weights.
    init(
        _ rows: RowStore, keys: KeyTable, key: [Int], of operation: Operator, drop: ((Int32) -> Void)? = nil,
        list: @escaping (_ slot: Int, _ add: (Int32, Int64) -> Void) -> Void
    ) {
        self.init(
            keys: keys, key: key, types: rows.types,
            write: { slots, body in
                rows.batches({ add in for slot in slots { list(Int(slot), add) } }, { body(0, $1) })
            }, read: { rows, _ in operation.takeBack(rows) })
        (self.drop, store) = (drop, rows)
    }

    /// The positions within the key of the columns that decide a row's vnode. nil if the key does not tell the vnode.
    var placeInKey: [Int]? {
        guard case .columns(let columns) = place else { return nil }
        let places = columns.compactMap { key.firstIndex(of: $0) }
        return places.count == columns.count ? places : nil
    }

    /// Passes on each slot with the vnode of its key. For `shift`, see ``StatePlacement/vnodes(count:shift:column:)``.
    @inline(__always)
    func forVNodes(of slots: [Int32], shift: UInt64 = VNode.shift, _ body: (_ slot: Int32, _ vnode: Int) -> Void) {
        if case .vnode(let column) = place, let position: Int = key.firstIndex(of: column) {
            return TableRows.forEachBatch(of: slots) { batch in
                let vnodes: [Int] = place.vnodes(count: batch.count, shift: shift) { _ in decode(batch)[position] }
                for (slot, vnode) in zip(batch, vnodes) { body(slot, vnode) }
            }
        }
        guard let keys, let places = placeInKey else { preconditionFailure("keys of \(name) tell no vnode") }
        if isKeyedByColumns, keys.encoder.isHashed(by: places) {
            for slot in slots { body(slot, VNode.of(hash: keys.hash(of: slot), shift: shift)) }
            return
        }
        let encoder = KeyEncoder(types: places.map { types[key[$0]] }, equality: .sql)
        for start in stride(from: 0, to: slots.count, by: Delta.rowsMax) {
            let batch = slots[start..<min(start + Delta.rowsMax, slots.count)]
            let columns = batch.withUnsafeBufferPointer { decode($0) }
            let encoded = encoder.encode(places.map { columns[$0] }, count: batch.count)
            for (row, slot) in batch.enumerated() { body(slot, VNode.of(hash: encoded.hash(at: row), shift: shift)) }
        }
    }

    /// Lets the next snapshot add to the files that the table was restored from, if the table has exactly their rows.
    ///
    /// Returns how many rows need not be written again. A table whose files have another form than it would write stays
    /// unsaved.
    package func continueLoadedFiles() -> Int {
        guard let keys else { return 0 }
        let kinds: Set<StateBlock.Kind> = exchange(&keys.loadedKinds, with: []).subtracting([.whole, .left])
        if kinds == [.added], let side: Arrangement = growing {
            _ = side.growth?.beginSnapshot(end: side.rows.rowEnd)
        } else if !kinds.isEmpty, kinds.isSubset(of: [.rows, .changed, .gone]) {
            growing?.endGrowth()
            _ = journal?.beginSnapshot(largeRows: StateSnapshot.largeRows)
            keys.countAsSaved()
        } else {
            return 0
        }
        return store?.count ?? keys.count
    }

    /// Marks the whole table as unsaved, so that the next snapshot writes all of it.
    package func forgetSnapshots() {
        keys?.forgetSnapshots()
        growing?.growth?.forgetSnapshots()
    }
}

/// Says that restored rows do not fit their table, or that a file of state on disk cannot be read or written.
package struct StateError: Error, Equatable, CustomStringConvertible {
    package var message: String
    /// The system's error number, or 0 if there is none.
    package var number: Int32 = 0
    /// The file, if it has a name.
    package var file: String?

    package init(_ message: String) { self.message = message }

    package var description: String { message }
}

/// Some rows of a table, as a snapshot has them.
package struct StateBlock: Sendable {
    package enum Kind: UInt8, Sendable {
        case rows = 0
        /// Keys of which nothing is kept any more.
        case gone = 1
        /// A marker without rows, which says that older snapshots of the table do not count.
        case whole = 2
        /// Rows besides those that older snapshots have of their keys. Back to the last ``whole``, the table has no
        /// other kinds.
        case added = 3
        /// A marker without rows, which says that the table belongs to a ``DerivedView`` or a ``TableLookup``.
        case derived = 4
        /// The table's rows are in files of their own: see ``ColdVersion/lists``.
        case cold = 5
        /// Changes of what older snapshots have of their keys, with weights: see ``RowJournal``.
        case changed = 6
        /// The numbers of vnodes that have left the worker. Their rows in the worker's older snapshots do not count.
        case left = 7

        package var hasRows: Bool { self == .rows || self == .added }
    }

    package var table: String
    package var kind: Kind
    package var list: Int
    /// The vnodes that the rows belong to. These are all vnodes if the rows were not sorted.
    package var vnodes: ClosedRange<Int>
    package var rows: Delta
    /// The rows on disk, for a block of cold state that is not in a snapshot's file.
    package var cold: ColdVersion?

    package init(table: String, kind: Kind, list: Int = 0, vnodes: ClosedRange<Int> = Self.allVNodes, rows: Delta) {
        (self.table, self.kind, self.list, self.vnodes, self.rows) = (table, kind, list, vnodes, rows)
    }

    package static var allVNodes: ClosedRange<Int> { 0...VNode.count - 1 }
    /// The number of neighbouring vnodes in a band. The rows of a band are written together.
    package static var bandVNodes: Int { VNode.count / 32 }
}

extension RowStore {
    /// Passes on the rows that `list` names, with their weights, in batches, each with the rows' numbers.
    func batches(
        _ list: (_ add: (Int32, Int64) -> Void) -> Void, _ body: (UnsafeBufferPointer<Int32>, Delta) -> Void
    ) {
        // Swift forbids calling a non-escaping closure from within another one, so `body` is made escaping.
        withoutActuallyEscaping(body) { body in
            var numbers: [Int32] = []
            var weights: [Int64] = []
            var bytes: Int = 0
            let hasLongRows: Bool = hasLongRows
            func pass() {
                guard !numbers.isEmpty else { return }
                numbers.withUnsafeBufferPointer { numbers in
                    let isPlain = weights.allSatisfy { $0 == 1 }
                    body(
                        numbers,
                        Delta(
                            columns: gather(numbers), weights: isPlain ? nil : Column.bigints(weights),
                            count: numbers.count))
                }
                numbers.removeAll(keepingCapacity: true)
                weights.removeAll(keepingCapacity: true)
                bytes = 0
            }
            list { number, weight in
                numbers.append(number)
                weights.append(weight)
                if hasLongRows { bytes += textBytes(of: number) }
                if numbers.count == Delta.rowsMax || bytes >= OutputChunker.bytesMax { pass() }
            }
            pass()
        }
    }
}

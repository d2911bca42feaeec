/// What is kept from epoch to epoch, as rows by key: so a snapshot writes it, and so any number of workers takes it
/// back.
///
/// Once anything of a key has changed, all that is kept of the key is written anew, unless a ``RowJournal`` has the
/// change. Rows that go in order into the same operator of another worker, while nobody listens to what comes out, leave
/// it with the same state.
// SAFETY: it is made and used on the thread of the worker whose state it is. Actors that live there hand it to one
// another.
package struct StateTable: @unchecked Sendable {
    /// The name is the same on every worker, for as long as the relation exists.
    package var name: String
    /// Which worker takes a row back.
    package var place: StatePlacement
    /// Knows which keys have changed. Without it the table is written whole each time, at once.
    let keys: KeyTable?
    /// Where the columns of a key are among those of a row.
    let key: [Int]
    /// The types of the first columns of a row.
    let types: [DataType]
    /// Passes on the rows of some keys. Rows of several lists have different columns.
    let write: (_ slots: UnsafeBufferPointer<Int32>, _ body: (_ list: Int, _ rows: Delta) -> Void) -> Void
    /// Takes rows of a list back.
    let read: (_ rows: Delta, _ list: Int) throws(StateError) -> Void
    /// The columns of keys, and the bytes by which the table knows them.
    var decode: (UnsafeBufferPointer<Int32>) -> [Column]
    var encode: ([Column], Int) -> EncodedKeys
    /// Whether those bytes are of the columns of keys as rows have them.
    var isKeyedByColumns = true
    /// Forgets a key with all that is kept of it, and tells nobody. Without this, the table has no ``StateUndo``.
    var drop: ((_ slot: Int32) -> Void)?
    /// Takes the place of ``drop`` when keys move to another worker. A table without keys loses all its rows.
    var removeKeys: ((_ slots: [Int32]) -> Void)?
    /// Is told of the changes that a move makes in ``cold``.
    var willChangeCold: ((Delta) -> Void)?
    /// Brings what is kept of these keys into the CPU's cache.
    var prefetch: ((UnsafeBufferPointer<Int32>) -> Void)?
    /// Has the rows, if a key may have several.
    var store: RowStore?
    /// Of a table whose keys may be large: their changed rows, and the number of a key's rows. Counting may end
    /// beyond `limit`.
    var journal: RowJournal?
    var rowCount: ((_ slot: Int32, _ limit: Int) -> Int)?
    /// Of another table that a ``ColdOperator`` can keep in memory: a journal that only this one uses.
    var copied: RowJournal?
    /// Builds that know no journals expect it whole in each snapshot.
    var wasKeyless: Bool = false
    /// The side of a join, as long as rows have only been added to it.
    var growing: Arrangement?
    /// Whether the table holds the rows of a ``DerivedView``.
    package var isDerived = false
    /// Set if it is empty, because another table has its rows.
    var lookup: TableLookup?
    /// Has all its rows, if they have gone to disk.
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

    /// One without keys, which is written whole each time. Rows of the first list have these types.
    package init(
        name: String, place: StatePlacement, types: [DataType],
        write: @escaping ((_ list: Int, _ rows: Delta) -> Void) -> Void,
        read: @escaping (_ rows: Delta, _ list: Int) throws(StateError) -> Void
    ) {
        self.init(keys: nil, key: [], types: types, write: { write($1) }, read: read)
        (self.name, self.place) = (name, place)
    }

    /// Rows that an operator keeps in a store and makes its state of: `list` names those of a key, with their weights.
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

    /// Where the columns that place a row are among those of its key. nil if the key does not tell the vnode.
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

    /// After a restore: the next snapshot may add to the files that the table was read from, if it has exactly their rows.
    ///
    /// Returns how many rows need not be written again. A table whose files have another form than it would write stays unsaved.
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

    /// Nothing of it counts as written any more.
    package func forgetSnapshots() {
        keys?.forgetSnapshots()
        growing?.growth?.forgetSnapshots()
    }
}

/// Rows that are not the table's, or a file of cold state that cannot be read or written.
package struct StateError: Error, Equatable, CustomStringConvertible {
    package var message: String
    /// The system's number for it; 0 if it has none.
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
        /// There are no rows: what older snapshots say of the table does not count.
        case whole = 2
        /// Rows besides those that older snapshots have of their keys. Back to the last ``whole``, the table has no
        /// other kinds.
        case added = 3
        /// There are no rows: the table is that of a ``DerivedView``, or of a ``TableLookup``.
        case derived = 4
        /// The table's rows are in files of their own: see ``ColdVersion/lists``.
        case cold = 5
        /// Changes of what older snapshots have of their keys, with weights: see ``RowJournal``.
        case changed = 6
        /// The numbers of vnodes that have left the worker: what its older snapshots say of them does not count.
        case left = 7

        package var hasRows: Bool { self == .rows || self == .added }
    }

    package var table: String
    package var kind: Kind
    package var list: Int
    /// The vnodes that the rows are of; all, where that was not looked at.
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
        // Only an escaping closure may be called from within another one that is lent.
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

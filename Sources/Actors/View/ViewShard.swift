package import Dataflow
package import Log

/// One worker thread's part (*shard*) of the rows of a materialized view, which is what queries read. The rows are
/// versioned by *epoch*, a numbered step of the pipeline, so that a query can read a finished epoch while the next one
/// is computed.
///
/// A shard can also show the rows of a keyed table, hold refused records and failed rows (*dead letters*), or hold the
/// changes that a sink has not written. While a changed view replaces its old version, the two versions can share rows:
/// one shard *borrows* the rows of the other (its *lender*), or takes over its store.
///
/// The worker's graph of operators (the *dataflow*) adds changes through a ``ShardOutput``, and the ``ShardClock`` says
/// which epoch they belong to and which versions may be forgotten. A query names an epoch, and gets nil if that epoch
/// is no longer kept. A query that reads in several parts pins its epoch first. A sink calls ``take(after:upTo:)`` for
/// each batch.
///
/// A shard lives on its worker's executor. So the dataflow reaches it without suspending, and queries run as jobs on
/// the same thread. Its `nonisolated` methods that assume isolation must be called on that thread.
package actor ViewShard {
    package nonisolated let id: RelationID
    package nonisolated let worker: Int
    nonisolated let executor: WorkerExecutor
    var table: ViewTable
    /// For a keyed table, the rows of its operator. They replace `table`, which stays empty.
    private(set) var upserted: TableRows?
    /// For a view whose new version has taken its table, the rows that queries read instead of `table`.
    private(set) var left: PreviousRows?
    /// The old versions of the view that still read `table`. Its history is kept as long as they exist.
    private var predecessors: [Predecessor] = []
    /// For a view that borrows the rows of its other version (``StateLease``), the shard to read instead of `table`.
    private(set) var lender: ViewShard?
    /// For a table that borrows, the lender's rows in the borrower's columns.
    private(set) var borrowed: BorrowedRows?
    var indexing: Indexing = Indexing()
    private(set) var clock = ShardClock()
    /// Versions below this are not kept.
    var forgotten: Epoch = .min
    /// Set if the view is no longer kept up to date: the only epoch that can still be read, if there is one.
    private var last: (epoch: Epoch?, Void)?
    /// Up to this epoch the relation was not here, or it had other rows in another shard.
    private var absentUpTo: Epoch = .min

    /// Replayed rows that no query can ask for get epoch numbers from here on, far below those of real epochs.
    package static let replayEpoch: Epoch = Epoch(-(1 << 40))

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(id: RelationID, worker: Int, types: [DataType], key: [Int], home: StateHome = .state, executor: WorkerExecutor)
    {
        self.id = id
        self.worker = worker
        self.executor = executor
        table = ViewTable(types: types, key: key, in: home)
    }

    /// The rows that queries read, wherever they are stored.
    var source: any ShardRows {
        if let borrowed { return borrowed }
        if let lender { return lender.assumeIsolated { Source(rows: $0.source) }.rows }
        if let left { return left }
        return upserted ?? table
    }

    // SAFETY: it only goes from a lender to its borrower, which are on one thread.
    private struct Source: @unchecked Sendable { let rows: any ShardRows }

    private var hasHistory: Bool { upserted?.hasHistory ?? table.hasHistory }

    /// Makes this the shard of a keyed table, which shows the rows of the table's operator.
    func show(_ rows: TableRows) {
        upserted = rows
        rows.epochOfChange = { [unowned self] in
            self.onOwnThread(with: ()) { shard, _ in
                if !shard.hasHistory { shard.clock.note(shard) }
                shard.copyFeed?.noteChange(of: shard.id)
                return shard.clock.epoch.rawValue
            }
        }
    }

    /// Whether the shard is on its clock's list of shards that keep old versions.
    var isNoted: Bool = false

    /// Whether any query has read the shard.
    private var wasRead: Bool = false

    /// Releases a keyed table's rows when the worker stops, so that the next worker can take over the operator. A table
    /// that is small, on disk or was read stays readable here meanwhile.
    func leave() {
        guard let upserted else { return }
        let stays: Bool = wasRead || upserted.isCold || upserted.rowCount <= 1 << 16
        upserted.leave(stay: stays)
        if !stays { last = (nil, ()) }
    }

    /// From now on, the shard belongs to the dataflow with this clock.
    func follow(_ clock: ShardClock) {
        if exchange(&self.clock, with: clock) !== clock { isNoted = false }
        if hasHistory { clock.note(self) }
        forEachFormer { $0.follow(clock) }
    }

    /// Forgets the versions that will never be read again. Returns whether it keeps any.
    func catchUp() -> Bool {
        let forget = min(clock.forgetBefore, (lender?.assumeIsolated { $0.pinned } ?? pinned).min() ?? .max)
        forgotten = max(forgotten, forget)
        predecessors.removeAll { $0.rows == nil }
        table.forget(before: predecessors.reduce(forget.rawValue) { min($0, $1.rows?.forgotten ?? .max) })
        if upserted?.forget(before: forget.rawValue, rowsMax: Delta.rowsMax) == true { clock.isBehind = true }
        if !formers.isEmpty { forEachFormer { _ = $0.catchUp() } }
        return hasHistory
    }

    /// Whether the shard was told to retract rows that it never got. Without a key, another worker may have these rows.
    var lacksRows: Bool { table.negativeCount > 0 && !table.key.isEmpty }

    func apply(_ delta: Delta) {
        if !table.hasHistory { clock.note(self) }
        copyFeed?.noteChange(of: id)
        if given?.areNew != false { table.apply(delta, epoch: clock.epoch.rawValue) }
        if lacksRows { clock.lacking.insert(id) }
        given?.rows.apply(delta, epoch: .min)
        given?.rows.forget(before: .min)
        firstOffsets = nil
        countedErrors?.add(delta)
    }

    /// The shard's consolidated rows at a finished epoch. nil if that epoch was forgotten.
    package func rows(asOf epoch: Epoch) -> [Delta]? {
        keeps(epoch)
            ? source.rows(asOf: epoch.rawValue, slots: 0..<Int32.max, needed: nil, prefilter: RowPrefilter()) : nil
    }

    /// The rows at `epoch`, for operators that read the view from the next epoch on. Unlike a query, this may read an
    /// epoch from before the view became visible.
    func seed(asOf epoch: Epoch) -> [Delta]? {
        guard hasChanges(after: epoch) else { return nil }
        // A table's rows live until the greatest epoch.
        return source.rows(
            asOf: min(epoch.rawValue, .max - 1), slots: 0..<Int32.max, needed: nil, prefilter: RowPrefilter())
    }

    /// The net change of a view's rows between two finished epochs. nil if the first was forgotten.
    package func changes(after epoch: Epoch, upTo end: Epoch) -> [Delta]? {
        keeps(epoch) && keeps(end) ? source.changes(from: epoch.rawValue, to: end.rawValue) : nil
    }

    /// Hides a new relation's rows from queries at `epoch` and earlier.
    func begin(after epoch: Epoch) { absentUpTo = epoch }

    /// Whether a query can read this epoch.
    func keeps(_ epoch: Epoch) -> Bool {
        wasRead = true
        return epoch > absentUpTo && hasChanges(after: epoch)
    }

    private func hasChanges(after epoch: Epoch) -> Bool {
        let lent: Epoch = borrowed?.lastEpoch.map { min(Epoch($0), epoch) } ?? epoch
        // A table's lender may have given its rows to a third version since.
        let isLost: Bool = borrowed.map { !$0.isReadable || lender?.assumeIsolated { $0.borrowed } != nil } == true
        if isLost || left?.isReadable == false || lender?.assumeIsolated({ $0.hasChanges(after: lent) }) == false {
            return false
        }
        if let last { return last.epoch == epoch }
        return lender != nil || epoch >= forgotten
    }

    /// Goes back to the rows of an epoch, or to none. This cannot be undone.
    func restore(to epoch: Epoch?) {
        if let last, last.epoch == epoch { return }
        last = (epoch, ())
        copyFeed?.needsReview = true
        table.restore(to: epoch?.rawValue)
    }

    /// Whether the rows had to make room for other views.
    package private(set) var isReleased = false

    /// Releases the last rows of a view that is no longer kept up to date.
    func release() {
        isReleased = true
        restore(to: nil)
    }

    /// Moves the rows of a view to disk.
    func spill(to disk: ColdDisk, pause: () -> Void = {}) {
        if left == nil, lender == nil { table.spill(to: disk, pause: pause) }
    }

    // MARK: Copies on another node

    /// The feed is set while another node gets the shard's changes. `hasCopy` is set once that node has all its rows.
    weak var copyFeed: CopyFeed?
    var hasCopy: Bool = false

    /// Whether its rows are its own, are kept up to date, and are in memory.
    var canBeCopied: Bool { lender == nil && left == nil && last == nil && !source.isCold }

    /// Whether the epoch can be read. Unlike ``keeps(_:)``, this does not count as a read by a query.
    func hasRows(asOf epoch: Epoch) -> Bool { epoch > absentUpTo && hasChanges(after: epoch) }

    func changesToCopy(after epoch: Epoch, upTo end: Epoch) -> [Delta]? {
        guard canBeCopied, hasChanges(after: epoch) else { return nil }
        return hasHistory ? source.changes(from: epoch.rawValue, to: end.rawValue) : []
    }

    // MARK: Snapshots

    /// The newest rows, as a table of a snapshot.
    ///
    /// - Parameter epoch: set if rows are about to move between workers, as changes of this epoch. The result is then
    ///   nil for a view that is no longer kept up to date.
    func stateTable(_ name: String, place: StatePlacement, epoch: Epoch?) -> StateTable? {
        guard lender == nil else { return nil }
        if epoch != nil {
            guard last == nil else { return nil }
            clock.note(self)
            copyFeed?.noteChange(of: id)
            firstOffsets = nil
            countedErrors = nil
        }
        return table.stateTable(name: name, place: place, epoch: epoch?.rawValue)
    }

    /// A shard's table, for the shard that follows it.
    // SAFETY: it goes to another thread only when it will never change again.
    struct Rows: @unchecked Sendable {
        fileprivate let table: ViewTable
    }

    var finalRows: Rows { Rows(table: table) }
    var blockSizes: [SpareMemory.Size] { table.blockSizes }

    /// Takes over the previous generation's rows; see ``ViewTable/inherit(_:name:place:_:on:spare:)``. Call it on the
    /// shard's thread.
    nonisolated func inherit(
        _ former: Rows, name: String, place: StatePlacement, _ undo: StateUndo, on worker: Worker, spare: SpareMemory?
    )
        -> Bool
    {
        assumeIsolated { $0.finalRows }.table.inherit(
            former.table, name: name, place: place, undo, on: worker, spare: spare)
    }

    /// Declares that the restored rows are those at the end of `epoch`. Call it before the first step.
    func resume(at epoch: Epoch) {
        forgotten = epoch
        countedErrors = nil
        forEachFormer { $0.resume(at: epoch) }
    }

    // MARK: State of the extensions for sinks, dead letters and sizes

    /// The changes up to an epoch, which a sink has taken. They are older than all changes in `table`.
    var taken: (table: ViewTable, upTo: Epoch)?

    /// The changes in columns that the sink had before, by ``SinkShape/lastInput``.
    var formers: [Int64: ViewShard] = [:]

    /// All rows that the sink's input has produced. They are kept only if the sink will switch to another input.
    var given: (rows: ViewTable, areNew: Bool)?

    /// For each partition, the lowest offset of a dead letter. nil if dead letters have come since the last search.
    var firstOffsets: [Int: Int64]?

    /// Caches ``errorCounts``. nil until they are asked for.
    var countedErrors: RowErrorCounts?

    // MARK: Slices

    /// Returns the newest rows, passed through `choose` a few at a time.
    func newestRows(_ choose: (Delta) -> Delta = { $0 }) -> [Delta] {
        var found: [Delta] = []
        table.forEachPart(asOf: .max) { found.append(choose($0)) }
        return found.filter { $0.count > 0 }
    }

    /// Adds rows to all versions, as if the shard had always had them.
    func adopt(_ rows: Delta) {
        table.adopt(rows)
        countedErrors = nil
    }

    var hasPredecessors: Bool { !predecessors.isEmpty }

    private struct Predecessor { weak var rows: PreviousRows? }

    /// Completes a shard that holds only a slice, by taking the table of the view's old version. Call it between steps.
    ///
    /// - Parameter difference: the changes that turn the old version's slice into this shard's slice.
    func succeed(_ former: ViewShard, _ prefilter: SlicePrefilter, difference: [Delta]) {
        // SAFETY: both shards are on this thread.
        nonisolated(unsafe) var taken: (table: ViewTable, predecessors: [Predecessor]) = (table, [])
        // SAFETY: only this thread uses the prefilter.
        nonisolated(unsafe) let prefilter: SlicePrefilter = prefilter
        former.assumeIsolated { old in
            _ = old.catchUp()
            let rows = PreviousRows(
                old.table, slice: old.newestRows { prefilter.rows(of: $0) }, prefilter, epoch: old.clock.epoch.rawValue,
                forgotten: old.forgotten.rawValue)
            rows.undoing = difference.map { $0.negated() }
            taken = (old.table, old.predecessors + [Predecessor(rows: rows)])
            old.left = rows
            old.predecessors = []
            old.indexing.hasRoom = false
            old.table = ViewTable(types: rows.types, key: rows.key)
        }
        (table, predecessors) = taken
        // Snapshots know the table by the old version's name, so it must be saved again in full.
        table.stateTable(name: "", place: .unmovable).forgetSnapshots()
        clock.note(self)
        difference.forEach(apply)
    }

    /// Filters `rows` when a correction of records has replaced a version of this view after `epoch`, by computing only
    /// a slice of it again. With `differ`, it returns the rows inside the slice, in which the two versions can differ.
    /// Without it, it returns the other rows.
    func rows(of rows: Delta, differingAfter epoch: Epoch, _ differ: Bool) -> Delta? {
        guard let former: PreviousRows = left ?? predecessors.last?.rows, former.epoch == epoch.rawValue else {
            return differ ? rows : nil
        }
        return former.prefilter.rows(of: rows, inside: differ)
    }

    // MARK: Leases

    /// Makes this shard show the rows of `other`, which must live on the same thread.
    func borrow(from other: ViewShard) { lender = other }

    /// Makes a keyed table's shard show the rows of the table's other version, mapped to its own columns.
    func borrow(from other: ViewShard, as columns: ColumnOrigins) {
        guard let upserted, let rows = other.assumeIsolated({ Source(rows: $0.source) }).rows as? TableRows else {
            return
        }
        lender = other
        borrowed = BorrowedRows(upserted, from: rows, as: columns)
        indexing.hasRoom = false
    }

    /// Reverses a lease between two steps: this shard takes the rows of its lender, which borrows them from then on.
    ///
    /// - Parameter rows: what the lender shows from now on, for a table whose operator has already moved the rows.
    func takeRows(of other: ViewShard, leaving rows: BorrowedRows? = nil) {
        if borrowed.take() != nil { indexing.hasRoom = true }
        let empty: Rows = finalRows
        let taken: (rows: Rows, forgotten: Epoch, pinned: [Epoch]) = other.assumeIsolated { former in
            let own: (Rows, Epoch, [Epoch]) = (former.finalRows, former.forgotten, former.pinned)
            former.table = empty.table
            former.pinned = []
            former.countedErrors = nil
            former.lender = self
            former.borrowed = rows
            if rows != nil { former.indexing.hasRoom = false }
            return own
        }
        lender = nil
        table = taken.rows.table
        forgotten = taken.forgotten
        pinned = taken.pinned
        clock.note(self)
        takeOverIndexes()
    }

    // MARK: Queries

    /// The epoch of each query that is reading. The shard tracks them itself, because the node that decides which
    /// epochs to forget knows only its own queries.
    private var pinned: [Epoch] = []

    /// Keeps a readable epoch from being forgotten until it is unpinned.
    func pin(_ epoch: Epoch) {
        if let lender { lender.assumeIsolated { $0.pin(epoch) } } else { pinned.append(epoch) }
    }

    func unpin(_ epoch: Epoch) {
        if let lender { return lender.assumeIsolated { $0.unpin(epoch) } }
        if let index = pinned.firstIndex(of: epoch) { pinned.remove(at: index) }
    }

    func rows(asOf epoch: Epoch, key: [Column]) -> [Delta]? {
        guard keeps(epoch), source.findsByKey, key.elementsEqual(source.key, by: { $0.type == source.types[$1] }) else {
            return nil
        }
        return source.rows(asOf: epoch.rawValue, key: key)
    }

    /// The rows with a key, and maybe some others. nil if the epoch was forgotten, or if this is not the view's key.
    package func rows(asOf epoch: Epoch, key: [Datum], types: [DataType]) -> [Delta]? {
        guard keeps(epoch), source.findsByKey, key.count == types.count, types == source.key.map({ source.types[$0] })
        else { return nil }
        let values = zip(key, source.key).map { Column.repeating($0, type: source.types[$1], count: 1) }
        return source.rows(asOf: epoch.rawValue, key: values)
    }

    /// The rows in some slots. nil if the epoch was forgotten. Parts fit together only if they have the same layout.
    func part(
        _ slots: Range<Int32>, asOf epoch: Epoch, needed: Set<Int>?, prefilter: RowPrefilter
    ) -> (rows: [Delta], layout: Int)? {
        guard keeps(epoch) else { return nil }
        return (source.rows(asOf: epoch.rawValue, slots: slots, needed: needed, prefilter: prefilter), source.layout)
    }

    var extent: (slotEnd: Int32, layout: Int, bytes: Int) { (source.slotEnd, source.layout, source.rowBytes) }
}

/// Passes a worker's output to a shard on the same thread.
final class ShardOutput: RowOutput {
    private let shard: ViewShard

    init(_ shard: ViewShard) {
        self.shard = shard
    }

    func consume(_ delta: Delta) {
        shard.onOwnThread(with: delta) { $0.apply($1) }
    }
}

/// Stands in for an operator, such as a GROUP BY or a join, whose state has outgrown memory. It keeps each table of
/// that state on disk ("cold"), in a ``ColdStore``.
///
/// The pipeline advances in steps, called *epochs*. The input rows of an epoch wait until its end, and are then
/// processed in batches, in the order of their keys' hashes. For each batch, a new ordinary operator is loaded with the
/// state of the batch's keys, as if from a snapshot. That operator processes the batch, and its state is written back.
/// So ordinary operators need no code for the disk.
///
/// Keys with many rows (``LargeKeys``) and frequent keys (``HotKeys``) stay loaded in such an operator between batches.
/// This class also sweeps the stores for state that has expired.
final class ColdOperator: Operator {
    /// Describes the operator that this one stands in for: its kind, its keys, and how to make an empty one.
    let shape: ColdShape
    let disk: ColdDisk
    private(set) var stores: [ColdStore]
    /// The rows of this epoch, queued by input port. Except for upserts and joins, a key's insertions come before its
    /// retractions. So a batch may end anywhere without retracting a row that has not been inserted yet.
    private var waiting: [Int: ColdStore] = [:]
    private var large: LargeKeys?
    /// For an aggregate, the large keys that have taken rows but have not emitted their results yet. A result, such as
    /// that of `array_agg`, may be as large as all of its key's rows, so it is not emitted after every batch.
    private var unflushed: LargeKeys?
    /// The frequent keys, in memory. It is nil if queries or other operators read the stores in each epoch, because the
    /// stores lack these keys. It is also nil if some state is stored by key and value (``ColdShape/valueColumns``),
    /// and so cannot be loaded by the key alone.
    let hot: HotKeys?
    /// Set only if this operator replaces an upsert; see ``UpsertOperator/reader``.
    weak var reader: TableRows?
    /// The number of rows in a batch, chosen so that their state takes about ``ColdVersion/batchBytes``.
    private var batchRows: Int = 256
    /// The progress of the search for expired state: the next hash to visit, the number of rows that have arrived since
    /// the last step, and the number of rows that were stored at that step.
    private var sweep: (next: UInt64, rows: Int, stored: Int) = (0, 0, .max)
    private var watermarks: [RelationID: Int64] = [:]
    /// The stored rows that ``announceRows()`` has taken out of the store, so that they are emitted again as new rows.
    /// The next epoch processes them as input, before all other rows.
    private var announced: ColdVersion?
    /// An immutable version of each store, from which the state of a batch's keys is read. Earlier batches have changed
    /// only other keys since the versions were taken, so the versions are up to date for the present batch.
    private(set) var versions: [ColdVersion] = []

    override var lookup: TableLookup? {
        didSet {
            guard let port: Int = lookup?.port else { return }
            large = nil
            if stores[port].rowCount > 0 { stores[port] = stores[port].fork(nil) }
        }
    }

    /// Copies the state of `other` to disk, without changing `other`. Call it between two epochs.
    init(_ other: Operator, _ shape: ColdShape, on disk: ColdDisk) {
        (self.shape, self.disk) = (shape, disk)
        hot = shape.hasHotKeys && shape.valueColumns.isEmpty ? HotKeys(on: disk) : nil
        stores = zip(other.tables, shape.tableKeys).map { table, key in
            if let store: ColdStore = table.cold { return store.fork(store.version) }
            let store: ColdStore = ColdStore(key: key, on: disk)
            store.isOfTable = shape.isUpsert
            store.add(all: table)
            return store
        }
        super.init()
        if (other as? UpsertOperator)?.isAnnouncing == true { announceRows() }
    }

    /// The operator of a table whose rows are in this store.
    init(_ store: ColdStore, _ shape: ColdShape) {
        self.shape = shape
        disk = store.disk
        hot = nil
        stores = [store]
    }

    /// Converts rows that were stored with earlier columns, so that a retraction cancels the stored row from now on.
    func storeWithPresentColumns() { stores = stores.map { $0.withPresentColumns() } }

    // MARK: Epochs

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if shape.isUpsert, UpsertOperator.isTruncation(delta) { return truncate(by: delta, emit) }
        let queue: ColdStore =
            waiting[port] ?? ColdStore(key: [], for: shape.isUpsert ? .orderedQueue : .queue, on: disk)
        (waiting[port], queue.isOfTable) = (queue, shape.isUpsert)
        sweep.rows += delta.count
        var lists: [Delta] = [delta]
        if !shape.isUpsert, shape.join == nil, let weights: Column = delta.weights {
            lists = weights.withValues(as: Int64.self) { own in
                [delta.kept { own[$0] > 0 }, delta.kept { own[$0] < 0 }]
            }
        }
        for (list, rows) in lists.enumerated() where rows.count > 0 {
            let (rest, hashes): (Delta, [UInt64]) = passHot(
                rows, ColdCodec.hashes(shape.keyColumns(rows, port), count: rows.count), emit)
            queue.add(rest, list: list, hashes: hashes)
        }
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) { self.watermarks = watermarks }

    override func flush(_ emit: (Delta) -> Void) {
        // State expires only at the end of the flush. A new operator that reads an existing view may get all of the
        // view's rows in its first epoch, however old they are, and these rows must still find the state.
        defer {
            hot?.review(stores)
            expire()
            versions = []
        }
        if let operation: Operator = hot?.operation {
            asPart(operation) { DecimalScratch.scoped { pass(operation, emit) } }
        }
        // The right side comes first, so that new rows on the left meet their partners only once. But if the left side
        // is looked up in a table, that table has changed already, so the left side comes first.
        let ports: [Int] = lookup?.port == 0 ? [0, 1] : [1, 0]
        let inputs: [(Int, ColdVersion?)] =
            [(0, announced.take())] + ports.map { ($0, waiting.removeValue(forKey: $0)?.version) }
        for case (let port, let input?) in inputs {
            reader?.willChangeCold()
            refresh()
            var last: UInt64?
            do throws(StateError) {
                // The closure processes one batch, and returns the number of rows that the next batch should have.
                try input.scan(rows: min(batchRows, disk.batchRows)) { batch in
                    if stop?.endsWork() == true { return 0 }
                    // If the previous batch ended within this batch's first key, that key's new state must be read.
                    if exchange(&last, with: batch.entries.last?.hash) == batch.entries[0].hash {
                        refresh()
                    } else {
                        flushLarge(emit)
                    }
                    if hot?.operation != nil, hot?.isOverfull == true {
                        hot?.release(to: stores)
                        refresh()
                    }
                    // Keys that stay loaded go first: the large keys, and the frequent ("hot") keys.
                    let rows: Input = takeLarge(
                        takeHot(Input(batch: batch, codec: input.codec, port: port), emit), emit)
                    guard !rows.batch.entries.isEmpty else { return min(batchRows, disk.batchRows) }
                    // A join has its own code for the remaining rows. Other operators first load the keys that have
                    // just become frequent and process their rows. `take` then handles all other keys.
                    let bytes: Int =
                        shape.join.map { join(rows, $0, emit) } ?? admitHot(among: rows)
                        + take(takeHot(rows, emit), emit)
                    // Size the next batch by how many bytes of state this batch had to read.
                    let fitting: Int = ColdVersion.batchBytes / (bytes / batch.entries.count + 1)
                    batchRows = min(max(fitting, 8), 4 * batchRows, disk.batchRows)
                    return batchRows
                }
            } catch { disk.fail(error) }
            flushLarge(emit)
        }
    }

    private func flushLarge(_ emit: (Delta) -> Void) {
        unflushed.take()?.change(stores) { operation in asPart(operation) { pass(operation, emit) } }
    }

    private func refresh() { versions = stores.map(\.version) }

    /// The rows that have arrived on one input port.
    struct Input {
        var batch: ColdBatch
        let codec: ColdCodec
        let port: Int

        func kept(_ isKept: (UInt64) -> Bool) -> Input { Input(batch: batch.kept(isKept), codec: codec, port: port) }
    }

    /// Loads the state of a batch's keys, processes the batch, and writes the state back. Returns the bytes that were
    /// read.
    private func take(_ input: Input, _ emit: (Delta) -> Void) -> Int {
        guard !input.batch.entries.isEmpty else { return 0 }
        let (keys, operation): ([UInt64], Operator) = (input.batch.keys, shape.make())
        let old: [ColdBatch] = stores.indices.map { table in
            var wanted: [UInt64] = keys
            if let column: Int = shape.valueColumns[table] {
                wanted = []
                input.codec.decode(input.batch) { _, rows in
                    wanted += ColdCodec.hashes(shape.keyColumns(rows, 0) + [rows.columns[column]], count: rows.count)
                }
                wanted = ColdCodec.keys(wanted)
            }
            return versions[table].read(wanted, on: disk)
        }
        for table in stores.indices { load(old[table], table, into: operation) }
        run(operation, input, emit)
        for (table, kept) in operation.tables.enumerated() { stores[table].replace(old[table], by: kept) }
        return old.reduce(0) { $0 + $1.byteCount }
    }

    /// Whether keys with many rows go to ``LargeKeys``. That cache writes changes through to the stores, so it needs an
    /// operator that reports its changed rows in a *journal*.
    private var keepsLargeKeys: Bool { shape.hasJournals && lookup == nil }

    /// Processes the rows whose keys have many stored rows. Returns the other rows.
    private func takeLarge(_ all: Input, _ emit: (Delta) -> Void) -> Input {
        guard keepsLargeKeys, !all.batch.entries.isEmpty else { return all }
        var input: Input = all
        func run(in large: LargeKeys) {
            let own: Input = input.kept(large.keys.contains)
            guard !own.batch.entries.isEmpty else { return }
            large.change(stores) { self.run($0, own, flushes: !shape.isAggregate, emit) }
            if shape.isAggregate { unflushed = large }
            input = input.kept { !large.keys.contains($0) }
        }
        if let own: LargeKeys = large {
            run(in: own)
            let touched: [UInt64] = all.batch.keys.filter(own.keys.contains)
            if !own.isBusy(rows: all.batch.entries.count, keys: touched, on: disk) {
                flushLarge(emit)
                large = nil
            }
        }
        // A join reads only the other side.
        let read: [ColdVersion] = shape.join == nil ? versions : [versions[1 - all.port]]
        let keys: [UInt64] = input.batch.keys
        // A key that gets half of a batch is about to be large.
        let hashes: [UInt64] = input.batch.entries.map(\.hash)
        let growing: [UInt64] = zip(hashes, hashes.dropFirst(disk.batchRows / 2)).filter { $0 == $1 }.map(\.0)
        for key in ColdCodec.keys(read.flatMap { $0.large(among: keys) } + growing) {
            flushLarge(emit)
            let own: LargeKeys = large.flatMap { $0.isWorthKeeping(on: disk) ? $0 : nil } ?? LargeKeys(shape.make())
            large = own
            run(in: admit(key, to: own))
        }
        return input
    }

    private func admit(_ key: UInt64, to own: LargeKeys) -> LargeKeys {
        own.admit(key) { operation in
            for table in stores.indices {
                versions[table].forEachBatch(key...key, on: disk) { load($0, table, into: operation) }
            }
        }
        return own
    }

    /// Loads stored rows into an operator. Their output is discarded, because it was emitted when the rows first
    /// arrived.
    func load(_ rows: ColdBatch, _ table: Int, into operation: Operator) {
        guard !rows.entries.isEmpty else { return }
        let target: StateTable = operation.tables[table]
        versions[table].codec.decode(rows) { list, delta in
            do throws(StateError) { try target.read(delta, list) } catch { disk.fail(error) }
        }
        DecimalScratch.scoped { operation.flush { _ in } }
    }

    /// Passes a batch through `operation` as if the batch were a whole epoch.
    func run(_ operation: Operator, _ input: Input, flushes: Bool = true, _ emit: (Delta) -> Void) {
        asPart(operation) {
            input.codec.decode(input.batch, keepsOrder: shape.isUpsert) {
                operation.process($1, port: input.port, emit: emit)
            }
            if flushes { DecimalScratch.scoped { pass(operation, emit) } }
        }
    }

    /// Runs `body`. Meanwhile, the errors of `operation` count as errors of this operator.
    func asPart(_ operation: Operator, _ body: () -> Void) {
        (operation.stop, operation.errors) = (stop, errors)
        body()
        operation.errors = nil
    }

    private func pass(_ operation: Operator, _ emit: (Delta) -> Void) {
        operation.flush { rows in
            reader?.cold?.note(rows)
            emit(rows)
        }
    }

    // MARK: All keys

    /// Lets `body` change the stored rows of one table in a range of key hashes. Each batch of rows is loaded into a
    /// new operator, and written back afterwards.
    private func change(_ table: Int, _ range: ClosedRange<UInt64>, _ body: (Operator) -> Void) {
        let isOfValues: Bool = table > 0 && shape.isAggregate
        versions[table].forEachBatch(range, cutsKeys: shape.join != nil, on: disk) { rows in
            let operation: Operator = shape.make()
            if isOfValues {
                var groups: [UInt64] = []
                versions[table].codec.decode(rows) { _, values in
                    groups += ColdCodec.hashes(stores[0].key.map { values.columns[$0] }, count: values.count)
                }
                // An operator loads a distinct value only if it has the value's group, so the groups are loaded first.
                load(versions[0].read(ColdCodec.keys(groups), on: disk), 0, into: operation)
            }
            load(rows, table, into: operation)
            let before: Int = operation.stateEntries
            DecimalScratch.scoped { body(operation) }
            guard isOfValues || operation.stateEntries != before else { return }
            guard shape.join != nil || isOfValues else {
                return stores[table].replace(rows, by: operation.tables[table])
            }
            stores[table].remove(rows)
            stores[table].add(all: operation.tables[table])
            stores[table].sealIfFull()
        }
    }

    private func truncate(by truncation: Delta, _ emit: (Delta) -> Void) {
        flush(emit)
        reader?.willChangeCold()
        refresh()
        change(0, 0 ... .max) { upsert in
            upsert.process(truncation, port: 0, emit: emit)
            pass(upsert, emit)
        }
        versions = []
    }

    /// Drops expired state in the next range of keys. The range has about twice as many rows as have arrived or were
    /// newly stored since the last step.
    private func expire() {
        guard shape.expires, sweep.rows >= disk.batchRows, stop?.isSet != true else { return }
        func drop(_ operation: Operator) {
            operation.beginEpoch(watermarks: watermarks)
            operation.flush { _ in }
        }
        large?.change(stores, drop)
        if let operation: Operator = hot?.operation { DecimalScratch.scoped { drop(operation) } }
        let stored: Int = stateEntries
        let steps: UInt64 = UInt64(max(stored / (2 * max(sweep.rows, stored - min(sweep.stored, stored))), 1))
        let last: UInt64 = sweep.next + min(.max / steps, .max - sweep.next)
        refresh()
        var next: UInt64? = sweep.next
        for key in keepsLargeKeys ? largeKeys(in: sweep.next...last) : [] {
            if let first: UInt64 = next, first < key {
                for table in stores.indices { change(table, first...key - 1, drop) }
            }
            if large?.keys.contains(key) != true { admit(key, to: LargeKeys(shape.make())).change(stores, drop) }
            next = key < last ? key + 1 : nil
        }
        if let first: UInt64 = next { for table in stores.indices { change(table, first...last, drop) } }
        sweep = (last &+ 1, 0, stateEntries)
    }

    private func largeKeys(in range: ClosedRange<UInt64>) -> [UInt64] {
        // Each row of a join expires by itself. So a join's large key can be swept in pieces, and need not be loaded
        // whole.
        let stored: [UInt64] = shape.join == nil ? versions.flatMap(\.runs).flatMap(\.largeKeys) : []
        return ColdCodec.keys((stored + (large?.keys ?? [])).filter(range.contains))
    }

    /// Whether the state is exactly the rows that the operator has emitted. That depends only on the operator's kind
    /// and settings, so an empty operator (`blank`) answers.
    override var showsWhatItReads: Bool { shape.blank.showsWhatItReads }

    override func showAll(_ emit: (Delta) -> Void) {
        hot?.release(to: stores)
        refresh()
        var operation: Operator = shape.make()
        var last: UInt64?
        versions[0].forEachBatch(on: disk) { rows in
            if exchange(&last, with: rows.entries.last?.hash) != rows.entries[0].hash {
                exchange(&operation, with: shape.make()).showAll(emit)
            }
            load(rows, 0, into: operation)
        }
        operation.showAll(emit)
        versions = []
    }

    /// Makes the next epoch emit ("announce") all of a table's stored rows as if they were new; see
    /// ``UpsertOperator/announceRows()``. The table's ``reader`` must follow this operator afterwards.
    func announceRows() {
        announced = stores[0].version
        stores[0] = stores[0].fork(nil)
    }

    override var tables: [StateTable] {
        hot?.release(to: stores)
        return zip(stores, shape.blank.tables).map { store, blank in
            var table = StateTable(store, key: blank.key, types: blank.types)
            guard let reader else { return table }
            table.willChangeCold = { rows in
                reader.willChangeCold()
                reader.cold?.note(rows)
            }
            return table
        }
    }

    /// Drops the cache of large keys. Call it after keys have moved between workers, which changes the stores.
    func forgetLargeKeys() { large = nil }

    override var stateEntries: Int { stores.reduce(hot?.operation?.stateEntries ?? 0) { $0 + $1.rowCount } }
    override var stateBytes: Int {
        (stores + waiting.values).reduce(large?.operation.stateBytes ?? 1) { $0 + $1.memoryBytes }
            + (hot?.byteCount ?? 0)
    }
    override var diskBytes: Int? { (stores + waiting.values).reduce(0) { $0 + $1.diskBytes } }
}

extension StateTable {
    /// Creates a table whose rows are all in `store`. Rows that the table reads are added to the store.
    init(_ store: ColdStore, key: [Int], types: [DataType]) {
        self.init(
            keys: nil, key: key, types: types, write: { store.version.forEachList(on: store.disk, $1) },
            read: { store.add($0, list: $1) })
        cold = store
    }
}

/// Keeps rows by key on disk, for state that exceeds memory ("cold" state). It is a log-structured merge tree, ordered
/// by the hashes of the keys.
///
/// New rows are sorted into immutable *runs* in memory, and these runs are written to files. Each row has a *weight*:
/// +1 inserts it and −1 deletes it, so a change needs no read. Keys are assigned to worker threads by *vnodes*, which
/// are fixed ranges of hashes. The store counts and takes over rows by vnode, so that keys can move between workers.
/// Use a store only on its worker's thread.
package final class ColdStore {
    /// What a store is for.
    enum Use {
        case state
        /// Rows that are read only once, in one full scan. So they need no Bloom filters, and no compaction.
        case queue
        /// A queue in which the rows of a key keep their order and their weights.
        case orderedQueue
    }

    let disk: ColdDisk
    /// The columns that form the key. An operator's state may consist of several kinds of rows with different columns,
    /// which the store keeps apart as numbered *lists*. An aggregate, for example, has its groups' sums in list 0, and
    /// any rows that it must keep in further lists. The key has the same columns in all lists.
    let key: [Int]
    private let use: Use
    private var codec: ColdCodec = ColdCodec()
    /// For each vnode, the sum of its rows' weights.
    private var counts: [Int64] = Array(repeating: 0, count: VNode.count)
    /// The newest rows, not sorted yet. ``seal()`` turns them into a run.
    private var open: ColdBatch = ColdBatch()
    /// The runs that are still in memory.
    private var young: [ColdPart] = []
    private let files: ColdFiles
    /// Secondary stores, such as indexes, that have some of this store's values in another order. Snapshots omit them.
    var copies: [ColdStore] = []
    /// Whether the store has the rows of a SQL table. Unlike a view, a table cannot be suspended when space runs out,
    /// so its rows go to disk even if they exceed the disk's budget.
    var isOfTable: Bool = false

    init(key: [Int], for use: Use = .state, on disk: ColdDisk) {
        (self.key, self.use, self.disk, files) = (key, use, disk, ColdFiles(on: disk))
        disk.count { $0.stores += 1 }
    }

    deinit {
        files.close()
        disk.count { $0.stores -= 1 }
    }

    /// Another store that begins with these rows.
    func fork(_ version: ColdVersion?) -> ColdStore {
        let other: ColdStore = ColdStore(key: key, for: use, on: disk)
        other.isOfTable = isOfTable
        if let version { other.attach(version) }
        return other
    }

    /// Returns a store that shares this store's files, but converts the rows to other columns. `key` is the position of
    /// the same key among the new columns.
    func reshaped(_ origins: ColumnOrigins, key: [Int]) -> ColdStore {
        let other = ColdStore(key: key, on: disk)
        other.isOfTable = isOfTable
        other.attach((codec.earlier.count < ColdCodec.earlierMax ? self : withPresentColumns()).version)
        other.codec.reshape(origins)
        return other
    }

    /// Returns a store in which all rows are encoded with the present columns. After ``reshaped(_:key:)``, old rows
    /// still have their old encoding, so a deletion in the new encoding would not cancel them. If there are such rows,
    /// the result is a converted copy. Otherwise it is this store.
    func withPresentColumns() -> ColdStore {
        guard !codec.earlier.isEmpty else { return self }
        let copy: ColdStore = fork(nil)
        version.forEachList(on: disk) { copy.add($1, list: $0) }
        return copy
    }

    /// Whether ``attach(_:vnodes:)`` can take this version.
    func canAttach(_ version: ColdVersion) -> Bool { codec.canJoin(version.codec) }

    /// The sum of the rows' weights. `vnodeRowsMax` is the same sum for the fullest vnode.
    var rowCount: Int { Int(counts.reduce(0, &+)) }
    var vnodeRowsMax: Int { Int(counts.max() ?? 0) }
    func rowCount(ofVNode vnode: Int) -> Int { max(Int(counts[vnode]), 0) }

    /// An estimate of the store's size without the keys that were deleted.
    var liveBytes: Int {
        Int(Double(diskBytes) * min(1, Double(max(rowCount, 0)) / Double(max(files.parts.keyCount, 1)))) + memoryBytes
    }

    var diskBytes: Int { files.parts.reduce(0) { $0 + $1.ownBytes } + copies.reduce(0) { $0 + $1.diskBytes } }
    var memoryBytes: Int {
        files.parts.reduce(open.byteCount + young.byteCount) { $0 + $1.run.index.byteCount }
            + copies.reduce(0) { $0 + $1.memoryBytes }
    }

    /// The rows as they are now. Later changes do not show in it.
    var version: ColdVersion {
        seal()
        return ColdVersion(parts: files.parts + young, codec: codec, counts: counts, addsUp: use != .orderedQueue)
    }

    // MARK: Writing

    func add(_ rows: Delta, list: Int = 0, hashes: [UInt64]? = nil) {
        encode(rows, list, hashes)
        sealIfFull()
    }

    private func encode(_ rows: Delta, _ list: Int, _ hashes: [UInt64]?) {
        guard rows.count > 0 else { return }
        let start: Int = open.entries.count
        let hashes: [UInt64] = hashes ?? ColdCodec.hashes(key.map { rows.columns[$0] }, count: rows.count)
        codec.encode(rows, list: list, hashes: hashes, to: &open)
        if use == .state { count(open.entries[start...], times: 1) }
    }

    /// Adds all rows of an operator's state table.
    func add(all table: StateTable) { table.forEachList { add($1, list: $0) } }

    /// Retracts rows that were read from the store.
    func remove(_ rows: ColdBatch) {
        count(rows.entries[...], times: -1)
        for var entry in rows.entries {
            entry.weight = -entry.weight
            open.append(entry)
        }
        withExtendedLifetime(rows) {}
    }

    /// Replaces the `old` rows of some keys with the rows in `table`. The old rows must come from the newest version.
    func replace(_ old: ColdBatch, by table: StateTable?) {
        let start: Int = open.entries.count
        table?.forEachList { encode($1, $0, nil) }
        count(old.entries[...], times: -1)
        for place in start..<open.entries.count { open.entries[place].resets = true }
        let gone: [UInt64] =
            old.entries.isEmpty ? [] : old.keys.without(open.entries[start...].map { $0.hash }.sorted())
        for hash in gone { open.append(ColdEntry(hash: hash, resets: true)) }
        sealIfFull()
    }

    private func count(_ entries: ArraySlice<ColdEntry>, times: Int64) {
        let shift: UInt64 = VNode.shift
        counts.withUnsafeMutableBufferPointer { counts in
            for entry in entries { counts[VNode.of(hash: entry.hash, shift: shift)] &+= entry.weight &* times }
        }
    }

    /// Takes over the runs of a version, or of some of its vnodes, as this store's oldest runs. The store must not have
    /// called ``replace(_:by:)`` for any of their keys, because that *resets* a key: it hides all older rows of the
    /// key.
    func attach(_ version: ColdVersion, vnodes: [Bool]? = nil) {
        codec.join(version.codec)
        for vnode in counts.indices where vnodes?[vnode] != false { counts[vnode] += version.counts[vnode] }
        let parts: [ColdPart] = version.parts.map { part in
            guard let vnodes else { return part }
            return ColdPart(run: part.run, vnodes: vnodes.indices.map { vnodes[$0] && part.vnodes?[$0] != false })
        }
        files.add(older: parts.filter { $0.vnodes?.contains(true) != false })
    }

    func sealIfFull() { if open.byteCount > disk.bufferBytes / 3 { seal() } }

    private func seal() {
        guard !open.entries.isEmpty else { return }
        var batch: ColdBatch = exchange(&open, with: ColdBatch())
        batch.sort(addsUp: use != .orderedQueue)
        do throws(StateError) {
            let writer: ColdRunWriter = writer(to: nil, keys: batch.entries.count, bytes: batch.byteCount)
            for entry in batch.entries { try writer.add(entry) }
            withExtendedLifetime(batch) {}
            if let run: ColdRun = try writer.finish() { young.append(ColdPart(run: run)) }
            if young.byteCount > disk.bufferBytes { flush() }
            let last: [ColdPart] = young.suffix(use == .state ? ColdFiles.alike(young[...]) : 0)
            // Larger runs are not merged in memory, because they go to disk soon.
            if last.count > 1, last.byteCount < disk.bufferBytes / 2 || young.count > 16 {
                young.replaceSubrange((young.count - last.count)..., with: try merge(last, to: nil))
            }
        } catch { preconditionFailure("a run in memory cannot be made: \(error)") }
        shrink()
    }

    /// Rewrites the files to free space once most rows were deleted. The rewrite needs free space in the file system,
    /// but may exceed the budget of `--state-disk`, because a full budget could otherwise never be freed.
    private func shrink() {
        guard use == .state, case let old = files.parts, old.byteCount > disk.bufferBytes,
            case let rows = rowCount, rows >= 0, old.keyCount > 3 * rows, !files.isCompacting
        else { return }
        do throws(StateError) { try disk.checkSpace(for: old.byteCount / 3) } catch { return }
        files.add(newer: exchange(&young, with: []))
        _ = files.rewrite()
    }

    private func writer(to descriptor: Int32?, keys: Int, bytes: Int) -> ColdRunWriter {
        ColdRunWriter(on: disk, descriptor: descriptor, keys: use == .state ? keys : nil, bytes: bytes)
    }

    private func merge(_ parts: [ColdPart], to descriptor: Int32?) throws(StateError) -> [ColdPart] {
        let writer: ColdRunWriter = writer(to: descriptor, keys: parts.keyCount, bytes: parts.byteCount)
        return try parts.merged(into: writer, addsUp: use != .orderedQueue, areAll: false, on: disk)
    }

    /// Writes the runs in memory to a file. If the disk has no room, the runs stay, and count against the views'
    /// memory.
    private func flush() {
        guard !young.isEmpty else { return }
        do throws(StateError) {
            // `checkSpace` checks only the file system's free space. `checkRoom` also checks the budget.
            if isOfTable { try disk.checkSpace(for: young.byteCount) } else { try disk.checkRoom(for: young.byteCount) }
            files.add(newer: try merge(young, to: try disk.makeFile()))
            young = []
            disk.noteWrite()
        } catch { disk.note(problem: error.message) }
        if use == .state || use == .queue && files.parts.count > 64 { files.compact() }
    }

    /// Returns the version for a snapshot. With `rewrites`, that version will share no file with the present version.
    func save(rewrites: Bool) -> ColdVersion {
        seal()
        shrink()
        for copy in copies where rewrites { _ = copy.save(rewrites: true) }
        if rewrites { files.add(newer: exchange(&young, with: [])) } else { flush() }
        var saved: ColdVersion = version
        if rewrites { saved.rewriting = files.rewrite() } else { files.compact() }
        return saved
    }
}

internal import Synchronization

/// An immutable view of the rows that a ``ColdStore``, the on-disk store for large state, had at one point in time.
/// Queries read such a version while the store goes on changing, and snapshots refer to its files.
///
/// This file has the look-ups and scans of a version, and its description in a snapshot. A version consists of *runs*,
/// which are immutable files sorted by key hash. A *vnode* is a fixed range of these hashes.
package struct ColdVersion: Sendable {
    var parts: [ColdPart]
    var codec: ColdCodec
    /// For each vnode of the keys' hashes, the sum of the rows' weights.
    var counts: [Int64]
    var addsUp: Bool = true
    /// A rewrite that is under way. Its result replaces `parts`.
    var rewriting: ColdFiles.Compaction?

    /// The approximate limit of a batch's size.
    static var batchBytes: Int { 4 << 20 }

    /// Reads the rows of these keys, whose hashes must be ascending.
    func read(_ keys: [UInt64], on disk: ColdDisk) -> ColdBatch {
        var reads: Int = 0
        defer { if reads > 0 { disk.count { $0.reads += reads } } }
        let avoidsCache: Bool = keys.count >= DirectReader.readsMin && disk.exceedsCache
        do throws(StateError) { return try parts.read(keys, avoidsCache: avoidsCache, reads: &reads) } catch {
            disk.fail(error)
        }
    }

    /// Returns the hashes among `keys` whose keys have many rows.
    func large(among keys: [UInt64]) -> [UInt64] {
        let sets: [Set<UInt64>] = parts.map { $0.run.largeKeys }.filter { !$0.isEmpty }
        return sets.isEmpty ? [] : keys.filter { key in sets.contains { $0.contains(key) } }
    }

    /// Passes the rows of a range of keys to `body` in batches. `body` returns the size of the next batch, or 0 to
    /// stop.
    ///
    /// A batch ends between two keys. With `cutsKeys`, it also ends within a key once it has reached twice its size.
    func scan(
        _ range: ClosedRange<UInt64> = 0 ... .max, rows: Int = Delta.rowsMax, cutsKeys: Bool = true,
        _ body: (ColdBatch) -> Int
    ) throws(StateError) {
        var (batch, rows): (ColdBatch, Int) = (ColdBatch(), rows)
        try parts.merge(range, addsUp: addsUp) { entry in
            guard entry.length > 0 else { return true }
            if batch.entries.count >= rows || batch.byteCount >= Self.batchBytes {
                let isFull: Bool = batch.entries.count >= 2 * rows || batch.byteCount >= 2 * Self.batchBytes
                if entry.hash != batch.entries.last?.hash || cutsKeys && isFull {
                    rows = body(exchange(&batch, with: ColdBatch()))
                }
            }
            var entry: ColdEntry = entry
            entry.resets = false
            batch.append(entry)
            return rows > 0
        }
        if rows > 0, !batch.entries.isEmpty { _ = body(batch) }
    }

    /// Passes on the rows of the whole range, in batches.
    func forEachBatch(
        _ range: ClosedRange<UInt64> = 0 ... .max, cutsKeys: Bool = true, on disk: ColdDisk, _ body: (ColdBatch) -> Void
    ) {
        do throws(StateError) {
            try scan(range, rows: disk.batchRows, cutsKeys: cutsKeys) { batch in
                body(batch)
                return disk.batchRows
            }
        } catch { disk.fail(error) }
    }

    func forEachList(on disk: ColdDisk, _ body: (_ list: Int, Delta) -> Void) {
        withoutActuallyEscaping(body) { body in forEachBatch(on: disk) { codec.decode($0, body) } }
    }

    // MARK: Snapshots

    /// The version once all its files are written. nil until then.
    package func written() throws(StateError) -> ColdVersion? {
        guard let rewriting else { return self }
        guard let made: [ColdPart] = try rewriting.outcome.withLock({ $0 })?.get() else { return nil }
        return ColdVersion(parts: made, codec: codec, counts: counts)
    }

    package var runs: [ColdRun] { parts.map(\.run) }

    /// Describes the version as lists of rows, for a snapshot's file. List 0 has the runs' names, and for each run a
    /// text with a 1 for each vnode that counts; an empty text stands for all vnodes. List 1 has the counts. List 2 +
    /// *n* has the columns of list *n*. The lists from 130 on have ``ColdCodec/earlier``.
    package var lists: [Int: Delta] {
        let (names, vnodes): (ColumnBuilder, ColumnBuilder) = (ColumnBuilder(type: .text), ColumnBuilder(type: .text))
        for part in parts {
            names.append(part.run.name ?? "")
            vnodes.append(String((part.vnodes ?? []).map { $0 ? "1" : "0" }))
        }
        var lists: [Int: Delta] = [
            0: Delta(columns: [names.finish(), vnodes.finish()], count: parts.count),
            1: Delta(columns: [Column.bigints(counts)], count: counts.count),
        ]
        for (list, types) in codec.shapes {
            lists[list + 2] = Delta(columns: types.map { ColumnBuilder(type: $0).finish() }, count: 0)
        }
        for (list, origins) in codec.earlier.enumerated() { lists[Self.firstOrigins + list] = origins.row }
        return lists
    }

    private static let firstOrigins: Int = 2 + ColdCodec.listsMax
}

extension ColdVersion {
    /// Rebuilds a version from its ``lists`` in a snapshot. Returns nil if the lists do not describe a version.
    package init?<Failure>(lists: [Int: Delta], open: (_ name: String) throws(Failure) -> ColdRun) throws(Failure) {
        guard let files: Delta = lists[0], files.columns.count == 2, let sums: Column = lists[1]?.columns.first,
            sums.type == .bigint, sums.count == VNode.count
        else { return nil }
        self.init(parts: [], codec: ColdCodec(), counts: sums.withValues(as: Int64.self) { Array($0) })
        for (list, rows) in lists where (2..<Self.firstOrigins).contains(list) {
            codec.shapes[list - 2] = rows.columns.map(\.type)
        }
        while let row: Delta = lists[Self.firstOrigins + codec.earlier.count] {
            guard let origins = ColumnOrigins(row: row), codec.shapes[codec.earlier.count].map(origins.fits) == true
            else { return nil }
            codec.earlier.append(origins)
        }
        for row in 0..<files.count {
            guard case .text(let name) = files.columns[0].datum(at: row),
                case .text(let vnodes) = files.columns[1].datum(at: row), [0, VNode.count].contains(vnodes.count)
            else { return nil }
            parts.append(ColdPart(run: try open(name), vnodes: vnodes.isEmpty ? nil : vnodes.map { $0 == "1" }))
        }
    }
}

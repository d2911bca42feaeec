package import Dataflow

/// Measures shards for status reports and memory limits: how many rows they hold, and how much memory and disk these
/// take.
///
/// A shard is one worker's store of rows. It holds one of these: the rows of a view or of a table with a key, the
/// records that a table has refused (*dead letters*), the rows on which a view's query has failed (*row errors*), or
/// the changes that a sink has not written yet.
extension ViewShard {
    package struct Size: Hashable, Sendable, Codable {
        package var rows: Int
        package var bytes: Int
        /// The bytes on disk. nil unless a view's rows have been spilled.
        package var diskBytes: Int?
        /// How many rows wait for the answer of a model or a service that the view calls (a recorded function). nil for
        /// none.
        package var waiting: Int?
        /// How many of the shards have a copy on another node. nil for none.
        package var copies: Int?

        package init(rows: Int = 0, bytes: Int = 0, diskBytes: Int? = nil) {
            self.diskBytes = diskBytes
            self.rows = rows
            self.bytes = bytes
        }

        package static func += (first: inout Size, second: Size) {
            first.rows += second.rows
            first.bytes += second.bytes
            if let more: Int = second.waiting { first.waiting = (first.waiting ?? 0) + more }
            if let more: Int = second.copies { first.copies = (first.copies ?? 0) + more }
            if let more: Int = second.diskBytes { first.diskBytes = (first.diskBytes ?? 0) + more }
        }
    }

    /// The shard's rows and memory. A shard that shows the rows of another version of its view (`lender`) has no bytes
    /// of its own. For a keyed table (`upserted`), the bytes leave out the memory of the rows themselves, which is
    /// counted with the table's operator. An old version whose successor has taken its store (`left`) counts only the
    /// rows that differ.
    package var size: Size {
        if let lender { return Size(rows: lender.assumeIsolated { $0.size.rows }) }
        if let upserted { return Size(rows: upserted.rowCount, bytes: upserted.byteCount) }
        if let left { return Size(rows: left.slice.rowCount, bytes: left.slice.byteCount) }
        return Size(
            rows: table.rowCount, bytes: table.byteCount + (given?.rows.byteCount ?? 0), diskBytes: table.diskBytes)
    }

    /// The size of a view's shard, with duplicate rows counted once.
    package var distinctSize: (rows: Int, bytes: Int) {
        lender?.assumeIsolated { $0.distinctSize } ?? (table.distinctCount, table.byteCount)
    }

    /// The size of a shard of dead letters, or of a sink's unwritten changes. Additions and removals both count as
    /// rows.
    private var backlogSize: Size {
        var size: Size = Size()
        forEachFormer { size += $0.backlogSize }
        return [table, taken?.table].reduce(into: size) {
            $0 += Size(rows: $1?.distinctCount ?? 0, bytes: $1?.usedByteCount ?? 0)
        }
    }

    /// Counts the rows of a shard of row errors by their kind.
    var errorCounts: RowErrorCounts {
        if let lender { return lender.assumeIsolated { $0.errorCounts } }
        if let countedErrors { return countedErrors }
        var counts = RowErrorCounts()
        table.forEachPart(asOf: .max) { counts.add($0) }
        countedErrors = counts
        return counts
    }

    /// The size of a shard of row errors. Its `rows` leave out those that wait for a recorded function's answer.
    var sizeOfErrors: Size {
        if let lender { return lender.assumeIsolated { $0.sizeOfErrors } }
        var size: Size = backlogSize
        guard size.rows > 0 else { return size }
        let waiting: Int = errorCounts.waiting
        if waiting != 0 { (size.rows, size.waiting) = (table.rowCount - waiting, waiting) }
        return size
    }

    /// The sizes of other shards of the same worker, so that the status of thousands of views takes one actor call.
    package func sizes(of shards: [RelationID: ViewShard]) -> [RelationID: Size] {
        shards.mapValues { shard in
            shard.assumeIsolated { shard in
                var size: Size = shard.size
                if shard.hasCopy { size.copies = 1 }
                return size
            }
        }
    }

    /// The sizes of the same worker's dead letters and unwritten changes, added up by relation.
    package func backlogs(of set: ShardSet) -> [RelationID: Size] {
        var sizes: [RelationID: Size] = [:]
        for (id, shard) in set.errors {
            let size: Size = shard.assumeIsolated { $0.sizeOfErrors }
            if size.rows > 0 || size.waiting != nil { sizes[id] = size }
        }
        for (id, shard) in [set.deadLetters, set.sinks].joined() {
            let size: Size = shard.assumeIsolated { $0.backlogSize }
            if size.rows > 0 { sizes[id, default: Size()] += size }
        }
        return sizes
    }

    /// The bytes that the rows occupy, without spare capacity.
    var usedBytes: Int { table.usedByteCount }
}

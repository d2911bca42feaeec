/// Checks an embedded log for damage, for `dataprism verify --log`, and holds the result. Every batch is read and
/// compared with its checksum.
package struct LogVerification: Sendable {
    package struct Damage: Sendable, Equatable {
        /// The damaged partition, or nil if the damage is not in a partition's records.
        package var partition: TopicPartition?
        package var message: String
    }

    package private(set) var partitions = 0
    package private(set) var batches = 0
    package private(set) var records: Int64 = 0
    package private(set) var bytes = 0
    /// How much of its file the log uses. The rest is free for new records.
    package private(set) var usedBytes: Int64 = 0
    package private(set) var damages: [Damage] = []

    /// The tables that SQLite's own integrity check examines, because a running node reads only a little of them.
    private static let tables = ["topics", "partitions", "writers", "answers"]

    /// Reads the log in `directory`, even while other processes use it.
    ///
    /// - Throws: ``LogError`` if the log cannot be opened. Problems inside it are in ``damages``.
    package init(directory: String) throws(LogError) {
        let scan = try LogScan(directory: directory)
        defer { scan.connection.close() }
        try scan.connection.run(
            """
            SELECT (page_count - freelist_count) * page_size
            FROM pragma_page_count, pragma_freelist_count, pragma_page_size
            """
        ) { row throws(LogError) in usedBytes = row.integer(0) }
        do throws(LogError) {
            try scan.checkEnd()
        } catch {
            damages.append(Damage(message: error.message))
        }
        for table in Self.tables { check(table, scan) }
        let found: [LogScan.Partition]
        do throws(LogError) {
            found = try scan.connection.reading { () throws(LogError) in try scan.partitions() }
        } catch {
            damages.append(Damage(message: error.message))
            return
        }
        for partition in found {
            partitions += 1
            do throws(LogError) {
                try check(partition, scan)
            } catch {
                guard error.code == .corrupt || error.code == .storage else { throw error }
                damages.append(Damage(partition: partition.name, message: error.message))
            }
        }
    }

    private mutating func check(_ table: String, _ scan: LogScan) {
        do throws(LogError) {
            var found: [Damage] = []
            try scan.connection.run("PRAGMA integrity_check('\(table)')") { row throws(LogError) in
                let text = row.text(0)
                if text != "ok" { found.append(Damage(message: "table \(table): \(text)")) }
            }
            damages += found
        } catch {
            damages.append(Damage(message: "table \(table): \(error.message)"))
        }
    }

    private mutating func check(_ partition: LogScan.Partition, _ scan: LogScan) throws(LogError) {
        var next = partition.earliest
        var hasMore = true
        while hasMore {
            hasMore = try scan.connection.reading { () throws(LogError) in
                // Records that were deleted meanwhile are not missing.
                next = max(next, try scan.earliest(partition))
                return try scan.step(partition, from: next) { batch throws(LogError) in
                    if batch.place.firstOffset != next { miss(partition, next, batch.place.firstOffset) }
                    if !batch.isIntact {
                        damages.append(
                            Damage(
                                partition: partition.name,
                                message:
                                    "offsets \(batch.place.firstOffset) to \(batch.end - 1) are damaged"))
                    }
                    batches += 1
                    records += batch.place.count
                    bytes += batch.content.count
                    next = batch.end
                }
            }
        }
        if next < partition.end { miss(partition, next, partition.end) }
    }

    private mutating func miss(_ partition: LogScan.Partition, _ from: Int64, _ to: Int64) {
        damages.append(Damage(partition: partition.name, message: "offsets \(from) to \(to - 1) are missing"))
    }
}

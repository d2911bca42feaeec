/// If the embedded log (the SQLite database that stores all records) is damaged, an operator can give up the lost
/// records with `dataprism log accept-loss`. This type does that repair: it finds the damaged and missing batches, and
/// makes the log readable from beginning to end again.
///
/// Empty records replace those that cannot be read, so that all others keep their offsets. Tables show the empty
/// records as dead letters, that is, as rejected records. Dataprism's internal records cannot be left out. If they are
/// damaged, only a backup helps.
struct Salvage {
    let scan: LogScan
    let connection: SQLiteConnection
    /// Runs one transaction.
    let transaction: (() throws(LogError) -> Void) throws(LogError) -> Void

    /// The most records that may be lost in one gap. If there are more, the partition's own row is damaged.
    private static let lostMax: Int64 = 100_000_000
    private static let batchMax: Int64 = 100_000

    private struct Gap {
        var offsets: Range<Int64>
        var appendTime: Int64
    }

    /// The damage of one partition.
    private struct Damage {
        var partition: LogScan.Partition
        var gaps: [Gap] = []
        /// The first offsets of damaged batches.
        var broken: [Int64] = []
    }

    /// Repairs the log and returns what is lost. Empty if all records can be read.
    ///
    /// - Throws: `corrupt` if the log cannot be made readable.
    func run() throws(LogError) -> [String] {
        defer { scan.connection.close() }
        do throws(LogError) {
            if try damages().isEmpty, try isSound() { return [] }
        } catch  where error.code == .corrupt {
            // The index may be damaged, while the table still has the rows. So the index is rebuilt below.
        }
        do throws(LogError) {
            try transaction { () throws(LogError) in try connection.run("REINDEX batches") }
            let found = try damages()
            for damage in found { try repair(damage) }
            // Pages whose free space is damaged are written again.
            if try !isSound() { try connection.run("VACUUM") }
            guard try damages().isEmpty, try isSound() else {
                throw LogError(.corrupt, "\(connection.path) is still damaged")
            }
            return found.flatMap { damage in
                damage.gaps.map {
                    "\(damage.partition.name): offsets \($0.offsets.lowerBound) to \($0.offsets.upperBound - 1)"
                }
            }
        } catch  where error.code == .corrupt || error.code == .storage {
            throw LogError(
                .corrupt,
                "\(error.message). Restore a backup. If there is none and the log is still readable, make a new log with `dataprism backup create` and `dataprism backup restore`"
            )
        }
    }

    /// Whether the batches' tree is sound in ways that reading does not show.
    private func isSound() throws(LogError) -> Bool {
        var isSound = true
        try connection.run("PRAGMA integrity_check('batches')") { row throws(LogError) in
            isSound = isSound && row.text(0) == "ok"
        }
        return isSound
    }

    private func damages() throws(LogError) -> [Damage] {
        var damages: [Damage] = []
        for partition in try scan.connection.reading({ () throws(LogError) in try scan.partitions() }) {
            let damage = try damage(in: partition)
            if !damage.gaps.isEmpty || !damage.broken.isEmpty { damages.append(damage) }
        }
        return damages
    }

    private func damage(in partition: LogScan.Partition) throws(LogError) -> Damage {
        var damage = Damage(partition: partition)
        // Where the next complete batch should begin, and where the next row may begin.
        var (next, row, time) = (partition.earliest, partition.earliest, Int64(0))
        while try scan.connection.reading({ () throws(LogError) in
            try scan.step(partition, from: row) { batch throws(LogError) in
                let first = batch.place.firstOffset
                row = first + 1
                guard batch.isIntact, first >= next else { return damage.broken.append(first) }
                if first > next { damage.gaps.append(Gap(offsets: next..<first, appendTime: time)) }
                (next, time) = (batch.end, batch.place.appendTime)
            }
        }) {}
        if next < partition.end { damage.gaps.append(Gap(offsets: next..<partition.end, appendTime: time)) }
        return damage
    }

    private func repair(_ damage: Damage) throws(LogError) {
        let partition = damage.partition
        guard !partition.name.topic.hasPrefix(LogCopy.ownPrefix),
            damage.gaps.allSatisfy({ $0.offsets.count <= Self.lostMax })
        else { throw LogError(.corrupt, "\(partition.name) is damaged, and Dataprism cannot work without it") }
        try transaction { () throws(LogError) in
            for first in damage.broken {
                try connection.run(
                    "DELETE FROM batches WHERE topic = ? AND partition = ? AND first = ?",
                    [.integer(partition.topic), .integer(Int64(partition.name.partition)), .integer(first)])
            }
            for gap in damage.gaps { try fill(gap, partition) }
        }
    }

    private func fill(_ gap: Gap, _ partition: LogScan.Partition) throws(LogError) {
        var first = gap.offsets.lowerBound
        while first < gap.offsets.upperBound {
            let count = min(Self.batchMax, gap.offsets.upperBound - first)
            let lengths = [RecordSet.Lengths](repeating: .init(key: -1, value: -1), count: Int(count))
            let place = BatchCodec.Location(
                topic: partition.topic, partition: Int64(partition.name.partition), firstOffset: first, count: count,
                appendTime: gap.appendTime)
            var content = BatchCodec.encode(RecordSet(bytes: [], lengths: lengths))
            BatchCodec.seal(&content, place)
            try Schema.insert(place, content, connection)
            first += count
        }
    }
}

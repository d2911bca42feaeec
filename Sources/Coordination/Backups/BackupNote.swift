internal import FoundationEssentials
package import Log

/// Backups are made by a separate command, so running nodes would know nothing of them and could not report them. The
/// command therefore writes this note to the log after each backup, and nodes read the notes with `backupNotes()`. The
/// last record of the topic `_dataprism.backups` has the newest notes, as JSON.
package struct BackupNote: Sendable, Codable {
    package var place: String
    package var number: Int
    /// When the backup was made, in microseconds since 1970.
    package var time: Int64
    package var epoch: Int64
    package var bytes: Int

    private static let partition = TopicPartition(SystemTopic.prefix + "backups", 0)
    private static let keptMax: Int = 100

    package init(place: String, number: Int, time: Int64, epoch: Int64, bytes: Int) {
        (self.place, self.number, self.time, self.epoch, self.bytes) = (place, number, time, epoch, bytes)
    }

    static func all(in log: any EventLog) async throws -> [BackupNote] {
        guard try await log.topics().contains(where: { $0.name == partition.topic }),
            let bytes: [UInt8] = try await log.last(1, of: partition).last?.records.records.last?.value
        else { return [] }
        return try JSONDecoder().decode([BackupNote].self, from: Data(bytes))
    }

    /// Adds this note to the log.
    ///
    /// - Parameter deleted: the numbers of the backups that have been deleted from the same place.
    package func write(to log: any EventLog, deleted: [Int]) async throws {
        let others: [BackupNote] = try await Self.all(in: log).filter {
            $0.place != place || $0.number < number && !deleted.contains($0.number)
        }
        var records: RecordSet = RecordSet()
        records.append(value: Array(try JSONEncoder().encode(others.suffix(Self.keptMax - 1) + [self] as [BackupNote])))
        try await log.createTopic(Self.partition.topic, TopicConfiguration(partitions: 1))
        _ = try await log.openAppender(Self.partition.topic).append(
            [PartitionAppend(partition: Self.partition, records: records, neededFrom: .max)], idempotency: nil)
    }
}

extension NodeRuntime {
    package func backupNotes() async throws(CoordinationError) -> [BackupNote] {
        do { return try await BackupNote.all(in: context.log) } catch {
            throw CoordinationError(.notReady, "the notes of backups cannot be read: \(error)")
        }
    }
}

import Threads
import Synchronization

/// Dataprism processes records in steps, called *epochs*. Before each epoch, one node must find out which partitions
/// have new records and where they now end. Asking every partition would be slow, so this file finds the ends from the
/// batches that were inserted since a *mark*, a bookmark that the previous call returned. The cost depends only on the
/// number of new batches. The file also carries out an ``AppendOffer``, an append that joins another commit and needs
/// those ends.
///
/// SQLite gives a new row an id above all that exist. So as long as a batch exists, all later batches have higher ids,
/// and a mark can be the id of the newest batch. A mark names several batches, because some of Dataprism's own records
/// are deleted by the next append.
extension EmbeddedLog {
    private static let newestBatches: String =
        "SELECT id, topic, partition, first FROM batches ORDER BY id DESC LIMIT 8"

    package func ends(since mark: AppendCursor) async throws(LogError) -> (
        ends: [TopicPartition: Int64]?, mark: AppendCursor
    ) {
        let signals = notifier.signalCount
        if mark.commit == opening.syncedCommit, mark.signals == signals { return ([:], mark) }
        return try await query { connection throws(LogError) in try Self.ends(since: mark, signals: signals, connection)
        }
    }

    /// A number that changes when a commit may have appended to the control log, the topic with the changes of the
    /// cluster's definitions.
    package var controlStamp: Int64 { opening.controlCommit }

    func offer(_ offer: AppendOffer, writer: String, epoch: Int64) {
        let accepted = Mutexed<AppendOffer.Accepted?>(nil)
        let job = Committer.Job(bytes: 0, isForUsers: false) {
            [notifier, now = options.now] connection throws(LogError) in
            var endOffsets = try Self.ends(since: offer.mark, signals: notifier.signalCount, connection)
            guard let append: PartitionAppend = endOffsets.ends.flatMap(offer.make) else { return }
            let blob = UnsealedBlob(BatchCodec.encode(append.records))
            let written = try AppendTransaction(connection: connection, now: now()).run(
                [(append, blob)], nil, writer, epoch)
            endOffsets.mark.commit? += 1
            accepted.with { $0 = .init(firstOffset: written.places[0].firstOffset, mark: endOffsets.mark) }
        } finish: { error in
            guard let error else { return offer.finish(.success(accepted.with { $0 })) }
            offer.finish(error.code == .indefinite ? .failure(error) : .success(nil))
        }
        committer.offered.with { $0 = (offer, job) }
    }

    private static func ends(since mark: AppendCursor, signals: Int, _ connection: SQLiteConnection) throws(LogError)
        -> (
            ends: [TopicPartition: Int64]?, mark: AppendCursor
        )
    {
        var next = AppendCursor()
        next.commit = try connection.number(CommitNumber.read)
        next.signals = signals
        try connection.run(newestBatches) { row throws(LogError) in
            next.batches.append([row.integer(0), row.integer(1), row.integer(2), row.integer(3)])
        }
        for batch in mark.batches {
            let found = try connection.number(
                "SELECT 1 FROM batches WHERE id = ? AND topic = ? AND partition = ? AND first = ?",
                batch.map { .integer($0) })
            if found == 1 { return (try ends(after: batch[0], connection), next) }
        }
        return (nil, next)
    }

    private static func ends(after id: Int64, _ connection: SQLiteConnection) throws(LogError) -> [TopicPartition:
        Int64]
    {
        var ends: [TopicPartition: Int64] = [:]
        try connection.run(
            """
            SELECT t.name, p.partition, p.next FROM batches b NOT INDEXED
            CROSS JOIN partitions p ON p.topic = b.topic AND p.partition = b.partition
            CROSS JOIN topics t ON t.id = b.topic WHERE b.id > ?
            """, [.integer(id)]
        ) { row throws(LogError) in ends[TopicPartition(row.text(0), Int(row.integer(1)))] = row.integer(2) }
        return ends
    }
}

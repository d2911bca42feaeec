internal import Actors
internal import Dataflow
internal import Log

/// A query can ask for the rows as they were at an earlier time or epoch (numbered step of the pipeline). To compute
/// these rows, ``PastReads`` must know how far each partition had been read then, which is called a frontier. This type
/// finds that position, by searching the log's records of past epochs and the append times of the tables' records.
struct Timeline: Sendable {
    let context: NodeContext
    let state: ControlState

    /// The log position of an epoch, and when it began.
    ///
    /// - Throws: `refused` if neither its record nor a snapshot of it is kept.
    func logPosition(of epoch: Epoch) async throws(CoordinationError) -> (logPosition: LogPosition, time: Int64) {
        let bounds: PartitionBounds = try await bounds()
        var (low, high): (Int64, Int64) = (bounds.earliest, bounds.end)
        var oldest: Epoch?
        while low < high {
            let middle: Int64 = low + (high - low) / 2
            guard let found: Found = try await record(from: middle) else {
                high = middle
                continue
            }
            if found.epoch == epoch {
                oldest = epoch + 1
                guard let record: EpochRecord = try await last(below: found.offset + 1), record.epoch == epoch else {
                    break
                }
                let frontier: Frontier = try await valid(record.frontier, of: record.controlVersion, at: found.time)
                return (LogPosition(epoch: epoch, frontier: frontier, clock: record.clock), found.time)
            }
            if found.epoch < epoch { low = middle + 1 } else { (high, oldest) = (middle, found.epoch) }
        }
        if let snapshot: SnapshotManifest = state.snapshots.first(where: { $0.epoch == epoch }),
            let stored: Frontier = Frontier(token: snapshot.frontier)
        {
            let frontier: Frontier = try await valid(stored, of: snapshot.controlVersion, at: snapshot.time)
            return (LogPosition(epoch: epoch, frontier: frontier, clock: snapshot.clock), snapshot.time)
        }
        throw CoordinationError(
            .refused,
            "epoch \(epoch) is no longer known: the log has those from \(oldest ?? epoch + 1) on; name a time, or the epoch of a snapshot"
        )
    }

    /// Translates a frontier of an earlier control version and time to today's topics. A topic that has got its first
    /// table since may be a new topic with an old name, so only the records that it had at that time count.
    private func valid(_ frontier: Frontier, of version: Int64, at time: Int64) async throws(CoordinationError)
        -> Frontier
    {
        var valid: Frontier = state.part(of: frontier, since: version)
        for (partition, offset) in frontier.moved(since: valid) {
            guard let topic: ControlState.Topic = state.topics[partition.topic], topic.plan.origin.isStored,
                partition.partition < topic.partitionCount
            else { continue }
            let end: Int64 = try await context.once { () async throws(LogError) in
                try await context.log.offset(partition, atOrAfter: time + 1)
            }
            valid[partition] = min(offset, end)
        }
        return valid
    }

    /// Returns the position that covers the records of the lineage's topics which were appended up to `time`.
    ///
    /// - Throws: `refused` if that position is no longer known.
    func logPosition(at time: Int64, of lineage: Lineage) async throws(CoordinationError) -> LogPosition {
        var frontier: Frontier = Frontier()
        for topic in lineage.topics {
            // Only the epochs' records say how far a file or an external topic had been read.
            let epoch: Frontier? = topic.plan.origin.outside == nil ? nil : try await epoch(at: time, for: topic)
            for partition in topic.partitions {
                if let epoch {
                    frontier[partition] = epoch[partition]
                } else if let computed = topic.plan.origin.computed {
                    guard time >= topic.createdTime, state.isRead(topic) else { continue }
                    frontier[partition] = computed.end(of: partition.partition, after: time - topic.createdTime)
                } else {
                    frontier[partition] = try await context.once { () async throws(LogError) in
                        try await context.log.offset(partition, atOrAfter: time + 1)
                    }
                }
            }
            // For any time among deleted records, the log returns its first offset, which would be wrong here.
            for table in topic.tables where !topic.trimmed.isEmpty {
                guard let relation: Relation = state.catalog[table.schema.id],
                    let since: Int64 = relation.lostRows?.time, time < since
                else { continue }
                throw CoordinationError(
                    .refused,
                    "the records of \"\(relation.name)\" up to \(TextFormat.string(.timestamptz(since))) were deleted; name a later time"
                )
            }
        }
        return LogPosition(epoch: .min, frontier: frontier, clock: time)
    }

    /// The frontier of the last epoch that began up to a time.
    private func epoch(at time: Int64, for topic: ControlState.Topic) async throws(CoordinationError) -> Frontier {
        guard time >= topic.createdTime else { return Frontier() }
        let end: Int64 = try await context.once { () async throws(LogError) in
            try await context.log.offset(SystemTopic.epochs, atOrAfter: time + 1)
        }
        if let record: EpochRecord = try await last(below: end) { return record.frontier }
        if try await bounds().earliest == 0 { return Frontier() }
        throw CoordinationError(
            .refused,
            "it is no longer known how far the external table \"\(topic.plan.name)\" had been read then; name a later time, or the epoch of a snapshot"
        )
    }

    private typealias Found = (epoch: Epoch, offset: Int64, time: Int64)

    /// The last epoch below an offset. nil if its records were deleted, which may happen at any time.
    private func last(below end: Int64) async throws(CoordinationError) -> EpochRecord? {
        while true {
            let earliest: Int64 = try await bounds().earliest
            do throws(CoordinationError) {
                return try await EpochLog.read(context, below: end).last
            } catch {
                guard try await bounds().earliest > earliest else { throw error }
            }
        }
    }

    private func bounds() async throws(CoordinationError) -> PartitionBounds {
        let all: [TopicPartition: PartitionBounds] = try await context.once { () async throws(LogError) in
            try await context.log.bounds([SystemTopic.epochs])
        }
        return all[SystemTopic.epochs] ?? PartitionBounds(earliest: 0, end: 0)
    }

    /// The first epoch from an offset on. nil if there is none, or if it was deleted just now.
    private func record(from offset: Int64) async throws(CoordinationError) -> Found? {
        let batches: [RecordBatch]
        do throws(LogError) {
            batches = try await context.log.read(SystemTopic.epochs, from: offset, bytesMax: 1)
        } catch {
            if error.code == .offsetOutOfRange { return nil }
            throw CoordinationError(error)
        }
        for batch in batches {
            for (index, stored) in batch.records.records.enumerated() where batch.firstOffset + Int64(index) >= offset {
                guard let epoch: Epoch = try EpochLog.epoch(of: stored.value ?? []) else { continue }
                return (epoch, batch.firstOffset + Int64(index), batch.appendTime)
            }
        }
        guard let end: Int64 = batches.last?.end, end > offset else { return nil }
        return try await record(from: end)
    }
}

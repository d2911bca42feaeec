package import Actors
package import Dataflow
package import Log
internal import Reading

// A user can demand that some records be erased for good, for example a person's data. Deleting the rows is not enough,
// because the data also lies in the log, the archive, the snapshots, the dead letters (rows that a sink's target
// refused) and the history of SQL definitions.
//
// This file has the node's steps for such an erasure, which the statement calls in order: check that the table allows
// it, scan the stored records, append tombstones (records that delete a key), overwrite the stored data, and replace
// the snapshots.

/// Each step can be repeated, so an erasure that was interrupted simply runs again.
extension NodeRuntime {
    /// Throws `refused` if the table's records cannot be erased now.
    ///
    /// - Parameter rebuilds: whether the table's readers must be built again without losing other rows.
    package func checkErasable(_ table: Relation, rebuilds: Bool) throws(CoordinationError) {
        let state: ControlState = control.state
        func refuse(_ reason: String) -> CoordinationError {
            CoordinationError(.refused, "nothing can be erased from \"\(table.name)\": \(reason)")
        }
        guard let topic: ControlState.Topic = table.schema.flatMap({ state.topics[$0.topic] }),
            topic.plan.origin.isStored
        else { throw refuse("its records are not in the log; remove them at their source, and replay its views") }
        let tables: [RelationID] = topic.tables.map(\.schema.id).filter { !state.catalog.standsBy($0) }
        if let other: RelationID = tables.first(where: { $0 != table.id }) {
            throw refuse("\"\(state.catalog.name(of: other))\" reads the same topic; drop that table first")
        }
        for id in state.catalog.ordered.map(\.id)
        where state.catalog[id]?.hasShards == true && !state.catalog.isInOpenRelease(id) {
            // A suspended relation's last state is in old snapshots, which the erasure has to delete.
            if let reason: String = state.suspension(of: id) { throw refuse(reason) }
        }
        let readers: [RelationID] = state.readers(ofTopic: topic.plan.name).filter { !state.catalog.standsBy($0) }
        if let id: RelationID = readers.first(where: { served.serving?.isActive($0) != true }) {
            throw refuse("\"\(state.catalog.name(of: id))\" is not up to date; wait until it is built")
        }
        if rebuilds, let id: RelationID = readers.first(where: state.readsCutTable) {
            throw refuse(
                "\"\(state.catalog.name(of: id))\" was made of records that were deleted, so it cannot be built again; ACCEPT LOSS (--accept-loss) builds it of the records that are left"
            )
        }
    }

    /// The frontier that covers all records that a table has now.
    package func end(of table: TableSchema) async throws(CoordinationError) -> Frontier {
        if let held: HeldInput = HeldInput.current, held.topics.contains(table.topic) {
            return held.limit.part(of: [table.topic])
        }
        return Frontier(try await context.bounds(control.state.topics[table.topic]?.partitions ?? []).mapValues(\.end))
    }

    /// Waits until an epoch covers all records that the table has now.
    package func catchUp(with table: TableSchema) async throws(CoordinationError) {
        guard await served.gate.wait(for: try await end(of: table), atMost: context.configuration.changeLimit) else {
            throw CoordinationError(
                .timeout, "the table's newest records were not read in time; run the statement again")
        }
    }

    /// The topics that have records, but no table: it was dropped, or its rows were copied to another topic.
    package func unreadTopicsWithRecords() async throws -> [String] {
        let unread: [TopicPartition] = try await (context.stored?.topics() ?? []).filter {
            control.state.topics[$0.name] == nil && !$0.name.contains("_dataprism")
        }.flatMap { topic in (0..<topic.configuration.partitions).map { TopicPartition(topic.name, $0) } }
        return Set(try await context.bounds(unread).filter { $0.value.earliest < $0.value.end }.map(\.key.topic))
            .sorted()
    }

    /// Calls `body` with all records that the log has of a table.
    package nonisolated func forEachBatch(of table: TableSchema, _ body: (RecordBatch, _ partition: Int) throws -> Void)
        async throws
    {
        let held: HeldRecords = try await replays.records(of: table.id)
        do {
            for (partition, bounds) in try await context.bounds(held.topic.partitions) {
                try await forEachBatch(of: partition, in: bounds.earliest..<bounds.end) {
                    try body($0, partition.partition)
                }
            }
        } catch {
            await held.release()
            throw error
        }
        await held.release()
    }

    /// Calls `body` with all records of a topic, unless a table reads the topic.
    package nonisolated func forEachBatch(
        ofUnread name: String, _ body: (RecordBatch, _ partition: Int) throws -> Void
    ) async throws {
        guard await tables(of: name).isEmpty,
            let count: Int = try await context.log.topics().first(where: { $0.name == name })?.configuration.partitions
        else { return }
        for (partition, bounds) in try await context.bounds((0..<count).map { TopicPartition(name, $0) }) {
            try await forEachBatch(of: partition, in: bounds.earliest..<bounds.end) {
                try body($0, partition.partition)
            }
        }
    }

    /// Calls `body` with each stored batch that contains some of these records.
    package nonisolated func forEachBatch(
        of topic: String, at records: OffsetSet, _ body: (RecordBatch, _ partition: Int) async throws -> Void
    ) async throws {
        for (number, ranges) in records.ranges {
            let partition: TopicPartition = TopicPartition(topic, number)
            var done: Int64 = try await context.bounds([partition])[partition]?.earliest ?? 0
            for range in ranges where range.upperBound > done {
                try await forEachBatch(of: partition, in: max(done, range.lowerBound)..<range.upperBound) { batch in
                    done = batch.end
                    try await body(batch, number)
                }
            }
        }
    }

    private nonisolated func forEachBatch(
        of partition: TopicPartition, in offsets: Range<Int64>, _ body: (RecordBatch) async throws -> Void
    ) async throws {
        var next: Int64 = offsets.lowerBound
        while next < offsets.upperBound {
            try Task.checkCancellation()
            let batches: [RecordBatch] = try await context.once { [next] () async throws(LogError) in
                try await context.log.read(partition, from: next, bytesMax: offsets.count > 4096 ? 1 << 20 : 1)
            }
            for batch in batches where batch.records.count > 0 { try await body(batch) }
            next = batches.last?.end ?? offsets.upperBound
        }
    }

    /// Appends tombstones to the partitions of their rows, even if a connector writes the topic. Returns their offsets.
    package func append(tombstones: [Int: RecordSet], named name: String, to topic: String) async throws -> OffsetSet {
        let all: [PartitionAppend] = tombstones.sorted { $0.key < $1.key }.map {
            PartitionAppend(partition: TopicPartition(topic, $0.key), records: $0.value)
        }
        guard !all.isEmpty else { return OffsetSet() }
        let stored: Idempotency = Idempotency(topic: topic, key: name, bodyHash: 0) { result in
            let runs: [String] = result.offsets(of: all).ranges.flatMap { partition, ranges in
                ranges.map { "\(partition) \($0.lowerBound) \($0.upperBound)" }
            }
            return Array(runs.joined(separator: ",").utf8)
        }
        return try await appends.append(all, idempotency: stored).offsets(of: all)
    }

    /// Returns the offsets of the tombstones that were appended under this name, or nil if there were none.
    package func tombstones(named name: String, in topic: String) async throws -> OffsetSet? {
        guard let stored: IdempotentAnswer = try await context.log.storedAnswer(topic: topic, key: name) else {
            return nil
        }
        var ranges: [Int: [Range<Int64>]] = [:]
        for run in String(decoding: stored.answer, as: UTF8.self).split(separator: ",") {
            let numbers: [Int64] = run.split(separator: " ").compactMap { Int64($0) }
            guard numbers.count == 3, numbers[1] < numbers[2] else { continue }
            ranges[Int(numbers[0]), default: []].append(numbers[1]..<numbers[2])
        }
        return OffsetSet(ranges)
    }

    /// Erases the text of each dead letter of a sink for which `isErased` returns true. The error codes stay. Returns
    /// false if the log cannot overwrite records.
    package nonisolated func eraseDeadLetters(of sink: SinkDefinition, where isErased: (String) -> Bool) async throws
        -> Bool
    {
        guard let log = context.stored as? EmbeddedLog else { return false }
        let partition: TopicPartition = TopicPartition(SinkLog.topics(of: sink, in: log).deadLetters, 0)
        guard try await log.topics().contains(where: { $0.name == partition.topic }),
            let bounds: PartitionBounds = try await context.bounds([partition])[partition]
        else { return true }
        try await forEachBatch(of: partition, in: bounds.earliest..<bounds.end) { batch in
            var new: RecordBatch = batch
            new.records = RecordSet()
            for (key, value) in batch.records.records {
                new.records.append(key: key, value: try SinkLog.erasing(key, value, where: isErased))
            }
            guard new != batch else { return }
            try await context.retrying { [new] () async throws(LogError) in try await log.overwrite(new, of: partition)
            }
        }
        return true
    }

    /// Calls `edit` with each record of the history of definitions, including those of failed changes. Edited records
    /// are overwritten, if the log can do that.
    package nonisolated func editHistory(_ edit: (inout HistoryRecord) -> Void) async throws {
        let partition: TopicPartition = SystemTopic.history
        guard try await context.log.topics().contains(where: { $0.name == partition.topic }),
            let bounds: PartitionBounds = try await context.bounds([partition])[partition]
        else { return }
        try await forEachBatch(of: partition, in: bounds.earliest..<bounds.end) { batch in
            var new: RecordBatch = batch
            new.records = RecordSet()
            for (key, value) in batch.records.records {
                let stored: HistoryRecord = try ControlCodec.decodeValue(value ?? [])
                var record: HistoryRecord = stored
                edit(&record)
                new.records.append(key: key, value: record == stored ? value : try ControlCodec.encodeValue(record))
            }
            guard new != batch, let log = context.stored as? EmbeddedLog else { return }
            try await context.retrying { [new] () async throws(LogError) in try await log.overwrite(new, of: partition)
            }
        }
    }

    /// Waits until the changes that were decided have taken effect, by making a snapshot. Without a snapshot store,
    /// this returns at once.
    package func settleChanges() async throws(CoordinationError) {
        if snapshots.store != nil { _ = try await makeSnapshot() }
    }

    /// On the driver: the epoch up to which each sink has written all changes.
    package func writtenEpochs() async -> [String: Epoch] { await sinks.writtenEpochs() }

    /// Makes a whole snapshot, and deletes all snapshots with older state. Returns whether their files are gone.
    package func replaceSnapshots() async throws(CoordinationError) -> Bool {
        guard let store: SnapshotStore = snapshots.store else { return true }
        // Once this snapshot is made, a change that was just decided has taken effect.
        let last: Epoch = try await makeSnapshot()
        func isOld(_ snapshot: SnapshotManifest) -> Bool {
            snapshot.files.contains { $0 <= last } || snapshot.cold != nil && snapshot.coldSince ?? last <= last
        }
        repeat {
            try await changes.ask(.replaceSnapshot)
            _ = try await makeSnapshot()
            try await control.readOn()
        } while control.state.snapshots.allSatisfy(isOld)
        let files: [String] = control.state.snapshots.filter(isOld).flatMap(\.allFiles)
        while let old: SnapshotManifest = control.state.snapshots.first(where: isOld) {
            try await snapshots.delete(old.epoch)
        }
        // This snapshot gives a second copy of the state, and its writer deletes the old files that are left.
        _ = try await makeSnapshot()
        do throws(SnapshotError) {
            let held: Bool = await readers.allOrNone().contains { $0.isAll || !$0.files.isEmpty }
            return try await store.names().isDisjoint(with: files) && !held
        } catch {
            throw CoordinationError(.log, error.message)
        }
    }

    /// Whether the log can overwrite records.
    package var canOverwrite: Bool { context.stored is EmbeddedLog }

    /// Overwrites records in the archive, and in the log if the log supports that.
    package nonisolated func overwrite(_ erased: OffsetSet, of topic: String, readBy table: TableSchema?) async throws {
        try await overwriteInLog(erased, of: topic, readBy: table)
        try await retention.archiver.erase(erased, of: topic, emptiesLog: await erasesByArchiving(topic))
    }

    /// Whether records are erased by first moving the topic to its archive. Kafka can only delete a topic's first
    /// records, and with an archive that loses nothing.
    package func erasesByArchiving(_ topic: String) async -> Bool {
        guard !canOverwrite, control.state.archivingTable(of: topic)?.schema.isArchived == true else { return false }
        return await reasonToKeep(topic: topic) == nil
    }

    private nonisolated func overwriteInLog(_ erased: OffsetSet, of topic: String, readBy table: TableSchema?)
        async throws
    {
        guard let log = context.stored as? EmbeddedLog else { return }
        var left: [Int: [Range<Int64>]] = [:]
        for (partition, bounds) in try await log.bounds(erased.ranges.keys.map { TopicPartition(topic, $0) }) {
            left[partition.partition] = erased.ranges[partition.partition]?.filter { $0.upperBound > bounds.earliest }
        }
        try await forEachBatch(of: topic, at: OffsetSet(left)) { batch, number in
            let new: RecordBatch = batch.erasing(erased, in: number, readBy: table)
            guard new != batch else { return }
            try await context.retrying { [new] () async throws(LogError) in
                try await log.overwrite(new, of: TopicPartition(topic, number))
            }
        }
    }

    /// Removes what is left of overwritten records in the log's files.
    package nonisolated func scrubLog() async throws {
        guard let log = context.stored as? EmbeddedLog else { return }
        try await context.retrying { () async throws(LogError) in try await log.scrub() }
    }
}

extension RecordBatch {
    func erasing(_ erased: OffsetSet, in partition: Int, readBy table: TableSchema?) -> RecordBatch {
        guard erased.ranges[partition]?.overlapping(firstOffset..<end).isEmpty == false else { return self }
        let tables: [TableSchema] = table.map { [$0] } ?? []
        var blanked: RecordSet = RecordSet()
        for (index, (key, value)) in records.records.enumerated() {
            let isErased: Bool = erased.contains(firstOffset + Int64(index), in: partition)
            blanked.append(
                key: isErased ? ErasedRecord.key(replacing: key, value, appendTime: appendTime, tables: tables) : key,
                value: isErased ? nil : value)
        }
        var new: RecordBatch = self
        new.records = RecordSet(bytes: blanked.bytes, lengths: blanked.lengths, places: records.places)
        return new
    }
}

extension SnapshotHolds {
    /// Returns all holds. If the holds cannot be read, this assumes one hold on everything.
    fileprivate func allOrNone() async -> [SnapshotHold] {
        do throws(CoordinationError) { return try await all() } catch { return [SnapshotHold(reader: "", isAll: true)] }
    }
}

extension TableSchema {
    /// The topic from which the table's first rows were copied.
    package var formerTopic: String? { amendments?.first { $0.kind == .copy }?.topic }

    package var erased: OffsetSet { OffsetSet(joining: (amendments ?? []).filter { $0.kind == .erase }.map(\.void)) }
}

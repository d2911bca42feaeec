package import Actors
package import Dataflow
internal import Log
internal import Reading

// When bad records have arrived, or a view was computed wrongly, a user corrects the data with SQL statements. This
// file has the node's operations from which those statements are built:
//
// It starts, watches and discards partial replays, which compute only a slice of a view's rows again. It closes dead
// letters (refused records or failed rows), and lists a sink's dead letters and records what is to be done with them.
// It reads single records and appends their replacements. And it stores the records of such jobs in the catalog.

extension NodeRuntime {
    /// Builds a slice of some views again, and replaces that slice of their rows. Returns once queries see the result.
    ///
    /// If nodes join, leave or fail in the meantime, the replay continues from its checkpoint.
    package func replay(_ partialBackfill: PartialBackfill, after version: Int64) async throws(CoordinationError)
        -> PartialBackfillReport
    {
        while true {
            do throws(CoordinationError) { return try await changes.replay(partialBackfill, after: version) } catch {
                guard [.notReady, .superseded, .indefinite, .stopped].contains(error.code), served.phase != .stopped
                else { throw error }
            }
            try await context.pause(.milliseconds(200))
        }
    }

    /// On the driver's node: whether a partial replay is running, or may be waiting for the nodes.
    package var mayReplay: Bool {
        generation.progress.isReplayingSlice || !generation.progress.isCaughtUp || control.state.move != nil
    }

    /// Marks the record of a partial replay as discarded, unless the replay has ended. The driver then stops the
    /// replay.
    package nonisolated func discardReplay(_ number: Int, note: String?) async throws {
        try await store { releases in
            guard var record: ReplayRecord = releases.job(number)?.replay, record.state == .replaying else {
                return nil
            }
            record.state = .discarded
            record.head.note = note
            return .replay(record)
        }
    }

    /// How far the partial replay of a view is. nil if there is none.
    package func replayProgress(of view: RelationID) -> Progress? {
        served.buildProgress(PartialReplays.progressName(of: view))
    }

    /// Closes dead letters. Returns once they are no longer listed.
    ///
    /// - Throws: `conflict` if the table has changed, or has got another version.
    package func dismiss(_ amendment: Amendment, of table: Relation) async throws(CoordinationError) {
        while true {
            let state: ControlState = control.state
            guard state.catalog.entry(table.id)?.kind == table.kind,
                !state.catalog.releases.open.contains(where: { $0.ids.contains(table.id) })
            else {
                throw CoordinationError(.conflict, "\"\(table.name)\" was changed meanwhile; run the statement again")
            }
            do throws(CoordinationError) {
                try await change([.dismiss(table.id, amendment)], after: state.catalogVersion)
                return
            } catch {
                guard error.code == .conflict else { throw error }
                try await control.readOn()
            }
        }
    }

    /// Returns the dead letters of a sink, including the closed ones.
    package nonisolated func letters(of sink: SinkDefinition) async throws(CoordinationError) -> [SinkLetter] {
        try await context.once { () async throws(LogError) in
            try await SinkLog.letters(in: SinkLog.topics(of: sink, in: context.log).deadLetters, context.log).all
        }
    }

    /// Records what is to be done with these dead letters of a sink, by appending the order to the topic that has them.
    package func order(_ order: SinkLetter.Order, for letters: [SinkLetter], of sink: SinkDefinition)
        async throws(CoordinationError)
    {
        guard !letters.isEmpty else { return }
        let partition: TopicPartition = TopicPartition(SinkLog.topics(of: sink, in: context.log).deadLetters, 0)
        let records: RecordSet = SinkLetter.records(order, Int64.random(in: 0 ..< .max), for: letters.map(\.key))
        _ = try await appends.append([PartitionAppend(partition: partition, records: records)])
    }

    /// Whether snapshots are kept.
    package var keepsSnapshots: Bool { !control.state.snapshots.isEmpty }

    /// The topic that a table reads.
    package func topic(of table: TableSchema) -> ControlState.Topic? { control.state.topics[table.topic] }

    /// Calls `body` with the rows of the table's records at `offsets`, even if the table has refused or voided them.
    package nonisolated func forEachRow(
        of table: RelationID, at offsets: OffsetSet, _ body: (Delta) throws(QueryError) -> Void
    ) async throws(CoordinationError) {
        let held: HeldRecords = try await replays.records(of: table)
        var schema: TableSchema = held.table.schema
        schema.amendments = [Amendment(.retry, admitted: offsets)]
        var kept: [Int: [Range<Int64>]] = offsets.ranges
        for (partition, end) in held.topic.trimmed {
            kept[partition] = kept[partition]?.map { $0.clamped(to: end ..< .max) }
        }
        do throws(QueryError) {
            try await held.log(as: schema).forEachRow(at: OffsetSet(kept), body)
        } catch {
            await held.release()
            throw CoordinationError(error.code == .queryCanceled ? .timeout : .sourceFailed, error.message)
        }
        await held.release()
    }

    /// Appends rows as ``Replacement`` records, all or none. No table uses these records yet. Returns their offsets
    /// once an epoch covers them.
    ///
    /// - Parameter rows: the rows by partition, encoded as the log stores them.
    package func append(replacements rows: [Int: [[UInt8]]], to table: TableSchema) async throws(CoordinationError)
        -> OffsetSet
    {
        let all: [PartitionAppend] = rows.sorted { $0.key < $1.key }.map { partition, rows in
            var records: RecordSet = RecordSet()
            for row in rows { records.append(key: Replacement.key(of: row), value: nil) }
            return PartitionAppend(partition: TopicPartition(table.topic, partition), records: records)
        }
        guard !all.isEmpty else { return OffsetSet() }
        let result: AppendResult = try await appends.append(all)
        guard await served.gate.wait(for: result.frontier(of: all), atMost: context.configuration.changeLimit) else {
            throw CoordinationError(.timeout, "the new rows were not read in time; nothing has changed")
        }
        return result.offsets(of: all)
    }

    /// Stores the job record that `make` returns, if any. `make` is called again if another change comes first.
    @discardableResult
    package nonisolated func store(_ make: (Releases) throws -> JobRecord?) async throws -> JobRecord? {
        while true {
            let (catalog, version): (CatalogState, Int64) = await self.catalogState
            guard let record: JobRecord = try make(catalog.releases) else { return nil }
            do throws(CoordinationError) {
                try await change([.job(record)], after: version)
                try await readControlLog()
                return record
            } catch {
                guard error.code == .conflict else { throw error }
            }
            try await readControlLog()
        }
    }

    /// Waits until this node has read the changes that the driver has made.
    package func readControlLog() async throws(CoordinationError) { try await control.readOn() }
}

extension AppendResult {
    /// Returns the offsets of the appended records. All of `appends` must be for one topic.
    func offsets(of appends: [PartitionAppend]) -> OffsetSet {
        var ranges: [Int: [Range<Int64>]] = [:]
        for (place, append) in appends.enumerated() {
            let whole: OffsetRun = OffsetRun(offset: firstOffsets[place], count: Int64(append.count))
            let own: [OffsetRun] = runs.isEmpty || runs[place].isEmpty ? [whole] : runs[place]
            ranges[append.partition.partition, default: []] += own.map { $0.offset..<$0.end }
        }
        return OffsetSet(ranges)
    }
}

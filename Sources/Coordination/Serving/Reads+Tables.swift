internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Reading

// Lets queries scan tables without a primary key. The workers keep the rows only of tables with a key, so other tables
// are decoded from the log for each query. This file limits such a scan to the partitions and offsets that the query
// needs. It also makes sure that the scan leaves out the records that the table has refused as late.

extension Reads {
    /// Refuses to query a generated or external table that no view or sink has read yet, because the pipeline has not
    /// taken in any of its records.
    func checkIsRead(_ id: RelationID, _ frontier: Frontier) throws(CoordinationError) {
        guard let schema: TableSchema = control.state.catalog[id]?.schema,
            let topic: ControlState.Topic = control.state.topics[schema.topic], !control.state.isRead(topic),
            !topic.partitions.contains(where: { frontier[$0] > 0 })
        else { return }
        throw CoordinationError(
            .refused,
            "\"\(control.state.catalog.name(of: id))\" has no records until a view or sink reads it; create one first")
    }

    /// Prepares the scan of a table without a key. It leaves out the records that the fragment's conditions on
    /// `_partition`, `_offset` and `_append_time` exclude.
    func scan(of id: RelationID, _ fragment: QueryFragment, at serving: Serving) async throws(CoordinationError)
        -> TableScan
    {
        let held: HeldRecords = try await replays.records(of: id)
        var source: TableLog = held.log(as: held.table.schema)
        do throws(CoordinationError) {
            let access = RowAccess(fragment, key: [])
            source.parts = try await parts(of: held.table, in: held.topic, access, at: serving)
            if held.table.schema.isArchived, fragment.top == nil { await source.skip(outside: access.ranges) }
        } catch {
            await held.release()
            throw error
        }
        return TableScan(
            source, fragment, threadsMax: context.configuration.workers, memory: context.configuration.memory,
            onEnd: held.release)
    }

    private func parts(
        of table: ControlState.Topic.Table, in topic: ControlState.Topic, _ access: RowAccess, at serving: Serving
    ) async throws(CoordinationError) -> [TableLog.Part] {
        if case .nothing = access.path { return [] }
        let (width, starts): (Int, [Int: Int64]) = (table.schema.columns.count, topic.start(of: table))
        let (numbers, offsets, times): (Range<Int64>, Range<Int64>, Range<Int64>) = (
            Self.integers(access.ranges[width]), Self.integers(access.ranges[width + 1]),
            Self.integers(access.ranges[width + 2])
        )
        var wanted: [Int: Range<Int64>] = [:]
        let gone: [Int64]?
        do { gone = try await (topic.plan.origin.outside as? any ExpiringTopic)?.expiry().gone } catch {
            throw CoordinationError(.sourceFailed, error.message)
        }
        for partition in topic.partitions where numbers.contains(Int64(partition.partition)) {
            var (first, end): (Int64, Int64) = (
                max(starts[partition.partition] ?? 0, gone?[partition.partition] ?? 0, offsets.lowerBound),
                min(serving.frontier[partition], offsets.upperBound)
            )
            if topic.plan.origin.isStored, first < end {
                if times.lowerBound > 0 { first = max(first, try await offset(partition, times.lowerBound)) }
                if times.upperBound < .max { end = min(end, try await offset(partition, max(times.upperBound, 0))) }
            }
            if first < end { wanted[partition.partition] = first..<end }
        }
        // The offsets of late records are needed only if the scan begins in the middle of a partition, or if a
        // partition is long enough for several threads to share it.
        let needsRefused: Bool =
            table.schema.mayHaveLateRecords
            && wanted.contains { $0.value.lowerBound > starts[$0.key] ?? 0 || $0.value.count > Self.longPartition }
        let late: [Int: Set<Int64>]? = needsRefused ? await refusedOffsets(of: table.schema.id) : nil
        let known: [Int: SourceReport] = topic.known(of: table) ?? [:]
        return wanted.sorted { $0.key < $1.key }.map { number, range in
            guard late == nil, table.schema.mayHaveLateRecords else {
                return TableLog.Part(partition: number, offsets: range, origins: nil, late: late?[number] ?? [])
            }
            let start: Int64 = starts[number] ?? 0
            return TableLog.Part(
                partition: number, offsets: start..<range.upperBound, origins: known[number]?.times ?? Origins())
        }
    }

    /// For a partition with more records than this, it pays to read the dead letters so that the scan can be divided.
    private static let longPartition: Int = 1 << 16

    private func offset(_ partition: TopicPartition, _ time: Int64) async throws(CoordinationError) -> Int64 {
        try await context.once { () async throws(LogError) in try await context.log.offset(partition, atOrAfter: time) }
    }

    /// Converts the range of a column of whole numbers or times into a half-open range of integers.
    private static func integers(_ range: ColumnRange?) -> Range<Int64> {
        func number(_ bound: ColumnRange.Bound?, adding: (Bool) -> Bool) -> Int64? {
            guard let bound else { return nil }
            let value: Int64 =
                bound.value.type == .integer
                ? bound.value.withValues(as: Int32.self) { Int64($0[0]) }
                : bound.value.withValues(as: Int64.self) { $0[0] }
            return adding(bound.isStrict) && value < .max ? value + 1 : value
        }
        let low: Int64 = number(range?.low) { $0 } ?? .min
        return low..<max(low, number(range?.high) { !$0 } ?? .max)
    }

    /// The most dead letters that a table may have for a scan to begin in the middle of a partition.
    private static let refusedMax: Int = 1 << 16

    /// The offsets of a table's dead letters, by partition. They tell which records were late without a look at earlier
    /// records. nil if there are too many, or if they cannot be read.
    private func refusedOffsets(of id: RelationID) async -> [Int: Set<Int64>]? {
        // The newest epoch has the dead letters of all earlier epochs.
        guard let serving: Serving = served.serving else { return nil }
        let epoch: Epoch = serving.epoch
        served.pin(epoch)
        defer { served.release(epoch) }
        let fragment: QueryFragment = .columns(
            [0, 1], of: TableSchema.deadLetterColumns.map(\.type), limit: Self.refusedMax + 1)
        let answer: FragmentRows
        do throws(CoordinationError) {
            answer = try await serving.group.rows(.deadLetters, of: id, asOf: epoch, through: fragment)
        } catch {
            return nil
        }
        guard case .success(let found) = answer, found.reduce(0, { $0 + $1.count }) <= Self.refusedMax else {
            return nil
        }
        var offsets: [Int: Set<Int64>] = [:]
        for rows in found {
            rows.columns[0].withValues(as: Int32.self) { partitions in
                rows.columns[1].withValues(as: Int64.self) { values in
                    for row in 0..<rows.count { offsets[Int(partitions[row]), default: []].insert(values[row]) }
                }
            }
        }
        return offsets
    }
}

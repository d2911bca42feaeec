internal import Actors
internal import Dataflow
internal import Lake
internal import Log

/// Maintains the archive of one topic: Parquet files that hold the topic's records, and that other engines can read as
/// an Iceberg table. With an archive, old records can leave the log without being lost.
///
/// ``Archiver`` calls ``advance(below:makesSnapshots:)`` repeatedly. Each call does a little of whatever is due:
/// expiring files, writing new records, trimming the log, publishing to Iceberg, and merging small files.
///
/// A file is part of the archive only once the archive's index names it, so each step can be interrupted and repeated.
/// The log is trimmed only after the files with its records were read back.
@NodeActor final class TopicArchiver {
    /// The resources that the archivers of all topics share, for as long as one writer of the index is valid.
    struct Tools: Sendable {
        let log: ArchivedLog
        let reader: ArchiveReader
        let writer: any LogWriter
        let thread = DedicatedThread()

        func append(_ change: ArchiveIndex.Change) async throws {
            do { try await log.index.append(change, with: writer) } catch { throw LogError(.fenced, error.message) }
        }
    }

    private let name, folder: String
    private let tools: Tools
    private let control: ControlLog
    private let holds: SnapshotHolds
    private let snapshots: Snapshots
    private let iceberg: any ArchiveTable
    /// When each file was last read back in full, before its records leave the log.
    private var checked: [ArchiveSegment: ContinuousClock.Instant] = [:]
    /// The files that are damaged or missing.
    private var damaged: Set<ArchiveSegment> = []
    /// The version of the index that was last published to Iceberg, when that was, and the files that Iceberg's
    /// snapshots name.
    private var shown: (version: Int64, time: ContinuousClock.Instant, files: Set<String>)?
    private var mayHaveLeftovers: Bool = true
    private var nextTrim: ContinuousClock.Instant = .now

    /// Once this many records wait, they are archived without waiting for the interval.
    private static let waitingMax: Int64 = 1 << 20

    init(
        _ name: String, folder: String, _ tools: Tools, control: ControlLog, holds: SnapshotHolds, snapshots: Snapshots
    ) {
        (self.name, self.folder, self.tools) = (name, folder, tools)
        (self.control, self.holds, self.snapshots) = (control, holds, snapshots)
        iceberg = tools.reader.place.table(in: folder)
    }

    private var table: TableSchema? { control.state.archivingTable(of: name)?.schema }

    private var archived: ArchivedTopic {
        get throws {
            guard let own: ArchivedTopic = tools.log.index.state.all[folder], own.head.topic != nil else {
                throw LogError(.fenced, "topic \"\(name)\" was dropped")
            }
            return own
        }
    }

    /// Returns a ``SegmentArchiver`` for each partition, for the table as it is now.
    private func sealings() async throws -> [SegmentArchiver] {
        let (state, old): (ControlState, ArchivedTopic) = (control.state, try archived)
        let head: ArchivedTopic.Head = table.map(old.head.following) ?? old.head
        if head != old.head { try await tools.append(.head(head)) }
        let numbers: [Int] =
            table == nil ? old.segments.keys.sorted() : Array(0..<(state.topics[name]?.partitionCount ?? 0))
        return numbers.map { SegmentArchiver(TopicPartition(name, $0), head, state, tools.log, tools.reader) }
    }

    /// Writes a few files at most. Returns whether more may be due at once.
    ///
    /// - Parameter committed: only records below it are archived.
    func advance(below committed: Frontier, makesSnapshots: Bool) async throws -> Bool {
        let all: [SegmentArchiver] = try await sealings()
        let version: Int64 = try archived.version
        var failure: (any Error)?
        // A lasting failure, such as one lost file, is remembered for later and must not stop the other steps.
        func attempt(_ step: @NodeActor () async throws -> Void) async throws {
            do { try await step() } catch {
                mayHaveLeftovers = true
                guard LakeError(error).kind != .passing || (error as? LogError)?.code == .corrupt else { throw error }
                failure = failure ?? error
            }
        }
        for own in all { try await attempt { try await expire(own) } }
        let bounds: [TopicPartition: PartitionBounds] = try await tools.log.recent.bounds(all.map(\.partition))
        for own in all {
            let earliest: Int64 = bounds[own.partition]?.earliest ?? 0
            try await attempt {
                if let bad: ArchiveSegment = own.segments.first(where: damaged.contains),
                    bad.offsets.lowerBound < own.outdated?.offsets.lowerBound ?? .max
                {
                    try await write(bad.offsets, own)
                }
            }
            try await attempt { try await seal(own, inLog: earliest..<max(earliest, committed[own.partition])) }
        }
        try await attempt { try await trimLog(all, bounds, makesSnapshots: makesSnapshots) }
        if all.allSatisfy({ $0.outdated == nil }) {
            // Other engines get six intervals to finish a query.
            try await attempt { try await show(grace: min(6 * (table?.archiveInterval ?? 600_000_000), 3_600_000_000)) }
            // Files are merged only after they were published. Otherwise a merge would bring other engines new rows.
            for own in all where table != nil { try await attempt { try await merge(own) } }
        }
        guard let failure else { return try archived.version != version }
        // The log may still have the records of the file that has failed.
        for own in all {
            for segment in own.segments.suffix(64)
            where segment.offsets.lowerBound >= bounds[own.partition]?.earliest ?? 0 {
                try await attempt { try await check(segment) }
            }
        }
        throw failure
    }

    /// Rewrites the archive so that no file has these records any more.
    ///
    /// - Parameter emptiesLog: whether the log cannot overwrite the records, and must instead move its older records to
    ///   the archive.
    func erase(_ records: OffsetSet, emptiesLog: Bool) async throws {
        if table == nil {
            var head: ArchivedTopic.Head = try archived.head
            head.erased = OffsetSet(joining: [OffsetSet(head.erased ?? [:]), records]).ranges
            try await tools.append(.head(head))
        }
        for var own in try await sealings() {
            own.erased = records
            // Nothing else repairs or gives up a file while an erasure is open.
            try await expire(own)
            for bad in own.segments where damaged.contains(bad) { try await write(bad.offsets, own) }
            while let old: ArchiveSegment = own.outdated { try await write(old.offsets, own) }
            // Files with records that the table lists as erased were outdated, and have been rewritten above.
            let rest: [Range<Int64>] = table?.erased == records ? [] : records.ranges[own.partition.partition] ?? []
            for old in own.segments where !rest.overlapping(old.offsets).isEmpty { try await write(old.offsets, own) }
            if emptiesLog, table?.isArchived == true { try await takeFromLog(own) }
        }
        mayHaveLeftovers = true
        try await show(grace: nil)
    }

    private func takeFromLog(_ own: SegmentArchiver) async throws {
        guard let last: Int64 = own.erased.ranges[own.partition.partition]?.last?.upperBound,
            let earliest: Int64 = try await tools.log.recent.bounds([own.partition])[own.partition]?.earliest,
            earliest < last
        else { return }
        let end: Int64 = max(last, control.state.snapshots.last.flatMap(control.state.frontier)?[own.partition] ?? 0)
        while case let next = own.segments.last?.offsets.upperBound ?? earliest, next < end {
            try await write(next..<end, own, areNew: true)
        }
        for segment in own.segments where segment.offsets.overlaps(earliest..<end) { try await check(segment) }
        guard try await !holds.all().contains(where: \.isAll) else {
            throw LakeError(.passing, "a backup reads the log")
        }
        try await tools.log.trim(own.partition, below: end)
    }

    private func write(_ offsets: Range<Int64>, _ own: SegmentArchiver, areNew: Bool = false) async throws {
        if !areNew { mayHaveLeftovers = true }
        try await tools.append(tools.thread.perform { try await own.write(offsets, all: !areNew) })
        damaged = damaged.filter { $0.partition != own.partition.partition || !$0.offsets.overlaps(offsets) }
    }

    /// Writes the partition's next file, if one is due. Files are written in order, because whether a record is late
    /// depends on earlier records.
    private func seal(_ own: SegmentArchiver, inLog: Range<Int64>) async throws {
        if let old: ArchiveSegment = own.outdated { return try await write(old.offsets, own) }
        let next: Int64 = own.segments.last?.offsets.upperBound ?? inLog.lowerBound
        guard let table, table.isArchived, next < inLog.upperBound else { return }
        let due: Int64 = try await tools.log.recent.offset(
            own.partition, atOrAfter: WallClock.microseconds - table.archiveInterval)
        if due > next || inLog.upperBound - next >= Self.waitingMax {
            try await write(next..<inLog.upperBound, own, areNew: true)
        }
    }

    private func merge(_ own: SegmentArchiver) async throws {
        // A file expires with its newest record, so it must not span much of the retention.
        let since: Int64 = table?.retention.map { WallClock.microseconds - $0 / 8 } ?? .min
        let young: [ArchiveSegment] = own.segments.suffix(256).reversed().prefix {
            $0.oldest >= since || $0.oldest == 0
        }
        .reversed()
        let small: ArraySlice<ArchiveSegment> = young.suffix(SmallFiles.due(young.map(\.load)))
        if let first: ArchiveSegment = small.first, let last: ArchiveSegment = small.last {
            try await write(first.offsets.lowerBound..<last.offsets.upperBound, own)
        }
    }

    /// Drops the files whose records the control log has trimmed.
    private func expire(_ own: SegmentArchiver) async throws {
        let trimmed: Int64 = own.trimmed
        guard let first: ArchiveSegment = own.segments.first, first.offsets.lowerBound < trimmed else { return }
        // A file that also has newer records must be rewritten. That is put off, so that it does not happen at each
        // step of a retention.
        let isOverdue: Bool = table?.retention.map { WallClock.microseconds - first.oldest - $0 > $0 / 4 } != false
        guard first.offsets.upperBound <= trimmed || isOverdue else { return }
        let end: Int64 = try await holds.all().reduce(trimmed) { min($0, $1.limit(of: own.partition)) }
        guard first.offsets.upperBound <= end || end == trimmed else { return }
        // The log is trimmed first, because the records would otherwise be archived again.
        try await tools.log.trim(own.partition, below: end)
        guard first.offsets.upperBound <= end else { return try await write(end..<first.offsets.upperBound, own) }
        mayHaveLeftovers = true
        try await tools.append(.expire(folder: folder, partition: own.partition.partition, below: end))
    }

    private func check(_ segment: ArchiveSegment) async throws {
        if let time: ContinuousClock.Instant = checked[segment], .now - time < .seconds(600) { return }
        do {
            try await tools.thread.perform { [tools, folder] in try await tools.reader.check(segment, in: folder) }
        } catch {
            if LakeError(error).kind != .passing { damaged.insert(segment) }
            throw error
        }
        checked[segment] = .now
    }

    /// Deletes old records from the log, once their files were read back and the newest snapshot covers them.
    private func trimLog(_ all: [SegmentArchiver], _ bounds: [TopicPartition: PartitionBounds], makesSnapshots: Bool)
        async throws
    {
        guard let table, table.isArchived, let retention: Int64 = table.logRetention else { return }
        let pause: Duration = .microseconds(min(retention / 10, 600_000_000))
        guard .now >= nextTrim || nextTrim > .now + pause else { return }
        var below = Frontier()
        var files: [ArchiveSegment] = []
        for own in all {
            let earliest: Int64 = bounds[own.partition]?.earliest ?? 0
            guard let last: Int64 = own.segments.last?.offsets.upperBound, last > earliest else { continue }
            let end: Int64 = min(
                last, try await tools.log.recent.offset(own.partition, atOrAfter: WallClock.microseconds - retention))
            // Records stay while any file belongs to the original of a restored log, which may delete its files at any
            // time.
            guard end > earliest, own.segments.allSatisfy({ $0.home == tools.reader.place.home }) else { continue }
            files += own.segments.filter { $0.offsets.overlaps(earliest..<end) }
            below[own.partition] = end
        }
        if !below.offsets.isEmpty, try await !holds.all().contains(where: \.isAll) {
            if makesSnapshots, control.state.snapshots.last.flatMap(control.state.frontier)?.covers(below) != true {
                _ = try await snapshots.make()
            }
            for segment in files { try await check(segment) }
            // A backup may have begun meanwhile.
            guard try await !holds.all().contains(where: \.isAll) else { return }
            for (partition, end) in below.offsets { try await tools.log.trim(partition, below: end) }
        }
        (checked, nextTrim) = ([:], .now + pause)
    }

    /// Brings the Iceberg table up to date, and deletes the files that nobody needs.
    ///
    /// - Parameter grace: for how many microseconds a snapshot stays after the next one. nil for not at all.
    private func show(grace: Int64?) async throws {
        let own: ArchivedTopic = try archived
        if let shown, let grace, shown.version == own.version, .now - shown.time < .microseconds(grace) { return }
        let all: [ArchiveSegment] = Array(own.segments.values.joined())
        // Files that were written without a table have no rows. A part of the rows must not pass for all.
        let visible: [ArchiveSegment] = all.contains { $0.edition == 0 } ? [] : all.filter { $0.rows > 0 }
        let edition: UInt64 = StableJSON.hash([table?.form], table?.amendments ?? [])
        let kept: Set<String> = try await tools.thread.perform { [iceberg, tools, folder] in
            try await iceberg.show(
                visible, as: own.head.fields, edition: edition,
                expiringBefore: grace.map { WallClock.microseconds - $0 } ?? .max
            ) {
                try await tools.reader.file($0, in: folder).statistics
            }
        }
        if mayHaveLeftovers || shown?.files.isSubset(of: kept) != true { try await sweep(all, kept: kept, own.head) }
        (shown, mayHaveLeftovers) = ((own.version, .now, kept), false)
    }

    private func sweep(_ all: [ArchiveSegment], kept: Set<String>, _ head: ArchivedTopic.Head) async throws {
        let (files, root): (any FileStore, String) = (tools.reader.place.files, "\(tools.reader.place.home)/\(folder)/")
        var left: [String: Int] = try await files.list(root + "data/")
        let missing: [ArchiveSegment] = all.filter { left.removeValue(forKey: root + $0.name) != $0.bytes }
        // The index may be from an older image of the disk. The files that it does not name then have these records, so
        // none is deleted.
        if let first: ArchiveSegment = missing.first {
            damaged.formUnion(missing)
            throw LakeError(
                .missing,
                "\(files.address)\(root)\(first.name) is missing or cut. Put a copy of the file back, or check --archive"
            )
        }
        for name in kept { left[root + name] = nil }
        guard !left.isEmpty else { return }
        // This append fails if a later writer has fenced this one, which it does before writing a file. So if it
        // succeeds, the list has no file of a later writer.
        try await tools.append(.head(head))
        for name in left.keys { try await files.delete(name) }
    }
}

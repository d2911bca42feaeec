internal import Actors
internal import Dataflow
internal import Lake
internal import Log
internal import Logging

/// A table's old records can be archived as Parquet files, so that the log need not keep them. This type schedules that
/// background work, on the driver (the node that runs the pipeline's steps). ``orders()`` returns one job for each
/// topic with an archive, which runs the topic's ``TopicArchiver``, and one for each dropped archive, which deletes its
/// files. It also passes on erasures, which remove given records from the files for good.
///
/// An index lists the files of all archives. Only one job or erasure works at a time, as the only writer of that index.
/// When another node becomes the driver, it fences this writer, whose appends then fail.
@NodeActor final class Archiver {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let holds: SnapshotHolds
    private let snapshots: Snapshots
    /// The shared resources. This is nil until there is work, and again after the index has refused a change.
    private var tools: TopicArchiver.Tools?
    /// The archiver of each topic, by its folder.
    private var topics: [String: TopicArchiver] = [:]
    private var wanted = ByCatalog<[String]>()
    /// The catalog version at which the index was last read.
    private var version: Int64?
    private var isBusy: Bool = false
    private var erasures: Int = 0

    nonisolated init(
        _ context: NodeContext, control: ControlLog, generation: CurrentGeneration, holds: SnapshotHolds,
        snapshots: Snapshots
    ) {
        self.context = context
        self.control = control
        self.generation = generation
        self.holds = holds
        self.snapshots = snapshots
    }

    static let job: String = "archive"

    /// Drops the writer and all cached state, because the generation is over.
    func close() {
        tools = nil
        topics = [:]
        version = nil
    }

    func orders() async -> [JobOrder] {
        guard let log: ArchivedLog = context.archived, !context.configuration.holds.isDrill else { return [] }
        // Another node may have dropped a topic.
        if log.reader != nil, exchange(&version, with: control.state.catalogVersion) != version {
            do { try await log.index.read() } catch { version = nil }
        }
        let archived: [String] = wanted(control.state) { state in
            state.topics.keys.filter { state.archivingTable(of: $0)?.schema.isArchived == true }
        }
        return (log.index.state.all.values.map { $0.head.topic ?? $0.head.folder + "/" } + archived).map { name in
            JobOrder(Self.job, of: name, isExclusive: true, StatelessJob { try await self.step(name, log) })
        }
    }

    /// Does one step of a job. `name` is a topic, or the folder of a dropped topic followed by a slash.
    private func step(_ name: String, _ log: ArchivedLog) async throws -> Wake {
        // Archiving pauses during an erasure, which decides itself when its records may leave the log.
        guard erasures == 0, !control.state.catalog.releases.erasures.contains(where: { $0.work?.topic == name }) else {
            return .after(.seconds(1))
        }
        let hasMore: Bool = try await alone(log) { tools in
            guard !name.hasSuffix("/") else {
                try await delete(String(name.dropLast()), tools)
                return false
            }
            return try await archiver(of: name, tools)?.advance(
                below: generation.progress.committed.frontier,
                makesSnapshots: context.configuration.snapshots?.interval != nil) == true
        }
        let interval: Int64 = control.state.archivingTable(of: name)?.schema.archiveInterval ?? .max
        return .after(.microseconds(hasMore ? 1 : min(max(interval / 10, 1_000_000), 10_000_000)))
    }

    /// Runs `body` as the index's only writer.
    private func alone<Value>(_ log: ArchivedLog, _ body: @NodeActor (TopicArchiver.Tools) async throws -> Value)
        async throws -> Value
    {
        guard let reader: ArchiveReader = log.reader else { throw LakeError(.lasting, "start the node with --archive") }
        while isBusy { try await context.pause(.milliseconds(20)) }
        isBusy = true
        defer { isBusy = false }
        for isLast in [false, true] {
            if tools == nil {
                let writer: any LogWriter = try await log.index.openWriter()
                try await control.readOn()
                (tools, topics) = (TopicArchiver.Tools(log: log, reader: reader, writer: writer), [:])
            }
            do { if let tools { return try await body(tools) } } catch let error as LogError where error.code == .fenced
            {
                tools = nil
                if isLast || !generation.leads { throw error }
            }
        }
        throw CancellationError()
    }

    /// Returns the archiver of a topic, or nil if the topic has no archive and should have none.
    private func archiver(of name: String, _ tools: TopicArchiver.Tools) async throws -> TopicArchiver? {
        if tools.log.index.state[name] == nil, let table: TableSchema = control.state.archivingTable(of: name)?.schema,
            table.isArchived
        {
            let folder: String = "\(name.prefix(200))-\(control.state.topics[name]?.createdVersion ?? 0)"
            let isTaken: Bool = tools.log.index.state.all[folder] != nil
            try await tools.append(
                .head(
                    ArchivedTopic.Head(folder: folder + (isTaken ? "-\(StableJSON.hash(name))" : ""), topic: name)
                        .following(table)))
        }
        guard let folder: String = tools.log.index.state[name]?.head.folder else { return nil }
        topics[folder] =
            topics[folder]
            ?? TopicArchiver(name, folder: folder, tools, control: control, holds: holds, snapshots: snapshots)
        return topics[folder]
    }

    private func delete(_ folder: String, _ tools: TopicArchiver.Tools) async throws {
        let place: any ArchiveLocation = tools.reader.place
        for part in ["metadata", "data"] {
            for name in try await place.files.list("\(place.home)/\(folder)/\(part)/").keys {
                try await place.files.delete(name)
            }
        }
        try await tools.append(.forget(folder: folder))
        topics[folder] = nil
    }

    /// Removes these records from the topic's archive, and returns when no file of this log's archive has them any
    /// more.
    func erase(_ records: OffsetSet, of topic: String, emptiesLog: Bool) async throws {
        guard let log: ArchivedLog = context.archived, try await log.index.read()[topic] != nil || emptiesLog,
            !context.configuration.holds.isDrill
        else { return }
        erasures += 1
        defer { erasures -= 1 }
        do {
            try await alone(log) { try await archiver(of: topic, $0)?.erase(records, emptiesLog: emptiesLog) ?? () }
        } catch {
            throw CoordinationError(.log, "the archive still has the records: \(error)")
        }
    }
}

extension NodeContext {
    /// The log together with its archive, or nil for a log that is not a `StoredLog`.
    var archived: ArchivedLog? { log as? ArchivedLog }

    /// Detaches the archives from topics that are being deleted. The driver then deletes their files.
    @NodeActor func dropArchives(
        of names: [String], if isMarked: @NodeActor (String) async throws(CoordinationError) -> Bool
    ) async throws(CoordinationError) {
        guard let index: ArchiveIndex = archived?.index else { return }
        let state: ArchiveIndex.State = try await once { () async throws(LogError) in try await index.read() }
        guard configuration.archive != nil || names.contains(where: { state[$0] != nil }) else { return }
        while true {
            // From here on, the driver cannot add an archive without fencing this writer.
            let writer: any LogWriter = try await retrying { () async throws(LogError) in try await index.openWriter() }
            var heads: [ArchivedTopic.Head] = []
            for name in names {
                if let head: ArchivedTopic.Head = index.state[name]?.head, try await isMarked(name) {
                    heads.append(head)
                }
            }
            do throws(LogError) {
                for var head in heads {
                    head.topic = nil
                    try await index.append(.head(head), with: writer)
                }
                return
            } catch {
                guard error.code == .fenced, !Task.isCancelled else { throw CoordinationError(error) }
            }
        }
    }
}

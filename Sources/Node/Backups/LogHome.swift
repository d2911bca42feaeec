internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log

/// An operator can restore or copy a log, Dataprism's store of all records, while the original is still in use. The
/// nodes of the new log must then not write to the original's sinks, consume its replication slots or delete its
/// snapshots. This record, which each log stores about itself, has the facts that prevent that: whether the log is a
/// copy or has moved away, where its snapshots are, and which sinks, sources and log-ins are *held*, that is, kept off
/// until an operator runs `dataprism backup resume`.
///
/// The value is the last record of the topic `_dataprism.home`, as JSON. Earlier versions of Dataprism ignore that
/// topic.
struct LogHome: Codable, Equatable {
    /// What stays stopped in a restored or copied log until an operator resumes it.
    struct Held: Codable, Equatable {
        /// The last epoch that the log had when it was restored.
        var epoch: Epoch
        /// The names of the held sinks and sources, by their positions in the order of creation.
        var sinks: [Int64: String]
        var sources: [Int64: String]
        /// The outside places that sinks write to, each with the names of its sinks. See
        /// ``ControlState/holdableTargets``.
        var targets: [String: [String]]?
        /// The replication slots and queues that sources consume, each with the names of its tables. See
        /// ``ControlState/holdableCaptures``.
        var captures: [String: [String]]?
        var logIns: HeldLogIns?
        /// Set if the log was copied, and not restored.
        var isCopy: Bool?

        /// All names that `backup resume` accepts.
        var names: [String] {
            Set(sinks.values).union((targets ?? [:]).values.joined()).union(sourceNames).sorted()
                + (logIns?.names ?? [])
        }
        var sourceNames: [String] { Set(sources.values).union((captures ?? [:]).values.joined()).sorted() }

        /// Returns what must stay stopped when the first node starts on a copy of this kind, or nil if nothing must.
        ///
        /// - Parameter earlier: what was still stopped in the original log.
        static func of(_ check: StartCheck, as kind: CopyMarker.Kind, after earlier: Held? = nil) -> Held? {
            var held: Held = earlier ?? Held(epoch: check.epoch, sinks: [:], sources: [:])
            guard kind != .moved else { return earlier }
            held.logIns = check.logIns
            // A test restore runs no sink, and consumes no slot or queue anyway.
            if kind != .drill {
                held.epoch = check.epoch
                held.sinks = check.sinks
                held.targets = check.targets.merging(held.targets ?? [:]) { present, _ in present }
                held.captures = check.captures.merging(held.captures ?? [:]) { present, _ in present }
                held.isCopy = kind == .copied ? true : nil
            }
            if kind == .founded { held.sources = check.sources }
            return held.names.isEmpty ? nil : held
        }

        /// Applies the renames and drops that have happened since the restore. A dropped capture or target stays held,
        /// because it still belongs to the original log.
        mutating func refresh(from now: StartCheck) {
            sinks = now.sinks.filter { sinks[$0.key] != nil }
            sources = now.sources.filter { sources[$0.key] != nil }
            for (place, names) in now.targets where targets?[place] != nil { targets?[place] = names }
            for (id, names) in now.captures where captures?[id] != nil { captures?[id] = names }
            logIns = logIns?.remaining(among: now.logIns)
        }
    }

    /// The value of ``EmbeddedLog/original(in:)`` for the log that wrote this record. A copy has another value.
    var original = ""
    /// The token of the last ``CopyMarker`` that was acted on.
    var mark: String?
    /// The suffix behind the log's identity in the name of its folder below `--snapshots`. Each copy has its own
    /// suffix.
    var ending = ""
    /// The values of `ending` of the logs that this log was copied from, the latest first. They are kept until those
    /// logs' snapshots are taken over.
    var inherited: [String] = []
    /// Where nodes were told to keep snapshots, the likeliest first. The folder beside the log is not listed.
    var places: [String] = []
    /// For each place of snapshots that is in a bucket, the server that the nodes use.
    var servers: [String: String] = [:]
    var isDrill = false
    var held: Held?
    /// The place to which the log has moved. Once this is set, its nodes stop, and no node starts here any more.
    var movedTo: String?
    /// Asks whether any node runs, because Kafka has no locks that would show that. A command sets this flag, and any
    /// running node removes it.
    var asksForNodes: Bool?

    /// How often the nodes of a log in Kafka read this record.
    static let interval: Duration = .seconds(2)

    static let partition = TopicPartition(NodeRuntime.reservedPrefix + "home", 0)

    /// Reads the newest value. Returns nil if the log has none.
    static func read(_ log: any EventLog) async throws -> LogHome? {
        guard try await log.topics().contains(where: { $0.name == partition.topic }) else { return nil }
        return try await last(in: log)
    }

    /// Reads the newest value. The log must have the topic.
    static func last(in log: any EventLog) async throws -> LogHome? {
        try decode(try await log.last(1, of: partition).last?.records.records.last?.value)
    }

    static func change(in log: any EventLog, _ edit: (inout LogHome) -> Void) async throws {
        var home: LogHome = try await read(log) ?? LogHome()
        edit(&home)
        try await home.write(to: log)
    }

    static func read(_ outline: LogOutline) throws -> LogHome? { try decode(outline.values(of: partition).last?.value) }

    private static func decode(_ bytes: [UInt8]?) throws -> LogHome? {
        do {
            return try bytes.map { try JSONDecoder().decode(LogHome.self, from: Data($0)) }
        } catch {
            throw CommandFailure("this build cannot read \(partition.topic); run the release that wrote it")
        }
    }

    func write(to log: any EventLog) async throws {
        var records = RecordSet()
        records.append(value: Array(try JSONEncoder().encode(self)))
        try await log.createTopic(Self.partition.topic, TopicConfiguration(partitions: 1))
        _ = try await log.openAppender(Self.partition.topic).append(
            [PartitionAppend(partition: Self.partition, records: records, neededFrom: .max)], idempotency: nil)
    }

    /// Whether the log in `directory` wrote this record itself, and has not inherited it as a copy of another log.
    ///
    /// The creation time of the log's file decides, because no copy keeps it, while another mount may change the file's
    /// inode number. The number decides only if the creation time is unknown.
    func isOf(_ directory: String) -> Bool {
        let known: [Substring] = original.split(separator: "-")
        let found: [Substring] = EmbeddedLog.original(in: directory).split(separator: "-")
        guard known.count == 2, found.count == 2, known[1] != "0.0", found[1] != "0.0" else {
            return known.isEmpty || known.first == found.first
        }
        return known[1] == found[1]
    }

    /// Returns the places in which the snapshots of a log may be. A copy on which no node has started yet does not use
    /// the places that its original has noted.
    ///
    /// - Parameter given: what `--snapshots` says.
    static func stores(
        of location: LogLocation, _ home: LogHome?, identity: String, given: String?, _ scratch: ScratchFolder
    ) throws -> [SnapshotStore] {
        var addresses = location.directory.map { ["\($0)/\(NodeSettings.snapshotsName)"] } ?? []
        if let given, given != NodeSettings.noSnapshots {
            addresses += ([home?.ending ?? ""] + (home?.inherited ?? [])).map { "\(given)/\(identity)\($0)" }
        } else if let home, location.directory.map(home.isOf) != false {
            // A place that cannot be read only causes a warning, because a start may not need it. Otherwise the check
            // of the start fails.
            return try addresses.map { try SnapshotStore.at($0, scratch) }
                + home.places.compactMap { place in
                    do {
                        if let server = home.servers[place],
                            try S3Location(place, environment: ProcessInfo.processInfo.environment).server != server
                        {
                            throw CommandFailure(
                                "the nodes use \(server); set AWS_ENDPOINT_URL and AWS_REGION as they do")
                        }
                        return try SnapshotStore.at(place, scratch)
                    } catch {
                        complain("warning: the snapshots in \(place) cannot be read: \(error)")
                        return nil
                    }
                }
        }
        return try addresses.map { try SnapshotStore.at($0, scratch) }
    }

    /// Lets the sinks, sources and log-ins of these names go on. Tables that share a slot go on together.
    mutating func release(_ names: [String]) {
        guard var rest = held else { return }
        rest.sinks = rest.sinks.filter { !names.contains($0.value) }
        rest.sources = rest.sources.filter { !names.contains($0.value) }
        rest.targets = rest.targets?.filter { !$0.value.contains(where: names.contains) }
        rest.captures = rest.captures?.filter { !$0.value.contains(where: names.contains) }
        rest.logIns = rest.logIns?.without(names)
        held = rest.names.isEmpty ? nil : rest
    }

    /// Returns the sinks and sources that the nodes of the log at `location` must leave stopped, with the message for
    /// each.
    func holds(_ location: LogLocation) -> Holds {
        var holds = Holds()
        if isDrill {
            holds.allSinks = "this log is a test restore, so no sink writes; to go on with it, restore without --test"
        }
        guard let held else { return holds }
        let resume =
            "dataprism backup resume --log \(location.directory.map { "embedded:" + SnapshotStore.absolute($0) } ?? location.description)"
        let origin: String =
            held.isCopy == true
            ? "this log is a copy, and its original may still be in use. If this log has replaced the original"
            : "the log was restored, and its original may still be in use. If that has stopped for good"
        holds.captures = (held.captures ?? [:]).mapValues { _ in
            "\(origin), run: \(resume). Until then, this source leaves its slot or queue alone. To run both, create the source with a new connection"
        }
        holds.targets = (held.targets ?? [:]).mapValues { _ in
            "\(origin), run: \(resume). Until then, no sink writes to this target. To run both, give the sink another target"
        }
        for (id, name) in held.sinks {
            holds.reasons[id] =
                held.isCopy == true
                ? "\(origin), run: \(resume). Nothing else lets the sink write. If the original has written rows since the copy, you must also empty the target and say ALTER SINK \(name) RESYNC before that"
                : "the log was restored, and its last epoch was \(held.epoch). The target may have rows of later epochs, which the views no longer have. Remove or accept them, or empty the target and say ALTER SINK \(name) RESYNC, which an Iceberg table with later rows always needs. Then run: \(resume)"
        }
        for id in held.sources.keys {
            holds.reasons[id] =
                "the log was made of the snapshot of epoch \(held.epoch), and does not know how far this source had read. It would begin anew, and repeat records that the views have. Remove these from the source or accept that, and run: \(resume)"
        }
        return holds
    }
}

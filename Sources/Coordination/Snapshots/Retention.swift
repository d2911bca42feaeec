internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Deletes records that are older than their table's retention, and records that an administrator trims.
///
/// Views were computed from the old records, and a recovery restores a snapshot of their state and reads the records
/// after it. So old records may go only when all kept snapshots cover them. The driver (the node that commits the
/// pipeline's steps) runs one job for each topic with a retention (``orders``). The job makes new snapshots, and
/// deletes old ones, to let the retention advance. For the status, this type also explains what holds a retention up.
///
/// Records that a table reads are deleted only after the control log has accepted a `trim` record, and never while a
/// reader holds them (``SnapshotHolds``).
@NodeActor final class Retention {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let holds: SnapshotHolds
    private let snapshots: Snapshots
    private let checks: SnapshotChecks
    private let replays: Replays
    private let outside: ExternalRetention
    /// Moves records from the log to the archive, where they still count as kept.
    nonisolated let archiver: Archiver
    private var limited = ByCatalog<[JobOrder]>()

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        holds: SnapshotHolds, snapshots: Snapshots, checks: SnapshotChecks, replays: Replays, outside: ExternalRetention
    ) {
        self.outside = outside
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.holds = holds
        self.snapshots = snapshots
        self.checks = checks
        self.replays = replays
        archiver = Archiver(context, control: control, generation: generation, holds: holds, snapshots: snapshots)
    }

    private var state: ControlState { control.state }

    private var kept: Int { context.configuration.snapshots?.kept ?? SnapshotSettings.keptDefault }

    /// The microseconds between two checks of a topic: a tenth of its retention, but from a second to ten minutes.
    private static func interval(_ retention: Int64) -> Int64 { min(max(retention / 10, 1_000_000), 600_000_000) }

    nonisolated static let job: String = "retention"

    /// The retention jobs, which only the driver runs.
    var orders: [JobOrder] {
        limited(state) { state in
            state.orderedTopics.filter { $0.retention != nil }.map { topic in
                JobOrder(
                    Self.job, of: topic.plan.name, key: Self.key(topic), isExclusive: true,
                    StatelessJob { [unowned self] in try await step(topic.plan.name) })
            } + outside.expiryOrders(state)
        }
    }

    /// The key of a topic's job. It includes the retention, so that a changed retention starts a new job at once.
    private nonisolated static func key(_ topic: ControlState.Topic) -> String {
        "\(topic.plan.name) \(topic.retention ?? 0)"
    }

    private func step(_ name: String) async throws(CoordinationError) -> Wake {
        guard let topic: ControlState.Topic = state.topics[name], let retention: Int64 = state.retention(of: topic)
        else {
            return .on(.catalog)
        }
        try await expire(topic, before: WallClock.microseconds - retention)
        return .after(.microseconds(Self.interval(topic.retention ?? retention)))
    }

    /// Deletes the records that were appended before `time`, as far as all kept snapshots cover them.
    private func expire(_ topic: ControlState.Topic, before time: Int64) async throws(CoordinationError) {
        var below: [TopicPartition: Int64] = [:]
        try await context.once { () async throws(LogError) in
            for (partition, bounds) in try await context.log.bounds(topic.partitions) where bounds.earliest < bounds.end
            {
                let end = try await context.log.offset(partition, atOrAfter: time)
                if end > bounds.earliest { below[partition] = end }
            }
        }
        guard !below.isEmpty else { return }
        if let reason = obstacle(of: topic) { throw CoordinationError(.refused, reason) }
        try await replaceSnapshots(lacking: relations(of: topic))
        guard let covered = state.snapshots.first.flatMap({ Frontier(token: $0.frontier) }) else {
            _ = try await snapshots.make()
            return
        }
        let isHeldUp = !covered.covers(Frontier(below))
        for (partition, end) in below { below[partition] = min(end, covered[partition]) }
        try await trim(topic.plan.name, below: below.filter { $0.value > 0 })
        guard isHeldUp else { return }
        if let oldest = state.snapshots.first, let reason = reasonToKeep(oldest) {
            throw CoordinationError(.refused, reason)
        }
        // Without input, no snapshot would come by itself and replace the oldest one.
        _ = try await snapshots.make()
    }

    /// The topic's tables, and all relations that read them.
    private func relations(of topic: ControlState.Topic) -> [Relation] {
        (topic.tables.map(\.schema.id) + state.readers(ofTopic: topic.plan.name)).compactMap { state.catalog[$0] }
    }

    /// Why none of the topic's records can be deleted until an administrator acts. nil if there is no such reason.
    private func obstacle(of topic: ControlState.Topic) -> String? {
        if let pause = membership.pause { return pause }
        if context.configuration.snapshots?.interval == nil {
            return "the node makes no snapshots; start it with --snapshots"
        }
        let epochs = generation.progress
        // A violated expectation (a data quality rule) holds views at an earlier epoch. Without a snapshot from before
        // that epoch, the held rows are computed from all records.
        for hold in epochs.holds where !hold.isOfDeadLetters && state.heldSnapshots(by: [hold]).isEmpty {
            guard let rule: Relation = state.catalog.entry(hold.cause) else { continue }
            if relations(of: topic).contains(where: { hold.behind.contains($0.id) }) { return Self.need(of: rule) }
        }
        for relation in relations(of: topic) {
            if let reason = state.suspension(of: relation.id) { return reason }
            if let reason = epochs.lostReason(relation.id, state) {
                return "\"\(relation.name)\" needs them, and \(reason)"
            }
        }
        return nil
    }

    /// Deletes the snapshots that lack one of the relations, even daily ones, once the newest snapshots have all
    /// relations. A recovery from such a snapshot would need all records.
    private func replaceSnapshots(lacking relations: [Relation]) async throws(CoordinationError) {
        func lacks(_ snapshot: SnapshotManifest) -> Bool { !relations.allSatisfy(snapshot.keeps) }
        for _ in 0..<kept where state.snapshots.suffix(kept).contains(where: lacks) {
            if let new = relations.first(where: { served.serving?.isActive($0.id) != true }) {
                throw CoordinationError(.notReady, "\"\(new.name)\" is being built from them")
            }
            _ = try await snapshots.make()
            if let missing = relations.first(where: { state.snapshots.last?.keeps($0) != true }) {
                throw CoordinationError(.refused, "no new snapshot has \"\(missing.name)\"; its status says why")
            }
        }
        let old = state.snapshots.dropLast(kept).filter(lacks)
        guard !old.isEmpty, let newest = state.snapshots.last else { return }
        if let reason = old.compactMap({ reasonToKeep($0) }).first { throw CoordinationError(.refused, reason) }
        // The newest snapshots share files, so one damaged file would leave no usable snapshot. So they are verified
        // before the old ones go, and a damaged one is replaced.
        _ = try await checks.verify(newest.epoch, replays: false)
        for snapshot in old where state.snapshots.contains(snapshot) { try await snapshots.delete(snapshot.epoch) }
    }

    private static func need(of rule: Relation) -> String {
        "expectation \"\(rule.name)\" needs them for the views that it holds; correct its violations, or drop it"
    }

    /// Why an old snapshot must stay although it holds up a retention, or nil if it may be deleted.
    private func reasonToKeep(_ snapshot: SnapshotManifest) -> String? {
        let subject = "the snapshot of epoch \(snapshot.epoch) needs them"
        if let newest = state.snapshots.last, let relation = state.lastCopies(beside: newest)[snapshot.epoch] {
            return "\(subject), and is all that is left of \"\(relation.name)\"; fix or drop that relation"
        }
        if let rule: Relation = state.heldSnapshots(by: generation.progress.holds)[snapshot.epoch] {
            return Self.need(of: rule)
        }
        let stays = min(state.retention ?? .max, 86_400_000_000)
        guard let imported = snapshot.imported, WallClock.microseconds - imported < stays else { return nil }
        return "\(subject), and was just imported; to let them go, run: dataprism snapshot delete \(snapshot.epoch)"
    }

    /// What holds up a table's retention, if its oldest record has this age. nil if the retention is kept.
    func delay(of table: TableSchema, _ topic: ControlState.Topic, age: Int64) -> String? {
        guard let retention = table.retention, age > retention else { return nil }
        if topic.retention != state.retention(of: topic) {
            return
                "the release that has shortened the retention can still be rolled back; run FINISH RELEASE to make it final"
        }
        if let reason = obstacle(of: topic) { return reason }
        // Some delay is normal: each check makes one snapshot, until the oldest snapshot covers the records.
        guard age - retention > Int64(kept + 2) * (Self.interval(retention) + 1_000_000) else { return nil }
        if let problem = context.jobs.problem(of: Self.job, Self.key(topic)) { return problem }
        return served.isReady ? "not all kept snapshots cover them yet" : served.catchingUp.message
    }

    /// Trims like ``trim(_:below:)``, but waits a few seconds for readers that hold the records. Other nodes learn only
    /// a moment later that a reader is done.
    func trimAfterReaders(_ topic: String, below: [TopicPartition: Int64]) async throws(CoordinationError) {
        let deadline = ContinuousClock.now + context.configuration.holdTime / 20
        while true {
            do throws(CoordinationError) {
                return try await trim(topic, below: below)
            } catch {
                guard error.code == .logBusy else { throw error }
                await AsyncSignal().wait(atMost: .milliseconds(100))
                guard .now < deadline, !Task.isCancelled else { throw error }
            }
        }
    }

    /// Deletes a topic's records below these offsets, unless a start may need them.
    ///
    /// - Throws: ``CoordinationError``: `refused` with the names of the views, `logBusy` while a reader holds some of
    ///   them, `topicUnknown` or `log`.
    func trim(_ topic: String, below: [TopicPartition: Int64]) async throws(CoordinationError) {
        guard !topic.hasPrefix(SystemTopic.prefix) else {
            throw CoordinationError(.refused, "topic \"\(topic)\" belongs to Dataprism itself")
        }
        try await context.checkOwnership(of: topic)
        if state.topics[topic] == nil, let index: ArchiveIndex = context.archived?.index,
            try await context.once({ () async throws(LogError) in try await index.read() })[topic] != nil
        {
            throw CoordinationError(
                .refused, "topic \"\(topic)\" has an archive, and no table; DROP TOPIC deletes both")
        }
        do throws(CoordinationError) {
            try await decide(topic, Frontier(below))
        } catch {
            guard error.code == .refused else { throw error }
            throw CoordinationError(.refused, "topic \"\(topic)\" cannot be trimmed there: \(error.message)")
        }
        let holds = below.isEmpty ? [] : try await holds.all()
        do throws(LogError) {
            for (partition, offset) in below {
                try await context.log.trim(partition, below: holds.reduce(offset) { min($0, $1.limit(of: partition)) })
            }
        } catch {
            switch error.code {
            case .topicUnknown, .partitionUnknown: throw CoordinationError(.topicUnknown, error.message)
            case .offsetOutOfRange: throw CoordinationError(.refused, error.message)
            default: throw CoordinationError(error)
            }
        }
        if let hold = holds.first(where: { hold in below.contains { hold.limit(of: $0.key) < $0.value } }) {
            throw CoordinationError(
                .logBusy,
                "\(hold.reader) still reads records of topic \"\(topic)\"; they can be deleted when it is done")
        }
    }

    /// Records a trim in the control log, with the event times that later readers must know of the deleted records.
    private func decide(_ name: String, _ wanted: Frontier) async throws(CoordinationError) {
        guard let topic = state.topics[name], wanted.partitions.allSatisfy(topic.partitions.contains) else { return }
        let bounds = try await context.bounds(wanted.partitions)
        var below = Frontier()
        for (partition, bounds) in bounds {
            // A table without readers continues at the trimmed offset, which therefore must not be beyond the
            // partition's end.
            let end = min(wanted[partition], state.readers(ofTopic: name).isEmpty ? bounds.end : .max)
            if end > topic.trimmed[partition.partition] ?? 0 { below[partition] = end }
        }
        guard !below.offsets.isEmpty else { return }
        // Until the node is ready, a replay may be reading the records.
        guard served.isReady else { throw served.catchingUp }
        // Tables with a key and a retention keep their rows even if nothing reads them. They are checked here, because
        // the control state checks only readers, and its rules can never change.
        let keyed = topic.tables.map(\.schema).filter { !$0.primaryKey.isEmpty && $0.retention != nil }.map(\.id)
        for (partition, end) in below.offsets {
            guard let reason = state.need(of: partition, below: end, by: keyed) else { continue }
            throw CoordinationError(.refused, reason)
        }
        var record = ControlRecord.Trim(below: below, author: membership.own?.incarnation)
        try control.trial(.trim(record))
        for (partition, end) in below.offsets where end > bounds[partition]?.earliest ?? 0 {
            let batches = try await context.once { () async throws(LogError) in
                try await context.log.read(partition, from: end - 1, bytesMax: 1)
            }
            // The offset may be a gap at the partition's end.
            let time = batches.first { $0.records.count > 0 }?.appendTime ?? WallClock.microseconds
            record.time = max(record.time ?? 0, time)
        }
        record.keepTimes(of: try await replays.reports(below: below))
        _ = try await control.decide(.trim(record))
    }
}

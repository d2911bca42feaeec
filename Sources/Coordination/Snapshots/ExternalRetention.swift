internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// An external table reads a topic of another system in place, and that system may delete old records without asking
/// (``ExpiringTopic``). After a restart, the views over the table could then not be computed again, unless a snapshot
/// of their state covers the deleted records.
///
/// So for each such topic, a background job makes a snapshot long before the records expire, and reports a problem if
/// it cannot. After the records are gone, the job deletes the snapshots that would need them, and notes the topic's new
/// start in the control log. The jobs run on the driver, the node that commits the pipeline's steps.
@NodeActor final class ExternalRetention {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let snapshots: Snapshots

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        snapshots: Snapshots
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.snapshots = snapshots
    }

    private var state: ControlState { control.state }

    nonisolated static let expiryJob: String = "expiry"

    func expiryOrders(_ state: ControlState) -> [JobOrder] {
        state.orderedTopics.filter { $0.plan.origin.outside is any ExpiringTopic }.map { topic in
            JobOrder(
                Self.expiryJob, of: topic.plan.name, key: topic.frontierName,
                Expiry(retention: self, name: topic.frontierName))
        }
    }

    @NodeActor private struct Expiry: Job {
        let retention: ExternalRetention
        let name: String

        nonisolated var pauseMax: Duration { .seconds(10) }

        @NodeActor func step() async throws -> Wake {
            guard let outside = retention.state.topic(inFrontiers: name)?.plan.origin.outside as? any ExpiringTopic
            else { return .on(.catalog) }
            let expiry: TopicExpiry
            do { expiry = try await outside.expiry() } catch {
                // The source's status already reports the outage.
                return .after(pauseMax)
            }
            if let topic: ControlState.Topic = retention.state.topic(inFrontiers: name) {
                try await retention.follow(expiry, of: topic)
            }
            return .after(expiry.pause)
        }
    }

    /// Records which records have expired since the last check, so that the new relations begin after them.
    func noteExpiry(under new: [Deployment]) async {
        guard state.orderedTopics.contains(where: { $0.plan.origin.outside != nil }) else { return }
        let tables: [TableSchema] =
            new.flatMap(\.relation.dependencies).flatMap(state.tables(under:)) + new.compactMap(\.relation.schema)
        for case let topic? in Set(tables.map(\.topic)).map({ state.topics[$0] }) {
            guard let outside = topic.plan.origin.outside as? any ExpiringTopic else { continue }
            do { try await follow(outside.expiry(), of: topic) } catch {
                // The expiry job reports the error.
                continue
            }
        }
    }

    private func follow(_ expiry: TopicExpiry, of topic: ControlState.Topic) async throws(CoordinationError) {
        func frontier(_ counts: [Int64]) -> Frontier {
            Frontier(
                Dictionary(
                    uniqueKeysWithValues: zip(topic.partitions, counts).filter { $1 > topic.trimmed[$0.partition] ?? 0 }
                ))
        }
        let gone: Frontier = frontier(expiry.gone)
        let aging: Frontier = frontier(expiry.aging).merging(gone)
        guard !aging.offsets.isEmpty else { return }
        // Only relations with state need a snapshot, and tables without a key have none. A view that has failed must
        // not hold up the others.
        let all: [RelationID] = topic.tables.map(\.schema.id) + state.readers(ofTopic: topic.plan.name)
        let keepers: [Relation] = all.compactMap { state.catalog[$0] }.filter {
            $0.schema?.primaryKey.isEmpty != true
                && (served.serving?.isActive($0.id) != false && state.suspension(of: $0.id) == nil
                    || state.snapshots.last?.keeps($0) == true)
        }
        func covers(_ snapshot: SnapshotManifest?, _ wanted: Frontier) -> Bool {
            keepers.isEmpty
                || snapshot.map { Frontier(token: $0.frontier)?.covers(wanted) == true && keepers.allSatisfy($0.keeps) }
                    == true
        }
        var reason: String? =
            context.configuration.snapshots?.interval == nil
            ? "the node makes no snapshots; start it with --snapshots"
            : keepers.compactMap { generation.progress.lostReason($0.id, state) }.first
        let due: Frontier = generation.committed.frontier.covers(aging) ? aging : gone
        if reason == nil, !due.offsets.isEmpty, !covers(state.snapshots.last, due),
            generation.committed.frontier.covers(due)
        {
            do { _ = try await snapshots.make() } catch { reason = error.message }
        }
        if !gone.offsets.isEmpty, covers(state.snapshots.last, gone) {
            // A recovery from these snapshots would need records that are gone.
            for old in state.snapshots where !covers(old, gone) { try await snapshots.delete(old.epoch) }
            var record = ControlRecord.Trim(below: gone, author: membership.own?.incarnation)
            record.time = WallClock.microseconds
            try control.trial(.trim(record))
            _ = try await control.decide(.trim(record))
        }
        guard !covers(state.snapshots.last, aging) else { return }
        let danger: String =
            gone.offsets.isEmpty || covers(state.snapshots.last, gone)
            ? "have less than half of their retention left" : "were deleted"
        throw CoordinationError(
            .refused,
            "records of \"\(topic.plan.name)\" \(danger), and no snapshot covers them: "
                + (reason ?? "its views have not read so far. Give them more workers, or the topic a longer retention"))
    }
}

extension NodeRuntime {
    /// Whether an external table is about to lose records that a start would need.
    package var recordsAreExpiring: Bool {
        control.state.orderedTopics.contains {
            context.jobs.problem(of: ExternalRetention.expiryJob, $0.frontierName) != nil
        }
    }
}

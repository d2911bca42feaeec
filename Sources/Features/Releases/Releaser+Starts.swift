internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// A user can change a view "from now on": the view keeps its rows, and its new definition applies only to later
// records. That needs an exact point in the log that divides earlier records from later ones, called the view's
// "start". This file chooses that point when the change is deployed. It makes a snapshot of all state and takes the
// snapshot's position, because the new version of the view begins with the state in that snapshot.

extension Releaser {
    /// A point, and the snapshot that has the former versions at that point.
    struct FixedStart {
        let point: StartPoint
        fileprivate let snapshot: Epoch?
        fileprivate let views: [RelationID]
    }

    /// Whether a plan that was compiled with this start, or without any, can be staged.
    func isSettled(_ plan: ReleasePlan, by start: FixedStart?) async -> Bool {
        guard !plan.startingViews.isEmpty else { return true }
        guard let start, start.views == plan.startingViews.compactMap(\.old?.id) else { return false }
        let snapshots: [SnapshotLine] = await services.snapshotLines()
        return start.snapshot.map { epoch in snapshots.contains { $0.epoch == epoch } } ?? true
    }

    /// Chooses the point. All records that have been acknowledged by now lie before it.
    func fixStart(for plan: ReleasePlan) async throws(SessionError) -> FixedStart {
        guard await services.keepsHistory else {
            throw SessionError.refusal("a view can change from now on only when all nodes are upgraded")
        }
        var topics: [String: ControlState.Topic] = [:]
        do throws(CoordinationError) {
            // The views that read a view with a new start take their state at the same point.
            for table in plan.versions.flatMap({ plan.after.tables(under: $0.new.relation) })
            where topics[table.topic] == nil {
                topics[table.topic] = await services.topic(of: table)
                if topics[table.topic]?.plan.origin.isStored == true { try await services.catchUp(with: table) }
            }
            let (frontier, snapshot): (Frontier, Epoch?) = try await presentFrontier()
            let offsets: [StartOffsets] = topics.map { name, topic in
                StartOffsets(topic: name, offsets: topic.partitions.map { frontier[$0] })
            }
            return FixedStart(
                point: StartPoint(offsets: offsets, time: WallClock.microseconds), snapshot: snapshot,
                views: plan.startingViews.compactMap(\.old?.id))
        } catch { throw SessionError(error) }
    }

    /// The frontier of a new snapshot, or of the present epoch if the nodes make no snapshots.
    private func presentFrontier() async throws(CoordinationError) -> (Frontier, snapshot: Epoch?) {
        let epoch: Epoch
        do throws(CoordinationError) { epoch = try await services.makeSnapshot() } catch {
            guard error.code == .refused, await !services.keepsSnapshots else { throw error }
            let pinned: PinnedEpoch = try await services.pin(
                for: [], after: Frontier(), needsClock: false, timeout: .seconds(30))
            return (pinned.logPosition.frontier, nil)
        }
        try await services.readControlLog()
        guard
            let line: SnapshotLine = await services.snapshotLines().filter({ $0.epoch >= epoch }).max(by: {
                $0.epoch < $1.epoch
            }),
            let frontier = Frontier(token: line.frontier)
        else { throw CoordinationError(.conflict, "the snapshot of epoch \(epoch) is gone") }
        return (frontier, line.epoch)
    }
}

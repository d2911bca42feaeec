internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Lets a generation go on with the state of the one before, while nodes come or go.
extension Generations {
    /// What this node has of a generation that has paused.
    struct PausedState {
        let handover: Handover
        /// The shards live on these.
        let threads: WorkerPool.Threads
    }

    func note(_ record: ClusterRecord.Moved, _ handover: Handover?, _ part: Part) async throws(CoordinationError) {
        do throws(CoordinationError) {
            if let handover { try await part.group.perform(KeepState(handover: handover)) }
            _ = try await control.decide(.cluster(.moved(record)))
        } catch {
            guard handover == nil else { throw CoordinationError(.superseded, error.message) }
            // The driver tells it again.
            context.logger.debug("the progress of a move was not recorded", metadata: ["error": "\(error)"])
            try await context.pause(.milliseconds(250))
        }
    }

    /// nil unless all nodes can go on with what they have kept.
    func handedOverStart(after last: EpochRecord?, sinks: [RelationID: SinkRecord], _ part: Part)
        async throws(CoordinationError) -> SnapshotStart?
    {
        guard let handover: Handover = part.member.inherited, let assignment: Assignment = membership.adopted,
            handover.fits(assignment, after: last)
        else { return nil }
        let question = CanTakeOver(
            keepers: Set(handover.keepers.map(\.name.text)), snapshot: state.snapshots.last?.allFiles[0])
        guard try await !part.group.perform(question).contains(false) else { return nil }
        return try SnapshotStart(handover, state, sinks: sinks)
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// When nodes join or leave as planned, the cluster begins a new generation (assignment of work to the nodes). A new
/// generation normally restores its state from a snapshot and the log, which pauses the views. A "handover" avoids
/// that: the nodes keep their state in memory, and the next generation continues with it.
///
/// The node that drives the pipeline uses this file twice: to tell the nodes to keep their state, and, when the next
/// generation begins, to check that all of them can continue with it.
extension Generations {
    /// The state that this node keeps from a generation that has paused for a handover.
    struct PausedState {
        let handover: Handover
        /// The worker threads, on which the shards live.
        let threads: WorkerPool.Threads
    }

    /// Records the progress of a move in the control log. With a handover, first tells all nodes to keep their state.
    func note(_ record: ClusterRecord.Moved, _ handover: Handover?, _ part: Part) async throws(CoordinationError) {
        do throws(CoordinationError) {
            if let handover { try await part.group.perform(KeepState(handover: handover)) }
            _ = try await control.decide(.cluster(.moved(record)))
        } catch {
            guard handover == nil else { throw CoordinationError(.superseded, error.message) }
            // The driver reports the move's progress again.
            context.logger.debug("the progress of a move was not recorded", metadata: ["error": "\(error)"])
            try await context.pause(.milliseconds(250))
        }
    }

    /// Returns a start from the state that the nodes have kept, or nil unless all nodes can continue with it.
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

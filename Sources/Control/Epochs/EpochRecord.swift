package import Dataflow
package import Log

/// A record of `_dataprism.epochs`, which fixes for ever that an epoch covers the records below its frontier.
///
/// The record is durable before any query is answered at that epoch, so a recovery can return to exactly the same
/// input. For a virtual topic, only this record fixes the end. `EpochLog` says how it is stored.
package struct EpochRecord: Hashable, Sendable, Codable {
    package var epoch: Epoch
    package var frontier: Frontier
    /// The control version of the epoch's graph.
    package var controlVersion: Int64
    /// The assignment of vnodes to workers. 1 as long as there is one node.
    package var generation: Generation
    /// The number of the coordinator's writer in the log. A record with a lower term than an earlier one does not
    /// count.
    package var term: Term
    /// Relations that are being built. After a restart they are backfilled again, so that they do not hold up others.
    /// nil if there are none.
    package var building: [RelationID]?
    /// The last tick below the frontier, because old ticks are deleted. nil without one, and from earlier releases.
    package var clock: Int64?
    /// The holds of views at this epoch, or nil if no expectation can hold views.
    package var holds: RecordedHolds?

    package init(epoch: Epoch, frontier: Frontier, controlVersion: Int64, generation: Generation, term: Term) {
        self.epoch = epoch
        self.frontier = frontier
        self.controlVersion = controlVersion
        self.generation = generation
        self.term = term
    }

    /// Whether the record may follow `previous`.
    package func follows(_ previous: EpochRecord?) -> Bool {
        guard let previous else { return epoch >= 1 }
        return epoch == previous.epoch + 1 && term >= previous.term
    }
}

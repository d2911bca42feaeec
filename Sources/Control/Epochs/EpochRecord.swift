package import Dataflow
package import Log

/// The pipeline processes its input in numbered batches, called epochs. After a crash, it must return to exactly the
/// input that queries have already seen. So each epoch has this record in the topic `_dataprism.epochs`, which fixes
/// for ever that the epoch covers the records below its frontier (one offset for each partition).
///
/// The record is durable before any query is answered at that epoch. A *virtual* topic is read in place from another
/// system, so the log has none of its records, and only this record says how far that topic was read. `EpochLog` says
/// how the record is stored.
package struct EpochRecord: Hashable, Sendable, Codable {
    package var epoch: Epoch
    package var frontier: Frontier
    /// The version of the control state, and so of the catalog, with which the epoch ran.
    package var controlVersion: Int64
    /// The number of the assignment of work to nodes. It is 1 as long as there is one node.
    package var generation: Generation
    /// Identifies the writer of this record. The number rises whenever another writer takes over committing the epochs.
    /// So a record with a lower term than an earlier record comes from a replaced writer, and does not count.
    package var term: Term
    /// The relations whose first rows were still being computed (backfilled), or nil if there are none. A restart gives
    /// them a separate backfill again. If they were recovered together with the finished relations, those would have to
    /// wait for them.
    package var building: [RelationID]?
    /// The pipeline's time in this epoch: that of the last clock record (tick) below the frontier. It is stored because
    /// old ticks are deleted. It is nil without a tick, and in records of earlier versions of Dataprism.
    package var clock: Int64?
    /// The views whose readers are kept at an earlier epoch because a data quality rule (an expectation) is violated.
    /// It is nil if no expectation can hold views.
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

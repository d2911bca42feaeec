package import Dataflow
package import Log

// A snapshot is the saved state of all operators at one *epoch* (a numbered step of the pipeline), from which workers
// restart without replaying the whole log. This file has the messages about snapshots between the workers and the
// *driver*, the node that directs the epochs: the order to write one, the report of a written file, and the description
// of the snapshot to restore. They cross the wire during rolling upgrades, so their fields must stay readable for the
// previous version of Dataprism.

/// Tells all workers to begin a snapshot of their state at the end of a step.
package struct SnapshotOrder: Hashable, Sendable, Codable {
    /// Whether the snapshot is a full one, which builds on no earlier files.
    package var isWhole: Bool

    /// Nothing reads these four fields, but nodes that run Dataprism 0.6.0 cannot decode an order without the first
    /// three. They are optional so that the next version can stop sending them.
    private var packs: Bool? = true
    private var derives: Bool? = true
    private var derivesTops: Bool? = true
    private var writesChanges: Bool? = true
    package var cold: StateSnapshot.ColdState = .shared

    package init(isWhole: Bool) { self.isWhole = isWhole }
}

/// A file that a worker has written.
package struct SnapshotPart: Hashable, Sendable, Codable {
    package var worker: Int
    package var file: String
    package var bytes: Int
    /// About how many of the bytes are new state, and replace nothing in earlier files.
    package var grown: Int?
    /// The files of spilled state that this file refers to, and the bytes of the new ones among them. Nil if there are
    /// none.
    package var cold: [String]?
    package var coldBytes: Int?

    package init(worker: Int, file: String, bytes: Int) { (self.worker, self.file, self.bytes) = (worker, file, bytes) }
}

/// The upsert tables of a dataflow that must start from their rows in a snapshot, because their first records were
/// deleted.
package struct SnapshotRows: Hashable, Sendable, Codable {
    package var epoch: Epoch
    package var tables: Set<RelationID>
    package var dataflow: DataflowID
    /// See ``SnapshotSource/successors``.
    package var successors: [RelationID: Inheritance]?

    private enum CodingKeys: String, CodingKey {
        case epoch, tables
        case dataflow = "lane"
        case successors = "heirs"
    }

    package init(epoch: Epoch, tables: Set<RelationID>, dataflow: DataflowID) {
        self.epoch = epoch
        self.tables = tables
        self.dataflow = dataflow
    }
}

/// Describes the snapshot from which new workers restore their state, and how that state maps to their operators.
package struct SnapshotSource: Hashable, Sendable, Codable {
    /// The epoch at whose end the snapshot was taken. `clock` is the last tick of the clock before that.
    package var epoch: Epoch
    package var clock: Int64?
    /// For each vnode (hash range of keys), the number of the worker that owned it when the snapshot was written.
    package var owners: [Int32]
    /// The files of each former worker, the newest first.
    package var files: [[String]]
    /// The files of cold state that ``files`` refer to. nil if there are none.
    package var cold: [String]?
    /// For each sink, the epochs at which its last batch began and ended. Epochs after `epoch` are left out.
    package var cuts: [RelationID: [Epoch]]
    /// Set if only some upsert tables are restored. nil if all state is.
    package var only: SnapshotRows?
    /// The operators whose rows were placed by their contents (``StateMove``) when the snapshot was written, in order.
    /// Nil if there are none.
    package var spread: [OperatorID]?
    /// The dataflow into which the state is restored, or nil for the main dataflow.
    package var dataflow: DataflowID?
    /// Whether more operators have their rows placed by their contents now than in ``spread``. Rows may then have to
    /// move even if all vnodes have their former owners. nil if not.
    package var isSpreadFurther: Bool?
    /// The relations that the snapshot lacks, and that begin with the state of their previous versions. nil for none.
    package var successors: [RelationID: Inheritance]?

    /// Set if there are no files, because the workers have paused at that epoch and still have their state.
    package var isInMemory: Bool?
    /// The number of workers that wrote the snapshot. It is set only in a ``packed`` source.
    private var formerWorkers: Int?

    private enum CodingKeys: String, CodingKey {
        case epoch, clock, owners, files, cold, cuts, only, spread
        case dataflow = "lane"
        case isSpreadFurther
        case successors = "heirs"
        case isInMemory, formerWorkers
    }

    /// A shorter form for sending to another node, which lists only the first worker's files. A cluster with more
    /// vnodes may have thousands of workers, and the names of their files follow from those of the first.
    package var packed: SnapshotSource {
        guard owners.count > VNode.standardCount else { return self }
        var packed: SnapshotSource = self
        packed.formerWorkers = files.count
        packed.files = Array(files.prefix(1))
        return packed.unpacked == self ? packed : self
    }

    package var unpacked: SnapshotSource {
        guard let count: Int = formerWorkers, let first: [String] = files.first else { return self }
        let stems: [Substring] = first.map { $0.dropLast("0\(SnapshotStore.ending)".count) }
        var whole: SnapshotSource = self
        whole.formerWorkers = nil
        whole.files = (0..<max(count, 0)).map { worker in stems.map { "\($0)\(worker)\(SnapshotStore.ending)" } }
        return whole
    }

    /// A name that identifies the snapshot: the newest file of its first worker.
    var name: String { files.first?.first ?? "" }

    package init(
        epoch: Epoch, clock: Int64?, owners: [Int32], files: [[String]], cold: [String]? = nil,
        cuts: [RelationID: [Epoch]] = [:]
    ) {
        self.cold = cold
        (self.epoch, self.clock, self.owners) = (epoch, clock, owners)
        (self.files, self.cuts) = (files, cuts)
    }
}

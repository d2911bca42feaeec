package import Cluster
package import Log

// When a node joins, is drained or is overloaded, work must shift between nodes. Stopping and recovering from a
// snapshot would interrupt the pipeline. So a *move* shifts vnodes (fixed shares of all keys) with their state between
// workers while the pipeline keeps running its steps (epochs).
//
// This file has the data of a move: its state, the two records in the control log that plan it and report its progress,
// the handover from one generation (a numbered assignment of work) to the next, and a summary for administrators. The
// coordinator is the node that assigns the work, and the driver is the node that runs the epochs.

extension WireVersions {
    /// The wire version from which vnodes move while epochs run, and backfills have checkpoints.
    package static let moves: Int = 12
}

/// A change of the assignment that is under way while epochs run. The coordinator plans it, and the driver carries it
/// out.
package struct Move: Hashable, Sendable, Codable {
    /// The offset of the record that planned the move.
    package var number: Int64
    /// The assignment to reach. Only its workers and its owners count.
    package var target: Assignment
    package var reason: String
    /// How many vnodes had to move when the move was planned.
    package var vnodes: Int
    /// Why the move is held up, or nil if it goes on.
    package var obstacle: String?
    /// How many generations have begun for this move.
    var handovers: Int = 0
}

extension ClusterRecord {
    /// The record in which the coordinator plans a move to `target`. It replaces any move that is under way.
    package struct Plan: Hashable, Sendable, Codable {
        package var target: Assignment
        package var author: Incarnation
        package var term: Term
        package var reason: String

        package init(target: Assignment, author: Incarnation, term: Term, reason: String) {
            self.target = target
            self.author = author
            self.term = term
            self.reason = reason
        }
    }

    /// The record in which the driver reports the progress of a move.
    package struct Moved: Hashable, Sendable, Codable {
        package var generation: Generation
        package var author: Incarnation
        package var owners: [Int]
        /// The ``Move/number`` of the move that is complete.
        package var done: Int64?
        package var obstacle: String?
        /// The assignment that can continue with the workers' state. It is set once they have paused for good.
        package var next: Assignment?

        package init(generation: Generation, author: Incarnation, owners: [Int]) {
            self.generation = generation
            self.author = author
            self.owners = owners
        }
    }
}

/// What a generation that has paused leaves to the next one. It is a snapshot whose tables stay in the workers' memory.
package struct Handover: Hashable, Sendable, Codable {
    package var generation: Generation
    package var manifest: SnapshotManifest
    package var content: SnapshotContent
    /// The nodes that have the state.
    package var keepers: [NodeID]
    /// The files that the next snapshot adds to.
    var chain = SnapshotChain()
    var isCaughtUp: Bool = false

    package init(generation: Generation, manifest: SnapshotManifest, content: SnapshotContent, keepers: [NodeID]) {
        self.generation = generation
        self.manifest = manifest
        self.content = content
        self.keepers = keepers
    }

    /// Whether an assignment can continue from this handover, provided that all ``keepers`` still have their state.
    package func fits(_ assignment: Assignment, after last: EpochRecord?) -> Bool {
        assignment.generation == generation + 1 && assignment.start.epoch == manifest.epoch
            && last?.epoch == manifest.epoch
    }
}

extension Assignment {
    /// Whether this generation continues with the state that the workers of the last generation have kept.
    package var isHandedOver: Bool { start != .beginning }

    package func hasSameOwners(as other: Assignment) -> Bool { workers == other.workers && owners == other.owners }

    /// Returns the vnodes' owners as indices into `others`, or nil if an owner is not among them.
    func owners(among others: [WorkerID]) -> [Int]? {
        let places = Dictionary(uniqueKeysWithValues: zip(others, 0...))
        let found: [Int] = owners.compactMap { places[workers[$0]] }
        return found.count == owners.count ? found : nil
    }
}

/// The vnodes that go from one node to another, or among the workers of one.
package struct VNodeTransfer: Hashable, Sendable, Codable, CustomStringConvertible {
    package var from: String
    package var to: String
    package var vnodes: [Int]

    package var description: String {
        "\(vnodes.count) \(vnodes.count == 1 ? "vnode" : "vnodes") from \(from) to \(to)"
    }
}

extension Assignment {
    /// Returns the vnodes that change their owner since `before`, grouped by nodes and in order of the nodes' names.
    package func transfers(from before: Assignment) -> [VNodeTransfer] {
        let moving: [Int] = owners.indices.filter {
            before.owners.indices.contains($0) && owner(ofVNode: $0) != before.owner(ofVNode: $0)
        }
        return Dictionary(grouping: moving) { vnode in [before, self].map { $0.owner(ofVNode: vnode).node.name.text } }
            .map { VNodeTransfer(from: $0.key[0], to: $0.key[1], vnodes: $0.value) }.sorted {
                ($0.from, $0.to) < ($1.from, $1.to)
            }
    }
}

package import Dataflow

/// Finds out when a node has all rows of an exchange in a step. It is a value without I/O, and each node has one.
///
/// When all workers of a node have sent their rows for an edge, the node sends a barrier to the nodes that got any, and
/// names these nodes to the *collector*. Once the collector has heard from all other nodes, it tells a node how many
/// barriers to wait for. So an edge costs two notes for each node, and one for each pair of nodes with rows.
///
/// Nodes are numbered as the members of the ``Placement``. A barrier must not overtake the rows that were sent before it.
package struct BarrierTally: Sendable {
    /// An exchange in one step.
    package struct Edge: Hashable, Sendable {
        package var lane: LaneID
        package var step: Int64
        package var exchange: OperatorID

        package init(lane: LaneID, step: Int64, exchange: OperatorID) {
            self.lane = lane
            self.step = step
            self.exchange = exchange
        }
    }

    /// What nodes tell each other about an edge.
    package enum Note: Hashable, Sendable {
        /// The sender has sent rows to this node, and no more will come.
        case barrier(Edge)
        /// To the collector: the sender has sent all its rows, to these nodes.
        case sent(Edge, to: [Int])
        /// From the collector: so many nodes have sent rows to this one.
        case expect(Edge, barriers: Int)

        package var edge: Edge {
            switch self {
            case .barrier(let edge), .sent(let edge, _), .expect(let edge, _): edge
            }
        }
    }

    package struct Effects: Sendable {
        /// By the node that gets them.
        package var notes: [Int: [Note]] = [:]
        /// All rows of these edges have reached this node's workers.
        package var complete: [Edge] = []

        package init() {}
    }

    private struct Progress {
        var receivers: Set<Int> = []
        var finishedWorkers: Int = 0
        var barriers: Int = 0
        var expected: Int?
    }

    private struct Collected {
        /// The nodes that have not reported: their number, and the sum of their numbers, which names the last one.
        var missing: Int
        var missingSum: Int
        var barriers: [Int: Int] = [:]
    }

    private let node: Int
    private let nodes: Int
    private let collector: Int
    private let workers: Int
    private var lanes: Set<LaneID> = []
    private var progress: [Edge: Progress] = [:]
    private var collected: [Edge: Collected] = [:]

    /// - Parameter workers: how many this node has.
    package init(node: Int, of nodes: Int, collector: Int, workers: Int) {
        self.node = node
        self.nodes = nodes
        self.collector = collector
        self.workers = workers
    }

    /// Whether it waits for nothing.
    package var isEmpty: Bool { progress.isEmpty && collected.isEmpty }

    /// Every node opens a lane before any node begins a step of it.
    package mutating func open(_ lane: LaneID) { lanes.insert(lane) }

    /// What is left of a failed step goes, and so does what still arrives.
    package mutating func close(_ lane: LaneID) {
        lanes.remove(lane)
        progress = progress.filter { $0.key.lane != lane }
        collected = collected.filter { $0.key.lane != lane }
    }

    /// A worker of this node has sent rows to another node.
    package mutating func sentRows(_ edge: Edge, to receiver: Int) {
        if lanes.contains(edge.lane) { progress[edge, default: Progress()].receivers.insert(receiver) }
    }

    /// A worker of this node has sent all its rows.
    package mutating func finished(_ edge: Edge, into effects: inout Effects) {
        guard lanes.contains(edge.lane) else { return }
        progress[edge, default: Progress()].finishedWorkers += 1
        guard let own: Progress = progress[edge], own.finishedWorkers == workers else { return }
        let receivers: [Int] = own.receivers.sorted()
        for receiver in receivers { tell(receiver, .barrier(edge), &effects) }
        if nodes == 1 {
            progress[edge]?.expected = 0
        } else {
            tell(collector, .sent(edge, to: receivers), &effects)
        }
        completeIfReady(edge, &effects)
    }

    package mutating func take(_ note: Note, from sender: Int, into effects: inout Effects) {
        guard lanes.contains(note.edge.lane) else { return }
        switch note {
        case .barrier(let edge): progress[edge, default: Progress()].barriers += 1
        case .expect(let edge, let barriers): progress[edge, default: Progress()].expected = barriers
        case .sent(let edge, let receivers): collect(edge, receivers, from: sender, &effects)
        }
        completeIfReady(note.edge, &effects)
    }

    private mutating func collect(_ edge: Edge, _ receivers: [Int], from sender: Int, _ effects: inout Effects) {
        var known: Collected =
            collected.removeValue(forKey: edge) ?? Collected(missing: nodes, missingSum: nodes * (nodes - 1) / 2)
        known.missing -= 1
        known.missingSum -= sender
        for receiver in receivers { known.barriers[receiver, default: 0] += 1 }
        if known.missing > 0 { collected[edge] = known }
        // The last node need not wait for an answer to its own report.
        if known.missing == 1 {
            tell(known.missingSum, .expect(edge, barriers: known.barriers[known.missingSum] ?? 0), &effects)
        } else if known.missing == 0 {
            for other in 0..<nodes where other != sender {
                tell(other, .expect(edge, barriers: known.barriers[other] ?? 0), &effects)
            }
        }
    }

    private mutating func tell(_ receiver: Int, _ note: Note, _ effects: inout Effects) {
        if receiver == node {
            take(note, from: node, into: &effects)
        } else {
            effects.notes[receiver, default: []].append(note)
        }
    }

    private mutating func completeIfReady(_ edge: Edge, _ effects: inout Effects) {
        guard let own: Progress = progress[edge], own.finishedWorkers == workers, own.barriers == own.expected else {
            return
        }
        progress[edge] = nil
        effects.complete.append(edge)
    }
}

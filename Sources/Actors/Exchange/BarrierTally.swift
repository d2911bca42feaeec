internal import Dataflow

/// Finds out when a node has received all rows that other nodes have sent it for one stage of a computation.
///
/// Worker threads on all nodes send each other rows, for example to group them by key. A receiver can finish the stage
/// only when it knows that no more rows will come, which a *barrier* message says. A barrier from every node to every
/// other would cost too many messages in a large cluster, so this type counts them with fewer. It is a value without
/// I/O, and each node's ``ExchangeFabric`` has one.
///
/// When all workers of a node have reached a barrier, the node sends the barrier only to the nodes that got rows from
/// it, and names these nodes to one chosen node, the *collector*. Once the collector has heard from all other nodes, it
/// tells a node how many barriers to wait for, and which stage comes next. So a barrier costs two messages (*notes*)
/// for each node, and one for each pair of nodes with rows.
///
/// A dataflow runs in *steps*, and each step has several stages with barriers between them. Stages without rows are
/// skipped: at a barrier, each worker names the first stage for which it has work or has sent rows (`next`), and all
/// workers continue with the lowest of these stages.
///
/// Nodes are numbered as the members of the ``Placement``. A barrier must not overtake the rows that were sent before
/// it.
package struct BarrierTally: Sendable {
    /// Identifies one barrier: the boundary between two stages. `number` tells apart the barriers of one step.
    package struct Edge: Hashable, Sendable {
        package var dataflow: DataflowID
        package var step: Int64
        package var number: Int

        package init(dataflow: DataflowID, step: Int64, number: Int) {
            self.dataflow = dataflow
            self.step = step
            self.number = number
        }
    }

    /// What nodes tell each other about a barrier.
    package enum Note: Hashable, Sendable {
        /// The sender has sent rows to this node, and no more will come.
        case barrier(Edge)
        /// To the collector: the sender has sent all its rows, to these nodes.
        case sent(Edge, to: [Int], next: Int = ExchangeMessage.lastStage)
        /// From the collector: `barriers` nodes have sent rows to this one.
        case expect(Edge, barriers: Int, next: Int = ExchangeMessage.lastStage)

        package var edge: Edge {
            switch self {
            case .barrier(let edge), .sent(let edge, _, _), .expect(let edge, _, _): edge
            }
        }
    }

    package struct Effects: Sendable {
        /// The notes to send, by the receiving node.
        package var notes: [Int: [Note]] = [:]
        /// The barriers whose rows have all reached this node's workers, each with the stage with which all workers
        /// continue.
        package var complete: [(edge: Edge, next: Int)] = []

        package init() {}
    }

    private struct Progress {
        let edge: Edge
        var receivers = Set<Int>()
        var finishedWorkers: Int = 0
        var barriers: Int = 0
        var expected: Int?
        var next: Int = ExchangeMessage.lastStage
    }

    private struct Collected {
        /// How many nodes have not reported. `missingSum` adds up their numbers, so it identifies the last one left.
        var missing: Int
        var missingSum: Int
        var barriers: [Int: Int] = [:]
        var next: Int = ExchangeMessage.lastStage
    }

    private let node: Int
    private let nodes: Int
    private let collector: Int
    private let workers: Int
    private var dataflows: [DataflowID] = []
    /// The barriers that are not complete on this node. A dataflow has at most two, because a faster node can be one
    /// barrier ahead, but cannot pass that barrier without this node.
    private var progress: [Progress] = []
    private var collected: [Edge: Collected] = [:]

    /// - Parameter workers: how many this node has.
    package init(node: Int, of nodes: Int, collector: Int, workers: Int) {
        self.node = node
        self.nodes = nodes
        self.collector = collector
        self.workers = workers
    }

    /// Whether no barrier is open.
    package var isEmpty: Bool { progress.isEmpty && collected.isEmpty }

    /// Every node opens a dataflow before any node begins a step of it.
    package mutating func open(_ dataflow: DataflowID) { dataflows.append(dataflow) }

    /// Forgets the dataflow's open barriers, which a failed step leaves. Later notes about the dataflow are ignored.
    package mutating func close(_ dataflow: DataflowID) {
        dataflows.removeAll { $0 == dataflow }
        progress.removeAll { $0.edge.dataflow == dataflow }
        collected = collected.filter { $0.key.dataflow != dataflow }
    }

    /// A worker of this node has sent rows to another node.
    package mutating func sentRows(_ edge: Edge, to receiver: Int) {
        guard let place: Int = place(of: edge) else { return }
        progress[place].receivers.insert(receiver)
    }

    /// Where the barrier is in ``progress``. nil if its dataflow is closed.
    private mutating func place(of edge: Edge) -> Int? {
        guard dataflows.contains(edge.dataflow) else { return nil }
        if let known: Int = progress.firstIndex(where: { $0.edge == edge }) { return known }
        progress.append(Progress(edge: edge))
        return progress.count - 1
    }

    /// A worker of this node has sent all its rows.
    package mutating func finished(_ edge: Edge, next: Int = ExchangeMessage.lastStage, into effects: inout Effects) {
        guard let place: Int = place(of: edge) else { return }
        progress[place].finishedWorkers += 1
        progress[place].next = min(progress[place].next, next)
        if nodes == 1 { progress[place].expected = 0 }
        let own: Progress = progress[place]
        guard own.finishedWorkers == workers else { return }
        let receivers: [Int] = own.receivers.isEmpty ? [] : own.receivers.sorted()
        for receiver in receivers { tell(receiver, .barrier(edge), &effects) }
        if nodes > 1 { tell(collector, .sent(edge, to: receivers, next: own.next), &effects) }
        completeIfReady(edge, &effects)
    }

    package mutating func take(_ note: Note, from sender: Int, into effects: inout Effects) {
        guard dataflows.contains(note.edge.dataflow) else { return }
        switch note {
        case .barrier(let edge): if let place: Int = place(of: edge) { progress[place].barriers += 1 }
        case .expect(let edge, let barriers, let next):
            guard let place: Int = place(of: edge) else { return }
            progress[place].expected = barriers
            progress[place].next = min(progress[place].next, next)
        case .sent(let edge, let receivers, let next): collect(edge, receivers, next: next, from: sender, &effects)
        }
        completeIfReady(note.edge, &effects)
    }

    private mutating func collect(
        _ edge: Edge, _ receivers: [Int], next: Int, from sender: Int, _ effects: inout Effects
    ) {
        var known: Collected =
            collected.removeValue(forKey: edge) ?? Collected(missing: nodes, missingSum: nodes * (nodes - 1) / 2)
        known.missing -= 1
        known.next = min(known.next, next)
        known.missingSum -= sender
        for receiver in receivers { known.barriers[receiver, default: 0] += 1 }
        if known.missing > 0 { collected[edge] = known }
        // The last node need not wait for an answer to its own report.
        if known.missing == 1 {
            tell(
                known.missingSum, .expect(edge, barriers: known.barriers[known.missingSum] ?? 0, next: known.next),
                &effects)
        } else if known.missing == 0 {
            for other in 0..<nodes where other != sender {
                tell(other, .expect(edge, barriers: known.barriers[other] ?? 0, next: known.next), &effects)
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
        guard let place: Int = progress.firstIndex(where: { $0.edge == edge }),
            progress[place].finishedWorkers == workers, progress[place].barriers == progress[place].expected
        else { return }
        effects.complete.append((edge, progress.remove(at: place).next))
    }
}

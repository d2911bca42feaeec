package import Cluster
internal import Dataflow
package import Log

// Describes how a cluster's work is divided among its nodes and their workers (the threads that compute views). All
// nodes act on the same `Assignment`, so they agree where the state of each key is. A *generation* is the numbered
// period for which an assignment holds. A new generation begins when a node comes, goes or fails.

/// Identifies a worker thread of a node, in one incarnation (one run of the process) of that node.
package struct WorkerID: Hashable, Comparable, Sendable, Codable, CustomStringConvertible {
    package var node: NodeID
    package var worker: Int

    package init(_ node: NodeID, _ worker: Int) {
        self.node = node
        self.worker = worker
    }

    package static func < (first: WorkerID, second: WorkerID) -> Bool {
        first.node == second.node ? first.worker < second.worker : first.node < second.node
    }

    package var description: String { "\(node)/\(worker)" }
}

/// Where the state of a generation begins.
package struct StartingPoint: Hashable, Sendable, Codable {
    /// The epoch at which the previous generation paused, or 0 if it did not pause.
    package var epoch: Epoch
    /// Not used, because the node that runs the pipeline's epochs (the driver) chooses the snapshot.
    package var snapshot: String?

    package init(epoch: Epoch, snapshot: String?) {
        self.epoch = epoch
        self.snapshot = snapshot
    }

    /// The state comes from a snapshot, or from the log.
    package static let beginning = StartingPoint(epoch: 0, snapshot: nil)
}

/// Says which worker owns each vnode, and which node runs each connector task, in one generation.
///
/// A vnode is a fixed share of all keys, and the unit in which state moves between workers. The coordinator plans an
/// assignment with ``AssignmentPlanner`` and appends it to the control log, and every node acts on it after reading it
/// back. In a valid assignment, each vnode has exactly one owner: see ``flaw``.
package struct Assignment: Hashable, Sendable {
    /// The generation's number, counted from 1. It is 0 if nothing has been assigned.
    package var generation: Generation
    /// The workers of all nodes that take part, in ascending order, including workers that own nothing.
    package var workers: [WorkerID]
    /// The owner of each vnode, as an index into ``workers``.
    package var owners: [Int]
    /// Where each connector task runs, in order of the task's name.
    package var tasks: [TaskPlacement]
    package var start: StartingPoint

    package struct TaskPlacement: Hashable, Sendable, Codable {
        package var task: String
        package var node: NodeID

        package init(task: String, node: NodeID) {
            self.task = task
            self.node = node
        }
    }

    /// How many vnodes a cluster has that has not chosen more.
    package static let vnodes = VNode.standardCount

    package init(
        generation: Generation, workers: [WorkerID], owners: [Int], tasks: [TaskPlacement] = [],
        start: StartingPoint = .beginning
    ) {
        self.generation = generation
        self.workers = workers
        self.owners = owners
        self.tasks = tasks
        self.start = start
    }

    package func owner(ofVNode vnode: Int) -> WorkerID { workers[owners[vnode]] }

    /// The nodes that take part, in ascending order.
    package var nodes: [NodeID] {
        var nodes: [NodeID] = []
        for worker in workers where nodes.last != worker.node { nodes.append(worker.node) }
        return nodes
    }

    package func contains(_ node: NodeID) -> Bool { workers.contains { $0.node == node } }

    package func vnodes(of node: NodeID) -> [Int] {
        owners.indices.filter { workers[owners[$0]].node == node }
    }

    package func tasks(of node: NodeID) -> [String] { tasks.filter { $0.node == node }.map(\.task) }

    /// The problem if a task is on a node that does not take part.
    var taskFlaw: String? {
        for task in tasks where !contains(task.node) {
            return "task \(task.task) is placed on \(task.node), which does not take part"
        }
        return nil
    }

    /// Why this is no valid assignment in any cluster. nil if it is valid.
    package var flaw: String? {
        guard generation >= 1 else { return "generation \(generation) is below 1" }
        guard VNode.isPossible(count: owners.count) else {
            return "\(owners.count) vnodes have an owner, not \(VNode.possibleCounts)"
        }
        guard !workers.isEmpty else { return "it names no worker" }
        for (first, second) in zip(workers, workers.dropFirst()) where first >= second {
            return "worker \(second) follows \(first)"
        }
        if let owner = owners.first(where: { !workers.indices.contains($0) }) {
            return "owner \(owner) is not one of the \(workers.count) workers"
        }
        for (first, second) in zip(tasks, tasks.dropFirst()) where first.task >= second.task {
            return "task \(second.task) follows \(first.task)"
        }
        return nil
    }
}

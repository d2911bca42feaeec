internal import Dataflow
package import Log

/// Says which worker thread on which node is responsible for which keys. Keys are hashed into a fixed number of ranges,
/// called *vnodes*, and each vnode has one owning worker. A placement is made for each *generation*: a numbered
/// assignment of work, which lasts until a node comes, goes or fails.
///
/// Workers are numbered across all nodes. All workers of a generation use the same placement. So they agree on which
/// worker gets a row and which one reads a partition.
package struct Placement: Hashable, Sendable, Codable {
    /// A node that takes part, and how many workers it has (at least 1).
    package struct Member: Hashable, Sendable, Codable {
        package var name: String
        package var workers: Int

        package init(name: String, workers: Int) {
            self.name = name
            self.workers = workers
        }
    }

    package var generation: Generation
    package var members: [Member]
    /// The worker that owns each of the ``VNode/count`` vnodes.
    package var owners: [Int32]

    package init(generation: Generation, members: [Member], owners: [Int32]) {
        let count = members.reduce(0) { $0 + $1.workers }
        precondition(owners.count == VNode.count && owners.allSatisfy { (0..<Int32(count)).contains($0) })
        self.generation = generation
        self.members = members
        self.owners = owners
    }

    /// Gives all workers equal, contiguous shares.
    package init(generation: Generation, members: [Member]) {
        let count = members.reduce(0) { $0 + $1.workers }
        precondition((1...VNode.count).contains(count), "workers must be 1 to \(VNode.count), not \(count)")
        let owners = (0..<VNode.count).map { Int32(Worker.owner(ofVNode: $0, workerCount: count)) }
        self.init(generation: generation, members: members, owners: owners)
    }

    package var workerCount: Int { members.reduce(0) { $0 + $1.workers } }

    /// The workers of the member at `index`.
    package func workers(ofMember index: Int) -> Range<Int> {
        let first = members[..<index].reduce(0) { $0 + $1.workers }
        return first..<first + members[index].workers
    }

    /// The member that runs a worker.
    package func member(ofWorker worker: Int) -> Int {
        var end = 0
        for (index, member) in members.enumerated() {
            end += member.workers
            if worker < end { return index }
        }
        preconditionFailure("worker \(worker) is not one of \(end)")
    }
}

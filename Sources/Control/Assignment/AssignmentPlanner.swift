package import Cluster
internal import Log

/// Divides a cluster's work anew when a node comes, goes or fails, or when the load is uneven.
///
/// All keys are hashed into a fixed number of *vnodes*, and each vnode belongs to one worker thread, which holds the
/// state for its keys. The planner gives each vnode to a worker, and each connector task to a node. Moving a vnode
/// means moving its state, so it aims at an even load with as few moves as possible. The coordinator (the node that
/// assigns work) publishes the resulting ``Assignment``, which holds for one numbered *generation*.
package enum AssignmentPlanner {
    /// A node that may own vnodes.
    package struct Candidate: Hashable, Sendable {
        package var node: NodeID
        /// The number of the node's workers, from 1 to 256.
        package var workers: Int
        package var zone: String

        package init(node: NodeID, workers: Int, zone: String = "") {
            self.node = node
            self.workers = workers
            self.zone = zone
        }

        package init(_ registration: ClusterState.Registration) {
            self.init(
                node: registration.node, workers: registration.description.workers, zone: registration.description.zone)
        }
    }

    /// Returns the assignment of the generation after `previous`. `candidates` must not be empty.
    ///
    /// Under a measured `load`, ``Balance`` places the vnodes. Without one, or under a light one, every worker gets
    /// ⌊vnodes / workers⌋ or ⌈vnodes / workers⌉ vnodes. As long as a node is not restarted, its workers keep their
    /// vnodes, up to their share. So only vnodes without an owner or above a share move. If some workers get one vnode
    /// more than others, it is those that own more now. Tasks stay where they are, unless their node is gone or runs
    /// two more tasks than another. Only the first assignment needs to be told the number of `vnodes`.
    package static func plan(
        candidates: [Candidate], tasks: [String], previous: Assignment?, start: StartingPoint,
        vnodes: Int = Assignment.vnodes, load: ClusterLoad? = nil
    ) -> Assignment {
        precondition(!candidates.isEmpty, "an assignment needs a node")
        let ordered = candidates.sorted { $0.node < $1.node }
        var workers: [WorkerID] = []
        for candidate in ordered {
            for worker in 0..<max(1, candidate.workers) { workers.append(WorkerID(candidate.node, worker)) }
        }
        var owners: [Int] = owners(workers, previous, count: previous?.owners.count ?? vnodes)
        if let load, let previous, !Balance(workers, owners: owners, load).isLight {
            let places = Dictionary(uniqueKeysWithValues: zip(workers, 0...))
            var balance = Balance(workers, owners: previous.owners.map { places[previous.workers[$0]] }, load)
            balance.improve()
            owners = balance.owners
        }
        return Assignment(
            generation: (previous?.generation ?? 0) + 1, workers: workers,
            owners: owners, tasks: place(tasks, on: ordered.map(\.node), previous), start: start)
    }

    /// The assignment after a failure, for nodes that all have work in `previous`.
    ///
    /// Each worker keeps its vnodes, and takes lost ones in proportion to those. The plan needs no measurement, so each
    /// node can compute it beforehand and fetch the state that it would get.
    package static func planRecovery(
        survivors: [Candidate], tasks: [String], previous: Assignment, start: StartingPoint
    ) -> Assignment {
        var next: Assignment = plan(candidates: survivors, tasks: tasks, previous: previous, start: start)
        next.owners = owners(next.workers, previous, count: previous.owners.count, shares: proportionalShares)
        return next
    }

    // MARK: Vnodes

    /// Gives each vnode to a worker, and moves as few as possible.
    /// - Parameter shares: computes how many vnodes each worker gets, from how many each has.
    private static func owners(
        _ workers: [WorkerID], _ previous: Assignment?, count: Int, shares: ([Int], Int) -> [Int] = evenShares
    ) -> [Int] {
        guard let previous else {
            // Each worker gets a contiguous share.
            return (0..<count).map { $0 * workers.count / count }
        }
        var indexOf: [WorkerID: Int] = [:]
        for (index, worker) in workers.enumerated() { indexOf[worker] = index }
        var owners = (0..<count).map { indexOf[previous.owner(ofVNode: $0)] }
        var held = Array(repeating: 0, count: workers.count)
        for case .some(let owner) in owners { held[owner] += 1 }
        let share = shares(held, count)
        // A worker gives up the vnodes above its share, the highest first.
        for vnode in owners.indices.reversed() {
            guard let owner = owners[vnode], held[owner] > share[owner] else { continue }
            owners[vnode] = nil
            held[owner] -= 1
        }
        var next = 0
        return owners.map { owner in
            if let owner { return owner }
            while held[next] >= share[next] { next += 1 }
            held[next] += 1
            return next
        }
    }

    /// How many vnodes each worker gets. The remainder goes to those that own more now.
    private static func evenShares(_ held: [Int], of vnodes: Int) -> [Int] {
        let base = vnodes / held.count
        let remainder = vnodes % held.count
        var share = Array(repeating: base, count: held.count)
        let byHeld = held.indices.sorted { held[$0] == held[$1] ? $0 < $1 : held[$0] > held[$1] }
        for worker in byHeld.prefix(remainder) { share[worker] += 1 }
        return share
    }

    /// Returns how many vnodes each worker gets, in shares that stay as uneven as the load has made them.
    private static func proportionalShares(_ held: [Int], of vnodes: Int) -> [Int] {
        guard let most: Int = held.max(), let least: Int = held.min(), most - least > 1 else {
            return evenShares(held, of: vnodes)
        }
        let total: Int = held.reduce(0, +)
        var share: [Int] = held.map { $0 * vnodes / total }
        let byRemainder: [Int] = held.indices.sorted {
            (held[$1] * vnodes % total, $0) < (held[$0] * vnodes % total, $1)
        }
        for worker in byRemainder.prefix(vnodes - share.reduce(0, +)) { share[worker] += 1 }
        return share
    }

    // MARK: Tasks

    /// Where the tasks run while the assignment stays the same. Running tasks stay on their node, unless it runs two
    /// more than another.
    package static func place(_ tasks: [String], in assignment: Assignment) -> [Assignment.TaskPlacement] {
        place(tasks, on: assignment.nodes, assignment)
    }

    static func place(
        _ tasks: [String], on candidates: [NodeID], _ previous: Assignment?
    ) -> [Assignment.TaskPlacement] {
        var before: [String: NodeID] = [:]
        for placement in previous?.tasks ?? [] { before[placement.task] = placement.node }
        var load: [Int] = Array(repeating: 0, count: candidates.count)
        var placed: [(task: String, at: Int?)] = Set(tasks).sorted().map { task in
            let index = before[task].flatMap { node in candidates.firstIndex(of: node) }
            if let index { load[index] += 1 }
            return (task, index)
        }
        func lightest() -> Int { load.indices.min { load[$0] < load[$1] } ?? 0 }
        for index in placed.indices where placed[index].at == nil {
            let target = lightest()
            placed[index].at = target
            load[target] += 1
        }
        while let heaviest = load.indices.max(by: { load[$0] < load[$1] }), load[heaviest] - load[lightest()] > 1 {
            guard let index = placed.lastIndex(where: { $0.at == heaviest }) else { break }
            let target = lightest()
            placed[index].at = target
            load[heaviest] -= 1
            load[target] += 1
        }
        return placed.map { Assignment.TaskPlacement(task: $0.task, node: candidates[$0.at ?? 0]) }
    }

    /// How many vnodes change their owner.
    package static func moves(from previous: Assignment, to next: Assignment) -> Int {
        previous.owners.indices.count {
            !next.owners.indices.contains($0) || previous.owner(ofVNode: $0) != next.owner(ofVNode: $0)
        }
    }
}

internal import Cluster
package import Dataflow

// Shows administrators how work moves between nodes: the progress of a running move, and a preview of a rebalance. Work
// moves by vnode, which is a fixed share of all keys.

/// The vnodes that are moving from one node to another, as the status lists them.
package struct MoveLine: Sendable, Hashable, Codable {
    package var from: String?
    package var to: String?
    /// How many vnodes are still to move between these two nodes.
    package var vnodesLeft: Int
    /// The share of the whole move that is done.
    package var progress: Double
    package var reason: String
    /// Why the move waits, or nil if it does not.
    package var obstacle: String?
}

/// A preview of a rebalance: each node's load now and afterwards, and the vnodes that would move.
package struct RebalancePlan: Sendable, Hashable, Codable {
    package struct Share: Sendable, Hashable, Codable {
        package var vnodes: Int
        /// An estimate of the bytes of the vnodes' state.
        package var bytes: Int
        /// The share of the time that the node's busiest worker is busy. This is nil in the first seconds after a
        /// change of nodes.
        package var busy: Double?
    }

    package struct Node: Sendable, Hashable, Codable {
        package var name: String
        /// The node's memory for state, or nil if the node has not answered.
        package var room: Int?
        package var now: Share
        package var planned: Share
    }

    package struct Step: Sendable, Hashable, Codable {
        package var from: String
        package var to: String
        package var vnodes: Int
        package var bytes: Int
    }

    package var nodes: [Node] = []
    package var moves: [Step] = []
    /// Notes about hot keys, whose load no move can spread.
    package var notes: [String] = []
}

extension ClusterState {
    var moveLines: [MoveLine] {
        guard let move, let assignment else { return [] }
        let transfers: [VNodeTransfer] = move.target.transfers(from: assignment)
        let left: Int = transfers.reduce(0) { $0 + $1.vnodes.count }
        let progress: Double = max(0, 1 - Double(left) / Double(max(move.vnodes, 1)))
        let reason: String = withPlainNames(move.reason)
        let lines = transfers.map {
            MoveLine(
                from: $0.from, to: $0.to, vnodesLeft: $0.vnodes.count, progress: progress, reason: reason,
                obstacle: move.obstacle)
        }
        return lines.isEmpty
            ? [MoveLine(vnodesLeft: 0, progress: progress, reason: reason, obstacle: move.obstacle)] : lines
    }

    /// Returns `text` without the numbers of the nodes' incarnations.
    func withPlainNames(_ text: String) -> String {
        (registrations.map(\.node) + past).reduce(text) { $0.replacing("\($1) ", with: $1.name.text + " ") }
    }
}

extension NodeRuntime {
    /// Returns the running moves, or one line for a recovery. The result is empty if nothing moves.
    package func moveLines() -> [MoveLine] {
        guard let reason: String = reports.recoveryNote else { return control.state.cluster.moveLines }
        let replay: Progress = served.replay
        return [MoveLine(vnodesLeft: 0, progress: Double(replay.done) / Double(max(replay.total, 1)), reason: reason)]
    }

    /// Plans a rebalance without starting it.
    ///
    /// - Parameter showsKeys: whether the caller may see the values of a relation's keys.
    package func rebalancePlan(showsKeys: @Sendable (Relation) -> Bool = { _ in false }) async -> RebalancePlan {
        await control.readUpdates()
        guard let load: ClusterLoad = await generations.meter.all(),
            let now: Assignment = control.state.cluster.assignment
        else { return RebalancePlan() }
        let members = control.state.cluster.registrations.filter {
            $0.isAdmitted && membership.gossip?[$0.node.name]?.status ?? .alive < .dead
        }
        let candidates = control.state.preferred(of: members).map(AssignmentPlanner.Candidate.init)
        guard !candidates.isEmpty else { return RebalancePlan() }
        let counted: ClusterLoad = load.withoutLightWork
        let next = AssignmentPlanner.plan(
            candidates: candidates, tasks: [], previous: now, start: .beginning, load: counted)
        let before = Balance(now, load)
        let after = Balance(next, load)
        let isMeasured: Bool = load.nodes.values.contains { $0.busy > 0 }
        func share(of node: NodeID, _ assignment: Assignment, _ balance: Balance) -> RebalancePlan.Share {
            RebalancePlan.Share(
                vnodes: assignment.vnodes(of: node).count, bytes: balance.load(of: node).bytes,
                busy: isMeasured ? (counted == load ? balance : before).load(of: node).busy : nil)
        }
        return RebalancePlan(
            nodes: Set(now.nodes + next.nodes).sorted().map {
                RebalancePlan.Node(
                    name: $0.name.text, room: load.nodes[$0]?.room, now: share(of: $0, now, before),
                    planned: share(of: $0, next, after))
            },
            moves: next.transfers(from: now).map {
                RebalancePlan.Step(
                    from: $0.from, to: $0.to, vnodes: $0.vnodes.count,
                    bytes: $0.vnodes.reduce(0) { $0 + load.bytes[$1] })
            }, notes: await hotKeys(load, next, showsKeys))
    }

    /// Returns notes on the keys whose vnodes alone have more work than a worker's fair share, or more state than half
    /// of a node's fair share.
    private func hotKeys(_ load: ClusterLoad, _ assignment: Assignment, _ showsKeys: (Relation) -> Bool) async
        -> [String]
    {
        let fairRows: Int = load.rows.reduce(0, +) / assignment.workers.count
        let fairBytes: Int = max(load.bytes.reduce(0, +) / assignment.nodes.count / 2, Self.hotBytesMin)
        let vnodes: [Int] = load.rows.indices.filter { load.rows[$0] > fairRows || load.bytes[$0] > fairBytes }
        guard !vnodes.isEmpty, assignment.workers.count > 1 else { return [] }
        let operators = await measures(Measures.Wanted(operators: true)).operators.sorted { $0.key < $1.key }
        let catalog = control.state.catalog
        return vnodes.flatMap { vnode -> [String] in
            let keys: [String] = operators.compactMap { id, own in
                guard let hot: HotKey = own.hot, hot.vnode == vnode, hot.share * Double(assignment.workers.count) > 1,
                    let owner: Relation = catalog.node(id).flatMap({ catalog[$0.owner] })
                else { return nil }
                let key = showsKeys(owner) ? "the key \(hot.text)" : "the same key"
                return "\(Figure.percent(hot.share)) of the rows in \"\(owner.name)\" have \(key)"
            }
            let node: NodeName = assignment.owner(ofVNode: vnode).node.name
            let state: String = "one key on \(node) seems to have \(Figure.bytes(Double(load.bytes[vnode]))) of state"
            return (keys + (load.bytes[vnode] > fairBytes ? [state] : [])).map {
                $0 + ". No move can help, because one worker has all rows of a key"
            }
        }
    }

    private static let hotBytesMin: Int = 8 << 20
}

internal import Cluster

// A node can be alive, yet unable to do its work, for example because it cannot reach the log or some other nodes. Such
// a node is called sick, and the cluster's coordinator takes its work away. This file finds the sick nodes from the
// health reports of all members, for `NodeBlocklist`. One fault shows in the reports of several members, so the code
// looks for the fewest nodes that explain all reports. See docs/decisions/0139-sick-nodes.md.

extension CoordinatorDecisions.Facts {
    private typealias Link = (from: NodeID, to: NodeID)

    func isWorking(_ node: NodeID) -> Bool { cluster.assignment?.contains(node) == true }

    /// The sick nodes, with what is wrong with each. The coordinator may be among them.
    var sickNodes: [NodeID: String] {
        guard members.contains(where: \.report.hasTrouble) else { return [:] }
        let living: [Member] = members.filter { $0.status < .dead }
        var sick: [NodeID: String] = [:]
        let possible: SelfReport.Duties = living.reduce([]) { $0.union($1.report.passing) }
        for member in living {
            // A working node is sick only if another one can do what it fails at. For a node without work, its own
            // report is enough.
            let failing: SelfReport.Duties = member.report.failing
            sick[member.node] = (isWorking(member.node) ? failing.intersection(possible) : failing).trouble
        }
        let others: [Member] = living.filter { $0.status == .alive && sick[$0.node] == nil }
        sick.merge(ends(ofBrokenLinks: others)) { first, _ in first }
        for member in others where sick[member.node] == nil {
            let count: Int = others.count { $0.report.distant.contains(member.node.name) }
            if count >= 2, 2 * count > others.count { sick[member.node] = "it answers far later than the other nodes" }
        }
        return sick
    }

    /// Blames one end of each broken link. A node without work is blamed first, then the node with the most broken
    /// links. Of two equal ends, the coordinator is spared, or else the older node.
    private func ends(ofBrokenLinks among: [Member]) -> [NodeID: String] {
        var links: [Link] = []
        for member in among {
            for other in among where member.report.unreachable.contains(other.node.name) {
                let link: Link = (min(member.node, other.node), max(member.node, other.node))
                if !links.contains(where: { $0 == link }) { links.append(link) }
            }
        }
        func peers(of node: NodeID) -> [NodeID] {
            links.compactMap { $0.from == node ? $0.to : $0.to == node ? $0.from : nil }
        }
        func blame(_ node: NodeID) -> (Int, Int, Int, Incarnation) {
            (isWorking(node) ? 0 : 1, peers(of: node).count, node == own ? 0 : 1, node.incarnation)
        }
        var sick: [NodeID: String] = [:]
        while let node: NodeID = links.flatMap({ [$0.from, $0.to] }).max(by: { blame($0) < blame($1) }) {
            sick[node] = "its link with \(peers(of: node).map(\.name.text).joined(separator: ", ")) is broken"
            links.removeAll { $0.from == node || $0.to == node }
        }
        return sick
    }
}

internal import Cluster

// Lists which worker owns each vnode (a fixed share of all keys), so that administrators can see how the work is
// spread.

extension NodeRuntime {
    /// The owner of each vnode, in their order. Empty for a node that never joins a cluster.
    package func vnodeOwners() -> [(node: String, worker: Int)] {
        guard let assignment: Assignment = control.state.cluster.assignment else { return [] }
        return assignment.owners.map { (assignment.workers[$0].node.name.text, assignment.workers[$0].worker) }
    }
}

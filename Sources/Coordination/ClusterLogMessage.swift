internal import Cluster
package import Logging

/// The line that a node logs about a cluster decision, such as a join or a new coordinator.
package struct ClusterLogMessage {
    package var message: String
    package var metadata: Logger.Metadata

    private init(_ message: String, _ metadata: Logger.Metadata) {
        self.message = message
        self.metadata = metadata
    }

    /// Describes `record`, given the cluster's state before and after it. Returns nil for a record that only prepares
    /// another decision, because administrators need not know of it.
    package init?(_ record: ClusterRecord, before: ClusterState, after: ClusterState) {
        func name(_ incarnation: Incarnation) -> String {
            before.registration(incarnation).map { "\($0.node)" } ?? "incarnation \(incarnation)"
        }
        switch record {
        case .join(let join):
            guard let registration = after.registration(named: join.name) else { return nil }
            self.init("a node has joined", ["who": "\(registration.node)", "at": "\(join.description.cluster)"])
        case .lead(let lead):
            self.init(
                "there is a new coordinator",
                ["who": "\(name(lead.author))", "term": "\(lead.term)", "reason": "\(lead.reason)"])
        case .assign(let assign):
            let assignment = assign.assignment
            self.init(
                "the nodes get their work",
                [
                    "generation": "\(assignment.generation)", "nodes": "\(assignment.nodes.count)",
                    "workers": "\(assignment.workers.count)", "reason": "\(assign.reason)",
                ])
        case .leave(let leave):
            self.init("a node has left", ["who": "\(name(leave.author))", "reason": "\(leave.reason)"])
        case .remove(let remove):
            self.init("a node was removed", ["who": "\(name(remove.incarnation))", "reason": "\(remove.reason)"])
        case .drain(let drain):
            self.init(
                drain.isDraining ? "a node is being drained" : "a node is no longer drained",
                ["who": "\(name(drain.incarnation))", "reason": "\(drain.reason)"])
        case .plan(let plan):
            self.init("work begins to move", ["vnodes": "\(after.move?.vnodes ?? 0)", "reason": "\(plan.reason)"])
        case .moved:
            guard let move: Move = before.move, after.move == nil else { return nil }
            self.init("work has moved", ["vnodes": "\(move.vnodes)", "reason": "\(move.reason)"])
        case .found, .admit, .place, .moveLead, .rebalance:
            return nil
        }
    }
}

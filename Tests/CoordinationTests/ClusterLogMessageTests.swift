import Actors
import Cluster
import Connectors
import Coordination
import Log
import Testing

/// Catches an event of the cluster that no log line tells, and lines where nothing has happened.
@Suite struct ClusterLogMessageTests {
    private static let records: [ClusterRecord] = {
        guard let name = NodeName("a") else { preconditionFailure("a is a name") }
        let endpoint = Endpoint(host: "127.0.0.1", port: 7_701)
        let incarnation = Incarnation(1)
        let assignment = AssignmentPlanner.plan(
            candidates: [.init(node: NodeID(name, incarnation), workers: 2)], tasks: [], previous: nil,
            start: .beginning)
        return [
            .found(.init(id: "c")),
            .join(
                .init(
                    name: name, directory: "d", nonce: "n", after: nil,
                    description: NodeDescription(cluster: endpoint, http: endpoint, workers: 2, zone: "", build: "1"))),
            .lead(.init(term: 1, after: 0, author: incarnation, reason: "there was none")),
            .assign(.init(assignment: assignment, after: 0, author: incarnation, term: 1, reason: "the first")),
            .rebalance(.init(author: incarnation, reason: "r")),
            .drain(.init(incarnation: incarnation, isDraining: true, author: incarnation, reason: "r")),
            .remove(.init(incarnation: incarnation, reason: "dead to gossip", author: incarnation, term: 1)),
        ]
    }()

    @Test("each event is one line that names the life; what only prepares one is none")
    func lines() {
        var state = ControlState(.shared)
        var lines: [String] = []
        for (offset, record) in Self.records.enumerated() {
            let before = state.cluster
            let verdict = state.apply(.record(.cluster(record)), offset: Int64(offset), appendTime: 0)
            #expect(verdict == .accepted, "\(record)")
            guard let entry = ClusterLogMessage(record, before: before, after: state.cluster) else { continue }
            let who = entry.metadata["who"] ?? entry.metadata["workers"]
            lines.append("\(entry.message): \(who.map { "\($0)" } ?? "")")
        }
        #expect(
            lines == [
                "a node has joined: a#1", "there is a new coordinator: a#1", "the nodes get their work: 2",
                "a node is being drained: a#1", "a node was removed: a#1",
            ])
    }
}

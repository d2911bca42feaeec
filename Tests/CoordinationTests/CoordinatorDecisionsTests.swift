import Actors
import Cluster
import Connectors
import Coordination
import Log
import Testing

/// Whom the coordinator gives work. The simulation checks that every choice is safe, but not that it is a good one.
@Suite struct CoordinatorDecisionsTests {
    /// a coordinates, and shares the work with b and c. d is new. Then c is removed.
    private func nodesAfterAFailure(b: MemberStatus, d: MemberStatus) throws -> [String] {
        var state = ControlState(.shared)
        func fold(_ record: ClusterRecord) {
            #expect(state.apply(.record(.cluster(record)), offset: state.nextOffset, appendTime: 0) == .accepted)
        }
        let nodes = try ["a", "b", "c", "d"].enumerated().map {
            NodeID(try #require(NodeName($1)), Incarnation(Int64($0)))
        }
        let description = NodeDescription(
            cluster: Endpoint(host: "127.0.0.1", port: 7_701), http: nil, workers: 1, zone: "", build: "1",
            wire: WireVersions(lowest: 1, highest: 1))
        for name in nodes.map(\.name) {
            fold(
                .join(.init(name: name, directory: name.text, nonce: name.text, after: nil, description: description)))
        }
        let author = nodes[0].incarnation
        fold(.lead(.init(term: 1, after: 0, author: author, reason: "r")))
        for node in nodes[1...] { fold(.admit(.init(incarnation: node.incarnation, author: author, term: 1))) }
        let first = AssignmentPlanner.plan(
            candidates: nodes[..<3].map { .init(node: $0, workers: 1) }, tasks: [], previous: nil, start: .beginning)
        fold(.assign(.init(assignment: first, after: 0, author: author, term: 1, reason: "r")))
        fold(.remove(.init(incarnation: nodes[2].incarnation, reason: "r", author: author, term: 1)))

        let now = Instant(microseconds: 0)
        let members = zip([nodes[0], nodes[1], nodes[3]], [.alive, b, d]).map {
            CoordinatorDecisions.Facts.Member(node: $0, status: $1, answered: now)
        }
        var decisions = CoordinatorDecisions(now: now)
        let facts = CoordinatorDecisions.Facts(own: nodes[0], controlState: state, lastRead: now, members: members)
        for case .append(.assign(let assign)) in decisions.handle(.look, facts: facts, now: now) {
            return assign.assignment.nodes.map(\.name.text)
        }
        return []
    }

    /// The bug: a recovery waits for a node that has joined and then froze.
    @Test func aSuspectKeepsItsWorkButGetsNoneIfItIsNew() throws {
        #expect(try nodesAfterAFailure(b: .alive, d: .alive) == ["a", "b", "d"])
        #expect(try nodesAfterAFailure(b: .suspect, d: .alive) == ["a", "b", "d"])
        #expect(try nodesAfterAFailure(b: .alive, d: .suspect) == ["a", "b"])
    }
}

import Coordination
import Simulation
import Testing

/// A process becomes a node, or does not.
@Suite struct MembershipLoopTests {
    private static func joins(_ node: ClusterNode) async throws -> [String] {
        try await node.runtime.history().entries.filter { $0.kind == "join" && $0.refusal == nil }.map(\.who)
    }

    @Test func aProcessThatClaimsTheNameOfANodeDoesNotDisturbIt() async throws {
        let log = MemoryLog()
        try await ClusterNode.with(log) { node in
            try await Pipeline.deploy([Fixture.table("t", id: 1)], to: node.runtime)
            let imposter = try await ClusterNode.made(log, directory: "another")
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await imposter.runtime.run() }
                // It has read the log and knows that it is refused.
                await until { await imposter.runtime.refusal != nil }
                let receipt = try await Pipeline.append([#"{"k":1,"v":"x"}"#], to: "t", of: node.runtime)
                #expect(receipt.locations.count == 1)
                try await node.runtime.perform(.rebalance, reason: "the control log takes its records, too")
                // Asked to stop, it has nothing to hand over.
                await imposter.runtime.leave("asked to stop")
                try await group.waitForAll()
            }
            #expect(try await Self.joins(node).count == 1)
        }
    }

    @Test func aStopThatComesBeforeTheMembershipIsNotLost() async throws {
        let log = MemoryLog()
        let node = try await ClusterNode.made(log)
        await node.runtime.leave("asked to stop")
        try await node.runtime.run()
        #expect(try await Self.joins(node).isEmpty)
    }
}

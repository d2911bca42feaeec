import ClusterSimulation
import Glibc
import Testing

@Suite struct ScaleTests {
    /// `SIMULATION_NODES` in the environment asks for another size than 200. Its figures are printed.
    @Test(.enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"))
    func costsGrowAtMostLinearlyWithTheNodes() throws {
        let most: Int = getenv("SIMULATION_NODES").flatMap { Int(String(cString: $0)) } ?? 200
        let scales: [Scale] = try [most / 4, most].map { try Scale(nodes: $0) }
        for scale in scales {
            for (name, bill) in [("epoch", scale.epoch), ("join", scale.join), ("failure", scale.failure)] {
                print("\(scale.nodes) nodes, \(name): \(bill.total); \(bill)")
            }
            print("\(scale.nodes) nodes: a failure takes \(scale.failureTime / 1_000) ms")
        }
        let (small, large) = (scales[0], scales[1])
        // Four times the nodes: a square would be 16. Larger numbers have more digits, and an assignment names each node.
        func compare(_ name: String, _ few: Cost, _ many: Cost, longer: Double = 1) {
            let messages: Double = Double(many.messages) / Double(few.messages) / longer
            let bytes: Double = Double(many.bytes) / Double(few.bytes) / longer
            #expect(messages > 1 && messages <= 5, "messages of \(name)")
            #expect(bytes > 1 && bytes <= 5.6, "bytes of \(name)")
        }
        func work(_ bill: Bill) -> Cost { bill.calls + bill.exchange + bill.log }
        compare("an epoch", work(small.epoch), work(large.epoch))
        compare("a join", work(small.join), work(large.join))
        compare("a failure", work(small.failure), work(large.failure))
        // Gossip goes on whatever happens, so what counts is its rate. A suspicion lasts longer among more nodes.
        let longer: Double = Double(large.failureTime) / Double(small.failureTime)
        compare("gossip", small.failure.gossip, large.failure.gossip, longer: longer)
    }
}

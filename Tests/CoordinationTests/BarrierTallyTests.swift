import Actors
import Dataflow
import Testing

@Suite struct BarrierTallyTests {
    private static let edge = BarrierTally.Edge(dataflow: .main, step: 1, number: 3)

    /// Workers finish and frames arrive in any order. Between two nodes, the order is kept.
    @Test(arguments: 1...6) func aNodeFinishesOnceAndOnlyWithAllItsRows(nodes: Int) throws {
        var state = UInt64(nodes)
        func below(_ end: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % end
        }
        for _ in 0..<200 {
            let collector: Int = below(nodes)
            var tallies = (0..<nodes).map { BarrierTally(node: $0, of: nodes, collector: collector, workers: 2) }
            for node in 0..<nodes { tallies[node].open(.main) }
            var working: [Int] = Array(0..<nodes) + Array(0..<nodes)
            // By sender and receiver. nil stands for rows.
            var streams: [[BarrierTally.Note?]] = Array(repeating: [], count: nodes * nodes)
            var (complete, pairs, notes): ([Int], Set<Int>, Int) = ([], [], 0)
            var least = ExchangeMessage.lastStage
            while true {
                let ready: [Int] = streams.indices.filter { !streams[$0].isEmpty }
                guard ready.count + working.count > 0 else { break }
                let choice: Int = below(ready.count + working.count)
                var effects = BarrierTally.Effects()
                let node: Int
                if choice < ready.count {
                    node = ready[choice] % nodes
                    guard let note = streams[ready[choice]].removeFirst() else { continue }
                    tallies[node].take(note, from: ready[choice] / nodes, into: &effects)
                } else {
                    node = working.remove(at: choice - ready.count)
                    for receiver in 0..<nodes where receiver != node && below(4) == 0 {
                        streams[node * nodes + receiver].append(nil)
                        pairs.insert(node * nodes + receiver)
                        tallies[node].sentRows(Self.edge, to: receiver)
                    }
                    let next = below(3) == 0 ? below(9) : ExchangeMessage.lastStage
                    least = min(least, next)
                    tallies[node].finished(Self.edge, next: next, into: &effects)
                }
                for (receiver, sent) in effects.notes.sorted(by: { $0.key < $1.key }) {
                    let frame: NodeFrame = try NodeFrame.decode(NodeFrame(notes: sent).encoded()[0])
                    streams[node * nodes + receiver] += frame.notes.map(Optional.some)
                    notes += sent.count
                }
                for (_, next) in effects.complete {
                    try #require(next == least)
                    complete.append(node)
                    try #require(working.isEmpty && !(0..<nodes).contains { streams[$0 * nodes + node].contains(nil) })
                }
            }
            try #require(complete.sorted() == Array(0..<nodes) && tallies.allSatisfy { $0.isEmpty })
            try #require(notes == 2 * (nodes - 1) + pairs.count)
        }
    }

    @Test func aClosedDataflowLeavesNothing() {
        var tally = BarrierTally(node: 0, of: 3, collector: 0, workers: 1)
        var effects = BarrierTally.Effects()
        tally.open(.main)
        tally.finished(Self.edge, into: &effects)
        #expect(!tally.isEmpty)
        tally.close(.main)
        tally.take(.sent(Self.edge, to: [2]), from: 1, into: &effects)
        #expect(tally.isEmpty && effects.notes.isEmpty)
    }

    @Test func aFrameKeepsItsBytesAndACutOneIsRefused() throws {
        let head: [UInt8] = [0, 1, 3].flatMap { [$0] + [UInt8](repeating: 0, count: 7) }
        let notes: [BarrierTally.Note] = [
            .barrier(Self.edge), .sent(Self.edge, to: [5]), .expect(Self.edge, barriers: 9),
        ]
        let parts: [[UInt8]] = [[2, 2], head, [3], head, [1, 0, 0, 0, 5, 0, 0, 0, 4], head, [9, 0, 0, 0]]
        let bytes = [UInt8](parts.joined())
        #expect(NodeFrame(notes: notes).encoded() == [bytes])
        #expect(try NodeFrame.decode(bytes).notes == notes)
        #expect(throws: DeltaCodecError.self) { try NodeFrame.decode(Array(bytes.dropLast())) }
    }
}

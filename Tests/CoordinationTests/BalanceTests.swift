import Log
// Places vnodes by loads that are made up, and measures them again after each move. Catches a full node, a slow one that keeps its work, and swinging.
import Cluster
import Coordination
import Dataflow
import Testing

@Suite struct BalanceTests {
    private struct Model {
        let nodes = ["a", "b", "c"].enumerated().compactMap { place, name in
            NodeName(name).map { NodeID($0, Incarnation(Int64(place))) }
        }
        var rooms = [1 << 30, 1 << 30, 1 << 30]
        var slowness = [1.0, 1, 1]
        var bytes = [Int](repeating: 0, count: 256)
        var rows = [Int](repeating: 0, count: 256)
        /// How many other rows cost as much as one of vnode 9, and how busy epochs keep each node.
        var dearness = 1
        var fixed = 0.01
        var assignment = Assignment(generation: 0, workers: [], owners: [])
        private(set) var watch = LoadWatch()

        init() { assignment = plan(after: nil, nil) }

        func plan(after previous: Assignment?, _ load: ClusterLoad?) -> Assignment {
            AssignmentPlanner.plan(
                candidates: nodes.map { .init(node: $0, workers: 1) }, tasks: [], previous: previous, start: .beginning,
                load: load)
        }

        func sum(_ values: [Int], _ node: Int) -> Double {
            Double(assignment.vnodes(of: nodes[node]).reduce(0) { $0 + values[$1] })
        }

        func busy(_ node: Int) -> Double {
            slowness[node] * (fixed + sum(rows.indices.map { rows[$0] * ($0 == 9 ? dearness : 1) }, node) / 1e6)
        }

        /// Returns the measurements after which vnodes have moved. Each errs by up to a tenth.
        mutating func run(_ count: Int) -> [Int] {
            (0..<count).filter { round in
                var loads: [NodeID: NodeLoad] = [:]
                for (place, node) in nodes.enumerated() {
                    var load = NodeLoad(room: rooms[place], hasDisk: false)
                    load.busy = busy(place) * (0.9 + Double((round * 7 + place * 3) % 5) / 20)
                    load.vnodes = VNodeLoad()
                    for vnode in assignment.vnodes(of: node) {
                        load.vnodes?.bytes[vnode] = bytes[vnode]
                        load.vnodes?.rows[vnode] = rows[vnode]
                    }
                    loads[node] = load
                }
                watch.take(ClusterLoad(loads, in: assignment, at: Instant(microseconds: Int64(round))))
                if watch.reason != nil { assignment = plan(after: assignment, watch.load) }
                return watch.reason != nil
            }
        }
    }

    @Test func nodesOfThreeSizesBecomeEquallyFull() {
        var model = Model()
        model.rooms = [1 << 30, 2 << 30, 4 << 30]
        model.bytes = (0..<256).map { (300 << 20) / ($0 * 37 % 256 + 1) }
        #expect(model.run(30).count == 1)
        let mean = Double(model.bytes.reduce(0, +)) / Double(7 << 30)
        for node in 0..<3 { #expect(model.sum(model.bytes, node) / Double(model.rooms[node]) < 1.1 * mean) }
    }

    @Test func aSlowNodeLosesWorkAndGetsItBack() {
        var model = Model()
        model.rows = model.rows.map { _ in 3_000 }
        model.slowness[1] = 4
        let moves = model.run(40)
        #expect(moves.count == 1 && moves[0] >= 3)
        #expect(model.busy(1) < 1.1 * model.busy(0))
        model.slowness[1] = 1
        #expect(model.run(40).count == 1)
        #expect(model.assignment.vnodes(of: model.nodes[1]).count > 60)
    }

    @Test func aHotKeyGetsItsWorkerForItself() {
        var model = Model()
        model.rows = model.rows.map { _ in 2_000 }
        model.rows[9] = 400_000
        #expect(model.run(30).count == 1)
        #expect(model.busy(model.assignment.owners[9]) < 0.42)
    }

    @Test func aKeyWithDearRowsDoesNotWander() {
        var model = Model()
        model.rows = model.rows.map { _ in 1_000 }
        model.rows[9] = 40_000
        model.dearness = 15
        #expect(model.run(60).count <= 1)
    }

    @Test func aNodeWithFewVNodesDoesNotLookSlow() {
        var model = Model()
        model.rows = model.rows.map { _ in 100 }
        model.bytes = model.bytes.map { _ in 1 << 20 }
        model.fixed = 0.1
        model.assignment.owners = (0..<256).map { $0 < 10 ? 2 : $0 % 2 }
        _ = model.run(1)
        let next = model.plan(after: model.assignment, model.watch.load?.withoutLightWork)
        #expect(next.vnodes(of: model.nodes[2]).count > 75)
    }

    @Test func noiseAndBurstsMoveNothing() {
        var model = Model()
        model.rows = model.rows.map { _ in 6_000 }
        for _ in 0..<5 {
            model.slowness[2] = 1
            #expect(model.run(6).isEmpty)
            model.slowness[2] = 3
            #expect(model.run(2).isEmpty)
        }
    }
}

import Actors
import Connectors
import Coordination
import Dataflow
import Log
import Simulation
import Testing

/// Views that take longer over their rows than the others shall wait. Finds rows of a step that a view was given up in, and a node that is
/// left with a view less.
@Suite struct SlowViewTests {
    private let table = Fixture.table("t", id: 1)

    private func lines(_ range: Range<Int>) -> [String] { range.map { #"{"k":\#($0),"v":"x\#($0 % 7)"}"# } }

    /// Every view works for longer than a microsecond: of two, one is given up.
    @Test func aStepEndsWithoutTheViewThatTakesLongest() async throws {
        let log = MemoryLog()
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        for batch in 0..<8 {
            var records = RecordSet()
            for line in lines(batch * 5_000..<(batch + 1) * 5_000) { records.append(value: Array(line.utf8)) }
            let append = PartitionAppend(partition: TopicPartition("t", 0), records: records)
            _ = try await writer.append([append], idempotency: nil)
        }
        let placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: 1)])
        let pool = WorkerPool(placement, member: 0, log: log, connectors: .shared, edgeBytesMax: 1 << 20)
        guard case .table(let schema) = table.relation.kind else { return }
        let source = DataflowSetup.Table(schema: schema, node: OperatorID(1), start: [:], keepsDeadLetters: true)
        let views = [Fixture.view("v", id: 2, of: table), Fixture.view("w", id: 4, of: table)]
        await pool.openDataflow(.main)
        let shards = try await pool.install(
            DataflowSetup(
                nodes: ([table] + views).flatMap(\.graph.nodes),
                sources: [
                    DataflowSetup.Source(
                        topic: try ConnectorRegistry.shared.plan(of: schema), name: "t", partitionCount: 1,
                        tables: [source])
                ]), into: .main)
        let reading = Task { await pool.service.run() }
        var plan = StepPlan(
            dataflow: .main, step: 1, epoch: 1,
            bounds: [TopicPartition("t", 0): SourceBound(end: 40_000, readAheadEnd: 40_000)])
        plan.viewTime = 1
        let report = try #require(try await pool.run(plan).first)
        reading.cancel()
        let slow = try #require(report.slow)
        #expect(slow == ["v"] || slow == ["w"])
        let other = slow == ["v"] ? "w" : "v"
        let rows = await shards[0].views[RelationID(other)]?.rows(asOf: 1) ?? []
        #expect(rows.reduce(0) { $0 + $1.count } == 40_000)
    }

    /// A query that is still at an earlier epoch must not mix a view's new rows with the old ones of others.
    @Test func aViewThatCameBackHasNoRowsOfEarlierEpochs() async throws {
        let placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: 1)])
        let pool = WorkerPool(placement, member: 0, log: MemoryLog(), connectors: .shared, edgeBytesMax: 1 << 20)
        let view = Fixture.view("v", id: 2, of: table)
        await pool.openDataflow(.main)
        let first = try await pool.install(
            DataflowSetup(nodes: table.graph.nodes + view.graph.nodes, sources: []), into: .main)
        _ = try await pool.run(StepPlan(dataflow: .main, step: 1, epoch: 1, bounds: [:]))
        let old = try #require(first[0].views["v"])
        #expect(await old.rows(asOf: 1) != nil)
        await pool.remove(["v"], nodes: Set(view.graph.nodes.map(\.id)))
        let second = try await pool.install(DataflowSetup(nodes: view.graph.nodes, sources: []), into: .main)
        let new = try #require(second[0].views["v"])
        #expect(await new.rows(asOf: 1) == nil)
        _ = try await pool.run(StepPlan(dataflow: .main, step: 2, epoch: 2, bounds: [:]))
        #expect(await new.rows(asOf: 1) == nil)
        #expect(await new.rows(asOf: 2) != nil)
    }

    /// A view that is larger than what queries may hold stays readable by its rows when it is no longer kept up to date.
    @Test func theLastRowsOfALargeViewAreFiltered() async throws {
        let line = #"{"k":0,"v":"\#(String(repeating: "x", count: 1_000))"}"#
        let types = table.relation.columns.map(\.type)
        let isPositive = Expression.call(
            ">(bigint,bigint)", [.column(0, type: .bigint), .literal(.bigint(0), type: .bigint)], type: .boolean)
        let nodes = [
            GraphNode(id: OperatorID(1), kind: .scan(relation: "v"), inputs: [], types: types, owner: ""),
            GraphNode(id: OperatorID(2), kind: .filter(isPositive), inputs: [OperatorID(1)], types: types, owner: ""),
        ]
        let plan = QueryPlan(
            graph: Graph(nodes: nodes), output: OperatorID(2), columns: table.relation.columns, limit: 5)
        let memory = MemoryBudget(views: 1 << 30, others: 1 << 20)
        // It has a limit of its own. Last rows that exceed the node's would have to go.
        var view = Fixture.view("v", id: 2, of: table)
        view.relation.memory = 16 << 20
        try await Pipeline.with(
            MemoryLog(),
            configure: {
                $0.memory = memory
                $0.epochRecordsMax = 1_000
            }
        ) { [view] runtime in
            try await Pipeline.deploy([table, view], to: runtime)
            let receipt = try await Pipeline.append(
                Array(repeating: line, count: 3_000) + [#"{"k":7,"v":"seven"}"#], to: "t", of: runtime)
            _ = try await runtime.read(["v"], for: plan, after: receipt.frontier)
            for _ in 0..<40 {
                _ = try await Pipeline.append(Array(repeating: line, count: 1_000), to: "t", of: runtime)
            }
            var read: ViewRead?
            while read?.stoppedTables != ["v"], !Task.isCancelled {
                _ = try await Pipeline.append([line], to: "t", of: runtime)
                do {
                    read = try await runtime.read(["v"], for: plan)
                } catch let error as CoordinationError {
                    #expect(error.code == .notReady)
                }
            }
            let last = try #require(read)
            #expect(last.failure == nil && Pipeline.rows("v", in: last) == ["7:seven"])
        }
    }

    /// Otherwise, the rows of a view that was suspended for its size would drive out others.
    @Test func theLastRowsOfAViewMakeRoomForOthers() async throws {
        let memory = ViewMemory(limit: 1 << 20)
        let placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: 1)])
        let pool = WorkerPool(
            placement, member: 0, log: MemoryLog(), connectors: .shared, edgeBytesMax: 1 << 20, memory: memory)
        let view = Fixture.view("v", id: 2, of: table)
        await pool.openDataflow(.main)
        let shards = try await pool.install(
            DataflowSetup(nodes: table.graph.nodes + view.graph.nodes, sources: []), into: .main)
        let shard = try #require(shards[0].views["v"])
        _ = try await pool.run(StepPlan(dataflow: .main, step: 1, epoch: 1, bounds: [:]))
        let aside = StepPlan.SetAside(names: ["v"], nodes: Set(view.graph.nodes.map(\.id)), epoch: 1)
        _ = try await pool.run(StepPlan(dataflow: .main, step: 2, epoch: 2, bounds: [:], setAside: [aside]))
        #expect(await shard.rows(asOf: 1) != nil)
        var step: Int64 = 2
        while await !shard.isReleased {
            // Another worker needs more than there is.
            memory.admit(["large"])
            _ = memory.note(["large": 2 << 20], at: ViewMemory.Slot(worker: 1, dataflow: .main))
            step += 1
            _ = try await pool.run(StepPlan(dataflow: .main, step: step, epoch: Epoch(step), bounds: [:]))
        }
        #expect(await shard.rows(asOf: 1) == nil)
    }

    /// Whether a view is set aside depends on the machine; its rows do not.
    @Test func viewsHaveAllRowsInTheEnd() async throws {
        let views = [Fixture.view("v", id: 2, of: table), Fixture.count("c", id: 4, of: table)]
        try await Pipeline.with(MemoryLog(), configure: { $0.viewTime = .milliseconds(2) }) { runtime in
            try await Pipeline.deploy([table] + views, to: runtime)
            var after = Frontier()
            for first in stride(from: 0, to: TestTier.size(40_000, 100_000), by: 20_000) {
                let receipt = try await Pipeline.append(lines(first..<first + 20_000), to: "t", of: runtime)
                after = after.merging(receipt.frontier)
            }
            for name in ["v", "c"] {
                var rows: [String]?
                try await until {
                    do {
                        rows = Pipeline.rows(name, in: try await runtime.read([RelationID(name)], after: after))
                    } catch let error as CoordinationError {
                        #expect(error.code == .notReady)
                    }
                    try Task.checkCancellation()
                    return rows != nil
                }
                #expect(rows?.count == TestTier.size(40_000, 100_000))
            }
        }
    }

    @Test func clocksThatAreWrongAreNamed() {
        let second: Int64 = 1_000_000
        func warnings(_ offsets: [(String, Int64)], log: Int64 = 0) -> [String] {
            ClockWatch.warnings(offsets.map { (node: $0.0, ahead: $0.1 * second) }, own: "a", logAhead: log * second)
        }
        #expect(warnings([("b", 2), ("c", -9)], log: 9) == [])
        #expect(
            warnings([("b", 3_600), ("c", 0)]) == ["the clock of node b is 3600 s ahead of that of node a: set it"])
        #expect(warnings([("b", -70), ("c", 1)]) == ["the clock of node b is 70 s behind that of node a: set it"])
        // All others agree.
        #expect(
            warnings([("b", -70), ("c", -71)], log: 0) == [
                "the clock of node a is 70 s ahead of those of most others: set it"
            ])
        #expect(warnings([], log: 86_400).first?.contains("86400 s behind the time of the newest record") == true)
    }
}

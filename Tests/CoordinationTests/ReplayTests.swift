import Actors
import Coordination
import Dataflow
import FoundationEssentials
import Log
import Simulation
import Testing

/// What all uses of replay have in common: holds, cancelling, the budget of memory, steps and progress.
@Suite final class ReplayTests: Sendable {
    enum Use: CaseIterable {
        case earlierRows, wholeTable, verify, snapshotCheck

        /// What those who delete records are told.
        var reader: String {
            switch self {
            case .earlierRows, .wholeTable: "a query"
            case .verify: "VERIFY"
            case .snapshotCheck: "a check of a snapshot"
            }
        }
    }

    private let log = MemoryLog(gap: 0)
    private let table: Deployment = Fixture.table("t", id: 1, options: ["partitions": "1"])
    private let folder: String = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
    private static let half: Int = 1_000

    deinit {
        guard FileManager.default.fileExists(atPath: folder) else { return }
        do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record("\(error)") }
    }

    /// A view over two appends, one before and one after the time 2,500,000. All kept snapshots cover both.
    private func withNode(queries: Int = .max, _ body: @Sendable (NodeRuntime) async throws -> Void) async throws {
        try await Pipeline.with(log) {
            $0.snapshots = SnapshotSettings(folder: folder, interval: .seconds(3_600))
            $0.memory = MemoryBudget(others: queries)
            $0.epochRecordsMax = 300
            $0.holdTime = .seconds(1)
        } _: { node in
            try await Pipeline.deploy([table, Fixture.view("v", id: 2, of: table)], to: node)
            for time: Int64 in [2_000_000, 3_000_000] {
                log.advance(to: time)
                let lines: [String] = (0..<Self.half).map { #"{"k":\#($0),"v":"x\#(time)"}"# }
                _ = try await node.read([], after: try await Pipeline.append(lines, to: "t", of: node).frontier)
            }
            for _ in 0..<SnapshotSettings.keptDefault { _ = try await node.makeSnapshot() }
            try await body(node)
        }
    }

    /// Returns how many rows or views it has found.
    private static func perform(_ use: Use, on node: NodeRuntime) async throws -> Int? {
        switch use {
        case .earlierRows:
            let read = try await node.read(["v"], for: nil, at: .past(.time(2_500_000)), timeout: .ample)
            return Pipeline.rows("v", in: read).count
        case .wholeTable: return Pipeline.rows("t", in: try await node.read(["t"])).count
        case .verify:
            let found: Verification = try await node.verify("v")
            return found.result == .equal ? Int(found.rows) : nil
        case .snapshotCheck:
            let epoch: Epoch = try #require(await node.snapshotLines().last?.epoch)
            return try await node.verifySnapshot(epoch, replays: true).views
        }
    }

    private func refusalOfTrim(below offset: Int64, _ node: NodeRuntime) async -> String? {
        do throws(CoordinationError) {
            try await node.trim(topic: "t", partition: 0, below: offset)
            return nil
        } catch {
            return error.message
        }
    }

    @Test(arguments: zip(Use.allCases, [half, 2 * half, 2 * half, 1]))
    func manyStepsGiveTheWholeResult(use: Use, expected: Int) async throws {
        try await withNode { node in
            let found: Int? = try await Self.perform(use, on: node)
            #expect(found == expected)
        }
    }

    @Test(arguments: Use.allCases) func recordsAreHeldUntilItIsCancelled(use: Use) async throws {
        try await withNode { node in
            log.stall(TopicPartition("t", 0), at: 0)
            let replay = Task { try await Self.perform(use, on: node) }
            await until { log.stalledReads > 0 }
            #expect(await refusalOfTrim(below: 1_000, node)?.hasPrefix("\(use.reader) still reads") == true)
            replay.cancel()
            let error = await #expect(throws: CoordinationError.self) { try await replay.value }
            #expect(error?.code == .timeout)
            #expect(await refusalOfTrim(below: 1_000, node) == nil)
            #expect(node.memory.held(.queries) == 0)
        }
    }

    @Test(arguments: [Use.earlierRows, .wholeTable]) func stateBeyondTheBudgetIsRefused(use: Use) async throws {
        try await withNode(queries: 4_000) { node in
            let error = await #expect(throws: CoordinationError.self) { try await Self.perform(use, on: node) }
            #expect(error?.code == .tooLarge && error?.message.hasPrefix("computing the ") == true)
            #expect(node.memory.held(.queries) == 0)
            #expect(await refusalOfTrim(below: 1_000, node) == nil)
        }
    }

    @Test(arguments: [4_000, Int.max]) func aTrialEndsAtTheSameBudget(queries: Int) async throws {
        try await withNode(queries: queries) { node in
            let source: GraphNode = try #require(table.graph.nodes.first)
            let schema: TableSchema = try #require(table.relation.schema)
            let graph: [GraphNode] = table.graph.nodes + Fixture.view("w", id: 10, of: table).graph.nodes
            let trial: BuildTrial = try await node.tryBuilding(graph, tables: [source.id: (schema, "t")])
            #expect(trial.records[source.id] == Int64(2 * Self.half))
            #expect(trial.nodes.isEmpty == (queries < .max))
            #expect(trial.nodes[source.id]?.entries == graph.last.flatMap { trial.nodes[$0.id]?.entries })
        }
    }

    @Test func verifyTellsItsProgress() async throws {
        try await withNode { node in
            log.stall(TopicPartition("t", 0), at: Int64(Self.half))
            let replay = Task { try await node.verify("v") }
            await until { await node.lastVerifications()["v"]?.progress == Progress(done: 900, total: 2_000) }
            log.stall(TopicPartition("t", 0), at: nil)
            let result = try await replay.value.result
            #expect(result == .equal)
        }
    }
}

import Cluster
import Coordination
import Dataflow
import FoundationEssentials
import Log
import Simulation
import Testing

/// A control log that begins with a compacted state: a node comes to the same fold from it, and what is not there any more is missed plainly.
@Suite struct TrimmedControlLogTests {
    private static let control = TopicPartition("_dataprism.control", 0)

    private static func withLog(_ body: (EmbeddedLog) async throws -> Void) async throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") } }
        let log = try EmbeddedLog(directory: path)
        try await body(log)
        await log.close()
    }

    /// Appends the fold of the log's records as a record; its offset.
    private static func appendFold(_ folded: CompactedState, to log: EmbeddedLog) async throws -> Int64 {
        let writer = try await log.openWriter("test")
        var records = RecordSet()
        records.append(value: try ControlCodec.encode(.state(folded)))
        let result = try await writer.append(
            [PartitionAppend(partition: control, records: records)], idempotency: nil)
        return try #require(result.firstOffsets.first)
    }

    @Test func aNodeBeginsFromTheFoldedState() async throws {
        try await Self.withLog { log in
            let rows = (0..<20).map { #"{"k":\#($0),"v":"x"}"# }
            let table = Fixture.table("t", id: 1)
            let view = Fixture.view("v", id: 2, of: table)
            let (first, folded) = try await ClusterNode.with(log) { (node: ClusterNode) in
                try await Pipeline.deploy([table, view], to: node.runtime)
                let receipt = try await Pipeline.append(rows, to: "t", of: node.runtime)
                _ = try await node.runtime.read(["v"], after: receipt.frontier)
                return (await node.runtime.clusterStatus(), try await node.runtime.history().state.folded)
            }
            let offset = try await Self.appendFold(folded, to: log)
            try await log.trim(Self.control, below: offset)
            try await ClusterNode.with(log) { node in
                let runtime = node.runtime
                #expect(await runtime.catalogState.0.ordered.map(\.name) == ["t", "v"])
                let status = await runtime.clusterStatus()
                #expect(status.id == first.id && status.controlVersion > first.controlVersion)
                #expect(status.generation > first.generation)
                #expect(Pipeline.rows("v", in: try await runtime.read(["v"])).count == rows.count)
                let (entries, state) = try await runtime.history(asOf: offset)
                #expect(entries.map(\.kind) == ["state"] && entries.map(\.refusal) == [nil])
                #expect(state.hash != 0 && state.cluster == folded.cluster && state.catalog == folded.catalog)
                let error = await #expect(throws: CoordinationError.self) {
                    _ = try await runtime.history(asOf: offset - 1)
                }
                #expect(error?.code == .refused && error?.message.contains("begins at offset \(offset)") == true)
            }
            // Without the state nobody knows what was decided.
            try await log.trim(Self.control, below: offset + 1)
            let error = await #expect(throws: CoordinationError.self) {
                try await ClusterNode.with(log) { _ in }
            }
            #expect(error?.code == .log && error?.message.contains("compacted state") == true)
        }
    }

    /// A move to the same shares, which the interface for operators would not make.
    private static func rebalance(_ node: ClusterNode, _ log: any EventLog, _ reason: String) async throws {
        let record = ClusterRecord.rebalance(.init(author: node.actors.node.incarnation, reason: reason))
        var records = RecordSet()
        records.append(value: try ControlCodec.encode(.cluster(record)))
        _ = try await log.openWriter("operator").append(
            [PartitionAppend(partition: control, records: records)], idempotency: nil)
    }

    /// The coordinator writes compacted states and trims behind them; whoever comes later finds the same.
    @Test func theCoordinatorKeepsTheLogShort() async throws {
        try await Self.withLog { log in
            let interval: Int64 = 10
            let short = { @Sendable (configuration: inout RuntimeConfiguration) in
                configuration.node.decisions.foldInterval = interval
            }
            let table = Fixture.table("t", id: 1)
            let (hash, kept) = try await ClusterNode.with(log, configure: short) { (node: ClusterNode) in
                let runtime = node.runtime
                try await Pipeline.deploy([table], to: runtime)
                for index in 0..<30 {
                    try await Self.rebalance(node, log, "round \(index)")
                    // Each must be followed by its move, or they would all count as one.
                    try await until {
                        let cluster = try await runtime.history().state.cluster
                        return !cluster.wantsRebalance && cluster.move == nil
                    }
                }
                let bounds = try #require(try await log.bounds([Self.control])[Self.control])
                let (entries, state) = try await runtime.history()
                #expect(bounds.earliest > 0, "nothing was trimmed")
                #expect(entries.first?.kind == "state" && entries.first?.refusal == nil)
                // The log may be trimmed between the looks.
                let later = try #require(try await log.bounds([Self.control])[Self.control])
                #expect((bounds.earliest...later.earliest).contains(entries.first?.offset ?? -1))
                // The next compacted state and its trimming may be under way.
                #expect(bounds.end - bounds.earliest <= 3 * interval)
                // A reader that has the older of two compacted states before it must not miss what follows it.
                #expect(
                    entries.filter { $0.kind == "state" && $0.refusal == nil }.count >= 2,
                    "trimmed behind a folded state that no later one stands behind")
                return (state.hash, state.folded)
            }
            try await ClusterNode.with(log, configure: short) { node in
                #expect(await node.runtime.catalogState.0.ordered.map(\.name) == ["t"])
                let state = try await node.runtime.history().state
                #expect(state.version > kept.version && state.hash != hash && state.catalog == kept.catalog)
                #expect(state.cluster.generation > kept.cluster.generation && state.cluster.id == kept.cluster.id)
            }
        }
    }

    /// What was decided meanwhile is not there any more, so that the node cannot go on from where it is.
    @Test func aNodeThatWasHeldUpForTooLongSaysSo() async throws {
        let log = MemoryLog()
        let node = try await ClusterNode.made(log)
        let runtime = node.runtime
        _ = try await runtime.clusterID()
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            log.skip(Self.control, 10)
            let error = await #expect(throws: CoordinationError.self) { try await group.next() }
            #expect(error?.code == .stopped && error?.message.contains("restart the node") == true)
        }
    }

    @Test func aNodeWhoseLogHasLostDecisionsSaysSo() async throws {
        let log = MemoryLog()
        let node = try await ClusterNode.made(log)
        let runtime = node.runtime
        _ = try await runtime.clusterID()
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            log.lose(Self.control, from: 1)
            let error = await #expect(throws: CoordinationError.self) { try await group.next() }
            #expect(error?.code == .log && error?.message.contains("has lost records") == true)
        }
    }

    /// A record of a later release may say what this build's fold lacks: such a fold must not stand for it.
    @Test func aFoldThatLacksSomethingIsNotWritten() async throws {
        try await Self.withLog { log in
            // The log's first record, so that no state is written before it.
            try await log.createTopic(Self.control.topic, TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("later")
            var records = RecordSet()
            records.append(value: Array(#"{"kind":"teleport","version":2}"#.utf8))
            _ = try await writer.append(
                [PartitionAppend(partition: Self.control, records: records)], idempotency: nil)
            try await ClusterNode.with(log, configure: { $0.node.decisions.foldInterval = 5 }) { node in
                for index in 0..<20 {
                    try await Self.rebalance(node, log, "round \(index)")
                }
                let (entries, state) = try await node.runtime.history()
                #expect(!state.isComplete && state.foldedAt == nil && !entries.contains { $0.kind == "state" })
                #expect(try await log.bounds([Self.control])[Self.control]?.earliest == 0)
            }
        }
    }
}

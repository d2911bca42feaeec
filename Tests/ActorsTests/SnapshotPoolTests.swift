// Workers that begin with what others have written, against workers that go on: finds rows, dead letters and positions
// that a snapshot lacks, and state that is not the one of its epoch.
import Actors
import Connectors
import Dataflow
import Foundation
import Log
import Simulation
import Testing

@Suite struct SnapshotPoolTests {
    private static let schema = TableSchema(
        name: "t", topic: "t",
        columns: [ColumnSchema(name: "k", type: .bigint), ColumnSchema(name: "ts", type: .timestamp)],
        eventTime: TableSchema.EventTime(column: 1, lateness: 0, skew: nil), format: .json, connector: "http")
    private static let partitions = 3

    /// The table's rows as they are, and counts by `k`, which a sink writes, too.
    private static let nodes: [GraphNode] = {
        let types = schema.sourceColumns.map(\.type)
        let counts: [DataType] = [.bigint, .bigint]
        func node(_ id: Int, _ kind: OperatorKind, _ input: Int?, _ types: [DataType], _ owner: RelationID) -> GraphNode
        {
            GraphNode(
                id: OperatorID(id), kind: kind, inputs: input.map { [OperatorID($0)] } ?? [], types: types, owner: owner
            )
        }
        let count = AggregateCall(function: .count, argument: nil, type: .bigint)
        return [
            node(1, .source(table: "t"), nil, types, "t"),
            node(2, .view(.init(id: "rows", key: [])), 1, types, "rows"),
            node(3, .exchange(key: [0]), 1, types, "counts"),
            node(4, .aggregate(.init(groupBy: [0], calls: [count], inputIsAppendOnly: true)), 3, counts, "counts"),
            node(5, .view(.init(id: "counts", key: [0])), 4, counts, "counts"),
            node(6, .sink(.init(id: "out", connector: "file", options: [:])), 4, counts, "out"),
        ]
    }()

    /// A generation of workers.
    private final class Run {
        let pool: WorkerPool
        let shards: [ShardSet]
        private let reading: Task<Void, Never>
        private var step: Int64 = 0
        private(set) var reports: [SourceReport] = []

        init(
            _ log: MemoryLog, workers: Int, known: [SourceReport] = [], source: SnapshotSource? = nil,
            folder: String = ""
        ) async throws {
            let placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: workers)])
            let pool = WorkerPool(placement, member: 0, log: log, connectors: .shared, edgeBytesMax: 1 << 20)
            self.pool = pool
            reading = Task { await pool.service.run() }
            let known = Dictionary(uniqueKeysWithValues: known.map { ($0.partition.partition, $0) })
            var table = DataflowSetup.Table(
                schema: schema, node: OperatorID(1), start: known.mapValues(\.position), keepsDeadLetters: true)
            table.known = known
            let topic = DataflowSetup.Source(
                topic: try ConnectorRegistry.shared.plan(of: schema), name: "t", partitionCount: partitions,
                tables: [table])
            await pool.openDataflow(.main)
            shards = try await pool.install(DataflowSetup(nodes: nodes, sources: [topic]), into: .main)
            if let source { try await pool.restore(source, from: SnapshotStore(folder: folder)) }
        }

        func run(epoch: Epoch, to end: Int64, snapshot: SnapshotOrder? = nil) async throws {
            step += 1
            let bounds = (0..<partitions).map { (TopicPartition("t", $0), SourceBound(end: end, readAheadEnd: end)) }
            var plan = StepPlan(
                dataflow: .main, step: step, epoch: epoch, bounds: Dictionary(uniqueKeysWithValues: bounds),
                forgetBefore: min(epoch - 1, 1))
            plan.snapshot = snapshot
            reports = try await pool.run(plan).flatMap(\.sources)
        }

        /// Every row of the views and the dead letters at an epoch, as text.
        func rows(asOf epoch: Epoch) async -> [String] {
            var lines: [String] = []
            for set in shards {
                for (name, shard) in [
                    ("rows", set.views["rows"]), ("counts", set.views["counts"]), ("dead", set.deadLetters["t"]),
                ] {
                    for delta in await shard?.rows(asOf: epoch) ?? [] { lines += Self.lines(delta).map { name + $0 } }
                }
            }
            return lines.sorted()
        }

        /// What the sink takes from some workers, as text.
        func changes(after epoch: Epoch, upTo end: Epoch, of workers: Range<Int>? = nil) async throws -> [String] {
            var lines: [String] = []
            for set in shards[workers ?? shards.indices] {
                let shard = try #require(set.sinks["out"])
                for delta in try #require(await shard.take(after: epoch, upTo: end)) { lines += Self.lines(delta) }
            }
            return lines.sorted()
        }

        private static func lines(_ delta: Delta) -> [String] {
            (0..<delta.count).map { row in
                let cells = delta.columns.map { TextFormat.string($0.datum(at: row)) }
                return " \(delta.weight(at: row)) \(cells.joined(separator: "|"))"
            }
        }

        func end() async {
            await pool.close("the test is over")
            reading.cancel()
        }
    }

    private static func filledLog() async throws -> MemoryLog {
        let log = MemoryLog()
        try await log.createTopic("t", TopicConfiguration(partitions: partitions))
        let writer = try await log.openWriter("w")
        for partition in 0..<partitions {
            var records = RecordSet()
            for number in 0..<300 {
                // Every tenth is late.
                let second = number % 10 == 9 ? number / 10 : number / 6 + 5
                records.append(
                    value: Array(
                        "{\"k\": \(number % 17), \"ts\": \"2026-01-01 00:00:\(second / 10)\(second % 10)\"}".utf8))
            }
            _ = try await writer.append(
                [PartitionAppend(partition: TopicPartition("t", partition), records: records)], idempotency: nil)
        }
        return log
    }

    @Test func epochsGoOnWhileAnotherDataflowReadsASnapshot() async throws {
        let folder = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        let (log, count) = (try await Self.filledLog(), 50_000)
        var records = RecordSet()
        for number in 0..<count { records.append(value: Array(#"{"k":\#(number),"ts":"2026-01-02 00:00:00"}"#.utf8)) }
        let appends = (0..<Self.partitions).map {
            PartitionAppend(partition: TopicPartition("t", $0), records: records)
        }
        _ = try await log.openWriter("w").append(appends, idempotency: nil)
        let (run, store) = (try await Run(log, workers: 1), SnapshotStore(folder: folder))
        try await run.run(epoch: 1, to: Int64(count), snapshot: SnapshotOrder(isWhole: true))
        let files = try await run.pool.writeSnapshot(to: store, run: "r", epoch: 1).map { [$0.file] }
        var (epoch, hasOverlapped): (Epoch, Bool) = (1, false)
        while !hasOverlapped {
            let pool = run.pool
            let dataflow = DataflowID(Int(epoch.rawValue))
            await pool.openDataflow(dataflow)
            let shards = try await pool.install(DataflowSetup(nodes: Self.nodes, sources: []), into: dataflow)
            var source = SnapshotSource(epoch: 1, clock: nil, owners: pool.placement.owners, files: files)
            source.dataflow = dataflow
            let restore = Task { [source] in try await pool.restore(source, from: store) }
            // A dataflow has no statistics while it reads a snapshot.
            repeat {
                let wasReading = await pool.statistics(of: dataflow).isEmpty
                epoch += 1
                try await run.run(epoch: epoch, to: Int64(count))
                if wasReading, await pool.statistics(of: dataflow).isEmpty { hasOverlapped = true }
            } while await pool.statistics(of: dataflow).allSatisfy({ $0.stateEntries == 0 })
            try await restore.value
            for view: RelationID in ["rows", "counts"] {
                #expect(await shards[0].views[view]?.size.rows == run.shards[0].views[view]?.size.rows)
            }
            await pool.closeDataflow(dataflow)
        }
        await run.end()
        try FileManager.default.removeItem(atPath: folder)
    }

    @Test(arguments: [1, 2, 3])
    func othersGoOnFromASnapshot(workers: Int) async throws {
        let folder = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        let log = try await Self.filledLog()
        let first = try await Run(log, workers: 2)
        let store = SnapshotStore(folder: folder)
        var files: [[String]] = [[], []]
        for epoch in Epoch(1)...3 {
            // One of two workers has not been asked yet when the snapshot comes.
            if epoch == 3 { _ = try await first.changes(after: 0, upTo: 1, of: 0..<1) }
            try await first.run(epoch: epoch, to: epoch.rawValue * 75, snapshot: SnapshotOrder(isWhole: epoch == 1))
            for part in try await first.pool.writeSnapshot(to: store, run: "r", epoch: epoch) {
                files[part.worker].insert(part.file, at: 0)
            }
        }
        let (known, expected) = (first.reports, await first.rows(asOf: 3))
        try await first.run(epoch: 4, to: 300)

        let source = SnapshotSource(
            epoch: 3, clock: nil, owners: first.pool.placement.owners, files: files, cuts: ["out": [1]])
        let second = try await Run(log, workers: workers, known: known, source: source, folder: folder)
        #expect(await second.rows(asOf: 3) == expected)
        try await second.run(epoch: 4, to: 300)
        #expect(await second.rows(asOf: 4) == (await first.rows(asOf: 4)))
        _ = try await first.changes(after: 0, upTo: 1, of: 1..<2)
        let changes = try await first.changes(after: 1, upTo: 4)
        #expect(try await second.changes(after: 1, upTo: 4) == changes && changes.count > 17)
        func counts(_ run: Run) -> [SourceCounters] {
            run.reports.sorted { $0.partition < $1.partition }.map(\.counters)
        }
        #expect(counts(second) == counts(first) && counts(second).allSatisfy { $0.read == 300 && $0.late > 20 })
        for run in [first, second] { await run.end() }
        try FileManager.default.removeItem(atPath: folder)
    }
}

import Actors
import Connectors
import Coordination
import Dataflow
import FoundationEssentials
import Log
import Logging
import Simulation
import Synchronization
import Testing

/// What is deleted and what stays: holds of readers, retentions, and faults of single relations.
@Suite final class KeptDataTests: Sendable {
    private let folder = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
    private let log = MemoryLog(gap: 0)
    private let place = TopicPartition("t", 0)
    private let table = Fixture.table("t", id: 1, options: ["partitions": "1", "retention": "3 days"])
    private var view: Deployment { Fixture.view("v", id: 2, of: table) }
    private static let day: Int64 = 86_400_000_000

    deinit {
        guard FileManager.default.fileExists(atPath: folder) else { return }
        do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record("\(error)") }
    }

    private func configure(_ configuration: inout RuntimeConfiguration) {
        configuration.snapshots = SnapshotSettings(folder: folder, interval: .seconds(3_600))
    }

    private func push(_ node: NodeRuntime, to topic: String = "t", view: RelationID = "v") async throws {
        let receipt = try await Pipeline.append((0..<50).map { #"{"k":\#($0),"v":"x"}"# }, to: topic, of: node)
        _ = try await node.read([view], after: receipt.frontier)
    }

    private func rotate(_ node: NodeRuntime) async throws {
        for _ in 0..<SnapshotSettings.keptDefault { _ = try await node.makeSnapshot() }
    }

    private func count(_ name: RelationID, _ node: NodeRuntime) async throws -> Int {
        Pipeline.rows(name.rawValue, in: try await node.read([name])).count
    }

    private var earliest: Int64? { get async throws { try await log.bounds([place])[place]?.earliest } }
    private var files: Set<String> { get throws { Set(try FileManager.default.contentsOfDirectory(atPath: folder)) } }

    /// Whether the records can be deleted now.
    private func trims(_ node: NodeRuntime, heldBy reader: String) async throws -> Bool {
        do throws(CoordinationError) {
            try await node.trim(topic: "t", partition: 0, below: 50)
            return true
        } catch {
            #expect(error.code == .logBusy && error.message.contains(reader))
            return false
        }
    }

    // MARK: Holds

    @Test(arguments: [false, true]) func aQueryKeepsTheRecordsThatItReads(inCluster: Bool) async throws {
        let isArmed = Atomic(false)
        let hasBegun = AsyncSignal()
        let goesOn = AsyncSignal()
        let tampered = TamperedLog(log: log) { [place] partition, _ in
            guard partition == place, isArmed.exchange(false, ordering: .relaxed) else { return }
            hasBegun.notify()
            await goesOn.wait()
        }
        log.advance(to: WallClock.microseconds)
        let body: @Sendable (NodeRuntime) async throws -> Void = { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            try await push(node)
            try await rotate(node)
            isArmed.store(true, ordering: .relaxed)
            async let rows = count("t", node)
            await hasBegun.wait()
            #expect(try await !trims(node, heldBy: "a query"))
            // Only a cluster has other nodes that must know it.
            #expect(try await log.topics().contains { $0.name == "_dataprism.holds" } == inCluster)
            goesOn.notify()
            #expect(try await rows == 50)
            #expect(try await trims(node, heldBy: "nobody"))
            #expect(try await earliest == 50)
        }
        if inCluster {
            try await ClusterNode.with(tampered, configure: configure) { try await body($0.runtime) }
        } else {
            try await Pipeline.with(tampered, configure: configure, body)
        }
    }

    @Test func anExportKeepsItsFiles() async throws {
        log.advance(to: WallClock.microseconds)
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            try await push(node)
            let epoch = try await node.makeSnapshot()
            let own = try files.filter { $0.contains("-\(epoch)-") }
            var export: SnapshotExport? = try await node.exportSnapshot(epoch)
            try await node.deleteSnapshot(epoch)
            try await rotate(node)
            #expect(try !own.isEmpty && files.isSuperset(of: own))
            #expect(try await export?.next() != nil)
            export = nil
            try await until {
                _ = try await node.makeSnapshot()
                return try files.isDisjoint(with: own)
            }
        }
    }

    @Test func anotherProcessHoldsEverything() async throws {
        log.advance(to: WallClock.microseconds)
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            try await push(node)
            try await rotate(node)
            let epoch = try await node.makeSnapshot()
            let before = try files.filter { $0.contains("-\(epoch)-") }
            let other = NodeRuntime(
                log: log, configuration: .init(workers: 1, connectors: .standard()), logger: Logger(label: "test"))
            try await other.holdingSnapshots(for: "a backup") {
                try await node.deleteSnapshot(try await node.makeSnapshot())
                try await self.rotate(node)
                #expect(try !before.isEmpty && self.files.isSuperset(of: before))
                #expect(try await !self.trims(node, heldBy: "a backup"))
                #expect(try await self.earliest == 0)
            }
            #expect(try await trims(node, heldBy: "nobody"))
            try await rotate(node)
            #expect(try files.isDisjoint(with: before))
        }
    }

    @Test func aHoldIsWrittenOnceTheLogTakesIt() async throws {
        let holds = TopicPartition("_dataprism.holds", 0)
        try await Pipeline.with(log) { [self] node in
            log.fail(holds.topic, with: LogError(.busy, "it is held up"), times: 1)
            try await node.holdingSnapshots(for: "a backup") {
                try await until { try await self.log.topics().contains { $0.name == holds.topic } }
                try await until { try await self.log.bounds([holds])[holds]?.end == 1 }
            }
        }
    }

    @Test func theHoldOfAProcessThatHasEndedRunsOut() async throws {
        log.advance(to: WallClock.microseconds)
        let holds = TopicPartition("_dataprism.holds", 0)
        try await Pipeline.with(log) {
            configure(&$0)
            $0.holdTime = .milliseconds(100)
        } _: { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            try await push(node)
            try await rotate(node)
            try await log.createTopic(holds.topic, TopicConfiguration(partitions: 1))
            var records = RecordSet()
            records.append(
                value: Array(
                    #"{"id":"x","hold":{"reader":"a query","files":[],"records":{"t":{"0":0}},"isAll":false}}"#.utf8))
            let written = ContinuousClock.now
            _ = try await log.openWriter("x").append(
                [PartitionAppend(partition: holds, records: records)], idempotency: nil)
            try await until { try await trims(node, heldBy: "a query") }
            #expect(ContinuousClock.now - written >= .milliseconds(100))
            #expect(try await log.bounds([holds])[holds]?.earliest == 1)
        }
    }

    @Test func aSnapshotFollowsTheDeletionOfTheNewest() async throws {
        log.advance(to: WallClock.microseconds)
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            for round in 0..<8 {
                try await push(node)
                let newest = try await node.makeSnapshot()
                // In odd rounds, the next one may have begun already.
                if round % 2 == 0 { try await node.deleteSnapshot(newest) }
                async let next = node.makeSnapshot()
                if round % 2 == 1 { try await node.deleteSnapshot(newest) }
                #expect(try await node.verifySnapshot(try await next, replays: true).views == 1)
            }
        }
    }

    // MARK: Retention

    @Test func aDailySnapshotWithoutANewViewGivesWay() async throws {
        log.advance(to: WallClock.microseconds - 4 * Self.day)
        let old = try await Pipeline.with(log) { node in
            try await Pipeline.deploy([Fixture.table("other", id: 1)], to: node)
            return await node.status()
        }
        // One of yesterday is kept as a daily one.
        var daily = SnapshotManifest(
            epoch: old.committedEpoch, frontier: old.frontier, clock: nil, controlVersion: old.controlVersion,
            files: [old.committedEpoch])
        daily.time = WallClock.microseconds - Self.day
        try await decide(.snapshot(.init(made: daily)))
        try await Pipeline.with(log, configure: configure) { [self] node in
            let table = Fixture.table("t", id: 10, options: ["partitions": "1", "retention": "3 days"])
            try await Pipeline.deploy([table, Fixture.view("v", id: 11, of: table)], to: node)
            try await push(node)
            try await rotate(node)
        }
        // A node looks at once, and then only every ten minutes.
        try await Pipeline.with(log, configure: configure) { [self, daily] node in
            try await until { try await earliest == 50 }
            #expect(await !node.snapshotLines().contains { $0.epoch == daily.epoch })
            #expect(try await count("v", node) == 50)
            await until { await node.status().sources["t"]?.oldestAge == nil }
            #expect(await node.status().sources["t"]?.retentionDelay == nil)
        }
    }

    @Test func theStatusSaysWhatHoldsUpARetention() async throws {
        log.advance(to: WallClock.microseconds - 4 * Self.day)
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view], to: node)
            let sequence = try #require(await node.catalogState.0["v"]?.sequence)
            try await decide(.suspend(.init(views: ["v": sequence], epoch: nil, reason: "it is too large")))
        }
        try await Pipeline.with(log, configure: configure) { [self] node in
            _ = try await Pipeline.append([#"{"k":1}"#], to: "t", of: node)
            await until { await node.status().sources["t"]?.oldestAge != nil }
            let status = await node.status()
            #expect(status.sources["t"]?.oldestAge.map { ($0 + Self.day / 2) / Self.day } == 4)
            #expect(status.sources["t"]?.retention == 3 * Self.day)
            #expect(status.warnings?.contains { $0.contains(#"retention: "v" is suspended"#) } == true)
            try await Pipeline.drop(["v"], from: node)
            try await rotate(node)
        }
        try await Pipeline.with(log, configure: configure) { [self] _ in
            try await until { try await earliest == 1 }
        }
    }

    // MARK: Faults of one relation

    private func decide(_ record: ControlRecord) async throws {
        var records = RecordSet()
        records.append(value: try ControlCodec.encode(record))
        let append = PartitionAppend(partition: TopicPartition("_dataprism.control", 0), records: records)
        _ = try await log.openWriter("test").append([append], idempotency: nil)
    }

    @Test func damagedRecordsStopOneTableAndItsLastSnapshotStays() async throws {
        log.advance(to: WallClock.microseconds)
        let other = Fixture.table("o", id: 10)
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view, other, Fixture.view("w", id: 11, of: other)], to: node)
            try await push(node)
            try await rotate(node)
            try await node.trim(topic: "t", partition: 0, below: 50)
            try await push(node)
        }
        let damaged = TamperedLog(log: log) { [place] (partition, _) throws(LogError) in
            if partition == place { throw LogError(.corrupt, "a batch is damaged") }
        }
        try await Pipeline.with(damaged, configure: configure) { [self] node in
            let error = await #expect(throws: CoordinationError.self) { try await node.read(["v"]) }
            #expect(error?.message.contains("a batch is damaged") == true)
            try await push(node, to: "o", view: "w")
            try await rotate(node)
            try await rotate(node)
        }
        try await Pipeline.with(log, configure: configure) { [self] node in
            let counts = [try await count("v", node), try await count("w", node)]
            #expect(counts == [100, 50])
        }
    }

    @Test func aSinkWhoseRecordCannotBeReadStopsAlone() async throws {
        let out = folder + "/out"
        try FileManager.default.createDirectory(atPath: out, withIntermediateDirectories: true)
        log.advance(to: WallClock.microseconds)
        var made = Fixture.sink("s", id: 10, of: view)
        made.graph.nodes[0].kind = .sink(
            .init(id: "s", connector: "file", options: ["path": out, "interval": "100 milliseconds"]))
        made.relation.node = made.graph.nodes[0].id
        let sink = made
        try await Pipeline.with(log, configure: configure) { [self] node in
            try await Pipeline.deploy([table, view, sink], to: node)
            try await push(node)
            #expect(try await node.waitUntilDrained())
        }
        let damaged = TamperedLog(log: log) { (partition, _) throws(LogError) in
            if partition.topic.hasPrefix("_dataprism.sink.") { throw LogError(.corrupt, "a batch is damaged") }
        }
        try await Pipeline.with(damaged, configure: configure) { [self] node in
            try await push(node)
            try await rotate(node)
            await until { await node.status().connectors["s"]?.state == .stopped }
            #expect(await node.status().connectors["s"]?.lastError?.contains("a batch is damaged") == true)
        }
        // Once its record is back, it writes each row once.
        try await Pipeline.with(log, configure: configure) { node in
            let isWritten = try await node.waitUntilDrained()
            #expect(isWritten)
        }
        let names = try FileManager.default.contentsOfDirectory(atPath: out).filter { !$0.hasPrefix(".") }
        let lines = try names.flatMap {
            try String(contentsOfFile: out + "/" + $0, encoding: .utf8).split(separator: "\n")
        }
        #expect(lines.count == 100)
    }

    @Test func aPlanThatCannotBeInstalledSuspendsItsView() async throws {
        let table = Fixture.table("t", id: 1)
        let version = try await Pipeline.with(log) { [self] node in
            try await Pipeline.deploy([table, Fixture.view("v", id: 2, of: table)], to: node)
            try await push(node)
            return await node.catalogState.version
        }
        // As if an earlier release had accepted it.
        var bad = Fixture.count("bad", id: 10, of: table)
        let call = AggregateCall(function: .sum, argument: nil, type: .bigint)
        bad.graph.nodes[1].kind = .aggregate(.init(groupBy: [0], calls: [call], inputIsAppendOnly: false))
        try await decide(.change(.init(after: version, operations: [.create(bad)])))
        try await Pipeline.with(log) { [self] node in
            #expect(try await count("v", node) == 50)
            #expect(await node.status().views["bad"]?.failure?.contains("cannot be run") == true)
            try await Pipeline.drop(["bad"], from: node)
        }
    }

    @Test func aFileTopicWhoseRecordCannotBeReadStopsAlone() async throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try Data("{\"k\":1}\n".utf8).write(to: URL(filePath: folder + "/a.json"))
        let (table, file) = (
            Fixture.table("t", id: 1),
            Fixture.table("f", id: 10, connector: "file", options: ["path": folder + "/a.json", "storage": "virtual"])
        )
        try await Pipeline.with(log) { [self] node in
            try await Pipeline.deploy(
                [table, Fixture.view("v", id: 2, of: table), file, Fixture.view("w", id: 11, of: file)], to: node)
            #expect(try await node.waitUntilDrained())
            try await push(node)
            try await until { try await log.topics().contains { $0.name.hasPrefix("_dataprism.files.") } }
        }
        let damaged = TamperedLog(log: log) { (partition, _) throws(LogError) in
            if partition.topic.hasPrefix("_dataprism.files.") { throw LogError(.corrupt, "a batch is damaged") }
        }
        try await Pipeline.with(damaged) { [self] node in
            let rows = try await count("v", node)
            #expect(rows == 50)
            #expect(await node.status().sources["f"]?.failure?.contains("a batch is damaged") == true)
        }
    }
}

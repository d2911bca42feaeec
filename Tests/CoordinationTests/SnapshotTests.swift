import Actors
import Cluster
import Coordination
import Dataflow
import FoundationEssentials
import Log
import Simulation
import Testing

/// Nodes that begin from snapshots, end to end. Records that a snapshot covers are taken away, so that a start that reads
/// them fails.
@Suite struct SnapshotTests {
    private let table = Fixture.table("t", id: 1, options: ["partitions": "1"])
    private let place = TopicPartition("t", 0)

    private func lines(_ range: Range<Int>) -> [String] { range.map { #"{"k":\#($0 % 37),"v":"x\#($0)"}"# } }

    private func withFolder(_ body: (String) async throws -> Void) async throws {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer {
            if FileManager.default.fileExists(atPath: path) {
                do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") }
            }
        }
        try await body(path)
    }

    /// Snapshots in a folder, none of which comes by itself within a test.
    private func configure(_ folder: String) -> @Sendable (inout RuntimeConfiguration) -> Void {
        { $0.snapshots = SnapshotSettings(folder: folder, interval: .seconds(3_600)) }
    }

    private func push(_ range: Range<Int>, _ runtime: NodeRuntime, _ views: [String] = ["v", "c"]) async throws
        -> ViewRead
    {
        let receipt = try await Pipeline.append(lines(range), to: "t", of: runtime)
        return try await runtime.read(views.map { RelationID($0) }, after: receipt.frontier)
    }

    private func rows(_ read: ViewRead, _ views: [String] = ["v", "c"]) -> [[String]] {
        views.map { Pipeline.rows($0, in: read) }
    }

    @Test(arguments: [(2, 2), (1, 3), (3, 2)]) func aNodeGoesOnWithoutTheRecordsBehindASnapshot(
        before: Int, after: Int
    ) async throws {
        let (view, counts) = (Fixture.view("v", id: 2, of: table), Fixture.count("c", id: 4, of: table))
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let first = try await Pipeline.with(log, workers: before, configure: configure(folder)) { runtime in
                try await Pipeline.deploy([table, view, counts], to: runtime)
                _ = try await push(0..<300, runtime)
                let epoch = try await runtime.makeSnapshot()
                // The one that came with the relations, and this one.
                #expect(await runtime.snapshotLines().map(\.epoch).last == epoch)
                let check = try await runtime.verifySnapshot(epoch)
                #expect(check.rows > 300 && check.files > before && check.views == nil)
                #expect(try await runtime.verifySnapshot(epoch, replays: true).views == 2)
                return try await push(300..<400, runtime)
            }
            try await log.trim(place, below: 300)
            try await Pipeline.with(log, workers: after, configure: configure(folder)) { runtime in
                let read = try await runtime.read(["v", "c"])
                #expect(rows(read) == rows(first))
                #expect(read.epoch >= first.epoch && read.frontier.covers(first.frontier))
                #expect(await runtime.status().sources["t"]?.counters.read == 400)
                let next = try await push(400..<450, runtime)
                #expect(rows(next)[0].count == 450)
            }
        }
    }

    /// Whoever stops leaves nothing to replay, and does not write the same twice.
    @Test func aStopMakesALastSnapshot() async throws {
        let view = Fixture.view("v", id: 2, of: table)
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let first = try await Pipeline.with(log, configure: configure(folder)) { runtime in
                try await Pipeline.deploy([table, view], to: runtime)
                let read = try await push(0..<100, runtime, ["v"])
                await runtime.makeLastSnapshot()
                let made = try #require(await runtime.snapshotLines().last)
                #expect(made.covered?.map(\.end) == [100])
                await runtime.makeLastSnapshot()
                #expect(await runtime.snapshotLines().last == made)
                return read
            }
            try await log.trim(place, below: 100)
            try await Pipeline.with(log, configure: configure(folder)) { runtime in
                let read = try await runtime.read(["v"])
                #expect(rows(read, ["v"]) == rows(first, ["v"]))
            }
        }
    }

    /// The snapshot before it is taken instead, and without any the whole log.
    @Test(arguments: [1, 2]) func aDamagedSnapshotIsPassedOver(damaged: Int) async throws {
        let view = Fixture.view("v", id: 2, of: table)
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let (first, epochs) = try await Pipeline.with(log, configure: configure(folder)) { runtime in
                try await Pipeline.deploy([table, view], to: runtime)
                var epochs: [Epoch] = []
                for start in [0, 100] {
                    _ = try await push(start..<start + 100, runtime, ["v"])
                    epochs.append(try await runtime.makeSnapshot())
                }
                return (try await push(200..<250, runtime, ["v"]), epochs)
            }
            let files = try FileManager.default.contentsOfDirectory(atPath: folder)
            for epoch in epochs.suffix(damaged) {
                // A worker's file, not the one with what all need.
                let name = try #require(files.sorted().first { $0.contains("-\(epoch)-") })
                var bytes = try Data(contentsOf: URL(filePath: "\(folder)/\(name)"))
                bytes[bytes.count / 2] ^= 1
                try bytes.write(to: URL(filePath: "\(folder)/\(name)"))
            }
            try await Pipeline.with(log, configure: configure(folder)) { runtime in
                let error = await #expect(throws: CoordinationError.self) {
                    _ = try await runtime.verifySnapshot(epochs[1])
                }
                #expect(error?.message.contains("-\(epochs[1])-") == true)
                let read = try await runtime.read(["v"])
                #expect(rows(read, ["v"]) == rows(first, ["v"]))
            }
        }
    }

    @Test func whatCameAfterASnapshotIsBuiltFromTheLog() async throws {
        let (view, later) = (Fixture.view("v", id: 2, of: table), Fixture.count("later", id: 10, of: table))
        let other = Fixture.view("v", id: 20, of: table)
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let first = try await Pipeline.with(log, configure: configure(folder)) { runtime in
                try await Pipeline.deploy([table, view], to: runtime)
                _ = try await push(0..<100, runtime, ["v"])
                _ = try await runtime.makeSnapshot()
                return try await push(100..<150, runtime, ["v"])
            }
            // A node without a folder makes none: the newest one lacks what is created and replaced now.
            try await Pipeline.with(log) { runtime in
                try await Pipeline.drop(["v"], from: runtime)
                try await Pipeline.deploy([later, other], to: runtime)
            }
            try await Pipeline.with(log, configure: configure(folder)) { runtime in
                await until { await runtime.status().views.values.allSatisfy(\.isActive) }
                let read = try await runtime.read(["v", "later"])
                #expect(rows(read, ["v"]) == rows(first, ["v"]))
                #expect(Pipeline.rows("later", in: read).count == 37)
            }
        }
    }

    @Test func recordsAreDeletedBehindTheOldestSnapshot() async throws {
        let view = Fixture.view("v", id: 2, of: table)
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let first = try await Pipeline.with(log, configure: configure(folder)) { runtime in
                try await Pipeline.deploy([table, view], to: runtime)
                let read = try await push(0..<100, runtime, ["v"])
                for _ in 0..<3 { _ = try await runtime.makeSnapshot() }
                let refusal = await #expect(throws: CoordinationError.self) {
                    try await runtime.trim(topic: "t", partition: 0, below: 101)
                }
                #expect(refusal?.code == .refused && refusal?.message.contains("oldest snapshot") == true)
                try await runtime.trim(topic: "t", partition: 0, below: 100)
                // A later view of the table begins with what is left. One of a view has all its rows.
                try await Pipeline.deploy([Fixture.count("c", id: 10, of: table)], to: runtime)
                #expect(rows(try await runtime.read(["c"]), ["c"]) == [[]])
                #expect(await runtime.catalogState.0["c"]?.since != nil)
                try await Pipeline.deploy([Fixture.view("w", id: 20, of: view)], to: runtime)
                return read
            }
            #expect(try await log.bounds([place])[place]?.earliest == 100)
            try await Pipeline.with(log, configure: configure(folder)) { runtime in
                let read = try await runtime.read(["v"])
                #expect(rows(read, ["v"]) == rows(first, ["v"]))
                let epoch = try #require(await runtime.snapshotLines().last?.epoch)
                let refusal = await #expect(throws: CoordinationError.self) {
                    try await runtime.verifySnapshot(epoch, replays: true)
                }
                #expect(refusal?.message.contains("\"t\"") == true)
                await until { await runtime.status().views.values.allSatisfy(\.isActive) }
                let built = try await runtime.read(["w"])
                #expect(rows(built, ["w"]) == rows(first, ["v"]))
            }
            // Without the folder, nothing is shown rather than less than there was.
            let error = await #expect(throws: CoordinationError.self) { try await Pipeline.with(log) { _ in } }
            #expect(error?.message.contains("--snapshots") == true)
        }
    }

    /// Each start is another incarnation and another generation there.
    @Test func aNodeOfAClusterGoesOnToo() async throws {
        let (view, counts) = (Fixture.view("v", id: 2, of: table), Fixture.count("c", id: 4, of: table))
        try await withFolder { folder in
            let log = MemoryLog(gap: 0)
            let first = try await ClusterNode.with(log, configure: configure(folder)) { (node: ClusterNode) in
                try await Pipeline.deploy([table, view, counts], to: node.runtime)
                _ = try await push(0..<100, node.runtime)
                _ = try await node.runtime.makeSnapshot()
                return try await push(100..<120, node.runtime)
            }
            try await log.trim(place, below: 100)
            for _ in 0..<2 {
                try await ClusterNode.with(log, configure: configure(folder)) { node in
                    let read = try await node.runtime.read(["v", "c"])
                    #expect(rows(read) == rows(first) && read.epoch >= first.epoch)
                }
            }
            // Once records are deleted, builds that cannot read snapshots stay out.
            let state = try await ClusterNode.with(log, configure: configure(folder)) { (node: ClusterNode) in
                for _ in 0..<3 { _ = try await node.runtime.makeSnapshot() }
                try await node.runtime.trim(topic: "t", partition: 0, below: 120)
                return try await node.runtime.history().state
            }
            #expect(state.wire >= WireVersions.snapshots && state.snapshots.count == 3)
        }
    }
}

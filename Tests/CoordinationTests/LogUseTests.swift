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

/// What a node does with its log's disk, and what it says when that fails.
@Suite struct LogUseTests {
    private let table = Fixture.table("t", id: 1)

    private func bytes(_ path: String) throws -> Int {
        let attributes = try FileManager.default.attributesOfItem(atPath: path)
        return (attributes[.size] as? Int) ?? Int(attributes[.size] as? UInt64 ?? 0)
    }

    /// Small records one by one, each with the epoch that covers it: the most that a record can cost.
    @Test func aLonePushWritesAndLeavesLittle() async throws {
        let view = Fixture.count("c", id: 2, of: table)
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: path) } catch { Issue.record("\(error)") } }
        let log = try EmbeddedLog(directory: path, options: EmbeddedLogOptions(synchronous: .off))
        try await Pipeline.with(log) { runtime in
            try await Pipeline.deploy([table, view], to: runtime)
            func push(_ count: Int) async throws {
                for number in 0..<count {
                    let receipt = try await Pipeline.append([#"{"k":1,"v":"\#(number)"}"#], to: "t", of: runtime)
                    _ = try await runtime.read(["c"], after: receipt.frontier)
                }
            }
            try await push(100)
            let before = try bytes(path + "/log.sqlite-wal")
            let used = try LogVerification(directory: path).usedBytes
            try await push(100)
            let written = try bytes(path + "/log.sqlite-wal") - before
            #expect(written <= 100 * 100_000, "a push writes \(written / 100) bytes")
            // The file grows by pages, so only many pushes show what one leaves.
            guard TestTier.isSecond else { return }
            try await push(2_900)
            let left = try LogVerification(directory: path).usedBytes - used
            // 150 bytes are for its epoch, which stays while it is among the newest 10,000.
            #expect(left <= 3_000 * (200 + 150), "a push leaves \(left / 3_000) bytes")
        }
        await log.close()
    }

    /// Whoever creates a table learns at once that the disk is full, instead of waiting until somebody makes room.
    @Test func aTableIsRefusedWhileTheDiskIsFull() async throws {
        let log = MemoryLog()
        try await Pipeline.with(log) { runtime in
            log.fail("t", with: LogError(.diskFull, "no space"), times: 1)
            let error = await #expect(throws: CoordinationError.self) {
                try await Pipeline.deploy([table], to: runtime)
            }
            #expect(error?.code == .diskFull && error?.message.contains("no space") == true)
            try await Pipeline.deploy([table], to: runtime)
        }
    }

    /// Trouble is named in the status while it lasts, and logged once, however many calls meet it.
    @Test func aFullDiskIsToldOnce() async throws {
        let log = MemoryLog()
        let lines = Mutex<[String]>([])
        let logger = Logger(label: "test") { _ in LineHandler { line in lines.withLock { $0.append(line) } } }
        let runtime = NodeRuntime(
            log: log, configuration: RuntimeConfiguration(workers: 1, connectors: .standard()), logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            try await Pipeline.deploy([table, Fixture.view("v", id: 2, of: table)], to: runtime)
            #expect(await runtime.status().logTrouble == nil)
            // No call works in between: trouble that comes back is told again.
            log.fail("", with: LogError(.diskFull, "no space"), times: .max)
            for _ in 0..<5 {
                let error = await #expect(throws: CoordinationError.self) {
                    _ = try await Pipeline.append([#"{"k":1}"#], to: "t", of: runtime)
                }
                #expect(error?.code == .diskFull)
            }
            let status = await runtime.status()
            #expect(status.logTrouble?.kind == .diskFull && status.logTrouble?.message == "no space")
            #expect(status.isReady)
            _ = try await runtime.read(["v"])
            log.fail("", with: LogError(.diskFull, "no space"), times: 0)
            // Nobody appends: it is tried again and again by itself.
            await until { await runtime.status().logTrouble == nil }
            group.cancelAll()
        }
        let told = lines.withLock { $0 }.filter { $0.contains("the log") }
        #expect(
            told.count == 2 && told.first?.contains("full") == true && told.last?.contains("works again") == true,
            "\(told)")
    }
}

private struct LineHandler: LogHandler {
    let write: @Sendable (String) -> Void
    var logLevel = Logger.Level.info
    var metadata: Logger.Metadata = [:]

    init(_ write: @escaping @Sendable (String) -> Void) { self.write = write }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) { write("\(event.message)") }
}

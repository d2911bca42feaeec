import Actors
import Connectors
import Dataflow
import Foundation
import Log
import Simulation
import Synchronization
import Testing

/// Keeps what is posted.
private final class Listener: Poster {
    private let state = Mutex<[(headers: [String], body: String)]>([])
    private let answer: PostAnswer

    init(_ answer: PostAnswer = PostAnswer(status: 204)) { self.answer = answer }

    var headers: [[String]] { state.withLock { $0.map(\.headers) } }
    var bodies: [String] { state.withLock { $0.map(\.body) } }

    func post(
        _ body: [UInt8], to url: String, headers: [(name: String, value: String)]
    ) throws(ConnectorError) -> PostAnswer {
        state.withLock { $0.append((headers.map { "\($0.name)=\($0.value)" }, String(decoding: body, as: UTF8.self))) }
        return answer
    }
}

@Suite struct HTTPSinkTests {
    private static let batch = SinkBatch(
        record: SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil)),
        changes: [Delta(columns: [Column.repeating(.bigint(1), type: .bigint, count: 1)], count: 1)])

    private static func headers(_ text: String) async throws -> [[String]] {
        let path = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { #expect(throws: Never.self) { try FileManager.default.removeItem(atPath: path) } }
        try Data(text.utf8).write(to: URL(filePath: path))
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http",
            options: ["url": "http://localhost:1", "headers": "file:\(path)"],
            columns: [ColumnSchema(name: "k", type: .bigint)], key: [], isAppendOnly: true)
        let listener = Listener()
        let target = try ConnectorRegistry.standard(poster: listener).target(sink)
        try await target.publish(batch)
        return listener.headers
    }

    @Test func headersComeFromAFile() async throws {
        #expect(
            try await Self.headers("Authorization: Bearer a:b\ncontent-type: text/plain\n")
                == [["Idempotency-Key=out-7-1-0", "Authorization=Bearer a:b", "content-type=text/plain"]])
    }

    /// The bug: after a move, equal rows of two workers are one entry, and the same keys bring other rows.
    @Test func aBatchThatComesAgainHasTheSameRequests() async throws {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http", options: ["url": "http://localhost:1", "batch_rows": "20"],
            columns: [ColumnSchema(name: "k", type: .bigint)], key: [], isAppendOnly: true)
        let builder = ColumnBuilder(type: .bigint)
        for key in Int64(0)..<100 { builder.append(Datum.bigint(key)) }
        let rows = Delta(columns: [builder.finish()], count: 100)
        let merged = Consolidation.consolidate([rows, rows], types: [.bigint])
        var record = Self.batch.record
        var requests: [[[String]]] = []
        for changes in [[rows, rows], merged] {
            let listener = Listener()
            let target = try ConnectorRegistry.standard(poster: listener).target(sink)
            record.note = try await target.prepare(SinkBatch(record: record, changes: changes))
            try await target.publish(SinkBatch(record: record, changes: changes))
            requests.append(listener.headers + [listener.bodies])
        }
        #expect(requests[0] == requests[1] && requests[0].count == 11)
    }

    /// The bug: a snapshot has only a part of a batch that has arrived, and that part comes again with the batch's key.
    @Test func aBatchThatHasArrivedDoesNotComeAgain() async throws {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http", options: ["url": "http://localhost:1"],
            columns: [ColumnSchema(name: "k", type: .bigint), ColumnSchema(name: "v", type: .text)], key: [0],
            isAppendOnly: false)
        let (log, input) = (MemoryLog(gap: 1), ModelInput(seed: 1, epochs: 20))
        var counts: [Int] = []
        for _ in 0..<2 {
            let listener = Listener()
            let task = SinkTask(
                sink, target: try ConnectorRegistry.standard(poster: listener).target(sink),
                log: try await SinkLog(sink, log), feed: input, interval: .zero)
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await task.run() }
                await input.end.wait()
                group.cancelAll()
            }
            counts.append(listener.bodies.count)
        }
        #expect(counts[0] > 0 && counts[1] == 0)
    }

    @Test(arguments: [("1", "v\nNULL\n"), (nil, "v\n\"NULL\"\n")] as [(String?, String)])
    func aBatchOfAnOlderBuildComesAgainWithItsBytes(note: String?, body: String) async throws {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http", options: ["url": "http://localhost:1", "format": "csv"],
            columns: [ColumnSchema(name: "v", type: .text)], key: [], isAppendOnly: true)
        var batch = Self.batch
        batch.changes = [Delta(columns: [Column.repeating(.text("NULL"), type: .text, count: 1)], count: 1)]
        batch.record.note = note
        let listener = Listener()
        let target = try ConnectorRegistry.standard(poster: listener).target(sink)
        batch.record.note = try await target.prepare(batch)
        try await target.publish(batch)
        #expect(listener.bodies == [body] && (note == nil || batch.record.note == note))
    }

    @Test func twoInstallationsShareNoKeys() async throws {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http", options: ["url": "http://localhost:1"],
            columns: [ColumnSchema(name: "k", type: .bigint)], key: [], isAppendOnly: true)
        let listener = Listener()
        for _ in 0..<2 {
            let target = try ConnectorRegistry.standard(poster: listener).target(sink)
            var batch = Self.batch
            batch.record.note = try await target.prepare(batch)
            try await target.publish(batch)
        }
        let keys = Set(listener.headers.map { $0[1] })
        #expect(keys.count == 2)
    }

    @Test func nothingIsPostedWhileTheServerWantsItsRest() async throws {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "http", options: ["url": "http://localhost:1"],
            columns: [ColumnSchema(name: "k", type: .bigint)], key: [], isAppendOnly: true)
        let listener = Listener(PostAnswer(status: 429, retryAfter: "3600"))
        let target = try ConnectorRegistry.standard(poster: listener).target(sink)
        await #expect(throws: ConnectorError.self) { try await target.publish(Self.batch) }
        // The listener would take a request even from a task that was cancelled.
        let again = Task { try await target.publish(Self.batch) }
        again.cancel()
        await #expect(throws: ConnectorError.self) { try await again.value }
        #expect(listener.bodies.count == 1)
    }

    @Test func aFolderThatWasReplacedGetsNoFile() async throws {
        let (files, folder) = (
            FileManager.default, FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        )
        try files.createDirectory(atPath: folder, withIntermediateDirectories: false)
        defer { #expect(throws: Never.self) { try files.removeItem(atPath: folder) } }
        let target = try ConnectorRegistry.shared.target(
            SinkDefinition(
                name: "out", id: 7, connector: "file", options: ["path": folder],
                columns: [ColumnSchema(name: "k", type: .bigint)], key: [], isAppendOnly: true))
        #expect(try await target.open(nil))
        _ = try await target.prepare(Self.batch)
        for name in try files.contentsOfDirectory(atPath: folder) { try files.removeItem(atPath: folder + "/" + name) }
        await #expect(throws: ConnectorError.self) { try await target.publish(Self.batch) }
        await #expect(throws: ConnectorError.self) { try await target.prepare(Self.batch) }
        #expect(try files.contentsOfDirectory(atPath: folder).isEmpty)
    }

    /// The bug: an error that shows the secret.
    @Test func wrongHeadersAreNamedByTheirLine() async {
        let error = await #expect(throws: ConnectorError.self) { try await Self.headers("A: 1\nBearer hunter2") }
        #expect(error?.message == "line 2 of the sink's headers is not \"Name: value\"")
    }

    @Test func onlySecretsOfTheEnvironmentAreSecrets() {
        let secrets = Secrets(folders: .all)
        #expect(throws: ConnectorError.self) { try secrets.value("env:HOME") }
        #expect(throws: ConnectorError.self) { try secrets.value("env:DATAPRISM_SECRET_NOT_THERE") }
        #expect(throws: ConnectorError.self) { try secrets.value("plain") }
    }
}

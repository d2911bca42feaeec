// A sink that writes files, against a model of its input: after each file, the files so far are the input's rows at the epoch that the file
// is named after. Its process dies before and after every step.
// Catches: a batch that comes twice or not at all, a change in the wrong batch, a file that is seen before it is complete.
import Actors
import Connectors
import Dataflow
import Foundation
import Log
import Reading
import Simulation
import Testing

@Suite struct SinkTests {
    private static func folder() throws -> String {
        let folder = FileManager.default.temporaryDirectory.appending(path: "sink-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        return folder
    }

    private static func sink(_ folder: String, key: [Int], format: String = "json") -> SinkDefinition {
        SinkDefinition(
            name: "out", id: 7, connector: "file", options: ["path": folder, "interval": "0 s", "format": format],
            columns: [ColumnSchema(name: "k", type: .bigint), ColumnSchema(name: "v", type: .text)], key: key,
            isAppendOnly: false)
    }

    /// Runs a sink until all epochs are out, a new process each time that it dies; the number of deaths.
    private static func run(_ sink: SinkDefinition, _ input: ModelInput, _ log: MemoryLog, seed: UInt64) async throws
        -> Int
    {
        var deaths = 0
        while !input.isOver {
            let target = Mortal(
                try ConnectorRegistry.shared.target(sink),
                seed: seed &* 1_000 &+ UInt64(deaths))
            let task = SinkTask(
                sink, target: target, log: try await SinkLog(sink, log), feed: input,
                interval: ConnectorRegistry.shared.interval(of: sink))
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await task.run() }
                group.addTask { await input.end.wait() }
                await group.next()
                group.cancelAll()
            }
            deaths += 1
        }
        return deaths - 1
    }

    /// The finished files, in their order: the epoch in the name, and the lines.
    private static func files(_ folder: String) throws -> [(epoch: Epoch, lines: [String])] {
        try FileManager.default.contentsOfDirectory(atPath: folder).filter { !$0.hasPrefix(".") }.sorted().map { name in
            let epoch = try #require(Epoch(parsing: name.dropFirst("out-".count).prefix(12)))
            let text = try String(contentsOfFile: "\(folder)/\(name)", encoding: .utf8)
            return (epoch, text.split(separator: "\n").map(String.init))
        }
    }

    private static func line(_ key: Int64, _ value: String) -> String {
        "{\"k\":\(key),\"v\":\"\(value.replacingOccurrences(of: "\"", with: "\\\""))\"}"
    }

    @Test(arguments: TestTier.seeds(6, 30)) func everyChangeIsInOneFile(seed: UInt64) async throws {
        let folder = try Self.folder()
        defer { #expect(throws: Never.self) { try FileManager.default.removeItem(atPath: folder) } }
        let isKeyed = seed % 2 == 0
        let input = ModelInput(seed: seed, epochs: 60)
        let log = MemoryLog(gap: Int64(seed % 3))
        let deaths = try await Self.run(Self.sink(folder, key: isKeyed ? [0] : []), input, log, seed: seed)
        #expect(deaths > 0)
        // How often each line is there.
        var shown: [String: Int] = [:]
        for (epoch, lines) in try Self.files(folder) {
            let rows = try #require(input.rows(at: epoch))
            for line in lines {
                let mark = "\"_deleted\":true,"
                if line.contains(mark) {
                    shown[line.replacingOccurrences(of: mark, with: ""), default: 0] -= 1
                } else {
                    if isKeyed {
                        // The new row of a key replaces the old one.
                        let key = line.prefix { $0 != "," } + ","
                        for old in shown.keys where old.hasPrefix(key) { shown[old] = nil }
                    }
                    shown[line, default: 0] += 1
                }
            }
            shown = shown.filter { $0.value != 0 }
            #expect(
                shown == Dictionary(uniqueKeysWithValues: rows.map { (Self.line($0.key, $0.value), 1) }), "\(epoch)")
        }
        let last = try Self.files(folder).last?.epoch ?? 0
        #expect(input.rows(at: last) == input.rows(at: 60))
    }

    /// RFC 4180, and a column that says which rows are gone.
    @Test func writesCSV() {
        let keys = ColumnBuilder(type: .bigint)
        let values = ColumnBuilder(type: .text)
        for (key, value) in [(3, "x"), (1, ""), (2, "a \"b\",\nc")] as [(Int64, String)] {
            keys.append(key)
            values.append(value)
        }
        keys.append(4 as Int64)
        values.appendNull()
        let weights = Column(type: .bigint, count: 4) { (out: UnsafeMutableBufferPointer<Int64>) in
            for (index, weight) in [1, 1, -1, 2].enumerated() { out[index] = Int64(weight) }
        }
        let changes = Delta(columns: [keys.finish(), values.finish()], weights: weights, count: 4)
        let record = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil))
        let text = SinkText(
            SinkBatch(record: record, changes: [changes]), of: Self.sink("", key: []), CSVRecordFormat(), rowsMax: 100)
        var bytes = text.file().header
        #expect(text.rows(ofSlice: 0).append(to: &bytes) == 5)
        #expect(
            String(decoding: bytes, as: UTF8.self)
                == "k,v,_deleted\n2,\"a \"\"b\"\",\nc\",true\n1,\"\",false\n3,x,false\n4,,false\n4,,false\n")
    }

    /// However the rows come, the text is the same, and each row is in one slice.
    @Test func slicesAreAFunctionOfTheRows() throws {
        let input = ModelInput(seed: 1, epochs: 40)
        while input.rows(at: 40) == nil { _ = try input.newest() }
        let record = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil))
        func texts() -> [String] {
            let batch = SinkBatch(record: record, changes: input.changes(after: 20, upTo: 40))
            let text = SinkText(batch, of: Self.sink("", key: [0]), JSONRecordFormat(), rowsMax: 3)
            return (0..<text.sliceCount).map { slice in
                var bytes: [UInt8] = []
                _ = text.rows(ofSlice: slice).append(to: &bytes)
                return String(decoding: bytes, as: UTF8.self)
            }
        }
        let first = texts()
        #expect(first.count > 1)
        for _ in 0..<5 { #expect(texts() == first) }
    }

    /// A batch that an earlier release has begun goes on in the same order.
    @Test func rowsAreSortedByTheBytesOfTheirKeys() {
        let names = (0..<600).map { String(repeating: "ab", count: $0 % 7) + "\($0 * 7919 % 1000)" }
        let texts = ColumnBuilder(type: .text)
        for name in names { texts.append(name) }
        let numbers = Column.repeating(.bigint(1), type: .bigint, count: names.count)
        let record = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil))
        let batch = SinkBatch(record: record, changes: [Delta(columns: [numbers, texts.finish()], count: names.count)])
        var keys: [[UInt8]] = []
        let rows = SinkText(batch, of: Self.sink("", key: [1]), JSONRecordFormat(), slices: 1).rows(ofSlice: 0)
        rows.forEach(in: nil) { key, _, _ in keys.append(Array(key)) }
        #expect(keys == names.map { Array("{\"v\":\"\($0)\"}".utf8) }.sorted { $0.lexicographicallyPrecedes($1) })
    }

    @Test func aRecordIsReadAsItWasWritten() {
        let point = SinkPoint(epoch: 5, frontier: "f1~t.0.9", clock: 77)
        for record in [
            SinkRecord(writer: 3, from: nil, to: point),
            SinkRecord(writer: 3, from: SinkPoint(epoch: 4, frontier: "f1", clock: nil), to: point),
        ] {
            #expect(SinkRecord(record.encoded) == record)
        }
        #expect(SinkRecord(Array("2 later".utf8)) == nil)
    }

    @Test func anotherFolderIsRefused() async throws {
        let folder = try Self.folder()
        defer { #expect(throws: Never.self) { try FileManager.default.removeItem(atPath: folder) } }
        let sink = Self.sink(folder, key: [0])
        let target = try ConnectorRegistry.shared.target(sink)
        let last = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil))
        await #expect(throws: ConnectorError.self) { _ = try await target.open(last) }
        #expect(try await target.open(nil))
        #expect(try await target.open(last))
    }
}

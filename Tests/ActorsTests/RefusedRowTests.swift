// Sinks whose targets refuse some rows, lose answers, and whose processes die before and after every step.
// Catches: a row that comes twice or not at all once its batch was split, a key of a request that comes with other rows, the
// removal of a row that the target never had, and a skipped row without a dead letter.
import Actors
import Connectors
import Dataflow
import Log
import Simulation
import Synchronization
import Testing

/// Takes each key once. It fails before or after it has taken a request.
private final class PickyServer: Poster {
    private let state: Mutex<(rng: SinkRandom, bodies: [String: [UInt8]], taken: Set<String>, lines: [String])>
    private let refuses: @Sendable ([UInt8]) -> Bool

    init(seed: UInt64, refuses: @escaping @Sendable ([UInt8]) -> Bool) {
        state = Mutex((SinkRandom(seed: seed), [:], [], []))
        self.refuses = refuses
    }

    var lines: [String] { state.withLock { $0.lines } }

    func post(_ body: [UInt8], to url: String, headers: [(name: String, value: String)]) -> PostAnswer {
        let key = headers.first { $0.name == "Idempotency-Key" }?.value ?? ""
        return state.withLock { state in
            #expect(state.bodies.updateValue(body, forKey: key) ?? body == body, "\(key)")
            if state.taken.contains(key) { return PostAnswer(status: 200) }
            let luck = Int.random(in: 0..<12, using: &state.rng)
            if luck == 0 { return PostAnswer(status: 503) }
            if refuses(body) { return PostAnswer(status: [400, 413, 422][luck % 3], text: "no") }
            state.taken.insert(key)
            state.lines += body.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
            return PostAnswer(status: luck == 1 ? 503 : 200)
        }
    }
}

@Suite(.serialized) struct RefusedRowTests {
    private static let epochs = 60
    private static let mark = "\"_deleted\":true,"

    /// Three of ten values are bad. Whoever has taken such a row also takes its removal.
    private static func isBad(_ text: [UInt8]) -> Bool {
        text.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }.contains { line in
            !line.contains(mark) && ["1\"}", "4\"}", "7\"}"].contains { line.hasSuffix($0) }
        }
    }

    /// What the target has taken, and the sink's dead letters. Without `skips`, the target is mended in the end.
    private static func run(_ connector: String, key: [Int], skips: Bool, _ input: ModelInput, seed: UInt64)
        async throws
        -> (lines: [String], dead: [String])
    {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: connector,
            options: ["url": "http://localhost:1", "batch_rows": "5", "on_error": skips ? "skip" : "retry"],
            columns: [ColumnSchema(name: "k", type: .bigint), ColumnSchema(name: "v", type: .text)], key: key,
            isAppendOnly: false)
        let refuses: @Sendable ([UInt8]) -> Bool = { isBad($0) && (skips || !input.isExhausted) }
        let (server, kafka) = (PickyServer(seed: seed, refuses: refuses), ModelKafka(seed: seed, isTooLarge: refuses))
        let log = MemoryLog(gap: Int64(seed % 2))
        var deaths: UInt64 = 0
        while !input.isOver {
            let target: any SinkTarget =
                connector == "http"
                ? try ConnectorRegistry.standard(poster: server).target(sink)
                : KafkaSink(sink, output: ModelOutput(kafka), sliceRowsMax: 4, transactionBytesMax: 80)
            let task = SinkTask(
                sink, target: Mortal(target, seed: seed &* 1_000 &+ deaths, oneIn: 25),
                log: try await SinkLog(sink, log),
                feed: input, interval: .zero, backoff: Backoff(first: .microseconds(1), most: .microseconds(2)))
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await task.run() }
                group.addTask { await input.end.wait() }
                await group.next()
                group.cancelAll()
            }
            deaths += 1
        }
        let messages = kafka.rows.map { key, value in
            value.map { String(decoding: $0, as: UTF8.self) }
                ?? "{" + mark + String(decoding: (key ?? []).dropFirst().dropLast(), as: UTF8.self) + ","
        }
        let dead = try await SinkLog.deadLetters(of: sink, log) { _ in true }
        return (
            server.lines + messages,
            dead.flatMap { rows in (0..<rows.count).map { TextFormat.string(rows.columns[2].datum(at: $0)) } }
        )
    }

    private static func lastLines(of input: ModelInput) throws -> [String] {
        try #require(input.rows(at: Epoch(Int64(epochs)))).map {
            "{\"k\":\($0.key),\"v\":\"\($0.value.replacing("\"", with: "\\\""))\"}"
        }.sorted()
    }

    @Test(arguments: ["http", "kafka"], TestTier.seeds(6, 24))
    func aRowThatWasCorrectedOrAcceptedComesOnce(connector: String, seed: UInt64) async throws {
        let (input, hasKey) = (ModelInput(seed: seed, epochs: Self.epochs), seed % 4 < 2)
        let (lines, dead) = try await Self.run(connector, key: hasKey ? [0] : [], skips: false, input, seed: seed)
        var rows: [String] = []
        for line in lines {
            let row = line.replacing(Self.mark, with: "")
            guard row == line else {
                rows.remove(at: try #require(rows.firstIndex { $0.hasPrefix(row) }, "\(row) was never there"))
                continue
            }
            #expect(!rows.contains(row))
            if hasKey { rows.removeAll { $0.hasPrefix(row.prefix { $0 != "," } + ",") } }
            rows.append(row)
        }
        #expect(try rows.sorted() == Self.lastLines(of: input) && dead.isEmpty)
    }

    @Test(arguments: ["http", "kafka"], TestTier.seeds(4, 12))
    func eachChangeArrivesOrIsADeadLetter(connector: String, seed: UInt64) async throws {
        // Only with Kafka's marks does a whole slice not depend on the workers.
        let input = ModelInput(seed: seed, epochs: Self.epochs, movesRows: connector == "kafka")
        let (lines, dead) = try await Self.run(connector, key: [], skips: true, input, seed: seed)
        #expect(!dead.isEmpty && dead.allSatisfy { Self.isBad(Array($0.utf8)) })
        var counts: [String: Int] = [:]
        for line in lines {
            counts[line.replacing(Self.mark, with: ""), default: 0] += line.contains(Self.mark) ? -1 : 1
        }
        let last: [String] = try Self.lastLines(of: input)
        let good: [String] = last.filter { !Self.isBad(Array($0.utf8)) }
        // The removal of a skipped row would leave a count below zero.
        #expect(counts.filter { $0.value != 0 } == Dictionary(uniqueKeysWithValues: good.map { ($0, 1) }))
        #expect(Set(last).subtracting(good).isSubset(of: dead))
    }

    @Test func aRecordWithAPartIsReadAsItWasWritten() {
        var record = SinkRecord(writer: 3, from: nil, to: SinkPoint(epoch: 5, frontier: "f1", clock: nil), note: "2,x")
        for part in [SinkPart(slices: 2, slice: 1, rows: 3..<4, size: 9), SinkPart(slices: 2, slice: 2), nil] {
            (record.part, record.leavesRows, record.isNetted) = (part, !record.leavesRows, part == nil)
            #expect(SinkRecord(record.encoded) == record)
        }
        #expect(SinkRecord(Array("3 2,1,4,3,9 - - 1 3 - - - 5 - f1".utf8)) == nil)
    }
}

// A sink that writes to Kafka, against a model of its input and a cluster whose transactions fail at every step. Its process dies, too.
// Catches: changes that come twice or not at all after a commit whose answer was lost, or when an old process commits late.
import Actors
import Connectors
import Dataflow
import Log
import Simulation
import Synchronization
import Testing

/// A topic and its marks. An append may fail before it is committed or after, or be decided when its producer is ended.
final class ModelKafka: Sendable {
    private struct State {
        var rng: SinkRandom
        /// By transactional id, the newest who has begun with it.
        var producers: [String: Int] = [:]
        var next = 0
        var open: [String: (rows: RecordSet, marks: RecordSet)] = [:]
        var rows = RecordSet()
        /// With offsets that hold nothing, as Kafka has them.
        var marks: [(offset: Int64, key: [UInt8], value: [UInt8]?)] = []
        var end: Int64 = 0
        var lateCommits = 0

        mutating func commit(_ rows: RecordSet, _ marks: RecordSet) {
            self.rows.append(contentsOf: rows)
            for (key, value) in marks.records {
                self.marks.append((end, key ?? [], value))
                end += 1
            }
            end += 1
        }

        mutating func end(_ id: String) {
            guard let (rows, marks) = open.removeValue(forKey: id) else { return }
            guard Bool.random(using: &rng) else { return }
            lateCommits += 1
            commit(rows, marks)
        }
    }

    private let state: Mutex<State>

    /// The mutant: transactions lack the marks with their epochs.
    private let skipsMarks: Bool

    private let isTooLarge: @Sendable ([UInt8]) -> Bool

    init(seed: UInt64, skipsMarks: Bool = false, isTooLarge: @escaping @Sendable ([UInt8]) -> Bool = { _ in false }) {
        self.isTooLarge = isTooLarge
        state = Mutex(State(rng: SinkRandom(seed: seed)))
        self.skipsMarks = skipsMarks
    }

    var rows: [(key: [UInt8]?, value: [UInt8]?)] { state.withLock { $0.rows.records } }
    var lateCommits: Int { state.withLock { $0.lateCommits } }
    var markCount: Int { state.withLock { $0.marks.count } }

    fileprivate func begin(_ id: String?) -> Int {
        state.withLock { state in
            state.next += 1
            if let id {
                state.end(id)
                state.producers[id] = state.next
            }
            return state.next
        }
    }

    fileprivate func marksEnd() -> Int64 { state.withLock { $0.end } }

    fileprivate func mark(of key: String, _ offsets: Range<Int64>) -> [UInt8]? {
        state.withLock { state in
            state.marks.last { offsets.contains($0.offset) && $0.key == Array(key.utf8) }?.value
        }
    }

    fileprivate func append(_ rows: RecordSet, _ marks: RecordSet, _ id: String?, _ number: Int) throws(LogError)
        -> Int64
    {
        if rows.records.contains(where: { $0.value.map(isTooLarge) == true }) {
            throw LogError(.recordTooLarge, "too large")
        }
        let marks = skipsMarks ? RecordSet() : marks
        let result: Result<Int64, LogError> = state.withLock { state in
            if let id, state.producers[id] != number { return .failure(LogError(.fenced, "a newer producer")) }
            switch Int.random(in: 0..<10, using: &state.rng) {
            case 0: return .failure(LogError(.busy, "nothing was appended"))
            case 1:
                state.commit(rows, marks)
                return .failure(LogError(.indefinite, "the answer is lost"))
            case 2:
                guard let id else { return .failure(LogError(.busy, "nothing was appended")) }
                state.open[id] = (rows, marks)
                return .failure(LogError(.indefinite, "it is under way"))
            default:
                state.commit(rows, marks)
                return .success(state.end)
            }
        }
        return try result.get()
    }
}

/// One process's way to it.
actor ModelOutput: KafkaOutput {
    private let kafka: ModelKafka
    private var producer: (id: String?, number: Int)?

    init(_ kafka: ModelKafka) { self.kafka = kafka }

    func open(hasMarks: Bool) {}
    func end(_ id: String) { _ = kafka.begin(id) }
    func marksEnd() -> Int64 { kafka.marksEnd() }
    func mark(of key: String, from start: Int64, to end: Int64) -> [UInt8]? { kafka.mark(of: key, start..<end) }
    func begin(_ id: String?) { producer = (id, kafka.begin(id)) }

    func append(_ rows: RecordSet, in envelopes: [KafkaEnvelope], marks: RecordSet, if isAllowed: Task<Bool, Never>?)
        async throws(LogError) -> Int64
    {
        guard let (id, number) = producer else { throw LogError(.closed, "no producer has begun") }
        do throws(LogError) {
            if await isAllowed?.value == false { throw LogError(.busy, "it was given up") }
            return try kafka.append(rows, marks, id, number)
        } catch {
            producer = nil
            throw error
        }
    }
}

/// Takes everything and cancels the task that appends, or takes nothing.
private actor OddOutput: KafkaOutput {
    private let takes: Bool
    private(set) var appends = 0
    private(set) var marksMax = 0

    init(takes: Bool) { self.takes = takes }

    func open(hasMarks: Bool) {}
    func end(_ id: String) {}
    func marksEnd() -> Int64 { 0 }
    func mark(of key: String, from start: Int64, to end: Int64) -> [UInt8]? { nil }
    func begin(_ id: String?) {}

    func append(_ rows: RecordSet, in envelopes: [KafkaEnvelope], marks: RecordSet, if isAllowed: Task<Bool, Never>?)
        throws(LogError) -> Int64
    {
        appends += 1
        marksMax = max(marksMax, marks.count)
        guard takes else { throw LogError(.recordTooLarge, "a row is too large") }
        withUnsafeCurrentTask { task in if let task { task.cancel() } }
        return Int64(appends)
    }
}

/// Gives up each transaction with more than so many bytes, because it takes too long.
private actor SlowOutput: KafkaOutput {
    private let bytesMax: Int
    private(set) var (rows, failures) = (0, 0)

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    func open(hasMarks: Bool) {}
    func end(_ id: String) {}
    func marksEnd() -> Int64 { 0 }
    func mark(of key: String, from start: Int64, to end: Int64) -> [UInt8]? { nil }
    func begin(_ id: String?) {}

    func append(_ rows: RecordSet, in envelopes: [KafkaEnvelope], marks: RecordSet, if isAllowed: Task<Bool, Never>?)
        throws(LogError) -> Int64
    {
        guard rows.bytes.count <= bytesMax else {
            failures += 1
            throw LogError(.busy, "it takes too long")
        }
        self.rows += rows.count
        return 1
    }
}

@Suite struct KafkaSinkTests {
    private static func sink(key: [Int], _ delivery: String) -> SinkDefinition {
        SinkDefinition(
            name: "out", id: 7, connector: "kafka",
            options: ["brokers": "nowhere:1", "topic": "t", "interval": "0 s", "delivery": delivery],
            columns: [ColumnSchema(name: "k", type: .bigint), ColumnSchema(name: "v", type: .text)], key: key,
            isAppendOnly: false)
    }

    private static func target(_ sink: SinkDefinition, _ kafka: ModelKafka) -> KafkaSink {
        KafkaSink(sink, output: ModelOutput(kafka), sliceRowsMax: 2, transactionBytesMax: 40)
    }

    /// Runs a sink until all epochs are out, a new process each time that it dies.
    private static func run(_ sink: SinkDefinition, _ input: ModelInput, _ kafka: ModelKafka, seed: UInt64) async throws
    {
        let log = MemoryLog(gap: 1)
        var deaths: UInt64 = 0
        while !input.isOver {
            let task = SinkTask(
                sink, target: Mortal(target(sink, kafka), seed: seed &* 1_000 &+ deaths),
                log: try await SinkLog(sink, log), feed: input, interval: ConnectorRegistry.shared.interval(of: sink),
                backoff: Backoff(first: .microseconds(1), most: .microseconds(2)))
            await withTaskGroup(of: Void.self) { group in
                group.addTask { await task.run() }
                group.addTask { await input.end.wait() }
                await group.next()
                group.cancelAll()
            }
            deaths += 1
        }
    }

    private static func text(_ bytes: [UInt8]?) -> String? { bytes.map { String(decoding: $0, as: UTF8.self) } }

    private static func line(_ key: Int64, _ value: String) -> String {
        "{\"k\":\(key),\"v\":\"\(value.replacing("\"", with: "\\\""))\"}"
    }

    @Test(arguments: TestTier.seeds(8, 40)) func everyChangeOfAKeyComesOnce(seed: UInt64) async throws {
        #expect(try await Self.repeated(ModelKafka(seed: seed), seed: seed) == [])
    }

    @Test func aMutantThatSkipsTheEpochIsCaught() async throws {
        #expect(try await Self.repeated(ModelKafka(seed: 1, skipsMarks: true), seed: 1) != [])
    }

    /// The keys of changes that came more than once.
    private static func repeated(_ kafka: ModelKafka, seed: UInt64) async throws -> [String] {
        let input = ModelInput(seed: seed, epochs: 80)
        var repeated: [String] = []
        try await Self.run(Self.sink(key: [0], "exactly_once"), input, kafka, seed: seed)
        var rows: [String: String] = [:]
        for (key, value) in kafka.rows {
            let key = try #require(Self.text(key))
            // A change that comes again changes nothing.
            if rows[key] == Self.text(value) { repeated.append(key) }
            rows[key] = Self.text(value)
        }
        let last = try #require(input.rows(at: 80))
        #expect(rows.values.sorted() == last.map { Self.line($0.key, $0.value) }.sorted())
        return repeated
    }

    @Test(arguments: TestTier.seeds(4, 20)) func everyRowWithoutAKeyComesOnce(seed: UInt64) async throws {
        let input = ModelInput(seed: seed, epochs: 80)
        let kafka = ModelKafka(seed: seed)
        try await Self.run(Self.sink(key: [], "exactly_once"), input, kafka, seed: seed)
        var counts: [String: Int] = [:]
        for (key, value) in kafka.rows {
            #expect(key == nil)
            let line = try #require(Self.text(value))
            let row = line.replacing("\"_deleted\":true,", with: "")
            counts[row, default: 0] += row == line ? 1 : -1
        }
        let last = try #require(input.rows(at: 80))
        #expect(
            counts.filter { $0.value != 0 }
                == Dictionary(uniqueKeysWithValues: last.map { (Self.line($0.key, $0.value), 1) }))
    }

    /// The bug: of these seeds none has an append that is decided late, and the tests above say little.
    @Test func appendsAreDecidedLate() async throws {
        var lateCommits = 0
        for seed: UInt64 in 0..<10 {
            let kafka = ModelKafka(seed: seed)
            let input = ModelInput(seed: seed, epochs: 80)
            try await Self.run(Self.sink(key: [0], "exactly_once"), input, kafka, seed: seed)
            lateCommits += kafka.lateCommits
        }
        #expect(lateCommits > 0)
    }

    @Test(arguments: TestTier.seeds(2, 10)) func atLeastOnceEndsWithTheSameRows(seed: UInt64) async throws {
        let input = ModelInput(seed: seed, epochs: 60)
        let kafka = ModelKafka(seed: seed)
        try await Self.run(Self.sink(key: [0], "at_least_once"), input, kafka, seed: seed)
        var rows: [String: String] = [:]
        for (key, value) in kafka.rows { rows[try #require(Self.text(key))] = Self.text(value) }
        let last = try #require(input.rows(at: 60))
        #expect(rows.values.sorted() == last.map { Self.line($0.key, $0.value) }.sorted())
        #expect(kafka.markCount == 0)
    }

    private static func batch() throws -> SinkBatch {
        let input = ModelInput(seed: 1, epochs: 40)
        while input.rows(at: 40) == nil { _ = try input.newest() }
        let record = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 40, frontier: "f1", clock: nil))
        return SinkBatch(record: record, changes: input.changes(after: 0, upTo: 40))
    }

    /// The bug: each try of a batch that cannot go out writes more marks than the one before.
    @Test func aBatchThatIsRefusedLeavesNothing() async throws {
        let output = OddOutput(takes: false)
        let target = KafkaSink(Self.sink(key: [0], "exactly_once"), output: output)
        var batch = try Self.batch()
        #expect(try await target.open(nil))
        for _ in 0..<5 {
            batch.record.note = try await target.prepare(batch)
            let prepared = batch
            await #expect(throws: ConnectorError.self) { try await target.publish(prepared) }
            #expect(try await !target.open(prepared.record))
        }
        #expect(await (output.appends, output.marksMax) == (5, 1))
    }

    /// The bug: a thousand rows of 10 KB are one transaction, which slow brokers never take, so the sink stands still.
    @Test func wideRowsGoOutInChunks() async throws {
        let output = SlowOutput(bytesMax: 600_000)
        let target = KafkaSink(Self.sink(key: [0], "at_least_once"), output: output)
        let (keys, texts) = (ColumnBuilder(type: .bigint), ColumnBuilder(type: .text))
        let text = String(repeating: "x", count: 10_000)
        for key: Int64 in 0..<1_000 {
            keys.append(key)
            texts.append(text)
        }
        let batch = SinkBatch(
            record: SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil)),
            changes: [Delta(columns: [keys.finish(), texts.finish()], count: 1_000)])
        var isOut = false
        while !isOut {
            _ = try await target.open(nil)
            _ = try await target.prepare(batch)
            do {
                try await target.publish(batch)
                isOut = true
            } catch {
                // The transactions before the last one have arrived, and do not come again.
                try #require(await output.failures < 20)
            }
        }
        #expect(await output.rows == 1_000)
    }

    /// The bug: a dropped sink writes on until its first rows are out, and so long no other generation begins.
    @Test func aStoppedSinkBeginsNoFurtherTransaction() async throws {
        let batch = try Self.batch()
        let output = OddOutput(takes: true)
        let target = KafkaSink(
            Self.sink(key: [0], "exactly_once"), output: output, sliceRowsMax: 1, transactionBytesMax: 1)
        _ = try await target.open(nil)
        _ = try await target.prepare(batch)
        let publication = Task { try await target.publish(batch) }
        await #expect(throws: ConnectorError.self) { try await publication.value }
        #expect(await output.appends == 1)
    }

    @Test func whatTheLogKeepsIsReadAsItWasWritten() {
        let note = KafkaSinkNote(producer: "a1", marksFrom: 77, slices: 3, arrived: 2)
        let point = SinkPoint(epoch: 5, frontier: "f1~t.0.9", clock: nil)
        let record = SinkRecord(writer: 3, from: nil, to: point, note: note.text)
        #expect(SinkRecord(record.encoded) == record)
        #expect(SinkRecord(record.encoded)?.note.flatMap { KafkaSinkNote($0) } == note)
        for text in ["", "a,1,2", "a,1,2,3", "a,x,2,1", "a,1,0,0", "a,1,2,1,-5", "a,1,2,1,5,6"] {
            #expect(KafkaSinkNote(text) == nil, "\(text)")
        }
        let mark = KafkaSinkMarker(epoch: 12, arrived: 4)
        #expect(KafkaSinkMarker(Array(mark.text.utf8)) == mark)
        #expect(KafkaSinkMarker([]) == nil)
    }
}

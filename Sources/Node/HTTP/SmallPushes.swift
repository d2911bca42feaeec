internal import Actors
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Log
internal import NIOCore
internal import Postgres
internal import Reading
internal import Session
internal import Synchronization

/// Many clients send only a record or two with each HTTP request (a *push*). But one append to the log costs the node,
/// the log and every operator about as much as a hundred records do. So this class combines small pushes into one
/// append, and then gives each client its own answer. ``PushShortcut`` hands the pushes in.
///
/// No push waits for a group to fill. The first push is written at once, and the pushes for the same table that arrive
/// meanwhile form the next append. An unusual push is declined, and goes to the full HTTP route, ``RecordRoutes``.
final class SmallPushes: Sendable {
    enum Answer: Sendable {
        case stored(ByteBuffer)
        case failed(Failure)
        /// Nothing was appended. The route must answer, because it knows all that can be wrong with a request.
        case declined
    }

    struct Push: Sendable {
        var body: [UInt8]
        var mayDelete: Bool
        /// The name that the sender gives itself.
        var origin: String?
        var loop: any EventLoop
        /// Receives the answer. It is called on `loop`.
        var answer: @Sendable (Answer) -> Void
    }

    private static let groupMax: Int = 256

    private let runtime: NodeRuntime
    /// The pushes that wait, by topic. A topic has an entry as long as a task writes its pushes.
    private let waiting: Mutex<[String: [Push]]> = Mutex([:])

    init(_ runtime: NodeRuntime) { self.runtime = runtime }

    func add(_ push: Push, to topic: String) {
        let isFirst: Bool = waiting.withLock { waiting in
            defer { waiting[topic, default: []].append(push) }
            return waiting[topic] == nil
        }
        // The writing gets its own task, so that a client that goes away does not cancel the records of others.
        guard isFirst else { return }
        // A lone push stays on its connection's thread, except for the sync. Groups leave that thread to the sockets.
        Task(executorPreference: LoopExecutor(push.loop)) { [self] in
            if let group: [Push] = takeGroup(of: topic) { await write(group, to: topic) }
            if let next: [Push] = takeGroup(of: topic) { Task { await writeAll(topic, from: next) } }
        }
    }

    private func writeAll(_ topic: String, from first: [Push]) async {
        await write(first, to: topic)
        while let group: [Push] = takeGroup(of: topic) { await write(group, to: topic) }
    }

    /// Takes the pushes for the topic's next append. Once this has returned nil, the next push starts a new task.
    private func takeGroup(of topic: String) -> [Push]? {
        waiting.withLock { waiting in
            let all: [Push] = waiting[topic] ?? []
            waiting[topic] = all.isEmpty ? nil : Array(all.dropFirst(Self.groupMax))
            return all.isEmpty ? nil : Array(all.prefix(Self.groupMax))
        }
    }

    private func write(_ group: [Push], to topic: String) async {
        let tables: [TableSchema] = await runtime.tables(of: topic)
        var taken: [(push: Push, ingest: Ingest)] = []
        // Only the route checks signatures.
        guard Webhook(tables) == nil else { return Self.send(group.map { ($0, .declined) }) }
        for push in group {
            if let ingest: Ingest = ingest(push, tables), push.mayDelete || !ingest.deletes {
                taken.append((push, ingest))
            } else {
                Self.send([(push, .declined)])
            }
        }
        if taken.isEmpty { return }
        let records: RecordSet = RecordSet(joining: taken.map { $0.ingest.records })
        let requests: [AppendRequest] = taken.map {
            AppendRequest(count: $0.ingest.records.count, origin: $0.push.origin.map(Origin.init(name:)))
        }
        let receipt: AppendReceipt
        do throws(CoordinationError) {
            receipt = try await runtime.push(records, to: topic, requests: requests)
        } catch {
            // A foreign key refuses only the pushes that delete. The route takes them one by one.
            if error.code == .notWritable, taken.count > 1 { return Self.send(taken.map { ($0.push, .declined) }) }
            return Self.send(taken.map { ($0.push, .failed(Failure(error))) })
        }
        let answer: @Sendable () -> Void = { [taken, forecast = runtime.lateForecast] in
            Self.answer(taken, receipt.screened ?? records, receipt, topic, receipt.tables) {
                $0.estimate(forecast, receipt, requests)
            }
        }
        // The next group is written while this one is answered, unless the forecast of late records must see this group
        // first.
        let isAlone: Bool = group.count == 1 && waiting.withLock { $0[topic]?.isEmpty != false }
        if isAlone || receipt.tables.contains(where: { $0.lateTime != nil }) { answer() } else { Task { answer() } }
    }

    /// Splits a push into records. Returns nil unless the body is plain text with records, each of which goes to one
    /// partition.
    private func ingest(_ push: Push, _ tables: [TableSchema]) -> Ingest? {
        guard let table: TableSchema = tables.first, BodyEncoding(firstBytesOf: push.body) == nil,
            table.options["format"] == nil || runtime.connectors.formats.format(of: table).description.isText
        else { return nil }
        do {
            if let name: String = push.origin { _ = try Ingest.origin(named: name, tables) }
            let ingest = try Ingest(push.body, tables: tables, formats: runtime.connectors.formats)
            return ingest.records.count > 0 && !ingest.records.hasTruncation ? ingest : nil
        } catch {
            return nil
        }
    }

    private static func answer(
        _ group: [(push: Push, ingest: Ingest)], _ records: RecordSet, _ receipt: AppendReceipt, _ topic: String,
        _ tables: [TableSchema], _ foresee: (AppendValidation) -> AppendValidation.LatenessEstimate
    ) {
        let time: Int64 = receipt.appendTime ?? WallClock.microseconds
        let all = AppendValidation(records, tables: tables, appendTime: time, parsed: receipt.parsed)
        let estimate: AppendValidation.LatenessEstimate = foresee(all)
        var rest: ArraySlice<AppendReceipt.Location> = receipt.locations[...]
        send(
            group.map { push, ingest in
                let count: Int = ingest.records.count
                let own = AppendReceipt(
                    topic: topic, tag: receipt.tag, locations: Array(rest.prefix(count)), appendTime: time)
                defer { rest = rest.dropFirst(count) }
                var stored: RecordSet {
                    let offsets: Range<Int64> = Int64(rest.startIndex)..<Int64(rest.startIndex + count)
                    return RecordBatch(firstOffset: 0, appendTime: time, records: records).slice(offsets)?.records
                        ?? RecordSet()
                }
                var verdict: AppendValidation =
                    all.ofAccepted(count: count) ?? AppendValidation(stored, tables: tables, appendTime: time)
                verdict.add(estimate, from: rest.startIndex)
                return (push, .stored(ingest.answer(own, verdict, isJudged: false).line))
            })
    }

    /// Delivers the answers, and wakes each event loop only once for that.
    private static func send(_ answers: [(push: Push, answer: Answer)]) {
        for same in Dictionary(grouping: answers, by: { ObjectIdentifier($0.push.loop) }).values {
            same[0].push.loop.execute { for (push, answer) in same { push.answer(answer) } }
        }
    }
}

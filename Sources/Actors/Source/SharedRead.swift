internal import Dataflow
internal import FoundationEssentials
internal import Log
internal import Reading

/// Lets several workers read one partition in a step, so that a topic with few or uneven partitions still keeps all
/// workers busy. Each of these workers has one instance for the step.
///
/// The partition's owner cuts the step's offsets into ranges, which the workers take in turn. All fetch, parse and push
/// at the same time. But whether a record is late depends on the records before it. So a *token* with the totals so far
/// goes from each range to the next, and in the end back to the owner. Only the token's holder judges event times. See
/// docs/decisions/0109-shared-reads.md.
final class SharedRead {
    private enum Message: Codable {
        /// The owner announces the limits of all ranges. The list is empty if the owner reads alone after all.
        case limits([Int64])
        case turn(Token)
    }

    private struct Token: Codable {
        /// Each table's totals, in the order of the tables' ids.
        let tables: [TableInput.Totals]
        let bytesRead: Int
        /// Why an earlier range could not be read. Then the later ones only pass the token on.
        let failure: String?
    }

    let feed: StoredFeed
    private let inputs: [TableInput]
    private let workers: [Int]
    /// This worker's index in ``workers``.
    private let place: Int
    private let send: (Delta, _ worker: Int) -> Void
    /// The ranges that this worker has still to read. nil until the owner has announced them.
    private var ranges: ArraySlice<Range<Int64>>?
    private var hasToken: Bool
    private var failure: String?
    /// Records that wait for the token, and then for the operators.
    private var parsed: [(part: BatchPart, judge: [(RawRecords) -> TableInput.ValidatedRows])] = []
    private var parsedBytes: Int = 0
    private var judged: [(part: BatchPart, rows: [TableInput.ValidatedRows])] = []

    /// The payload bytes of one range. At most twice as many wait for the token.
    private let rangeBytes: Int

    init(_ feed: StoredFeed, workers: [Int], place: Int, rangeBytes: Int, send: @escaping (Delta, Int) -> Void) {
        self.feed = feed
        self.workers = workers
        self.place = place
        self.rangeBytes = rangeBytes
        self.send = send
        inputs = feed.inputs.sorted { $0.table.schema.id < $1.table.schema.id }
        hasToken = place == 0
    }

    /// Tells the other workers what to read. Only the owner calls this. Returns false if the owner reads alone.
    func begin(_ shares: ReadShares, upTo end: Int64) -> Bool {
        var limits: [Int64] = []
        if feed.canShare, end - feed.position >= 2 * ReadShares.recordsMin {
            let recordBytes = Int64(feed.bytesRead) / max(inputs.map(\.decoded).max() ?? 0, 1)
            limits = shares.cut(feed.position..<end, most: Int64(rangeBytes) / max(recordBytes, 128) + 1)
        }
        for helper in workers.dropFirst() { send(.limits(limits), to: helper) }
        take(limits)
        ranges?.append(end..<end)
        return !limits.isEmpty
    }

    private func take(_ limits: [Int64]) {
        ranges = stride(from: place, to: limits.count - 1, by: workers.count).map { limits[$0]..<limits[$0 + 1] }[...]
    }

    /// Does the next piece of work, like ``SourceFeed/advance(to:into:)``.
    func advance(to bound: SourceBound, into worker: Worker) -> FeedProgress {
        if let (part, rows) = judged.popLast() {
            feed.decoding = part.offsets
            part.withRecords { for (input, own) in zip(inputs, rows) { input.push(own, of: $0, into: worker) } }
            return .advanced
        }
        guard let range: Range<Int64> = ranges?.first else {
            // The next step's feed must not get the answer to this one's request.
            guard ranges != nil, place == 0 || !feed.isFetching else { return .waiting }
            guard place == 0, let failure else { return .done }
            feed.receive(.failed(failure, alone: true))
            return .failed(failure, alone: true)
        }
        if inputs.contains(where: { $0.table.schema.eventTime != nil || $0.table.schema.timeRules != nil }) {
            feed.divert = { [self] part in
                parsed.append((part, part.withRecords { records in inputs.map { $0.parse(records, for: worker) } }))
                parsedBytes += part.byteCount
            }
        }
        defer { feed.divert = nil }
        feed.pass(to: range.lowerBound)
        let isRead: Bool = failure != nil || feed.position == range.upperBound
        if !isRead, parsedBytes < 2 * rangeBytes {
            let progress: FeedProgress = feed.advance(
                to: SourceBound(end: range.upperBound, readAheadEnd: 0), into: worker)
            guard case .failed(let message, alone: true) = progress else {
                return progress == .done ? .advanced : progress
            }
            failure = message
            return .advanced
        }
        guard hasToken else { return .waiting }
        judged = exchange(&parsed, with: []).map { part, judge in
            (part, part.withRecords { records in judge.map { $0(records) } })
        }.reversed()
        parsedBytes = 0
        if isRead { endRange(bound, worker) }
        return .advanced
    }

    private func endRange(_ bound: SourceBound, _ worker: Worker) {
        ranges?.removeFirst()
        if place == 0, ranges?.isEmpty == true { return }
        hasToken = false
        let token = Token(
            tables: inputs.map { $0.giveTotals() }, bytesRead: exchange(&feed.bytesRead, with: 0), failure: failure)
        send(.turn(token), to: workers[(place + 1) % workers.count])
        guard let next: Range<Int64> = ranges?.first, failure == nil else { return }
        feed.pass(to: next.lowerBound)
        feed.fetch(below: place == 0 && ranges?.count == 1 ? bound.readAheadEnd : next.upperBound, for: worker)
    }

    // MARK: Messages

    /// A message travels as the one value of a row.
    private func send(_ message: Message, to worker: Int) {
        let column = ColumnBuilder(type: .bytea)
        do { try JSONEncoder().encode(message).withUnsafeBytes { column.append(raw: $0) } } catch {
            preconditionFailure("a message about \(feed.partition) cannot be written: \(error)")
        }
        send(Delta(columns: [column.finish()], count: 1), worker)
    }

    func receive(_ row: Delta) {
        let message: Message
        do { message = try JSONDecoder().decode(Message.self, from: row.columns[0].withRaw(0) { Data($0) }) } catch {
            preconditionFailure("a message about \(feed.partition) cannot be read: \(error)")
        }
        switch message {
        case .limits(let limits): take(limits)
        case .turn(let token):
            for (input, totals) in zip(inputs, token.tables) { input.take(totals) }
            feed.bytesRead += token.bytesRead
            failure = token.failure ?? failure
            hasToken = true
        }
    }
}

internal import Actors
internal import CXXHash
internal import Dataflow
internal import Log
internal import Reading

/// The sink for AMQP, MQTT and NATS. It sends each changed row of a table or view as a message, and waits for the
/// broker's confirms. The changes come in batches, and a large batch is sent in *slices*. Each message has a *route*
/// (its routing key, topic or subject), which may depend on the row.
///
/// After a failure, messages may be sent twice, so each has an id by which receivers can drop repeats. The id is made
/// of a random text of the batch, which the log stores, and of a hash of the message's bytes. So a repeated message has
/// the same id, however the batch is cut, and no other message has that id.
actor BusSink: SinkTarget {
    private let sink: SinkDefinition
    private let format: RoutedFormat
    private let access: BrokerAccess
    private let connector: any BusConnector
    private let thread = DedicatedThread()
    private var publisher: (any BusPublisher)?
    private var heart: Task<Void, Never>?
    /// The batch that is on its way, and how many of its slices have arrived.
    private var begun: (epoch: Epoch, slices: Int) = (0, 0)
    private var kept: CachedText?
    /// Whether the broker keeps each route's last message. The route then serves as the row's key, so that a row whose
    /// route changes is removed from its old route.
    private let retains: Bool

    /// About so many rows or bytes are on their way at once.
    private static let (rowsMax, bytesMax): (Int, Int) = (2048, 1 << 20)

    init(_ sink: SinkDefinition, _ format: RoutedFormat, _ access: BrokerAccess, _ connector: any BusConnector) {
        retains = sink.retainsMessages
        var keyed: SinkDefinition = sink
        // Only a batch that an earlier version of Dataprism has begun can be divided among tasks. Such a batch is
        // repeated as it was.
        if retains, sink.task == nil, !format.route.columns.isEmpty { keyed.key = format.route.columns }
        (self.sink, self.format, self.access, self.connector) = (keyed, format, access, connector)
    }

    deinit { heart?.cancel() }

    func notes() -> [String] {
        retains && sink.tasks > 1 ? ["the broker retains its messages, so one task writes them in order"] : []
    }

    /// Looks for retained messages of other publishers that the sink would overwrite. Only MQTT retains messages, so on
    /// other brokers nothing is overwritten.
    func foreignData() async throws(ConnectorError) -> String? {
        guard retains else { return nil }
        return try await thread.run { [access, route = format.route.template] () async throws(ConnectorError) in
            try await access.connect { (access) throws(ConnectorError) in
                try MQTTPublisher.retainedMessages(under: route, access)
            }
        }
    }

    nonisolated var knowsArrival: Bool { false }

    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        try await thread.run { () async throws(ConnectorError) in try await self.connect() }
        return last == nil
    }

    /// Returns the note that the log stores for the batch: the number of slices, and the random text for the ids.
    func prepare(_ batch: SinkBatch) -> String? {
        let count: Int = max(
            SinkText.sliceCount(batch.rowCount, rowsMax: Self.rowsMax), batch.byteCount / Self.bytesMax)
        return batch.record.note ?? "\(count),\(String(UInt128.random(in: 0..<1 << 96), radix: 36))"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try await thread.run { () async throws(ConnectorError) in
            try await self.connect()
            try await self.send(batch)
        }
    }

    // MARK: On the thread

    private func connect() async throws(ConnectorError) {
        keepAlive()
        guard publisher == nil else { return }
        publisher = try await access.connect { (access) throws(ConnectorError) in
            try connector.publisher(access, format: format.description)
        }
        guard heart == nil else { return }
        heart = Task(executorPreference: thread) { [weak self] in
            while await self?.keepAlive() != nil {
                do { try await Task.sleep(for: .seconds(2)) } catch { return }
            }
        }
    }

    /// Exchanges heartbeats. If the broker has gone, the connection is dropped. The next batch then connects again, and
    /// reports the error.
    private func keepAlive() {
        do { try publisher?.keepAlive() } catch { publisher = nil }
    }

    /// Sends the slices of a batch that have not arrived yet, or only the rows that the batch's `part` selects.
    private func send(_ batch: SinkBatch) throws(ConnectorError) {
        let (epoch, part): (Epoch, SinkPart?) = (batch.record.to.epoch, batch.record.part)
        let note: [Substring] = batch.record.note?.split(separator: ",") ?? []
        if begun.epoch != epoch { (begun, kept) = ((epoch, 0), nil) }
        let count: Int = max(1, part?.slices ?? note.first.flatMap { Int($0) } ?? 1)
        let kept: CachedText =
            kept?.ifValid(for: batch)
            ?? CachedText(SinkText(batch, of: sink, format, slices: count, isMessages: true), of: batch)
        self.kept = kept
        let name: [UInt8] = Array("\(note.last ?? "")-".utf8)
        begun.slices = max(begun.slices, part?.slice ?? 0)
        if let range: Range<Int> = part?.rows { return try send(begun.slices, range, kept, name: name) }
        let before: Int = begun.slices
        if before == 0, retains, sink.task == nil, sink.removesUnescapedKeys(in: batch) {
            try clearUnescapedRoutes(of: batch, slices: count)
        }
        while begun.slices < count {
            guard !Task.isCancelled else { throw .cancelled }
            do { try send(begun.slices, nil, kept, name: name) } catch {
                throw error.after(progress: begun.slices > before)
            }
            begun.slices += 1
        }
        self.kept = nil
    }

    /// Removes the retained messages under the routes that the rows had up to Dataprism 0.6.0, which did not escape
    /// values in routes. All rows are sent afterwards, because one row's former route may be the present route of
    /// another.
    private func clearUnescapedRoutes(of batch: SinkBatch, slices: Int) throws(ConnectorError) {
        guard let publisher: any BusPublisher = self.publisher else {
            throw ConnectorError("the connection to the broker was lost")
        }
        var former: RoutedFormat = format
        former.writesUnescapedRoutes = true
        let text = SinkText(batch, of: sink, former, slices: slices, isMessages: true)
        try deliver(through: publisher) { send in
            for slice in 0..<slices {
                text.rows(ofSlice: slice).forEach { _, line, _ in
                    let route: UnsafeRawBufferPointer = RoutedFormat.split(line).route
                    guard publisher.refusal(route: route, bodyBytes: 0) == nil else { return }
                    send(line, route, true)
                }
            }
        }
    }

    /// Sends the message in a line of ``RoutedFormat``. A zero byte must follow the id.
    private typealias Send = (_ line: UnsafeRawBufferPointer, _ id: UnsafeRawBufferPointer, _ isRemoved: Bool) -> Void

    /// Sends the messages that `produce` gives, and waits for their confirms. After a failure, it sends no further
    /// message and gives the connection up.
    private func deliver(through publisher: any BusPublisher, _ produce: (Send) -> Void) throws(ConnectorError) {
        var failure: ConnectorError?
        produce { line, id, isRemoved in
            guard failure == nil else { return }
            let (route, body) = RoutedFormat.split(line)
            do throws(ConnectorError) { try publisher.send(body, route: route, id: id, isRemoved: isRemoved) } catch {
                failure = error
            }
        }
        do throws(ConnectorError) {
            if let failure { throw failure }
            try publisher.confirm()
        } catch {
            self.publisher = nil
            throw error
        }
    }

    /// Sends the rows of one slice, or those in `range`, and waits for their confirms. `name` begins each message's id.
    private func send(_ slice: Int, _ range: Range<Int>?, _ kept: CachedText, name: [UInt8]) throws(ConnectorError) {
        guard let publisher: any BusPublisher = self.publisher else {
            throw ConnectorError("the connection to the broker was lost")
        }
        let rows: SinkRows = kept.rows(ofSlice: slice)
        let range: Range<Int> = range ?? 0..<rows.count
        func refused(_ error: ConnectorError, isTooLarge: Bool) -> ConnectorError {
            var error: ConnectorError = error
            error.refusal = kept.text.refusal(of: range, in: rows, slice: slice, isTooLarge: isTooLarge)
            return error
        }
        func problem(_ line: UnsafeRawBufferPointer) -> BusRefusal? {
            let (route, body) = RoutedFormat.split(line)
            return format.refusal(of: route) ?? publisher.refusal(route: route, bodyBytes: body.count)
        }
        var refusal: BusRefusal?
        rows.forEach(in: range) { _, line, isRemoved in
            if refusal == nil, !(retains && isRemoved) { refusal = problem(line) }
        }
        if let refusal { throw refused(ConnectorError(refusal.reason), isTooLarge: refusal.isTooLarge) }
        var (id, number): ([UInt8], Int) = (name, 0)
        // Equal rows follow each other, so a count of the repeats tells their ids apart. In an ordered sink, equal
        // events need not be adjacent, so their indexes go into the hash.
        var last: (hash: UInt64, repeats: UInt64) = (0, 0)
        do throws(ConnectorError) {
            try deliver(through: publisher) { send in
                rows.forEach(in: 0..<range.upperBound) { _, line, isRemoved in
                    let seed: Int = sink.isOrdered == true ? slice << 32 | number : isRemoved ? 1 : 0
                    let hash: UInt64 = XXH3_64bits_withSeed(line.baseAddress, line.count, UInt64(seed))
                    last = (hash, hash == last.hash ? last.repeats + 1 : 0)
                    number += 1
                    guard number > range.lowerBound else { return }
                    // Nothing is retained under a route that is not valid.
                    if retains, isRemoved, problem(line) != nil { return }
                    id.removeLast(id.count - name.count)
                    for shift in stride(from: 60, through: 0, by: -4) {
                        let digit: UInt8 = UInt8((hash &+ last.repeats) >> UInt64(shift) & 15)
                        id.append(digit + (digit < 10 ? 0x30 : 0x57))
                    }
                    id.append(0)
                    id.withUnsafeBytes { send(line, .init(rebasing: $0.dropLast()), isRemoved) }
                }
            }
        } catch {
            throw publisher.blamesMessage ? refused(error, isTooLarge: false) : error
        }
    }
}

/// Wraps a sink's format so that each encoded row carries its route: the route, a zero byte, and then the body.
struct RoutedFormat: RecordFormat {
    let inner: any RecordFormat
    let route: RouteTemplate
    let sink: SinkDefinition
    /// If set, only the route that a row has without escapes is written. That route is left empty if it equals the
    /// row's present route.
    var writesUnescapedRoutes: Bool = false

    var description: FormatDescription { inner.description }

    func reader(_ input: FormatInput) -> any RecordReader { inner.reader(input) }

    func writer(_ output: FormatOutput) -> (any RowWriter)? {
        // A bus has no keys, so the message itself must say that a row is removed.
        var own: FormatOutput = FormatOutput(
            columns: output.columns, key: sink.key, hasRemovals: !sink.isAppendOnly, isMessages: true)
        own.options = output.options
        return inner.writer(own).map { Writer($0, route, writesUnescapedRoutes: writesUnescapedRoutes) }
    }

    static func split(_ line: UnsafeRawBufferPointer) -> (route: UnsafeRawBufferPointer, body: UnsafeRawBufferPointer) {
        let end: Int = line.firstIndex(of: 0) ?? 0
        return (.init(rebasing: line[..<end]), .init(rebasing: line[(end + 1)...]))
    }

    func refusal(of text: UnsafeRawBufferPointer) -> BusRefusal? {
        guard text.contains(RouteTemplate.null) else { return nil }
        let names: String = route.columns.map { "\"\(sink.columns[$0].name)\"" }.joined(separator: " or ")
        return BusRefusal(reason: "\(names) is NULL, but says where the message goes")
    }

    private final class Writer: RowWriter {
        private let inner: any RowWriter
        private let route: RouteTemplate
        private let writesUnescapedRoutes: Bool
        private var value: [UInt8] = []

        init(_ inner: any RowWriter, _ route: RouteTemplate, writesUnescapedRoutes: Bool) {
            self.inner = inner
            self.route = route
            self.writesUnescapedRoutes = writesUnescapedRoutes
        }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            let start: Int = bytes.count
            route.append(columns, row: row, value: &value, to: &bytes)
            if writesUnescapedRoutes {
                var former: [UInt8] = []
                route.append(columns, row: row, escapes: false, value: &value, to: &former)
                bytes.replaceSubrange(start..., with: bytes[start...].elementsEqual(former) ? [] : former)
                return bytes.append(0)
            }
            bytes.append(0)
            inner.append(columns, row: row, isRemoved: isRemoved, to: &bytes)
        }
    }
}

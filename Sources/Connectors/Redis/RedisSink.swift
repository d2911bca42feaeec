internal import Actors
internal import Dataflow

/// The sink that keeps the rows of a table or view in Redis, each under its own key.
///
/// A batch of changes is cut into *slices* of limited size. Each slice is stored in one Redis transaction, together
/// with a *marker*: an extra key that says how many slices of which batch Redis has. After a crash, the sink continues
/// from there. The transaction watches the marker's key. So a node that was replaced cannot write older rows over newer
/// rows, and the sink notices if Redis has lost what it had confirmed.
actor RedisSink: SinkTarget {
    /// A batch's identity and progress, as both Dataprism's log and the marker's key store them.
    private struct Marker {
        /// A name that all batches share since the sink first wrote all rows.
        var series: Substring
        var number: Int
        var slices: Int
        /// How many of the batch's slices Redis has.
        var arrived: Int = 0

        var text: String { "\(series),\(number),\(slices),\(arrived)" }
    }

    /// The sink's definition. Its key has the columns that make up a row's key in Redis.
    private let sink: SinkDefinition
    private var findings: [String] = []
    private let commands: RedisCommands
    private let access: BrokerAccess
    private let marker: String
    private let rowsMax: Int
    private var link: RedisLink?
    /// The marker of the last batch that has arrived, or nil if the log does not say.
    private var last: Marker?

    private static let bytesMax: Int = 32 << 20

    init(_ sink: SinkDefinition, _ commands: RedisCommands, _ access: BrokerAccess) {
        var keyed: SinkDefinition = sink
        keyed.key = commands.key.columns
        self.sink = keyed
        self.commands = commands
        self.access = access
        marker = sink.options["marker"] ?? "_dataprism:\(sink.plainName)-\(sink.id):\(sink.options["prefix"] ?? "")"
        rowsMax = access.options.text("batch_rows").flatMap { Int($0) } ?? 1
    }

    private static func mark(_ text: String?) -> Marker? {
        let parts: [Substring] = text?.split(separator: ",") ?? []
        let numbers: [Int] = parts.dropFirst().compactMap { Int($0) }
        guard parts.count == 4, numbers.count == 3, numbers.allSatisfy((0..<Int.max).contains) else { return nil }
        return Marker(series: parts[0], number: numbers[0], slices: numbers[1], arrived: numbers[2])
    }

    private func connected() async throws(ConnectorError) -> RedisLink {
        if let link, link.isOpen { return link }
        let new: RedisLink = try await access.connect { (access) async throws(ConnectorError) in
            try await RedisLink(access)
        }
        link = new
        return new
    }

    private func watched(_ link: RedisLink) async throws(ConnectorError) -> Marker? {
        var bytes: [UInt8] = []
        RedisCommands.append(["WATCH", marker], to: &bytes)
        RedisCommands.append(["GET", marker], to: &bytes)
        return Self.mark(try await link.send(bytes, count: 2))
    }

    /// How many slices of a batch Redis has.
    private func arrived(of batch: Marker, _ link: RedisLink) async throws(ConnectorError) -> Int {
        let found: Marker? = try await watched(link).flatMap { $0.series == batch.series ? $0 : nil }
        if let found, found.number == batch.number { return found.arrived }
        if let found, found.number > batch.number {
            throw ConnectorError("Redis \(access.address) has later rows: another node writes this sink")
        }
        guard batch.number == 1 || found?.number == batch.number - 1 && found?.arrived == found?.slices else {
            throw ConnectorError(
                "Redis \(access.address) has lost rows that it had confirmed: its key \"\(marker)\" is gone or older. Write all rows anew with ALTER SINK … RESYNC"
            )
        }
        return 0
    }

    /// Looks for keys of other writers. Only keys that a row could get count, because a Redis database is often shared.
    func foreignData() async throws(ConnectorError) -> String? {
        let pattern: [UInt8] = commands.key.chunks.flatMap { chunk -> [UInt8] in
            switch chunk {
            case .text(let text): text.flatMap { [UInt8(ascii: "\\"), $0] }
            case .column(let slot):
                Array(([.smallint, .integer, .bigint].contains(slot.type) ? "[0-9\\-]*" : "*").utf8)
            }
        }
        let link: RedisLink = try await connected()
        var cursor: [UInt8] = Array("0".utf8)
        repeat {
            let words: [[UInt8]] =
                [Array("SCAN".utf8), cursor] + ["COUNT", "10000", "MATCH"].map { Array($0.utf8) } + [pattern]
            let page: [[UInt8]]
            do throws(ConnectorError) { page = try await link.answers(to: [words]).first ?? [] } catch {
                throw ConnectorError(
                    "\(error.message). A new sink looks for keys of others with SCAN, unless it has take_over = true")
            }
            if page.dropFirst().contains(where: {
                !$0.starts(with: "_dataprism:".utf8) && !$0.elementsEqual(marker.utf8)
            }) {
                return "Redis \(access.address) has keys of the sink's form"
            }
            cursor = page.first ?? Array("0".utf8)
        } while cursor != Array("0".utf8)
        return nil
    }

    func notes() -> [String] { findings }

    private func eviction(_ link: RedisLink) async -> String? {
        do { return RedisConnector.eviction(try await link.ask(["INFO"]) ?? "", access.options) } catch {
            return "it is not known whether Redis evicts keys: \(error.message)"
        }
    }

    func open(_ record: SinkRecord?) async throws(ConnectorError) -> Bool {
        if let collision: String = commands.collision {
            throw ConnectorError(
                "\(collision). Drop the sink, and create it again with take_over = true: either with all columns of the "
                    + "rows' key in its option key, or from a view with one row for each key in Redis, as with DISTINCT ON. "
                    + "Then VERIFY … WITH REPAIR removes the keys of rows that were deleted meanwhile",
                isFinal: true)
        }
        link = nil
        findings = [await eviction(try await connected())].compactMap(\.self)
        // An earlier watch must not end the next transaction.
        (link, last) = (nil, nil)
        let link: RedisLink = try await connected()
        guard let batch: Marker = Self.mark(record?.note) else { return record == nil }
        last = batch
        return try await arrived(of: batch, link) >= batch.slices
    }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        if let note: String = batch.record.note { return note }
        var before: Marker? = batch.record.from == nil ? nil : last
        if before == nil, batch.record.from != nil {
            before = try await watched(try await connected()).flatMap { $0.arrived == $0.slices ? $0 : nil }
        }
        let slices: Int = max(SinkText.sliceCount(batch.rowCount, rowsMax: rowsMax), batch.byteCount / Self.bytesMax)
        let new: Substring = String(UInt64.random(in: 0...UInt64.max), radix: 36)[...]
        return Marker(series: before?.series ?? new, number: (before?.number ?? 0) + 1, slices: slices).text
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        guard var mark: Marker = Self.mark(batch.record.note) else { throw ConnectorError("a batch was not prepared") }
        let link: RedisLink = try await connected()
        let text: SinkText = SinkText(batch, of: sink, commands, slices: mark.slices, isMessages: true)
        while mark.arrived < mark.slices {
            mark.arrived = try await arrived(of: mark, link)
            guard mark.arrived < mark.slices else { break }
            var (bytes, count): ([UInt8], Int) = ([], 3)
            RedisCommands.append(["MULTI"], to: &bytes)
            func add(_ rows: SinkRows) {
                rows.forEach { _, line, _ in
                    count += Int(line[0])
                    bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: line.dropFirst()))
                }
            }
            // One row's former key may be the present key of another, so these go before any row is written.
            if mark.arrived == 0, sink.removesUnescapedKeys(in: batch) {
                var removals: RedisCommands = commands
                removals.removesUnescapedKeys = true
                let former = SinkText(batch, of: sink, removals, slices: mark.slices, isMessages: true)
                for slice in 0..<mark.slices { add(former.rows(ofSlice: slice)) }
            }
            add(text.rows(ofSlice: mark.arrived))
            mark.arrived += 1
            RedisCommands.append(["SET", marker, mark.text], to: &bytes)
            RedisCommands.append(["EXEC"], to: &bytes)
            guard try await link.send(bytes, count: count) != nil else {
                throw ConnectorError("Redis \(access.address): somebody else has changed the key \"\(marker)\"")
            }
        }
        last = mark
    }
}

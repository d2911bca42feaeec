internal import Actors
internal import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// The source for AMQP, MQTT and NATS, which copies a broker's messages to Dataprism's log. Each *split* (one queue,
/// session or subject) has a connection and a thread, and repeats three steps: it receives messages, appends them
/// together with its read position, and only then acknowledges them. So a crash loses no message.
///
/// The type also declares and checks the source options that all brokers share.
struct BusSource: SplitSource {
    let table: FedTable
    let bus: any Bus

    /// The prefix of the names under which the splits' positions are stored.
    private static let prefix: String = "split "

    /// The options that all buses have.
    static func options(_ parts: [BusPart], idHeader: String) -> [ConnectorOption] {
        [
            .tasks(),
            ConnectorOption(
                "prefetch", .integer(1...65_535), "How many messages a consumer may have that are not in the log yet.",
                standard: "4096"
            ).inPlace,
            ConnectorOption(
                "id_field", .text, "The field with a message's [id](buses.md#ids). A repeated id is left out."),
            ConnectorOption("id_header", .text, "The same for a header, such as `\(idHeader)`."),
            ConnectorOption(
                "id_memory", .integer(1...10_000_000), "How many of the newest ids are remembered.", standard: "100000"
            ).inPlace,
        ] + parts.map(\.option)
    }

    static func hasIDs(_ options: [String: String]) -> Bool {
        options["id_field"] != nil || options["id_header"] != nil
    }

    static func check(_ options: [String: String]) throws(OptionProblem) {
        try BrokerAccess.check(options)
        guard options["id_field"] == nil || options["id_header"] == nil else {
            throw OptionProblem("a message has one id: leave out \"id_field\" or \"id_header\"", option: "id_header")
        }
        guard options["id_memory"] == nil || hasIDs(options) else {
            throw OptionProblem("option \"id_memory\" needs \"id_field\" or \"id_header\"", option: "id_memory")
        }
        let prefetch: Int = options["prefetch"].flatMap { Int($0) } ?? 4096
        if let count: Int = options["id_memory"].flatMap({ Int($0) }), count < prefetch {
            throw OptionProblem(
                "option \"id_memory\" must be at least the prefetch, \(prefetch): so many messages can come again",
                option: "id_memory")
        }
    }

    /// Splits an option's text into the names that commas separate.
    static func list(_ text: String?) -> [String] {
        var names: [String] = []
        for part in text?.split(separator: ",") ?? [] {
            let name: String = String(
                part.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
            if !name.isEmpty, !names.contains(name) { names.append(name) }
        }
        return names
    }

    /// Returns the notice that `CREATE` gives for a source whose broker keeps the read position.
    ///
    /// - Parameter inputs: how many queues the source reads.
    static func notice(_ table: TableSchema, inputs: Int) -> String? {
        let isShared: Bool = table.options["tasks"].flatMap { Int($0) } ?? 1 > inputs
        guard !hasIDs(table.options) else {
            return isShared
                ? "with an id, only \(inputs) of the tasks can read, because a consumer must see all repeats" : nil
        }
        let order: String =
            isShared && !table.primaryKey.isEmpty
            ? ". Several tasks do not keep the order of a key's messages, unless newest_by names a column" : ""
        return "after a failure, a message may come twice. If messages have an id, name it with id_field or id_header"
            + order
    }

    private func splits(_ task: SourceTask, _ positions: [String: [UInt8]]) -> [BusSplit] {
        let known: [String] = positions.keys.filter { $0.hasPrefix(Self.prefix) }.map {
            String($0.dropFirst(Self.prefix.count))
        }
        return bus.splits(tasks: task.count, known: known).map {
            BusSplit(name: $0, token: task.token, position: positions[Self.prefix + $0])
        }
    }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        let positions: [String: [UInt8]] = try await task.positions()
        let splits: [BusSplit] = splits(task, positions)
        try await task.announce(
            splits.map { Origin(name: $0.name) }, in: table,
            partitions: splits.indices.map { $0 % table.partitionCount })
        let lags: SplitLags = SplitLags(task)
        try await SplitLags.each(splits.indices.filter(task.owns)) { (number) async throws(ConnectorError) in
            try await DedicatedThread().run { () async throws(ConnectorError) in
                try await read(splits[number], number, positions, task, lags)
            }
        }
    }

    /// Runs the loop of one split until the task is cancelled.
    private func read(
        _ split: BusSplit, _ number: Int, _ positions: [String: [UInt8]], _ task: SourceTask, _ lags: SplitLags
    ) async throws(ConnectorError) {
        let messages: BusMessages = BusMessages(table.schema, table.context.format)
        if Self.hasIDs(table.schema.options) {
            let count: Int = table.context.options.text("id_memory").flatMap { Int($0) } ?? 1
            messages.ids = RecentIDs(of: split.name, count: count, in: positions)
        }
        let consumer: any BusConsumer = try await bus.access.connect { (access) throws(ConnectorError) in
            try bus.consumer(of: split, access, into: messages)
        }
        let (origin, partition): (Origin, Int) = (Origin(name: split.name), number % table.partitionCount)
        var stored: [UInt8]? = split.position
        // When the split last had a message. The value is nil once the log has been told that the split is idle.
        var silentSince: ContinuousClock.Instant? = .now
        while !Task.isCancelled {
            try consumer.receive()
            var batch: TaskBatch = TaskBatch()
            try await messages.settle()
            let isBusy: Bool = messages.count > 0
            if isBusy {
                silentSince = .now
                batch.add(messages.take(), to: table, from: origin, partition: partition)
                messages.ids?.store(in: &batch)
            } else if let since = silentSince, .now - since > .microseconds(table.schema.idleTimeout) {
                silentSince = nil
                batch.mark(RecordMarker.idle, origin, in: table, partition: partition)
            }
            if consumer.position != stored {
                stored = consumer.position
                batch.set(Self.prefix + split.name, to: stored)
            }
            if !batch.isEmpty { try await task.append(batch) }
            try consumer.acknowledge()
            for note in exchange(&messages.notes, with: []) { task.note(note) }
            if messages.nameless > 0 { task.note("some messages have no id, so they may come twice") }
            let backlog: Int64? = consumer.backlog
            let age: Int64? = messages.lastTime.map { max(0, WallClock.microseconds - $0) }
            lags.report(SourceLag(records: backlog, microseconds: backlog == 0 || !isBusy ? 0 : age), of: number)
        }
    }

    /// Resets the source. Messages that wait at the broker stay there.
    func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await task.removePositions { bus.hasLastingPositions || !$0.hasPrefix(Self.prefix) }
    }

    func drop(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        for split in splits(task, try await task.positions()) {
            try await bus.access.connect { (access) throws(ConnectorError) in try bus.remove(split, access) }
        }
        if !bus.hasLastingPositions { try await task.removePositions { $0.hasPrefix(Self.prefix) } }
    }
}

/// Combines the lags of the splits that one task reads concurrently, and reports the total for the source's status.
final class SplitLags: Sendable {
    private let task: SourceTask
    private let lags: Mutex<[Int: SourceLag]> = Mutex([:])

    init(_ task: SourceTask) { self.task = task }

    func report(_ lag: SourceLag, of split: Int) {
        let sum: SourceLag = lags.withLock { lags in
            lags[split] = lag
            let counts: [Int64] = lags.values.compactMap(\.records)
            return SourceLag(
                records: counts.isEmpty ? nil : counts.reduce(0, +),
                microseconds: lags.values.compactMap(\.microseconds).max())
        }
        task.report(sum)
    }

    /// Reads the splits side by side, until all have ended or one fails. Without any, it waits until it is cancelled.
    static func each(_ splits: [Int], _ read: @escaping @Sendable (Int) async throws(ConnectorError) -> Void)
        async throws(ConnectorError)
    {
        while splits.isEmpty { try await ConnectorError.sleep(for: .seconds(3600)) }
        let failure: ConnectorError? = await withTaskGroup(of: ConnectorError?.self) { group in
            for split in splits {
                group.addTask {
                    do throws(ConnectorError) { try await read(split) } catch { return error }
                    return nil
                }
            }
            defer { group.cancelAll() }
            for await case let failure? in group { return failure }
            return nil
        }
        if let failure { throw failure }
    }
}

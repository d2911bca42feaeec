internal import Actors
internal import AsyncHTTPClient
internal import CXXHash
internal import Dataflow
internal import Foundation
internal import Log
internal import NIOCore
internal import NIOHTTP1
internal import Reading

/// Fills a table from an HTTP API. The source's URL may contain `{parameter}`, for example to ask once for each shop.
/// Each value of the option `parameters` is then read independently, as a *split*, and the splits are divided among the
/// source's tasks, which can run on different nodes.
///
/// A task polls its splits one after the other, each with a ``PolledSplit``. With `mode = 'events'`, it instead listens
/// to the server-sent events of all its splits at the same time.
struct APISource: SplitSource {
    let table: FedTable
    let outbound: OutboundAccess

    func run(_ task: SourceTask) async throws(ConnectorError) {
        let options: OptionValues = table.context.options
        let names: [String] = APIPages(options: options).parameters
        try await task.announce(
            names.map(Origin.init(name:)), in: table, partitions: names.indices.map { $0 % table.partitionCount })
        let own: [Int] = names.indices.filter(task.owns)
        guard options.text("mode") != "events", !own.isEmpty else {
            return try await SplitLags.each(own) { (number) async throws(ConnectorError) in
                try await listen(names[number], number, task, APIClient(options, outbound, task, sharers: names.count))
            }
        }
        let client = APIClient(options, outbound, task, sharers: min(task.count, names.count))
        var splits: [PolledSplit] = []
        for number in own {
            splits.append(try PolledSplit(names[number], number: number, table, try await task.positions()))
        }
        while true {
            var failure: ConnectorError?
            for split in splits where split.due <= WallClock.microseconds {
                task.report(SourceLag(microseconds: max(0, WallClock.microseconds - split.due)))
                // A failure is thrown only after the other splits have had their turn.
                do throws(ConnectorError) { try await split.poll(client, task) } catch { failure = failure ?? error }
            }
            if let failure { throw failure }
            task.noteCaughtUp()
            let rest: Int64 = (splits.map(\.due).min() ?? 0) - WallClock.microseconds
            if rest > 0 { task.report(SourceLag(microseconds: 0)) }
            try await ConnectorError.sleep(for: .microseconds(min(max(rest, 1000), 60_000_000)))
        }
    }

    /// Reads the server-sent events of one split. The split's position is the id of the last event.
    private func listen(_ parameter: String, _ number: Int, _ task: SourceTask, _ client: APIClient)
        async throws(ConnectorError)
    {
        let positions: [String: [UInt8]] = try await task.positions()
        let messages: BusMessages = BusMessages(table.schema, table.context.format)
        var ids: RecentIDs = RecentIDs(of: parameter, count: 10_000, in: positions)
        var last: [UInt8] = positions["split " + parameter] ?? []
        let home: URL = try APIPages(options: table.context.options).home(parameter)
        while true {
            var headers: HTTPHeaders = ["Accept": "text/event-stream"]
            if !last.isEmpty { headers.add(name: "Last-Event-ID", value: String(decoding: last, as: UTF8.self)) }
            let (url, response) = try await client.open(home, home: home, headers)
            // With status 204, a server says that no more events will come.
            if response.status.code == 204 { return }
            guard response.headers.first(name: "Content-Type")?.hasPrefix("text/event-stream") == true else {
                throw ConnectorError("\(APIClient.shown(url)) does not answer with text/event-stream")
            }
            task.report(SourceLag(microseconds: 0))
            task.noteCaughtUp()
            var events: EventCutter = EventCutter()
            try await client.read(response, of: url, isWhole: false) { (part) async throws(ConnectorError) in
                for event in try events.cut(part) {
                    last = event.id ?? last
                    guard !event.data.isEmpty else { continue }
                    if let id: [UInt8] = event.id,
                        !ids.insert(XXH3_64bits(id + event.data, id.count + event.data.count))
                    {
                        continue
                    }
                    Array(parameter.utf8).withUnsafeBytes { route in
                        event.data.withUnsafeBytes { messages.add(BusMessage(body: $0, route: route)) }
                    }
                }
                guard messages.count > 0 else { return }
                try await messages.settle()
                var batch: TaskBatch = TaskBatch()
                batch.add(
                    messages.take(), to: table, from: Origin(name: parameter), partition: number % table.partitionCount)
                ids.store(in: &batch)
                batch.set("split " + parameter, to: last)
                try await task.submit(batch)
            }
            try await ConnectorError.sleep(for: .milliseconds(events.retry))
        }
    }
}

/// Cuts server-sent events out of a stream.
struct EventCutter {
    struct Event {
        var id: [UInt8]?
        var data: [UInt8] = []
    }

    /// How many milliseconds to wait before the next connection.
    private(set) var retry: Int = 1000
    private var event: Event = Event()
    private var line: [UInt8] = []
    private var previous: UInt8 = 0

    private static let bytesMax: Int = 16 << 20

    mutating func cut(_ part: ByteBuffer) throws(ConnectorError) -> [Event] {
        var events: [Event] = []
        for byte in part.readableBytesView {
            defer { previous = byte }
            guard byte == 0x0A || byte == 0x0D else {
                line.append(byte)
                continue
            }
            if byte == 0x0A, previous == 0x0D { continue }
            if line.isEmpty {
                _ = event.data.popLast()
                events.append(exchange(&event, with: Event()))
            }
            if line.starts(with: [0xEF, 0xBB, 0xBF]) { line.removeFirst(3) }
            let name: ArraySlice<UInt8> = line.prefix { $0 != UInt8(ascii: ":") }
            let value: ArraySlice<UInt8> = line.dropFirst(name.count + 1).trimmingPrefix([0x20])
            if name.elementsEqual("data".utf8) { event.data += value + [0x0A] }
            if name.elementsEqual("id".utf8), !value.contains(0), value.count <= 4096 { event.id = Array(value) }
            if name.elementsEqual("retry".utf8), let time: Int = Int(String(decoding: value, as: UTF8.self)) {
                retry = min(max(time, 10), 60_000)
            }
            line = []
        }
        guard line.count + event.data.count <= Self.bytesMax else {
            throw ConnectorError("an event has more than 16 MiB")
        }
        return events
    }
}

internal import Actors
internal import Connectors
internal import Dataflow
internal import Log
internal import Reading

/// Fills a table from a source that a user has written as a plug-in. The plug-in lists its *splits*, which are ordered
/// parts such as files or partitions. This type polls each split, and appends the messages to the log together with the
/// position reached, so that a restart goes on from there. It then acknowledges that position to the plug-in.
///
/// Several tasks may read one source, and a split's name decides which task reads it. Each split is its own ``Origin``,
/// which means that a fast split does not make the records of a slow one count as late.
struct PluginSource: SplitSource {
    let table: FedTable
    let transport: PluginTransport
    let secrets: Secrets

    /// A split of this task.
    private struct Split {
        let name: String
        var position: String?
        var hasEnded: Bool = false
        /// The last position that was acknowledged to the plug-in.
        var acknowledged: String?
        /// The time since which the split has had no messages. It is nil once the log marks the split as idle.
        var silentSince: ContinuousClock.Instant? = .now
        /// Whether this run has appended the marker for the split's beginning.
        var hasBegun: Bool = false
        var waiting: Int64?

        var origin: Origin { Origin(name: name) }

        /// The stored form: a byte that says whether the split has ended, followed by the plug-in's position.
        var stored: [UInt8] { [hasEnded ? 1 : 0] + (position ?? "").utf8 }

        init(_ name: String, stored: [UInt8]?) {
            self.name = name
            guard let stored else { return }
            (position, hasEnded) = (String(decoding: stored.dropFirst(), as: UTF8.self), stored.first == 1)
        }
    }

    /// The prefix for the keys of splits' positions, which keeps them apart from the task's own keys.
    private static let prefix: String = "split "
    private static let (listing, syncing): (Duration, Duration) = (.seconds(1), .milliseconds(200))
    /// The shortest and the longest pause between polls. The pause doubles while there are no messages.
    private static let pauses: ClosedRange<Duration> = .milliseconds(5)...(.milliseconds(200))

    func run(_ task: SourceTask) async throws(ConnectorError) {
        let link: PluginLink = try PluginLink(transport, table.context.options, secrets)
        var splits: [Split] = []
        var (nextList, nextSync): (ContinuousClock.Instant, ContinuousClock.Instant) = (.now, .now)
        var pause: Duration = Self.pauses.lowerBound
        while true {
            if .now >= nextList {
                splits = try await listed(link, known: splits, task)
                nextList = .now + Self.listing
            }
            var isBusy: Bool = false
            for place in splits.indices where !splits[place].hasEnded {
                guard !Task.isCancelled else { throw .cancelled }
                if try await read(&splits[place], link, task) { isBusy = true }
            }
            let waiting: [Int64] = splits.compactMap(\.waiting)
            let sum: Int64 = Int64(clamping: waiting.reduce(Int128(0)) { $0 + Int128($1) })
            task.report(
                SourceLag(records: waiting.count == splits.count ? sum : nil, microseconds: isBusy ? nil : 0))
            if !isBusy || .now >= nextSync {
                try await acknowledge(&splits, link, task)
                nextSync = .now + Self.syncing
            }
            pause = isBusy ? Self.pauses.lowerBound : min(pause * 2, Self.pauses.upperBound)
            if !isBusy { try await ConnectorError.sleep(for: pause) }
        }
    }

    /// Returns the splits that this task now owns. A split that has disappeared no longer holds the watermark back. If
    /// that split had ended, its stored position is removed too.
    private func listed(_ link: PluginLink, known: [Split], _ task: SourceTask) async throws(ConnectorError) -> [Split]
    {
        let names: [String] = try link.splits()
        if !names.isEmpty { try await task.announce(names.map(Origin.init(name:)), in: table) }
        try await task.flush()
        let positions: [String: [UInt8]] = try await task.positions()
        var (former, batch): ([String: Split], TaskBatch) = (
            Dictionary(known.map { ($0.name, $0) }) { $1 }, TaskBatch()
        )
        let splits: [Split] = names.filter(task.owns).map {
            former.removeValue(forKey: $0) ?? Split($0, stored: positions[Self.prefix + $0])
        }
        for split in former.values {
            if split.hasEnded {
                batch.set(Self.prefix + split.name, to: nil)
            } else {
                batch.mark(RecordMarker.idle, split.origin, in: table)
            }
        }
        if !batch.isEmpty { try await task.append(batch) }
        return splits
    }

    /// Returns whether the split had anything new.
    private func read(_ split: inout Split, _ link: PluginLink, _ task: SourceTask) async throws(ConnectorError) -> Bool
    {
        let reply: PluginLink.Reply = try link.read(split.name, after: split.position)
        let isNew: Bool = reply.hasEnded || reply.position != nil && reply.position != split.position
        var batch: TaskBatch = TaskBatch()
        if !reply.added.isEmpty {
            if !split.hasBegun { batch.mark(RecordMarker.begin, split.origin, in: table) }
            let records: RecordSet = try await RecordSet(
                fetchingFor: reply.added, as: table.context.format, for: table.schema)
            batch.add(records, to: table, from: split.origin)
            (split.silentSince, split.hasBegun) = (.now, true)
        } else if let since = split.silentSince, .now - since > .microseconds(table.schema.idleTimeout) {
            batch.mark(RecordMarker.idle, split.origin, in: table)
            (split.silentSince, split.hasBegun) = (nil, false)
        }
        if reply.hasEnded { batch.mark(RecordMarker.end, split.origin, in: table) }
        (split.position, split.hasEnded) = (reply.position ?? split.position, reply.hasEnded)
        split.waiting = reply.hasEnded ? 0 : reply.waiting ?? (isNew ? nil : 0)
        if isNew { batch.set(Self.prefix + split.name, to: split.stored) }
        if !batch.isEmpty { try await task.submit(batch) }
        return isNew
    }

    private func acknowledge(_ splits: inout [Split], _ link: PluginLink, _ task: SourceTask)
        async throws(ConnectorError)
    {
        guard splits.contains(where: { $0.position != $0.acknowledged }) else { return }
        try await task.flush()
        for place in splits.indices where splits[place].position != splits[place].acknowledged {
            try link.acknowledge(splits[place].name, upTo: splits[place].position ?? "")
            splits[place].acknowledged = splits[place].position
        }
    }
}

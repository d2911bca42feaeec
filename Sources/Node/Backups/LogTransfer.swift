internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Log

/// Moves or restores a log, Dataprism's store of all records, to Kafka. It creates the new log, fills it with the
/// records of another log or of a backup, and brings the snapshots along. `dataprism log move` and `dataprism backup
/// restore` use it. For a move, it first checks that no node uses the old log, and at the end notes there that the log
/// has moved, so that no node starts on it again.
///
/// The file also has `moment(after:)`, which finds a consistent set of offsets up to which a move or a backup copies.
struct LogTransfer {
    /// The settings that the new log's nodes will have.
    private let settings: NodeSettings

    init(to settings: NodeSettings) throws {
        guard settings.log.directory == nil else {
            throw ConfigurationFailure("the new log must be kafka://HOST:PORT/PREFIX")
        }
        guard ![nil, NodeSettings.noSnapshots].contains(settings.snapshots) else {
            throw ConfigurationFailure(
                "snapshots: name the folder or bucket that the new log's nodes will have as --snapshots")
        }
        self.settings = settings
    }

    /// Fills the new log. `ends` has the end offset of each partition of each topic, and `fill` supplies a partition's
    /// records.
    func run(
        _ kind: CopyMarker.Kind, identity: String, ends: [String: [Int64]], snapshots: [SnapshotStore],
        fill: @escaping (TopicPartition, (RecordBundle) async throws -> Void) async throws -> Void,
        last: () async throws -> Void = {}
    ) async throws {
        // Each writer of a log gets a number, its epoch, and the new log's numbers must be above the original's. A log
        // opens far fewer than a thousand writers a second. So the time in milliseconds is high enough, even if the
        // original log stays in use.
        let arrival = try await LogArrival(
            at: settings.log, identity: identity, firstEpoch: WallClock.microseconds / 1000)
        var told: ContinuousClock.Instant = .now
        for (topic, own) in ends.sorted(by: { $0.key < $1.key }) {
            try await arrival.add(topic, ends: own) { partition, take in
                try await fill(partition) { bundle in
                    try await take(bundle)
                    guard .now - told > .seconds(2) else { return }
                    complain(Display.bar("copying \(partition)", bundle.offsets.upperBound, own[partition.partition]))
                    told = .now
                }
            }
        }
        _ = try await LogOpening(arrival.log, as: kind, from: snapshots, settings)
        try await last()
        try await arrival.finish()
    }

    /// Copies a log that no node uses.
    func run(_ kind: CopyMarker.Kind, from location: LogLocation) async throws {
        let busy = CommandFailure("nodes use the log in \(location.place); stop them first")
        guard try location.directory.map(EmbeddedLog.isInUse) != true else { throw busy }
        let log: any StoredLog = try await location.open()
        let scratch = ScratchFolder()
        let identity: String = try await log.identity()
        let home: LogHome? = try await LogHome.read(log)
        if location.directory == nil, try await !log.topics().isEmpty {
            try await LogHome.change(in: log) { $0.asksForNodes = true }
            try await Task.sleep(for: LogHome.interval * 4)
            guard try await LogHome.last(in: log)?.asksForNodes == true else { throw busy }
        }
        // This ends the transactions of nodes that were killed.
        try await log.release(writers: "", except: [])
        let bounds: [TopicPartition: PartitionBounds] = try await log.moment().bounds
        try await run(
            kind, identity: identity, ends: bounds.ends,
            snapshots: try LogHome.stores(of: location, home, identity: identity, given: nil, scratch)
        ) { partition, take in
            if let own: PartitionBounds = bounds[partition] {
                try await RecordBundle.read(own.earliest..<own.end, of: partition, in: log, take)
            }
        } last: {
            guard try await log.moment().bounds.ends == bounds.ends else { throw busy }
            try await LogHome.change(in: log) { $0.movedTo = settings.log.description }
        }
        await log.close()
        withExtendedLifetime(scratch) {}
    }
}

extension StoredLog {
    /// Returns the bounds of all partitions at one moment from which a node can start. Nodes may run meanwhile. The
    /// topics of other systems are left out.
    func moment(after earlier: StartCheck? = nil) async throws -> (
        bounds: [TopicPartition: PartitionBounds], check: StartCheck
    ) {
        for _ in 0..<LogSource.roundsMax {
            // The topics are read in order, so that each refers only to records that the later reads include.
            let outline = try await LogOutline(of: self, reading: StartCheck.topics)
            guard let control: TopicPartition = outline.bounds.keys.first(where: { StartCheck.topics[0]($0.topic) })
            else {
                throw ConfigurationFailure("log: no log was found; check its address or folder")
            }
            var bounds: [TopicPartition: PartitionBounds] = outline.bounds
            for (partition, batches) in outline.batches {
                let earliest: Int64 = bounds[partition]?.earliest ?? 0
                bounds[partition]?.end = max(batches.last?.end ?? 0, earliest)
            }
            guard try await last(1, of: control).last?.end == bounds[control]?.end else { continue }
            let check = try StartCheck(outline, connectors: .shared, after: earlier)
            let own: Set<String> = check.storedTopics.union(try await tableTopics().map(\.name))
            return (
                bounds.filter { $0.key.topic.hasPrefix(NodeRuntime.reservedPrefix) || own.contains($0.key.topic) },
                check
            )
        }
        throw LogCapture.tooSlow
    }
}

extension [TopicPartition: PartitionBounds] {
    /// The end offsets of each topic, in the order of its partitions.
    var ends: [String: [Int64]] {
        sorted { $0.key < $1.key }.reduce(into: [:]) { $0[$1.key.topic, default: []].append($1.value.end) }
    }
}

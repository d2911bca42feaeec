internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The Kafka topic behind an external table (`storage = 'virtual'`), whose records Dataprism reads in place instead of
/// copying them. This type makes the topic's reader, and the watcher (below) that tells when new records have arrived.
///
/// Dataprism's log stores only the offsets up to which each epoch (one step of the pipeline) has read, so computing a
/// view again reads the records from Kafka again. Snapshots of the views' state preserve the effect of the records that
/// the brokers delete.
struct KafkaTopic: ExpiringTopic {
    /// A schema with the columns and options that all tables of the topic share.
    let table: TableSchema

    let starts: [Int64]
    let format: any RecordFormat
    let access: KafkaAccess

    init(_ table: TableSchema, format: any RecordFormat, starts: [String], _ outbound: OutboundAccess)
        throws(OptionError)
    {
        access = try KafkaAccess(OptionValues(table, KafkaConnector.tables), outbound, of: table)
        var shared = table
        (shared.name, shared.id, shared.eventTime) = ("", "", nil)
        shared.timeRules = nil
        shared.formerLateness = nil
        (self.table, self.format, self.starts) = (shared, format, starts.map { Int64($0) ?? 0 })
    }

    private struct Settings: Hashable {
        var schema: TableSchema
        var starts: [Int64]
    }

    var settings: AnyHashable? { Settings(schema: table, starts: starts) }
    var isBounded: Bool { false }

    func findPartitions() async throws(ConnectorError) -> [String] {
        let ends = KafkaTopicEnds(self)
        let starts = try await ends.starts()
        await ends.close()
        return starts.map { "\($0)" }
    }

    func expiry() async throws(ConnectorError) -> TopicExpiry { try await KafkaTopicEnds(self).expiry() }

    func watcher(name: String, created: Int64) -> any TopicWatcher {
        KafkaWatcher(KafkaTopicEnds(self), partitions: starts.count)
    }

    func reader(name: String) -> any TopicReader { KafkaReader(self) }
}

/// Watches how many records a Kafka topic has. The watcher asks the brokers repeatedly while records keep coming, and
/// otherwise waits for the next record.
private actor KafkaWatcher: TopicWatcher {
    private let ends: KafkaTopicEnds
    private var last: TopicPoll
    /// How many records of each partition epochs have covered.
    private var covered: [Int64] = []
    /// Whether the topic must be read again, and is not yet known to be still the same topic.
    private var isUnknown = false
    private var isClosed = false

    /// How long a start waits for a topic that is missing, and for brokers that do not answer.
    private static let timeout = Duration.seconds(60)
    private static let outageTimeout = Duration.seconds(10)

    init(_ ends: KafkaTopicEnds, partitions: Int) {
        self.ends = ends
        last = TopicPoll(ends: Array(repeating: 0, count: partitions))
    }

    nonisolated var keepsMemo: Bool { true }

    func memo() async -> [UInt8]? { await ends.memo() }

    func prepare(memo: [UInt8]?, wasRead: Bool) async throws(TopicStop) -> TopicOpening? {
        var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
        let began = ContinuousClock.now
        while true {
            do throws(ConnectorError) {
                try await ends.remember(memo)
                last.ends = try await ends.counts(covered: [])
                return nil
            } catch {
                if !error.isFinal, !error.isMissing, .now - began > Self.outageTimeout {
                    (last.outage, last.hadOutage, isUnknown) = (error.message, true, wasRead)
                    return nil
                }
                guard !error.isFinal, .now - began < Self.timeout, await pause(backoff.next()) else {
                    throw TopicStop(error.message, isLost: wasRead)
                }
            }
        }
    }

    func look(covered: [Int64]) -> TopicPoll {
        self.covered = covered
        var look = last
        if isUnknown, look.stop == nil {
            look.stop = TopicStop("\(last.outage ?? ""). It goes on when the brokers answer", isLost: true)
        }
        // Never report fewer records than epochs have already read. The next count finds out why there seem to be
        // fewer.
        for (partition, count) in zip(look.ends.indices, covered) {
            look.ends[partition] = max(look.ends[partition], count)
        }
        return look
    }

    func follow(_ pace: EpochPace, changed: @escaping @Sendable () -> Void) async {
        var backoff = Backoff(first: .milliseconds(100), most: .seconds(2))
        while !isClosed, last.stop == nil {
            let before = last
            let began: ContinuousClock.Instant = .now
            do throws(ConnectorError) {
                last.ends = try await ends.counts(covered: covered)
                last.notes = [ends.group?.problem].compactMap(\.self)
                (last.outage, isUnknown) = (nil, false)
                backoff.reset()
            } catch {
                if error.isFinal { last.stop = TopicStop(error.message, isLost: await ends.isReplaced) }
                (last.outage, last.hadOutage) = (error.message, true)
            }
            if last.ends != before.ends || last.outage != before.outage || last.notes != before.notes { changed() }
            guard !Task.isCancelled else { break }
            if last.outage != nil {
                _ = await pause(backoff.next())
            } else if last.ends == before.ends {
                await ends.waitForRecords()
            } else {
                await pace.gather(since: began)
            }
        }
        await ends.close()
    }

    func close() { isClosed = true }

    /// Sleeps for `duration`. Returns false if the task is cancelled.
    private func pause(_ duration: Duration) async -> Bool {
        do {
            try await Task.sleep(for: duration)
            return true
        } catch {
            return false
        }
    }
}

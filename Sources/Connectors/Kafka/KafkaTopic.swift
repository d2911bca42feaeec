internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// A virtual topic in Kafka: it is read in place, and again for each replay.
///
/// An epoch's record fixes how far the epoch reads. Kafka keeps the records, so nothing else needs to be recorded.
struct KafkaTopic: OutsideTopic {
    /// With the columns and options that all tables of the topic share.
    let table: TableSchema
    /// The offset in Kafka of each partition's first record. The topic's own offsets count from there.
    let starts: [Int64]
    let format: any RecordFormat
    let access: KafkaAccess

    init(_ table: TableSchema, format: any RecordFormat, starts: [String], _ secrets: Secrets) throws(OptionError) {
        access = try KafkaAccess(OptionValues(table, KafkaConnector.tables), secrets)
        var shared = table
        (shared.name, shared.id, shared.eventTime) = ("", "", nil)
        (self.table, self.format, self.starts) = (shared, format, starts.map { Int64($0) ?? 0 })
    }

    private struct Settings: Hashable, Encodable {
        var schema: TableSchema
        var starts: [Int64]
    }

    var settings: TopicSettings? { TopicSettings(kind: "kafka", Settings(schema: table, starts: starts)) }
    var isBounded: Bool { false }

    func findPartitions() async throws(ConnectorError) -> [String] {
        let ends = KafkaTopicEnds(self)
        let starts = try await ends.starts()
        await ends.close()
        return starts.map { "\($0)" }
    }

    func watcher(name: String, created: Int64) -> any TopicWatcher { KafkaWatcher(KafkaTopicEnds(self)) }

    func reader(name: String) -> any TopicReader { KafkaReader(self) }
}

/// Asks a Kafka cluster again and again how many records a topic has.
private actor KafkaWatcher: TopicWatcher {
    private let ends: KafkaTopicEnds
    private var last = TopicLook(ends: [])
    private var isClosed = false

    /// How often to ask for new records.
    private static let interval = Duration.milliseconds(50)
    /// How long a topic that must be read again may be out of reach.
    private static let patience = Duration.seconds(60)

    init(_ ends: KafkaTopicEnds) { self.ends = ends }

    func prepare(memo: [UInt8]?, wasRead: Bool) async throws(TopicStop) -> TopicOpening? {
        var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
        let deadline = ContinuousClock.now + Self.patience
        while true {
            do throws(ConnectorError) {
                last.ends = try await ends.counts()
                return nil
            } catch {
                guard !error.isFinal, .now < deadline, await pause(backoff.next()) else {
                    throw TopicStop(error.message, isLost: wasRead)
                }
            }
        }
    }

    func look(covered: [Int64]) -> TopicLook {
        var look = last
        // A topic that was deleted and made again has fewer records than before.
        for (partition, (count, read)) in zip(last.ends, covered).enumerated() where count < read {
            look.stop = TopicStop(
                "partition \(partition) has \(count) records, but \(read) were read before: the topic was made anew",
                isLost: true)
            break
        }
        if look.stop != nil { isClosed = true }
        return look
    }

    func follow(changed: @escaping @Sendable () -> Void) async {
        var backoff = Backoff(first: .milliseconds(100), most: .seconds(5))
        while !isClosed, last.stop == nil {
            let before = last
            do throws(ConnectorError) {
                last.ends = try await ends.counts()
                last.outage = nil
                backoff.reset()
            } catch {
                // What was read is right, and stays.
                if error.isFinal { last.stop = TopicStop(error.message, isLost: false) }
                last.outage = error.message
            }
            if last.ends != before.ends || last.outage != before.outage { changed() }
            guard await pause(last.outage == nil ? Self.interval : backoff.next()) else { break }
        }
        await ends.close()
    }

    func close() { isClosed = true }

    /// Returns false if the task is cancelled.
    private func pause(_ duration: Duration) async -> Bool {
        do {
            try await Task.sleep(for: duration)
            return true
        } catch {
            return false
        }
    }
}

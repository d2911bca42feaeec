internal import Glibc
internal import Threads

/// Reads a user's own Kafka topic, as against the topics in which Dataprism stores its log. Callers ask for any
/// partition and offset, and several may do so at a time. The reads go through a pool of open cursors
/// (``KafkaReaders``), and a background thread stops the cursors that nobody uses any more.
package final class KafkaTopicReader: Sendable {
    private let topic: String
    private let readers: KafkaReaders

    /// How often to look for cursors that nobody uses any more.
    private static let idleMilliseconds: Int32 = 100

    private final class WeakReaders: Sendable {
        weak let readers: KafkaReaders?

        init(_ readers: KafkaReaders) { self.readers = readers }
    }

    /// - Parameters:
    ///   - aheadBytes: how many bytes of the topic may be read ahead.
    ///   - timeout: how long a read waits for its first record.
    package init(
        _ settings: KafkaSettings, topic: String, aheadBytes: Int, timeout: Duration = .seconds(5)
    ) {
        self.topic = topic
        readers = KafkaReaders(settings, aheadBytes: aheadBytes, timeout: timeout, gathers: true)
        let idle = WeakReaders(readers)
        SystemThread.start("kafka-idle") {
            while let readers = idle.readers, !readers.isClosed {
                readers.stopIdle()
                poll(nil, 0, Self.idleMilliseconds)
            }
        }
    }

    /// The records of a partition from `offset` on, about `bytesMax` bytes, and how far it was read. The partition must
    /// end behind `offset`.
    package func read(
        _ partition: Int, from offset: Int64, bytesMax: Int, withHeaders: Bool
    ) async throws(LogError) -> (records: KafkaRecords, end: Int64) {
        var found = KafkaRecords()
        let end = try await readers.read(TopicPartition(topic, partition), from: offset, bytesMax: bytesMax) {
            found.append($0, withHeaders: withHeaders)
        }
        return (found, end)
    }

    package func close() async { await readers.close() }
}

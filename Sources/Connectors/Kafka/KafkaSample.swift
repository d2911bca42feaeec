internal import Actors
internal import Log

// Reads a small sample of a Kafka topic. A source uses the sample to find out how the keys are written, and whether one
// key occurs in several partitions.

extension KafkaConsumer {
    /// How many records a sample takes from each end of a partition.
    private static let sampleLength: Int = 200

    /// The first and the last records of the partitions that have any, from at most `partitionsMax` partitions.
    func sample(of topic: String, partitionsMax: Int = .max) async throws(LogError) -> [(
        partition: Int, records: RecordSet
    )] {
        let partitions: [TopicPartition] = (0..<(try await partitionCount(of: topic) ?? 0)).map {
            TopicPartition(topic, $0)
        }
        guard !partitions.isEmpty else { return [] }
        let starts: [TopicPartition: Int64] = try await offsets(partitions, at: .earliest)
        let ends: [TopicPartition: Int64] = try await offsets(partitions, at: .end)
        var sample: [(partition: Int, records: RecordSet)] = []
        for partition in partitions.filter({ starts[$0] != ends[$0] }).prefix(partitionsMax) {
            let start: Int64 = starts[partition] ?? 0
            for offset in Set([start, max(start, (ends[partition] ?? 0) - Int64(Self.sampleLength))]).sorted() {
                let cursor: KafkaCursor = try await cursor(topic, partition.partition, from: offset)
                let found: KafkaRecords = try await cursor.next(bytesMax: 256 << 10, atMost: .seconds(5))
                await end(cursor)
                var records = RecordSet()
                found.records.forEachRecord { key, value in
                    if records.count < Self.sampleLength { records.append(key: key, value: value) }
                }
                sample.append((partition.partition, records))
            }
        }
        return sample
    }

    /// Returns a message if a sample has the same key in two partitions. That matters to a source that cannot merge the
    /// partitions into one order.
    func partitionsWithOneKey(of topic: String, partitions count: Int) async throws(LogError) -> String? {
        guard count > 1 else { return nil }
        var homes: [[UInt8]: Int] = [:]
        for (partition, records) in try await sample(of: topic) {
            for case (let key?, _) in records.records {
                guard let other: Int = homes.updateValue(partition, forKey: key), other != partition else { continue }
                return
                    "a key of \"\(topic)\" lies in the partitions \(other) and \(partition), so an old row can replace a new one"
            }
        }
        return nil
    }
}

extension KafkaAccess {
    /// Some records of a topic, to learn how their keys are written. A topic that does not exist has none.
    func sample(of topic: String) async throws(ConnectorError) -> RecordSet {
        do throws(LogError) {
            let consumer = try KafkaConsumer(try await settings(), wait: .milliseconds(5), aheadBytes: 256 << 10)
            do throws(LogError) {
                let parts: [RecordSet] = try await consumer.sample(of: topic, partitionsMax: 8).map(\.records)
                await consumer.close()
                return RecordSet(joining: parts)
            } catch {
                await consumer.close()
                throw error
            }
        } catch {
            // Nothing is lost if the brokers have just deleted the records of a sample, so no failure here is final.
            throw ConnectorError(ConnectorError(kafka: error).message)
        }
    }
}

extension KafkaRecords {
    /// Keys and values whose places and times in Kafka do not matter.
    init(_ records: RecordSet) {
        self.init()
        self.records = records
        offsets = Array(repeating: 0, count: records.count)
        times = Array(repeating: 0, count: records.count)
    }
}

internal import Actors
package import Log

/// Puts the records of several partitions into one order, by their times. Each partition keeps its own order.
///
/// After a topic has got more partitions, a key has old records in one of them, and new ones in another.
package struct KafkaMerge {
    private struct Waiting {
        var records = RecordSet()
        var offsets: [Int64] = []
        /// They never go back.
        var times: [Int64] = []
        var next: Int = 0
        var nextByte: Int = 0
    }

    /// By partition.
    private var waiting: [Waiting] = []

    package init() {}

    /// The offset of a partition's first record that waits. nil if none does. Only then does it take more.
    package func firstOffset(in partition: Int) -> Int64? {
        partition < waiting.count ? waiting[partition].offsets.dropFirst(waiting[partition].next).first : nil
    }

    package mutating func add(_ records: RecordSet, offsets: [Int64], times: [Int64], of partition: Int) {
        while waiting.count <= partition { waiting.append(Waiting()) }
        var highest: Int64 = waiting[partition].times.last ?? .min
        let rising: [Int64] = times.map { time in
            highest = max(highest, time)
            return highest
        }
        waiting[partition] = Waiting(records: records, offsets: offsets, times: rising)
    }

    /// The records that are no younger than those which the partitions that are `behind` may still bring.
    package mutating func take(behind: [Int]) -> RecordSet {
        let limit: Int64 = behind.map { $0 < waiting.count ? waiting[$0].times.last ?? .min : .min }.min() ?? .max
        var order: [(time: Int64, partition: Int)] = []
        for (partition, own) in waiting.enumerated() {
            for time in own.times[own.next...].prefix(while: { $0 <= limit }) { order.append((time, partition)) }
        }
        order.sort(by: <)
        var bytes: [UInt8] = []
        let lengths: [RecordSet.Lengths] = order.map { _, partition in
            let length: RecordSet.Lengths = waiting[partition].records.lengths[waiting[partition].next]
            let start: Int = waiting[partition].nextByte
            let end: Int = start + Int(max(0, length.key)) + Int(max(0, length.value))
            waiting[partition].records.bytes.withUnsafeBufferPointer {
                bytes += UnsafeBufferPointer(rebasing: $0[start..<end])
            }
            waiting[partition].next += 1
            waiting[partition].nextByte = end
            return length
        }
        return RecordSet(bytes: bytes, lengths: lengths)
    }
}

extension KafkaConsumer {
    /// For readers that cannot merge: looks among the first and the last records for a key in two partitions, and names these.
    func partitionsWithOneKey(of topic: String, partitions count: Int) async throws(LogError) -> String? {
        let partitions: [TopicPartition] = (0..<count).map { TopicPartition(topic, $0) }
        let starts: [TopicPartition: Int64] = try await offsets(partitions, at: .earliest)
        let ends: [TopicPartition: Int64] = try await offsets(partitions, at: .end)
        var homes: [[UInt8]: Int] = [:]
        for partition in partitions where count > 1 && starts[partition] != ends[partition] {
            let start: Int64 = starts[partition] ?? 0
            for offset in Set([start, max(start, (ends[partition] ?? 0) - 200)]) {
                let cursor: KafkaCursor = try await cursor(topic, partition.partition, from: offset)
                let found: KafkaRecords = try await cursor.next(bytesMax: 256 << 10)
                await end(cursor)
                for case (let key?, _) in found.records.records {
                    guard let other: Int = homes.updateValue(partition.partition, forKey: key),
                        other != partition.partition
                    else { continue }
                    return
                        "a key of \"\(topic)\" lies in the partitions \(other) and \(partition.partition), so an old row can replace a new one"
                }
            }
        }
        return nil
    }
}

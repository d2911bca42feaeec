/// When Dataprism keeps its log in Kafka, one append may write to several partitions, and Kafka does not tell readers
/// which records were written together. So the writer also writes a *notice* to the topic `_dataprism.appends`, which
/// lists the append's offsets in each partition. From the notices, all nodes learn that there are new records, and
/// which offsets belong together (``AppendRanges``). This type encodes and decodes a notice.
///
/// It is written before the append's transaction is committed, and outside that transaction. So readers need not wait
/// until the transaction is decided. If the append is given up, the notice does no harm, because its offsets have no
/// records. Each line has a topic, a partition, the first offset and the offset after the last record. The first line
/// is `1` for an atomic append, or `0` if the notice only says that there is something new.
///
/// The notice of an [ordered](``PartitionAppend/orderedAt``) append has the id of its writer as its key.
package struct AppendNotice {
    var isAtomic: Bool
    /// The writer's id. It is nil unless the append is ordered.
    var writer: String?
    package var ranges: [(partition: TopicPartition, start: Int64, end: Int64)]

    init(isAtomic: Bool, ranges: [(partition: TopicPartition, start: Int64, end: Int64)]) {
        self.isAtomic = isAtomic
        self.ranges = ranges
    }

    /// Makes a notice that a topic was created or deleted, which an end at offset 0 signals. Readers then forget all
    /// that they knew of an older topic with that name.
    init(created topic: String) { self.init(isAtomic: false, ranges: [(TopicPartition(topic, 0), 0, 0)]) }

    var created: String? { ranges.first { $0.end == 0 }?.partition.topic }

    var records: RecordSet {
        var records = RecordSet()
        records.append(key: writer.map { Array($0.utf8) }, value: bytes)
        return records
    }

    private var bytes: [UInt8] {
        var text = isAtomic ? "1" : "0"
        for range in ranges {
            text += "\n\(range.partition.topic) \(range.partition.partition) \(range.start) \(range.end)"
        }
        return Array(text.utf8)
    }

    package init?(_ bytes: UnsafeRawBufferPointer) {
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n", omittingEmptySubsequences: false)
        guard let first = lines.first, first == "0" || first == "1" else { return nil }
        isAtomic = first == "1"
        ranges = []
        for line in lines.dropFirst() {
            let fields = line.split(separator: " ")
            guard fields.count == 4, let partition = Int(fields[1]), let start = Int64(fields[2]),
                let end = Int64(fields[3]), partition >= 0, 0 <= start, start <= end
            else { return nil }
            ranges.append((TopicPartition(String(fields[0]), partition), start, end))
        }
    }
}

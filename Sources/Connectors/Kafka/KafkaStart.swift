internal import Dataflow
internal import Log

/// Where a Kafka source begins to read its topic. The type parses the option `start` (`earliest`, `latest`, a time,
/// `group:NAME`, or offsets such as `0:120,1:98`), and asks the brokers which offset that means in each partition.
enum KafkaStart {
    case position(KafkaConsumer.Position)
    case group(String)
    /// Explicit offsets, by partition.
    case offsets([Int: Int64])

    init?(_ text: String) {
        let pairs: [[Int64?]] = text.split { $0 == "," || $0 == " " }.map { $0.split(separator: ":").map { Int64($0) } }
        var offsets: [Int: Int64] = [:]
        for pair in pairs where pair.count == 2 {
            if let partition: Int64 = pair[0] { offsets[Int(partition)] = pair[1] }
        }
        if text == "earliest" || text == "latest" {
            self = .position(text == "latest" ? .end : .earliest)
        } else if text.hasPrefix("group:"), text != "group:" {
            self = .group(String(text.dropFirst("group:".count)))
        } else if !pairs.isEmpty, offsets.count == pairs.count {
            self = .offsets(offsets)
        } else if let time: Int64 = OptionType.time(text) {
            self = .position(.time(time))
        } else {
            return nil
        }
    }

    init(of table: TableSchema) { self = table.options["start"].flatMap { KafkaStart($0) } ?? .position(.earliest) }

    /// Returns a warning if `start` is a small bare number. Such a number counts microseconds since 1970, but was most
    /// likely meant as an offset, or in another unit.
    static func doubt(about table: TableSchema) -> String? {
        guard let number: Int64 = table.options["start"].flatMap({ Int64($0) }), (1..<100_000_000_000_000) ~= number
        else { return nil }
        return
            "start = '\(number)' is a time in microseconds, before 1974. Give a timestamp, or partitions with their offsets, such as 0:\(number)"
    }

    /// Returns the start offset of each partition. A partition that a list or a group leaves out stays at its `present`
    /// offset if it has one, and otherwise starts at its earliest record.
    func find(in topic: String, partitions count: Int, present: [Int64] = [], _ metadataClient: KafkaConsumer)
        async throws(LogError) -> [Int64]
    {
        func ask(_ position: KafkaConsumer.Position) async throws(LogError) -> [Int64] {
            try await metadataClient.offsets((0..<count).map { TopicPartition(topic, $0) }, at: position).sorted(by: <)
                .map(
                    \.value)
        }
        var named: [Int: Int64]
        switch self {
        case .position(let position): return try await ask(position)
        case .offsets(let offsets): named = offsets
        case .group(let name):
            named = try await metadataClient.offsets(ofGroup: name, in: topic, partitions: count)
            if named.isEmpty { throw Self.refusal("group \"\(name)\" has no offsets in topic \"\(topic)\"") }
        }
        named.merge(zip(0..<count, present)) { given, _ in given }
        var starts: [Int64] = try await ask(.earliest)
        let ends: [Int64] = try await ask(.end)
        for (partition, offset) in named.sorted(by: <) {
            guard starts.indices.contains(partition) else {
                throw Self.refusal("topic \"\(topic)\" has no partition \(partition)")
            }
            guard starts[partition] <= offset, offset <= ends[partition] else {
                var error: LogError = Self.refusal(
                    "partition \(partition) of \"\(topic)\" has the offsets \(starts[partition]) to \(ends[partition]), and not \(offset)"
                )
                // An open transaction may hide the offset, so a later try may succeed.
                if offset > ends[partition] { error.code = .busy }
                throw error
            }
            starts[partition] = offset
        }
        return starts
    }

    private static func refusal(_ reason: String) -> LogError {
        LogError(.offsetOutOfRange, reason + ". Give the option \"start\" another value")
    }
}

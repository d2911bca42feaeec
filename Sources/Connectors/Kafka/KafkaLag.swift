internal import Actors
internal import Log

/// Measures how far a task of a Kafka source is behind the ends of its partitions, in records and in time, for the
/// source's status.
struct KafkaLag {
    /// The time of each partition's last record that was read, in microseconds since 1970.
    private var times: [Int: Int64] = [:]
    private var looked: ContinuousClock.Instant?

    private static let interval: Duration = .seconds(1)

    mutating func note(_ records: KafkaRecords, of partition: Int) {
        if let time: Int64 = records.times.last, time >= 0 { times[partition] = time }
    }

    /// Returns the lag, or nil if the last measurement is too recent. It asks the brokers only about partitions that
    /// are behind.
    mutating func look(at cursors: [KafkaCursor], _ metadataClient: KafkaConsumer) async -> SourceLag? {
        guard looked.map({ .now - $0 >= Self.interval }) ?? true else { return nil }
        defer { looked = .now }
        let behind: [KafkaCursor] = cursors.filter { !$0.isCaughtUp }
        let held: Int64 = cursors.map(\.heldBack).reduce(0, +)
        guard !behind.isEmpty else { return SourceLag(records: held, microseconds: held == 0 ? 0 : nil) }
        do throws(LogError) {
            let partitions: [TopicPartition] = behind.map { TopicPartition($0.topic, $0.partition) }
            let ends: [TopicPartition: Int64] = try await metadataClient.offsets(partitions, at: .end)
            let counts: [Int64] = zip(behind, partitions).map { max(0, (ends[$1] ?? 0) - $0.position) }
            let oldest: Int64? = zip(behind, counts).compactMap { $1 > 0 ? times[$0.partition] : nil }.min()
            let records: Int64 = counts.reduce(held, +)
            return SourceLag(
                records: records, microseconds: records == 0 ? 0 : oldest.map { max(0, WallClock.microseconds - $0) })
        } catch {
            // The lag is unknown. The error is dropped here, because the code that reads the records reports it.
            return SourceLag()
        }
    }
}

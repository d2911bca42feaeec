import Log
import Testing

/// The places of records in their request. Bugs these would catch: records that cannot be read because some have no place, and an order
/// that is lost when an append is made of several parts.
@Suite("Places of records") struct RecordOffsetsTests {
    private func set(_ values: [String], _ places: [Int32] = []) -> RecordSet {
        var set = RecordSet()
        for value in values { set.append(value: Array(value.utf8)) }
        if !places.isEmpty { set = RecordSet(bytes: set.bytes, lengths: set.lengths, places: places) }
        return set
    }

    @Test("sets that are joined keep all places")
    func joined() {
        func places(_ first: RecordSet, _ second: RecordSet) -> [Int32] {
            var all = first
            all.append(contentsOf: second)
            return all.places
        }
        #expect(places(set(["a", "b"], [1, 4]), set(["c"], [9])) == [1, 4, 9])
        #expect(places(set(["a", "b"]), set(["c", "d"], [5, 8])) == [0, 1, 5, 8])
        #expect(places(set(["a"], [3]), set(["b", "c"])) == [3, 4, 5])
        #expect(places(set(["a"]), set(["b"])) == [])
        #expect(places(RecordSet(), set(["b"], [7])) == [7])
    }

    @Test("a log keeps the places of an append that was made of two parts")
    func stored() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        var records = set(["one", "two"], [0, 2])
        records.append(contentsOf: set(["three"], [5]))
        let partition = TopicPartition("t", 0)
        _ = try await log.openWriter("w").append(
            [PartitionAppend(partition: partition, records: records)], idempotency: nil)
        #expect(try await log.read(partition, from: 0, bytesMax: 1 << 20).map(\.records) == [records])
        await log.close()
    }

    /// Three records with two places, as earlier builds could write them.
    private static let blob =
        "0101225b60b31c3c6dd92300000028b52ffd201895000060ffffffff03000000050000000100e30a1728b52ffd200b5900006f6e6574776f"
        + "7468726565502a4d18020000000002"

    @Test("a batch of an earlier build that lacks places is read whole")
    func lacking() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let partition = TopicPartition("t", 0)
        let records = set(["one", "two", "three"])
        _ = try await log.openWriter("w").append(
            [PartitionAppend(partition: partition, records: records)], idempotency: nil)
        await log.close()
        try Database(directory).execute(
            "UPDATE batches SET content = x'\(Self.blob)', append_time = 1700000000000000 WHERE topic = 1")
        let again = try EmbeddedLog(directory: directory.path)
        #expect(try await again.read(partition, from: 0, bytesMax: 1 << 20).map(\.records) == [records])
        await again.close()
    }
}

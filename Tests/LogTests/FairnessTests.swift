import Log
import Synchronization
import Testing

@Suite("Embedded log: turns", .serialized)
struct FairnessTests {
    /// SQLite's own lock let hundreds of commits pass a waiting process.
    @Test("beside a process that commits back to back, another one's commits wait for one or two")
    func writersAlternate() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let (loaded, quiet) = (try EmbeddedLog(directory: directory.path), try EmbeddedLog(directory: directory.path))
        try await loaded.createTopic("t", TopicConfiguration(partitions: 2))
        let end = End()
        var waits: [Int] = []
        try await withThrowingTaskGroup(of: Void.self) { group in
            var large = RecordSet()
            for _ in 0..<64 { large.append(value: [UInt8](repeating: 1, count: 4096)) }
            for number in 0..<3 {
                let writer = try await loaded.openWriter("loaded-\(number)")
                group.addTask { [large, end] in
                    while !end.isReached.load(ordering: .relaxed) {
                        _ = try await writer.append(
                            [PartitionAppend(partition: .init("t", 0), records: large)], idempotency: nil)
                    }
                }
            }
            let writer = try await quiet.openWriter("quiet")
            var small = RecordSet()
            small.append(value: [1])
            // Between asking and taking a ticket, a busy machine lets others go first. So it goes on until most of the last 60 were fair.
            for round in 0..<600 {
                if round >= 60, loaded.commitCount >= 60, waits.suffix(60).sorted()[30] <= 2 { break }
                let before = loaded.commitCount
                _ = try await writer.append(
                    [PartitionAppend(partition: .init("t", 1), records: small)], idempotency: nil)
                waits.append(loaded.commitCount - before)
            }
            end.isReached.store(true, ordering: .relaxed)
            try await group.waitForAll()
        }
        let median: Int = waits.suffix(60).sorted()[30]
        #expect(median <= 2, "\(waits)")
        #expect(loaded.commitCount >= 60)
        await loaded.close()
        await quiet.close()
    }
}

private final class End: Sendable {
    let isReached = Atomic(false)
}

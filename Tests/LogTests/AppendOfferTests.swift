import Foundation
import Log
import Testing

/// An append that shares another's commit. Bugs these would catch: one that is made after it was withdrawn, by a fenced
/// writer, or without the records of another process; news that go missing after it.
@Suite("Embedded log: offered appends") struct AppendOfferTests {
    private static let first = TopicPartition("t", 0)
    private static let second = TopicPartition("t", 1)
    private static let notes = TopicPartition("_dataprism.control", 0)

    private static func append(_ text: String, to partition: TopicPartition) -> PartitionAppend {
        var records = RecordSet()
        records.append(value: Array(text.utf8))
        return PartitionAppend(partition: partition, records: records)
    }

    private struct Rig {
        let log: EmbeddedLog
        let other: EmbeddedLog
        let own: any LogWriter
        let foreign: any LogWriter
        let driver: any LogWriter

        func push(_ writer: any LogWriter, to partition: TopicPartition) async throws {
            _ = try await writer.append([append("x", to: partition)], idempotency: nil)
        }

        /// It notes the ends that it is told.
        func offer(isDue: Bool = true) async throws -> AppendOffer {
            let offer = AppendOffer(since: try await log.ends(since: AppendCursor()).mark) {
                isDue
            } make: { ends in
                append("\(ends[first] ?? 0) \(ends[second] ?? 0)", to: notes)
            }
            driver.offer(offer)
            return offer
        }

        func noted() async throws -> [String] {
            try await other.read(notes, from: 0, bytesMax: .max).map {
                String(decoding: $0.records.bytes, as: UTF8.self)
            }
        }
    }

    private func with(_ body: (Rig) async throws -> Void) async throws {
        let directory = try TemporaryDirectory()
        let options = EmbeddedLogOptions(now: { 1 }, busyMilliseconds: 60_000)
        let log = try EmbeddedLog(directory: directory.path, options: options)
        let other = try EmbeddedLog(directory: directory.path, options: options)
        try await log.createTopic("t", TopicConfiguration(partitions: 2))
        try await log.createTopic(Self.notes.topic, TopicConfiguration(partitions: 1))
        let rig = Rig(
            log: log, other: other, own: try await log.openWriter("own"),
            foreign: try await other.openWriter("foreign"),
            driver: try await log.openWriter("driver"))
        try await rig.push(rig.own, to: Self.first)
        try await body(rig)
        await log.close()
        await other.close()
        try FileManager.default.removeItem(atPath: directory.path)
    }

    @Test func itSeesAllEarlierAppendsAndIsMadeOnce() async throws {
        try await with { rig throws in
            let offer = try await rig.offer()
            try await rig.push(rig.foreign, to: Self.second)
            try await rig.push(rig.own, to: Self.first)
            #expect(try await rig.noted() == ["2 1"], "it is durable when the other append returns")
            try await rig.push(rig.own, to: Self.first)
            let accepted = try #require(try await offer.withdraw())
            #expect(try await rig.noted() == ["2 1"])
            #expect(try await rig.log.ends(since: accepted.mark).ends?[Self.first] == 3)
        }
    }

    @Test(arguments: ["withdrawn", "early", "fenced"]) func itIsNotMade(_ reason: String) async throws {
        try await with { rig throws in
            let offer = try await rig.offer(isDue: reason != "early")
            if reason == "withdrawn" { _ = try await offer.withdraw() }
            if reason == "fenced" { _ = try await rig.other.openWriter("driver") }
            try await rig.push(rig.own, to: Self.first)
            #expect(try await offer.withdraw() == nil)
            #expect(try await rig.noted().isEmpty)
        }
    }

    @Test func onlyTheControlLogMovesItsStamp() async throws {
        try await with { rig throws in
            let before = rig.log.controlStamp
            try await rig.push(rig.foreign, to: Self.first)
            #expect(rig.log.controlStamp == before)
            try await rig.push(rig.foreign, to: Self.notes)
            try await rig.push(rig.foreign, to: Self.first)
            #expect(rig.log.controlStamp != before)
        }
    }

    @Test func ownBatchesAreHandedOverUpToAForeignOne() async throws {
        try await with { rig throws in
            let recent = try #require(rig.log.recentBatches)
            let start = recent.addedCount
            for writer in [rig.own, rig.own, rig.foreign, rig.own] { try await rig.push(writer, to: Self.first) }
            func take(_ offset: Int64) -> [Int64] {
                recent.take(Self.first, from: offset, bytesMax: .max, addedFrom: start).map(\.firstOffset)
            }
            #expect([take(0), take(1), take(1), take(4)] == [[], [1, 2], [], [4]])
        }
    }
}

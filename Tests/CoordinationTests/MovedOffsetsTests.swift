import Coordination
import Dataflow
import Log
import Testing

/// Frontiers, epochs' records and notices that carry only what has moved. The oracle is a plain dictionary.
@Suite("Moved offsets")
struct MovedOffsetsTests {
    /// Offsets that move, come and go.
    private struct History {
        var plain: [TopicPartition: Int64] = [:]
        var frontier = Frontier()
        var seed: UInt64

        mutating func below(_ count: Int) -> Int {
            seed = seed &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(seed >> 33) % count
        }

        mutating func step(topics: Int) {
            let topic = "a.topic~\(below(topics))"
            guard below(10) > 0 else {
                plain = plain.filter { $0.key.topic != topic }
                return frontier.remove([topic])
            }
            let partition = TopicPartition(topic, below(8))
            let more = Int64(1 + below(1_000))
            plain[partition, default: 0] += more
            frontier[partition] += more
        }

        mutating func fill(partitions: Int) {
            for number in 0..<partitions { plain[TopicPartition("wide\(number % 97)", number)] = 1 }
            frontier = Frontier(plain)
        }
    }

    private func record(_ epoch: Int, _ frontier: Frontier) -> EpochRecord {
        EpochRecord(epoch: Epoch(Int64(epoch)), frontier: frontier, controlVersion: 1, generation: 1, term: 1)
    }

    @Test(arguments: 0..<TestTier.size(1, 5))
    func aFrontierIsItsOffsets(seed: Int) {
        var history = History(seed: UInt64(seed))
        var (before, plainBefore) = (Frontier(), history.plain)
        for step in 0..<400 {
            history.step(topics: 30)
            let (frontier, plain) = (history.frontier, history.plain)
            #expect(frontier.offsets == plain && frontier == Frontier(plain))
            #expect(frontier.count == plain.count && frontier.total == plain.values.reduce(0, +))
            #expect(Frontier(token: frontier.token) == frontier)
            #expect(frontier.covers(before) == plainBefore.allSatisfy { plain[$0.key] ?? 0 >= $0.value })
            #expect(frontier.merging(before).offsets == plain.merging(plainBefore, uniquingKeysWith: max))
            let moved = frontier.moved(since: before)
            #expect(Set(moved.keys) == Set(plain.keys).union(plainBefore.keys).filter { plain[$0] != plainBefore[$0] })
            var rebuilt = before
            rebuilt.apply(moved)
            #expect(rebuilt == frontier)
            #expect(
                frontier.part(of: ["a.topic~3", "a.topic~3"]) == Frontier(plain.filter { $0.key.topic == "a.topic~3" }))
            if step % 7 == 0 { (before, plainBefore) = (frontier, plain) }
        }
    }

    @Test(arguments: [0, 300, 5_000])
    func theRecordsThatAreKeptGiveTheNewestEpochs(partitions: Int) throws {
        var history = History(seed: 1)
        history.fill(partitions: partitions)
        var (writer, stored, epochs) = (EpochLog(), [[UInt8]](), [EpochRecord]())
        var bytes = 0
        for epoch in 1...800 {
            history.step(topics: 5)
            epochs.append(record(epoch, history.frontier))
            if epoch % 3 == 0 { epochs[epoch - 1].clock = Int64(epoch) }
            let append = try writer.append(epochs[epoch - 1])
            // An append that seemed to have failed is made again.
            for _ in 0..<(epoch % 50 == 0 ? 2 : 1) {
                writer.stored(at: Int64(stored.count), count: append.count)
                stored += append.records.records.map { $0.value ?? [] }
            }
            bytes += append.records.bytes.count
            guard epoch % 200 == 0 else { continue }
            var reader = EpochLog()
            for offset in Int(max(append.neededFrom, 0))..<stored.count
            where try reader.read(stored[offset], at: Int64(offset)) {
                #expect(reader.last == epochs[Int(reader.last?.epoch.rawValue ?? 0) - 1])
            }
            #expect(reader.last == epochs.last && reader.beforeLast == epochs[epoch - 2])
            // The next generation goes on from what it has read.
            writer = reader
        }
        #expect(bytes / epochs.count < 1_000, "an epoch costs what it moves, not what there is")
        #expect(stored.allSatisfy { $0.count < 64 << 10 })
    }

    @Test func aReaderThatBeginsWithinAWholeRecordWaitsForTheNext() throws {
        var history = History(seed: 2)
        history.fill(partitions: 5_000)
        var (writer, reader) = (EpochLog(), EpochLog())
        let whole = try writer.append(record(1, history.frontier)).records.records
        history.step(topics: 1)
        let next = try writer.append(record(2, history.frontier)).records.records
        #expect(whole.count == 3 && next.count == 1)
        for (offset, stored) in (whole + next).enumerated().dropFirst() {
            #expect(try !reader.read(stored.value ?? [], at: Int64(offset)))
        }
    }

    @Test func aBriefNoticeStandsForTheWholeOne() {
        var history = History(seed: 3)
        history.fill(partitions: 500)
        var active = Dictionary(uniqueKeysWithValues: (0..<100).map { (RelationID("v\($0)"), Epoch(1)) })
        var notices: [CommitNotice] = []
        for epoch in 1...60 {
            history.step(topics: 4)
            if epoch % 3 == 0 {
                active[RelationID("v\(history.below(120))")] = epoch % 2 == 0 ? nil : Epoch(Int64(epoch))
            }
            var notice = CommitNotice(
                generation: 1, controlVersion: 1, epoch: Epoch(Int64(epoch)), frontier: history.frontier, clock: nil,
                activeSince: active, isReady: true, replay: Progress(done: 0, total: 0), builds: [:])
            notice.activeVersion = Int64(epoch / 3)
            notices.append(notice)
        }
        for (place, notice) in notices.enumerated().dropFirst(3) {
            let sent = notices[place - 1 - place % 2]
            let brief = notice.brief(after: sent)
            #expect(brief.frontier.isEmpty && brief.activeSince.count <= 1)
            #expect(brief.whole(after: sent) == notice)
            #expect(brief.whole(after: notices[place - 3]) == nil)
            var later = notice
            later.activeVersion? += 1
            #expect(sent.isOlder(than: notice) && notice.isOlder(than: later) && !notice.isOlder(than: notice))
        }
    }
}

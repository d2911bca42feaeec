import Log
import Testing

@Suite struct KafkaEndOffsetsTests {
    private struct Driver {
        var endOffsets = KafkaEndOffsets()
        var mark = AppendCursor()
        let now = ContinuousClock.now

        /// Both partitions end at 0, and the driver has asked for that.
        init(hasMarkers: Bool = true) {
            endOffsets.hasMarkers = hasMarkers
            for number in 0..<2 { endOffsets.learn(0, of: TopicPartition("t", number)) }
            mark = endOffsets.take(since: mark).mark
        }

        /// Commits five records at an offset of each partition. Returns the ends that the driver gets without asking.
        mutating func commit(_ offsets: Int64..., by producer: String = "a") -> [Int64]? {
            _ = endOffsets.commit(
                offsets.enumerated().map { (TopicPartition("t", $0), OffsetRun(offset: $1, count: 5)) }, by: producer,
                now: now)
            let found = endOffsets.take(since: mark)
            mark = found.mark
            return found.ends?.sorted(by: <).map(\.value)
        }
    }

    @Test func transactionsThatFollowEachOtherMoveTheEnds() {
        var driver = Driver()
        #expect(driver.commit(0, 0) == [5, 5])
        #expect(driver.commit(6) == [11])
        #expect(driver.commit(12, 6) == [17, 11])
    }

    @Test(arguments: [(true, "a", 7), (true, "b", 6), (false, "a", 6)])
    func aGapThatMayHoldARecordMovesNoEnd(hasMarkers: Bool, producer: String, offset: Int) {
        var driver = Driver(hasMarkers: hasMarkers)
        #expect(driver.commit(0, 0) == [5, 5])
        #expect(driver.commit(6, Int64(offset), by: producer) == nil)
        #expect(Array(driver.endOffsets.ends.values) == [5, 5])
    }

    @Test func anOrderedAppendMovesNoEndBeforeTheLastOneIsReached() {
        var driver = Driver()
        let prices = TopicPartition("t", 0)
        let sales = TopicPartition("t", 1)
        func commit(_ partition: TopicPartition, at offset: Int64) {
            let run = OffsetRun(offset: offset, count: 1)
            _ = driver.endOffsets.commit([(partition, run)], by: "a", isOrdered: true, now: driver.now)
        }
        commit(prices, at: 7)
        commit(sales, at: 0)
        #expect(driver.endOffsets.ends == [prices: 0, sales: 0])
        driver.endOffsets.learn(8, of: prices)
        driver.endOffsets.learn(1, of: sales)
        commit(sales, at: 2)
        #expect(driver.endOffsets.ends == [prices: 8, sales: 3])
    }

    @Test func anEndThatSomebodyElseHasAskedForMakesTheDriverAsk() {
        var driver = Driver()
        driver.endOffsets.learn(3, of: TopicPartition("t", 0))
        #expect(driver.commit(3) == nil)
    }

    @Test(arguments: [(5, false), (6, true), (7, false)]) func aReadShowsWhetherThereAreMarkers(
        next: Int, hasMarkers: Bool
    ) {
        var driver = Driver(hasMarkers: false)
        _ = driver.commit(0)
        _ = driver.commit(Int64(next))
        driver.endOffsets.note(
            [RecordBatch(firstOffset: Int64(next), appendTime: 0, records: RecordSet())], of: TopicPartition("t", 0),
            from: 5)
        #expect(driver.endOffsets.hasMarkers == hasMarkers)
    }

    @Test func theLastMarkerCountsAfterAMoment() {
        var driver = Driver()
        #expect(driver.commit(0) == [5])
        #expect(driver.endOffsets.withoutMarker(6, of: TopicPartition("t", 0), now: driver.now) == 5)
        #expect(
            driver.endOffsets.withoutMarker(6, of: TopicPartition("t", 0), now: driver.now + KafkaEndOffsets.freshTime)
                == 6)
    }
}

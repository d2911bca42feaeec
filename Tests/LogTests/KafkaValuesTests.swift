import Log
import Testing

/// Anybody may write to a Kafka topic, and brokers take any number for a time.
@Suite struct KafkaValuesTests {
    private static let edges: [Int64] = [
        .min, .min + 1, -1, 0, 1, 2, 7, 1 << 31, 1 << 53, .max / 1000 + 1, .max - 1, .max,
    ]

    @Test(arguments: edges) func aTimeIsExactOrUnknown(milliseconds: Int64) {
        let microseconds = KafkaTime.microseconds(milliseconds)
        #expect((microseconds != nil) == (0...1 << 31).contains(milliseconds))
        #expect(microseconds.map { $0 / 1000 == milliseconds } ?? true)
    }

    /// Whatever notices say, a frontier stays between 0 and the ends.
    @Test func noNoticeMovesAFrontierOutOfItsPartition() {
        var state: UInt64 = 27
        func pick() -> Int64 {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Self.edges[Int(state >> 33) % Self.edges.count]
        }
        let ends = [TopicPartition("t", 0): Int64(5), TopicPartition("t", 1): 5]
        var accepted = 0
        for _ in 0..<2_000 {
            let text = "1\nt 0 \(pick()) \(pick())\nt \(pick() % 2) \(pick()) \(pick())"
            guard let notice = Array(text.utf8).withUnsafeBytes({ AppendNotice($0) }) else { continue }
            accepted += 1
            var ranges = AppendRanges()
            ranges.add(notice.ranges)
            #expect(ranges.closed(ends).values.allSatisfy { (0...5).contains($0) }, "\(text)")
        }
        #expect(accepted > 50)
    }
}

import Log
import Testing

/// Random appends over three short partitions, beside an oracle that tries every frontier there is. A frontier that covers a part of an
/// append, or goes back further than it must, fails here.
@Suite("Offsets that belong together")
struct AppendRangesTests {
    typealias Append = [(partition: TopicPartition, start: Int64, end: Int64)]

    private static let partitions = (0..<3).map { TopicPartition("t", $0) }

    /// Numbers that follow from a seed.
    private struct Numbers {
        var state: UInt64

        mutating func next(_ limit: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % limit
        }
    }

    /// The bug: a deleted topic never gets further, so the ends of all others stand still.
    @Test("a topic that is gone cuts no append")
    func forgottenTopics() {
        var ranges = AppendRanges()
        let (kept, gone) = (TopicPartition("a", 0), TopicPartition("b", 1))
        ranges.add([(kept, 4, 6), (gone, 8, 9)])
        ranges.add([(gone, 9, 12)])
        #expect(ranges.closed([kept: 6, gone: 8]) == [kept: 4, gone: 8])
        ranges.forget(["b"])
        #expect(ranges.count == 1)
        #expect(ranges.closed([kept: 6]) == [kept: 6])
        #expect(ranges.openPartitions.isEmpty)
    }

    @Test("ends that newer ones have overtaken cut no append")
    func overtakenEnds() {
        var ranges = AppendRanges()
        let first = Self.partitions[0]
        let second = Self.partitions[1]
        ranges.add([(first, 0, 2), (second, 0, 3)])
        #expect(ranges.closed([first: 2, second: 3]) == [first: 2, second: 3])
        #expect(ranges.closed([first: 2, second: 0]) == [first: 2, second: 3])
    }

    @Test("an ordered append waits for the earlier ones of its writer, and for no others")
    func orderedAppends() {
        var ranges = AppendRanges()
        let prices = Self.partitions[0]
        let sales = Self.partitions[1]
        let other = Self.partitions[2]
        ranges.add([(prices, 0, 1)], inOrderOf: "a")
        ranges.add([(sales, 0, 1)], inOrderOf: "a")
        ranges.add([(other, 0, 1)], inOrderOf: "b")
        ranges.add([(sales, 1, 2)], inOrderOf: "a")
        // This look does not ask for the prices, so the next one must still know the order.
        #expect(ranges.closed([sales: 2]) == [sales: 2])
        #expect(ranges.closed([prices: 0, sales: 2, other: 1]) == [prices: 0, sales: 0, other: 1])
        #expect(ranges.closed([prices: 1, sales: 2, other: 1]) == [prices: 1, sales: 2, other: 1])
        #expect(ranges.openPartitions.isEmpty)
    }

    /// Appends whose records lie between each other's, in the order in which they tell their ranges.
    private static func appends(_ numbers: inout Numbers) -> (appends: [Append], ends: [Int64]) {
        var ends: [Int64] = [0, 0, 0]
        var open: [[Int: ClosedRange<Int64>]] = Array(repeating: [:], count: 6)
        for _ in 0..<12 {
            let (number, partition) = (numbers.next(open.count), numbers.next(3))
            let first = open[number][partition]?.lowerBound ?? ends[partition]
            open[number][partition] = first...ends[partition]
            ends[partition] += 1
        }
        let appends = open.filter { !$0.isEmpty }.map { ranges in
            ranges.sorted { $0.key < $1.key }.map { (partitions[$0.key], $0.value.lowerBound, $0.value.upperBound + 1) }
        }
        return (appends, ends)
    }

    private static func isWhole(_ offsets: [Int64], _ appends: [Append]) -> Bool {
        appends.allSatisfy { append in
            let covered = append.flatMap { range in
                (range.start..<range.end).map { $0 < offsets[range.partition.partition] }
            }
            return !covered.contains(true) || !covered.contains(false)
        }
    }

    /// All frontiers up to `ends` that cut no append.
    private static func whole(_ ends: [Int64], _ appends: [Append]) -> [[Int64]] {
        var found: [[Int64]] = []
        for first in 0...ends[0] {
            for second in 0...ends[1] {
                for third in 0...ends[2] where isWhole([first, second, third], appends) {
                    found.append([first, second, third])
                }
            }
        }
        return found
    }

    private static func named(_ offsets: [Int64]) -> [TopicPartition: Int64] {
        Dictionary(uniqueKeysWithValues: zip(partitions, offsets))
    }

    @Test("the ends go back as far as they must, and no further", arguments: 0..<400)
    func closed(_ seed: Int) throws {
        var numbers = Numbers(state: UInt64(seed))
        let (appends, last) = Self.appends(&numbers)
        var ranges = AppendRanges()
        for append in appends { ranges.add(append) }
        var ends: [Int64] = [0, 0, 0]
        // Ends grow from look to look.
        for _ in 0..<3 {
            ends = zip(ends, last).map { $0 + Int64(numbers.next(Int($1 - $0) + 1)) }
            let all = Self.whole(ends, appends)
            let best = (0..<3).map { partition in all.map { $0[partition] }.max() ?? 0 }
            #expect(ranges.closed(Self.named(ends)) == Self.named(best), "ends \(ends), appends \(appends)")
        }
    }

    @Test("a limited frontier cuts nothing and goes on", arguments: 0..<400)
    func cut(_ seed: Int) throws {
        var numbers = Numbers(state: UInt64(seed))
        let (appends, last) = Self.appends(&numbers)
        var ranges = AppendRanges()
        for append in appends { ranges.add(append) }
        var previous: [Int64] = [0, 0, 0]
        var steps = 0
        while previous != last {
            let wanted = zip(previous, last).map { min($1, $0 + Int64(numbers.next(3))) }
            guard wanted != previous else { continue }
            let found = ranges.cut(Self.named(wanted), after: Self.named(previous))
            let next = Self.partitions.map { found[$0] ?? -1 }
            #expect(Self.isWhole(next, appends), "\(next) after \(previous), appends \(appends)")
            let best = Self.whole(wanted, appends).filter {
                $0 != previous && zip($0, previous).allSatisfy { $0 >= $1 }
            }
            if !best.isEmpty {
                #expect(next == (0..<3).map { partition in best.map { $0[partition] }.max() ?? 0 })
            }
            try #require(next != previous && zip(next, previous).allSatisfy { $0 >= $1 })
            previous = next
            steps += 1
        }
        #expect(steps > 0)
    }

    @Test("of too many appends older ones are held together, and none is cut")
    func bounded() {
        var ranges = AppendRanges(entriesMax: 16)
        for number in 0..<1_000 as Range<Int64> {
            ranges.add([(Self.partitions[0], number, number + 1), (Self.partitions[1], number, number + 1)])
            #expect(ranges.count <= 16)
        }
        let found = ranges.cut(Self.named([999, 1_000, 0]), after: [:])
        #expect(found[Self.partitions[0]] == 999 && found[Self.partitions[1]] == 999)
        #expect(ranges.closed(Self.named([998, 1_000, 0]))[Self.partitions[1]] == 998)
    }
}

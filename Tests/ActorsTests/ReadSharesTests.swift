import Actors
import Testing

struct ReadSharesTests {
    @Test(arguments: 1...6, 2...9)
    func workersReadInProportionToTheirVNodes(partitions: Int, workers: Int) {
        let records = Dictionary(uniqueKeysWithValues: (0..<partitions).map { ($0, Int64(100_000 + 7001 * $0)) })
        let vnodes = (0..<workers).map { 10 + 10 * ($0 % 3) }
        let divided = ReadShares.divide(records, vnodes: vnodes)
        var read = vnodes.map { _ in Int64(0) }
        for (partition, count) in records {
            let readers = divided[partition]?.workers ?? [partition % workers]
            let limits = divided[partition]?.cut(17..<17 + count, most: 9000) ?? [17, 17 + count]
            #expect(readers[0] == partition % workers && Set(readers).count == readers.count)
            #expect(limits.first == 17 && limits.last == 17 + count && limits == limits.sorted())
            #expect((limits.count - 1).isMultiple(of: readers.count))
            for place in limits.indices.dropLast() {
                read[readers[place % readers.count]] += limits[place + 1] - limits[place]
            }
        }
        let perVNode = Double(read.reduce(0, +)) / Double(vnodes.reduce(0, +))
        for (own, share) in zip(read, vnodes) { #expect(Double(own) <= 1.26 * perVNode * Double(share)) }
    }

    @Test func evenPartitionsGetNoHelp() {
        #expect(ReadShares.divide([0: 110_000, 1: 90_000], vnodes: [128, 128]).isEmpty)
    }
}

// An index that is built while its rows change: finds rows that the sort loses, keeps too long, or puts in the wrong place.
import Testing

@testable import Dataflow

@Suite struct IndexSortTests {
    /// Few different values, so that the next bytes and the next key have to tell rows apart.
    private func value(_ type: DataType, _ rng: inout EngineRandom) -> Datum {
        if rng.chance(30) { return Values.random(type, using: &rng) }
        switch type {
        case .text: return .text(String(repeating: "customer", count: rng.below(3)) + "\(rng.below(300))")
        case .uuid: return .uuid(UUIDValue(high: UInt64(rng.below(2)) << 63, low: UInt64(rng.below(300)) << 55))
        case .bigint: return .bigint([.min, .max, Int64(rng.below(3_000))][rng.below(3)])
        default: return Values.random(type, using: &rng)
        }
    }

    @Test(arguments: DataType.allCases.enumerated().map { ($0, $1) })
    func hasTheOrderOfOneThatGotItsRowsSingly(seed: Int, type: DataType) throws {
        var rng: EngineRandom = EngineRandom(seed: UInt64(seed))
        let types: [DataType] = [type, [.text, .bigint, .numeric, .uuid][seed % 4]]
        let keys: [SortKey] = (0..<(type == .integer ? 1 : 2)).map {
            SortKey(column: $0, descending: rng.chance(50), nullsFirst: rng.chance(50))
        }
        let (sorted, single): (RowIndex, RowIndex) = (
            RowIndex(keys: keys, types: types), RowIndex(keys: keys, types: types)
        )
        for index in [sorted, single] { index.slotEnd = .max }
        single.sortOn()
        try #require(single.isComplete)
        func put(_ slots: [Int32]) {
            let rows: Delta = Values.delta(slots.map { _ in types.map { value($0, &rng) } }, types)
            for index in [sorted, single] {
                slots.withUnsafeBufferPointer { index.add($0, keys: keys.map { rows.columns[$0.column] }) }
            }
        }
        for first in stride(from: Int32(0), to: 5_000, by: 1_000) { put(Array(first..<first + 1_000)) }
        var steps: Int = 0
        while steps == 0 || !sorted.isComplete {
            let changed: [Int32] = Set((0..<40).map { _ in Int32(rng.below(5_200)) }).sorted()
            for slot in changed { for index in [sorted, single] { index.remove(slot) } }
            put(changed.filter { _ in rng.chance(70) })
            sorted.sortOn()
            steps += 1
        }
        func slots(_ index: RowIndex) -> [Int32]? {
            let end: RowIndex.End = RowIndex.End(values: [])
            return index.slots(from: end, to: end, isReversed: false, count: .max, tied: 0, most: .max)?.slots
        }
        let all: [Int32] = try #require(slots(sorted))
        #expect(steps > 1 && all.count > 4_000 && all == slots(single))
        // Each is found where it is looked for.
        for slot in all { sorted.remove(slot) }
        #expect(slots(sorted) == [] && sorted.values.count == 0)
    }
}

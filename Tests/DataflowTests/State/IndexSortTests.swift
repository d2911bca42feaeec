// An index that is built while its rows change: finds rows that the sort loses, keeps too long, or puts in the wrong place.
import Dataflow
import Testing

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

    /// Reads an index in its order.
    private func reader(_ keys: [SortKey], _ types: [DataType]) -> (IndexScan, RowAccess)? {
        var fragment: QueryFragment = QueryFragment.columns(Array(types.indices), of: types, limit: 1)
        let top: OperatorKind.TopN = OperatorKind.TopN(
            partitionBy: [], orderBy: keys, limit: 1, emitsRowNumber: false, inputIsAppendOnly: true)
        fragment.nodes[2].kind = .topN(top)
        fragment.indexes = [keys]
        let access = RowAccess(fragment, key: [])
        return if case .index(let scan) = access.path { (scan, access) } else { nil }
    }

    @Test(arguments: DataType.allCases.enumerated().filter { TestTier.isSecond || $0.offset % 5 == 2 }.map { ($0, $1) })
    func hasTheOrderOfOneThatGotItsRowsSingly(seed: Int, type: DataType) throws {
        var rng: EngineRandom = EngineRandom(seed: UInt64(seed))
        let types: [DataType] = [type, [.text, .bigint, .numeric, .uuid][seed % 4], .bigint]
        let keys: [SortKey] = (0..<(type == .integer ? 1 : 2)).map {
            SortKey(column: $0, descending: rng.chance(50), nullsFirst: rng.chance(50))
        }
        let sorted: ViewTable = ViewTable(types: types, key: [2])
        let single: ViewTable = ViewTable(types: types, key: [2])
        try #require(single.index(keys) != nil)
        var rows: [Int: Row] = [:]
        /// Adds the rows with these numbers that are missing, and removes the others.
        func change(_ numbers: [Int]) {
            let weights: [Int64] = numbers.map { rows[$0] == nil ? 1 : -1 }
            let changed: [Row] = numbers.map { number in
                if let old: Row = rows.removeValue(forKey: number) { return old }
                let new: Row = [value(types[0], &rng), value(types[1], &rng), .bigint(Int64(number))]
                rows[number] = new
                return new
            }
            for table in [sorted, single] { table.adopt(Values.delta(changed, types, weights: weights)) }
        }
        for first in stride(from: 0, to: 5_000, by: 1_000) { change(Array(first..<first + 1_000)) }
        var steps: Int = 0
        while sorted.index(keys) == nil {
            change(Set((0..<40).map { _ in rng.below(6_000) }).sorted())
            steps += 1
        }
        let (scan, access) = try #require(reader(keys, types))
        func slots(_ table: ViewTable) -> [Int32]? {
            table.index(keys).flatMap { scan.slots(of: $0, for: access, first: .max) }?.slots
        }
        #expect(steps > 2 && slots(sorted)?.count == rows.count && slots(sorted) == slots(single))
        // Each is found where it is looked for.
        for first in stride(from: 0, to: 6_000, by: 1_000) {
            change((first..<first + 1_000).filter { rows[$0] != nil })
        }
        #expect(slots(sorted) == [])
    }
}

// Rows by number and ordered multisets: finds numbers used twice and text that moves when the heap is packed.
import Dataflow
import Testing

@Suite struct RowStoreTests {
    @Test func rowsStayAsTheyWerePut() throws {
        let types = DataType.allCases
        let store = RowStore(types: types)
        var rng = EngineRandom(seed: 3)
        var live: [Int32: Row] = [:]
        for _ in 0..<80 {
            let rows: [Row] = (0..<60).map { _ in
                types.map {
                    $0 == .text && rng.chance(50)
                        ? .text(String(repeating: "y", count: rng.below(900))) : Values.random($0, using: &rng)
                }
            }
            let delta = Values.delta(rows, types)
            let picked = (0..<60).filter { _ in rng.chance(70) }.map { Int32($0) }
            var numbers = [Int32](repeating: -1, count: picked.count)
            picked.withUnsafeBufferPointer { store.insert(delta.columns, rows: $0, numbers: &numbers) }
            for (row, number) in zip(picked, numbers) {
                #expect(live[number] == nil)
                live[number] = rows[Int(row)]
            }
            for number in live.keys.sorted() where rng.chance(45) {
                store.remove(number)
                live[number] = nil
            }
            #expect(store.count == live.count)
        }
        let numbers = live.keys.sorted()
        let columns = numbers.withUnsafeBufferPointer { store.gather($0) }
        for (index, number) in numbers.enumerated() {
            #expect(Values.printed(columns.map { $0.datum(at: index) }) == Values.printed(live[number] ?? []))
        }
        for (a, b) in zip(numbers, numbers.dropFirst()) {
            let (x, y) = (try #require(live[a]), try #require(live[b]))
            for column in types.indices {
                #expect(store.compare(column: column, a, b) == Values.compare(x[column], y[column]))
            }
        }
    }

    @Test(arguments: [
        "144115188075855872", "-144115188075855873", "NaN", "1e-70", "1" + String(repeating: "0", count: 60),
    ])
    func shortNumericsStayWhenALongOneComes(long: String) throws {
        let store = RowStore(types: [.numeric])
        let texts = [
            "0", "-0.01", "12.50", "335544.31", "335544.32", "144115188075855871", "-144115188075855872", nil, long,
            "7",
        ]
        let rows: [Row] = try texts.map { [try $0.map { try TextFormat.parse($0, as: .numeric) } ?? .null] }
        var numbers: [Int32] = []
        for row in rows {
            var number: Int32 = -1
            [0].withUnsafeBufferPointer {
                store.insert(Values.delta([row], [.numeric]).columns, rows: $0, numbers: &number)
            }
            numbers.append(number)
            let column = numbers.withUnsafeBufferPointer { store.gather($0) }[0]
            #expect(
                numbers.indices.map { Values.printed([column.datum(at: $0)]) }
                    == rows.prefix(numbers.count).map { Values.printed($0) })
        }
    }

    @Test(arguments: [100, 200]) func narrowValuesStayWhenTheirColumnsWiden(length: Int) {
        let types: [DataType] = [.text, .bigint]
        let store = RowStore(types: types)
        func put(_ rows: [Row]) -> [Int32] {
            var numbers = [Int32](repeating: -1, count: rows.count)
            Array(0..<Int32(rows.count)).withUnsafeBufferPointer {
                store.insert(Values.delta(rows, types).columns, rows: $0, numbers: &numbers)
            }
            return numbers
        }
        func read(_ numbers: [Int32]) -> [Row] {
            let columns: [Column] = numbers.withUnsafeBufferPointer { store.gather($0) }
            return numbers.indices.map { row in columns.map { $0.datum(at: row) } }
        }
        let texts: [Datum] = [.null, .text(""), .text("a"), .text("b"), .text(String(repeating: "c", count: length))]
        let first: [Row] = (0..<4000).map { (row: Int) -> Row in
            [texts[row % 5], .bigint(Int64(Int32.min) + Int64(row))]
        }
        let kept: [Int32] = put(first)
        #expect(read(kept) == first && (store.byteCount < 70_000) == (length == 100))
        // They are enough for gaps in the heap, and for packing it.
        let later: [Row] = (0..<12_000).map { (row: Int) -> Row in
            [
                .text(String(repeating: "x", count: length - 5) + "\(10_000 + row)"),
                .bigint(Int64(Int32.max) + Int64(row)),
            ]
        }
        let numbers: [Int32] = put(later)
        kept.dropFirst(100).forEach(store.remove)
        let last: [Int32] = put(Array(later.prefix(100)))
        #expect(read(numbers) == later)
        numbers.forEach(store.remove)
        #expect(read(Array(kept.prefix(100))) == Array(first.prefix(100)) && read(last) == Array(later.prefix(100)))
    }
}

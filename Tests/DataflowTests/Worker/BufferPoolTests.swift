import Dataflow
import Testing

@Suite struct BufferPoolTests {
    @Test func aBufferIsUsedAgainOnlyWhenNoColumnHoldsIt() {
        LargeBuffers(small: BufferPool()).counting {
            var held: [Int64: Column] = [:]
            for number: Int64 in 0..<3_000 {
                let column = Column.bigints(Array(repeating: number, count: 1 + Int(number) % 40))
                if number % 3 == 0 { held[number] = column }
            }
            for (number, column) in held {
                #expect((0..<column.count).allSatisfy { column.datum(at: $0) == .bigint(number) })
            }
        }
    }

    @Test func anArrayIsUsedAgainOnlyWhenNoBatchHoldsIt() {
        let kept = BufferPool()
        LargeBuffers(small: kept).counting {
            var held: [Int64: [Column]] = [:]
            var places: Set<UnsafePointer<Column>?> = []
            for number: Int64 in 0..<3_000 {
                let columns = Column.list(3, rows: 1) { .bigints([number + Int64($0)]) }
                places.insert(columns.withUnsafeBufferPointer(\.baseAddress))
                if number % 30 == 0 { held[number] = columns }
                if number % 1_000 == 0 { kept.reclaim(givesUpRest: true) }
            }
            #expect(places.count < 2 * held.count)
            for (number, columns) in held {
                #expect(columns.map { $0.datum(at: 0) } == (number..<number + 3).map(Datum.bigint))
            }
        }
    }

    @Test(arguments: [DataType.bigint, .text], [1, 20, 100])
    func unreadColumnsStayNull(type: DataType, count: Int) {
        var unread = UnreadColumn(type)
        let nulls = unread.column(count: 2)
        let gathered = [Int32](repeating: 1, count: count).withUnsafeBufferPointer { nulls.gather($0) }
        #expect((gathered.values === nulls.values) == (count < 100))
        let value: Datum = type == .text ? .text("a") : .bigint(7)
        let all = Column.concatenating([
            .concatenating([gathered, gathered]), .repeating(value, type: type, count: 1), nulls,
        ])
        let expected: [Datum] = Array(repeating: .null, count: 2 * count) + [value, .null, .null]
        #expect((0..<all.count).map(all.datum(at:)) == expected)
    }
}

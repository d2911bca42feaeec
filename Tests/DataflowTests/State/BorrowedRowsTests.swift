import Dataflow
import Testing

@Suite struct BorrowedRowsTests {
    /// A scan reads the slots in parts, and begins again only if the layout has changed.
    @Test func aScanAcrossTheSwitchFindsEachRowOnce() throws {
        let metadata: [DataType] = [.integer, .bigint, .timestamp]
        let narrow: [DataType] = [.bigint] + metadata
        let wide: [DataType] = [.bigint] + narrow
        let worker = Worker(index: 0, workerCount: 1)
        let rowOutputs = Cluster.RowOutputs()
        try worker.install(
            [
                WorkerTests.node(1, .source(table: "former"), [], narrow, "former"),
                WorkerTests.node(2, .upsert(key: [0]), [1], narrow, "former"),
                WorkerTests.node(3, .source(table: "next"), [], wide, "next"),
                WorkerTests.node(4, .upsert(key: [0]), [3], wide, "next"),
            ], rowOutputs: rowOutputs)
        let lender: TableRows = try #require(worker.rows(ofUpsert: OperatorID(2)))
        let own: TableRows = try #require(worker.rows(ofUpsert: OperatorID(4)))
        for rows in [lender, own] { rows.epochOfChange = { 1 } }

        func records(_ keys: [Int64], sizes: [Int64]? = nil) -> Delta {
            let values: [Column] = [keys, sizes].compactMap { $0 }.map { Column.bigints($0) }
            let places: [Column] = [
                .repeating(.integer(0), type: .integer, count: keys.count), .bigints(keys),
                .repeating(.timestamp(0), type: .timestamp, count: keys.count),
            ]
            return Delta(columns: values + places, count: keys.count)
        }
        worker.beginEpoch(watermarks: [:])
        worker.push(records([0, 1, 2, 3]), source: OperatorID(1))
        worker.push(records([3], sizes: [5]), source: OperatorID(3))
        worker.finishSources()

        var values: [Expression] = narrow.enumerated().map { .column($0, type: $1) }
        values.insert(.literal(.bigint(3), type: .bigint), at: 1)
        let borrowed = BorrowedRows(own, from: lender, as: try #require(ColumnOrigins(values)))
        func sizes(in rows: any ShardRows, _ slots: Range<Int32>) -> [Datum] {
            rows.rows(asOf: 1, slots: slots, needed: nil, prefilter: RowPrefilter()).flatMap { part in
                (0..<part.count).map { part.columns[1].datum(at: $0) }
            }
        }
        let layout: Int = borrowed.layout
        let end: Int32 = borrowed.slotEnd
        var found: [Datum] = sizes(in: borrowed, 0..<2)
        _ = try worker.moveRows(borrowed, from: OperatorID(2), to: OperatorID(4), after: 1, hasOwnValues: true)
        found = own.layout == layout ? found + sizes(in: own, 2..<end) : sizes(in: own, 0..<own.slotEnd)
        #expect(found == [.bigint(3), .bigint(3), .bigint(3), .bigint(5)])
    }
}

import Actors
import Dataflow
import Log
import Reading
import Testing

/// A push that is parsed once must have the partitions, rows and dead letters that a replay of its bytes finds.
@Suite struct ParsedPushTests {
    private static func schema(isKeyed: Bool) -> TableSchema {
        let columns = [
            ColumnSchema(name: "note", type: .text), ColumnSchema(name: "id", type: .numeric),
            ColumnSchema(name: "at", type: .timestamp), ColumnSchema(name: "more", type: .jsonb),
        ]
        return TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: isKeyed ? [1] : [],
            eventTime: .init(column: 2, lateness: 10_000_000, skew: 50_000_000), format: .json, connector: "http",
            rules: ReadingRules.newest)
    }

    private static func records(_ lines: [String]) -> RecordSet {
        lines.reduce(into: RecordSet()) { $0.append(value: Array($1.utf8)) }
    }

    private static func line(_ number: Int) -> String {
        let id = ["\(number % 7)", "\(number % 7).00", "\"\(number % 7)\"", "1e60"][number % 4]
        let rest = [#""note": "é\n""#, #""NOTE": null"#, #""extra": 1"#, #""more": {"a": [1]}"#, #""other": []"#][
            number % 5]
        let time = number % 11 == 0 ? "null" : "\"1970-01-01 00:00:\(10 + number * 17 % 50)\""
        return #"{"id": \#(id), "at": \#(time), \#(rest)}"#
    }

    private static func rows(_ batch: SourceBatch?) -> [[Datum]] {
        [batch?.rows, batch?.dead].compactMap { $0 }.flatMap { delta in
            (0..<delta.count).map { row in delta.columns.map { $0.datum(at: row) } }
        }
    }

    @Test(arguments: [(false, true), (true, false), (true, true)])
    func itEqualsAReplay(isKeyed: Bool, hasUnknownFields: Bool) throws {
        let schema = Self.schema(isKeyed: isKeyed)
        let live = SourceDecoder(schema: schema, partition: 0)
        let replay = SourceDecoder(schema: schema, partition: 0)
        var refused = 0
        for count in 1...20 {
            let numbers: [Int] = (0..<count).map { count * count + $0 }
            let records = Self.records(
                numbers.map { Self.line(hasUnknownFields || ![2, 4].contains($0 % 5) ? $0 : $0 + 1) })
            let parsed = try #require(ParsedPush.parse(records, as: schema))
            var placed = PlacedRecords(records, partition: 0)
            if isKeyed {
                placed = KeyPlacement.place(records, parsed: parsed, of: schema, partitionCount: 5)
                let plain = KeyPlacement.place(records, of: schema, partitionCount: 5)
                #expect(placed.partitions == plain.partitions && placed.sets == plain.sets)
            }
            placed.parsed = parsed
            for append in placed.appends(to: "t") {
                let values = (append.parsed as? ParsedPush)?.values
                let batch = live.decode(append.records, values: values)
                #expect(Self.rows(batch) == Self.rows(replay.decode(append.records)))
                #expect(live.unknownFields == replay.unknownFields)
                refused += batch?.dead.count ?? 0
            }
        }
        #expect(refused > 0 && replay.quickCount > 0)
        // The workers parse a push again only if it has unknown fields and several parts.
        #expect((live.quickCount > 0) == (isKeyed && hasUnknownFields))
        #expect(live.unknownFields.count == (hasUnknownFields ? 2 : 0))
        #expect(live.origins.watermark == replay.origins.watermark)
    }

    @Test func otherPushesAreLeftToTheWorkers() {
        var deleting = Self.records([Self.line(1)])
        deleting.append(key: Array(Self.line(1).utf8), value: nil)
        for records in [deleting, Self.records([Self.line(1), "{"]), Self.records((0..<300).map(Self.line))] {
            #expect(ParsedPush.parse(records, as: Self.schema(isKeyed: true)) == nil)
        }
    }
}

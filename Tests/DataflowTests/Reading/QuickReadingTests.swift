// The quick reader against the general one, which has read all records of earlier releases.
import Dataflow
import Reading
import Testing

@Suite struct QuickReadingTests {
    /// Returns how many records were accepted, and how many of them by the quick reader.
    private func compare(_ format: TableSchema.Format, odd: Int, seeds: Range<UInt64>) -> (accepted: Int, quick: Int) {
        var (accepted, quickly) = (0, 0)
        for seed in seeds {
            var random = RandomRecords(rng: EngineRandom(seed: seed), odd: odd)
            let schema = random.schema(format)
            let decoders = (0..<3).map { _ in SourceDecoder(schema: schema, partition: 0) }
            decoders[0].isQuick = false
            decoders[2].needs = schema.sourceColumns.map { _ in .nothing }
            for _ in 0..<3 {
                let records = (0..<1 + random.rng.below(60)).map { _ in random.record(schema) }
                let (general, quick, checked) = (
                    decoders[0].decode(records), decoders[1].decode(records), decoders[2].decode(records)
                )
                for (expected, found) in zip(general.rows.rawRows, quick.rows.rawRows) where expected != found {
                    let number = expected[schema.columns.count + 1].map { Int($0[0]) } ?? 0
                    Issue.record(
                        "seed \(seed), \(schema.columns.map(\.typeName)): \(String(decoding: records[number], as: UTF8.self))"
                    )
                    return (0, 0)
                }
                let refused = general.dead.rawRows
                #expect(quick.dead.rawRows == refused && checked.dead.rawRows == refused, "seed \(seed)")
                accepted += general.rows.count
            }
            #expect(decoders.allSatisfy { $0.unknownFields == decoders[0].unknownFields }, "seed \(seed)")
            quickly += decoders[1].quickCount
        }
        return (accepted, quickly)
    }

    @Test(arguments: [TableSchema.Format.json, .csv])
    func ordinaryRecordsAreReadQuicklyAndTheSame(_ format: TableSchema.Format) {
        let (accepted, quick) = compare(format, odd: 0, seeds: 0..<300)
        #expect(accepted > 20_000 && quick > accepted * 9 / 10)
    }

    @Test(arguments: [TableSchema.Format.json, .csv], [4, 15])
    func oddAndBrokenRecordsGetTheSameVerdicts(_ format: TableSchema.Format, _ odd: Int) {
        let (accepted, quick) = compare(format, odd: odd, seeds: 1_000..<1_700)
        #expect(accepted > 10_000 && quick > accepted / 2)
    }

    /// Whatever stands behind a record, it is no part of it.
    @Test func aRecordEndsWhereItsLengthSays() {
        let schema = TextTable([ColumnSchema(name: "a", type: .jsonb)], .json).schema
        let pairs = [
            ("{\"a\":{}", "}"), ("{\"a\":\"}", "\"}"), ("{\"a\":[{}", ",1]}"), ("{\"a}", "\":1}"),
            ("{\"a\":\"\\u00}", "1\"}"),
        ]
        for (first, second) in pairs {
            let records = [first, second, String(repeating: " ", count: 200)].map { Array($0.utf8) }
            #expect(SourceDecoder(schema: schema, partition: 0).decode(records).rows.count == 0, "\(first)")
        }
    }

    /// Fields come back as they were, whatever delimits and quotes them.
    @Test func fieldsKeepTheirTexts() throws {
        var rng = EngineRandom(seed: 1)
        let pieces = ["a", "ä", ",", ";", "|", "\"", "'", "\n", " ", String(repeating: "long", count: 15)]
        for _ in 0..<300 {
            let (delimiter, quote) = (rng.pick([",", ";", "|"]), rng.pick(["\"", "'"]))
            let columns = (0..<2 + rng.below(5)).map { ColumnSchema(name: "c\($0)", type: .text) }
            let rows = (0..<5).map { _ in
                columns.map { _ in "x" + (0..<rng.below(4)).map { _ in rng.pick(pieces) }.joined() }
            }
            let text = rows.map { row in
                row.map { field in
                    guard field.contains(delimiter) || field.contains("\n") || rng.chance(20) else { return field }
                    return quote + field.flatMap { "\($0)" == quote ? quote + quote : "\($0)" } + quote
                }.joined(separator: delimiter) + "\n"
            }.joined()
            let table = TextTable(columns, .csv, options: ["delimiter": delimiter, "quote": quote, "header": "false"])
            #expect(try table.read(text) == TextTable.Result(rows: rows.map { $0.joined(separator: "|") }), "\(text)")
        }
    }
}

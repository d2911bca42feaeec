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
            let decoders = (0..<5).map { _ in SourceDecoder(schema: schema, partition: 0) }
            decoders[0].isQuick = false
            for unread in [2, 4] { decoders[unread].needs = schema.sourceColumns.map { _ in .nothing } }
            for narrow in decoders[3...] { narrow.useNarrowVectors() }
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
                #expect(decoders[3].decode(records).rows.rawRows == quick.rows.rawRows, "seed \(seed)")
                #expect(decoders[4].decode(records).dead.rawRows == refused, "seed \(seed)")
                accepted += general.rows.count
            }
            #expect(decoders.allSatisfy { $0.unknownFields == decoders[0].unknownFields }, "seed \(seed)")
            quickly += decoders[1].quickCount
        }
        return (accepted, quickly)
    }

    @Test(arguments: [TableSchema.Format.json, .csv])
    func ordinaryRecordsAreReadQuicklyAndTheSame(_ format: TableSchema.Format) {
        let (accepted, quick) = compare(format, odd: 0, seeds: TestTier.seeds(40, 300))
        #expect(accepted > TestTier.size(2_000, 20_000))
        #expect(quick > accepted * TestTier.size(8, 9) / 10)
    }

    @Test(arguments: [TableSchema.Format.json, .csv], [4, 15])
    func oddAndBrokenRecordsGetTheSameVerdicts(_ format: TableSchema.Format, _ odd: Int) {
        let (accepted, quick) = compare(format, odd: odd, seeds: TestTier.seeds(50, 700, from: 1_000))
        #expect(accepted > TestTier.size(400, 10_000))
        #expect(quick > accepted / TestTier.size(3, 2))
    }

    /// Each kind of token meets each border between two blocks of the wide reader, whole and with a changed byte.
    @Test func unreadDocumentsGetTheSameVerdicts() {
        var rng = EngineRandom(seed: 7)
        let letters = ["a", "long text", "ä", "€", "😀", #"\""#, #"\\"#, #"\n"#, #"\ud83d\ude00"#, "{", "]", ":", ","]
        func blanks() -> String { String(repeating: " ", count: rng.chance(80) ? 0 : rng.pick([1, 1, 2, 70])) }
        func text() -> String { "\"" + (0..<rng.pick([0, 1, 3, 30])).map { _ in rng.pick(letters) }.joined() + "\"" }
        func value(_ kind: Int, _ depth: Int) -> String {
            if kind >= 2 || depth > 3 {
                return kind == 2 ? text() : rng.pick(["0", "-12.50", "1e5", "true", "false", "null"])
            }
            let parts = (0..<rng.below(4)).map { _ in
                [kind == 0 ? text() + blanks() + ":" : "", blanks(), value(rng.below(4), depth + 1), blanks()].joined()
            }
            return [kind == 0 ? "{" : "[", blanks(), parts.joined(separator: ","), kind == 0 ? "}" : "]"].joined()
        }
        let schema = TextTable([ColumnSchema(name: "a", type: .jsonb)], .json).schema
        let decoders = (0..<3).map { _ in SourceDecoder(schema: schema, partition: 0) }
        for decoder in decoders { decoder.needs = schema.sourceColumns.map { _ in .nothing } }
        decoders[0].isQuick = false
        decoders[1].useNarrowVectors()
        let bytes = Array(#"{}[]:,"\ 0.-et"#.utf8) + [0, 9, 0x80, 0xE2]
        let rounds = TestTier.size(5, 100)
        for _ in 0..<rounds {
            let records = (0..<1000).map { _ in
                var document = Array(value(rng.below(2), 0).utf8)
                for _ in 0..<rng.below(3) {
                    let place = rng.below(document.count)
                    document.replaceSubrange(
                        place..<place + rng.below(2), with: rng.chance(70) ? [rng.pick(bytes)] : [])
                }
                return Array(#"{"a":"#.utf8) + document + [0x7D]
            }
            let refused = decoders.map { $0.decode(records).dead.rawRows }
            if refused.contains(where: { $0 != refused[0] }) { Issue.record("refused: \(refused.map(\.count))") }
        }
        #expect(
            decoders[1].quickCount == decoders[2].quickCount && (300..<800).contains(decoders[2].quickCount / rounds))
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
        let chunks = ["a", "ä", ",", ";", "|", "\"", "'", "\n", " ", String(repeating: "long", count: 15)]
        for _ in 0..<300 {
            let (delimiter, quote) = (rng.pick([",", ";", "|"]), rng.pick(["\"", "'"]))
            let columns = (0..<2 + rng.below(5)).map { ColumnSchema(name: "c\($0)", type: .text) }
            let rows = (0..<5).map { _ in
                columns.map { _ in "x" + (0..<rng.below(4)).map { _ in rng.pick(chunks) }.joined() }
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

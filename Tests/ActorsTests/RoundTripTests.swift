// A table that reads what a sink has written has the sink's rows, in every format and with every type.
// Catches: a value that a reader takes for NULL or for another one, and a removal that overtakes its key's new row.
import Actors
import Connectors
import Dataflow
import Log
import Reading
import Testing

@Suite struct RoundTripTests {
    private static let texts = [
        "", " ", "a", #"\N"#, #"\."#, "NULL", "null", "a,b", "\"", "a\nb", "a\r\nb", " é ", "1,5", "{\"a\":1}", "=1+1",
        "a;b\tc",
    ]
    private static let values: [(type: DataType, texts: [String])] = [
        (.text, texts), (.boolean, ["t", "f"]), (.smallint, ["-32768", "0"]), (.integer, ["2147483647", "-1"]),
        (.bigint, ["-9223372036854775808", "1000"]), (.numeric, ["1.234", "-0.10", "1434", "123456789012345678901.5"]),
        (.real, ["1.5", "NaN", "-Infinity"]), (.double, ["1e300", "0.1", "Infinity", "1234"]),
        (.date, ["2026-01-02", "infinity", "0044-03-15 BC"]), (.time, ["00:00:00", "23:59:59.999999"]),
        (.timestamp, ["1970-01-01 00:00:01", "-infinity", "12026-01-01 00:00:00.5"]),
        (.timestamptz, ["2026-01-01 10:00:00+02"]), (.interval, ["1 year -2 days 00:00:03", "0"]),
        (.bytea, [#"\x"#, #"\x00ff5c"#]), (.uuid, ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]),
        (.jsonb, [#"{"a": [1, "b,\""]}"#, #""text""#, "1.50", "[]"]),
        (.array(of: .text), ["{}", #"{"a,b",NULL,"NULL",""}"#]), (.array(of: .integer), ["{1,NULL}"]),
    ]
    /// Formats with schemas need a sink or a file of their own. Tests/Processes/input/test_formats.py has their round trips.
    /// Alertmanager's is never read.
    static let formats = ConnectorRegistry.shared.formats.all.filter {
        $0.description.output != nil && $0.description.isText && !($0 is any PreparedFormat)
            && $0.description.name != "alertmanager"
    }.map(
        \.description.name)

    private static func delta(_ rows: [(values: [Datum], weight: Int64)], _ columns: [ColumnSchema]) -> Delta {
        func column(_ type: DataType, _ values: [Datum]) -> Column {
            let builder = ColumnBuilder(type: type)
            for value in values { builder.append(value) }
            return builder.finish()
        }
        var delta = Delta(
            columns: columns.indices.map { index in column(columns[index].type, rows.map { $0.values[index] }) },
            count: rows.count)
        delta.weights = column(.bigint, rows.map { .bigint($0.weight) })
        return delta
    }

    /// What a table with the same columns and key makes of a batch, in order.
    private static func readBack(
        _ changes: Delta, _ columns: [ColumnSchema], key: [Int], _ name: String, isMessages: Bool
    ) throws -> [String] {
        let format = try #require(ConnectorRegistry.shared.formats[name])
        let sink = SinkDefinition(
            name: "s", id: 1, connector: "", options: [:], columns: columns, key: key, isAppendOnly: false)
        var table = TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: key, format: format.description.logForm, connector: "",
            rules: ReadingRules.newest)
        table.hasNullKeys = true
        let record = SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: 1, frontier: "f1", clock: nil))
        let text = SinkText(
            SinkBatch(record: record, changes: [changes]), of: sink, format, slices: 3, isMessages: isMessages)
        var (bytes, messages): ([UInt8], [(key: [UInt8]?, value: [UInt8]?)]) = (text.file().header, [])
        for slice in 0..<text.sliceCount {
            text.rows(ofSlice: slice).forEach { key, line, isRemoved in
                bytes += line
                messages.append((Array(key), isRemoved ? nil : Array(line)))
            }
        }
        return (isMessages ? ReadRecords(messages: messages, table, format) : ReadRecords(text: bytes, table, format))
            .lines
    }

    @Test(arguments: formats, [false, true]) func rowsComeBackAsTheyLeft(format: String, isMessages: Bool) throws {
        var random = SeededRandom(seed: 8)
        for _ in 0..<60 {
            let chosen = (0..<3).map { _ in random.pick(Self.values) }
            let first = random.pick(["c0", "_deleted", "__deleted"])
            let columns =
                [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "k", type: .text)]
                + chosen.enumerated().map { ColumnSchema(name: $0 == 0 ? first : "c\($0)", type: $1.type) }
            let key = random.pick([[0], [1], [1, 0]])
            var rows: [(values: [Datum], weight: Int64)] = []
            for (id, text) in (Self.texts.map(Datum.text) + [.null]).enumerated() {
                let others = try chosen.map { type, texts in
                    try random.pick(texts + [nil]).map { try TextFormat.parse($0, as: type) } ?? .null
                }
                rows.append(([.integer(Int32(id)), text] + others, random.pick([1, 1, -1])))
            }
            let changes = Self.delta(rows, columns)
            let expected = rows.indices.map { row in
                rows[row].weight < 0
                    ? "-" + ReadRecords.line(key.map { changes.columns[$0] }, row)
                    : ReadRecords.line(changes.columns, row)
            }
            let found = try Self.readBack(changes, columns, key: key, format, isMessages: isMessages)
            #expect(Set(found).symmetricDifference(expected) == [], "\(chosen.map(\.type.name)), key \(key)")
        }
    }

    @Test(arguments: formats, [false, true]) func aKeyInAnotherSpellingOnlyReplacesItsRow(
        format: String, isMessages: Bool
    ) throws {
        let columns = [ColumnSchema(name: "price", type: .numeric)]
        let rows = try [("1.0", -1), ("1.00", 1), ("2.00", -1), ("2.0", 1), ("3.0", -1)].map {
            (text: String, weight: Int64) in
            (values: [try TextFormat.parse(text, as: .numeric)], weight: weight)
        }
        let found = try Self.readBack(Self.delta(rows, columns), columns, key: [0], format, isMessages: isMessages)
        #expect(found.sorted() == ["-3.0", "1.00", "2.0"])
    }
}

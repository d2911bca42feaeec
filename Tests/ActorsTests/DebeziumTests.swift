// Debezium's encodings of values, from the message to the row.
// Catches: a unit, scale or sign that is misread, a value that is guessed, a mark that replaces the stored value.
import Actors
import Connectors
import Dataflow
import Log
import Reading
import Testing

@Suite struct DebeziumTests {
    private static func table(
        _ type: DataType, scale: Int? = nil, _ options: [String: String] = [:], key: DataType = .integer,
        rules: ReadingRules = .newest, isNullable: Bool = true
    ) -> TableSchema {
        let modifier = scale.map { TypeModifier.numeric(NumericModifier(precision: 30, scale: $0)) }
        return TableSchema(
            name: "t", topic: "t",
            columns: [
                ColumnSchema(name: "id", type: key),
                ColumnSchema(name: "v", type: type, modifier: modifier, isNullable: isNullable),
            ],
            primaryKey: [0], format: .json, connector: "kafka", options: options.merging(["format": "debezium"]) { $1 },
            rules: rules)
    }

    private static func change(_ value: String, field: String?, before: String = "null") -> String {
        let payload = #"{"before":\#(before),"after":{"id":1,"v":\#(value)},"op":"u"}"#
        guard let field else { return payload }
        let row = #""type":"struct","fields":[{"type":"int32","field":"id"},{"field":"v",\#(field)}]"#
        return #"{"schema":{"fields":[{"field":"before",\#(row)},{"field":"after",\#(row)}]},"payload":\#(payload)}"#
    }

    private static func read(_ table: TableSchema, _ value: String?, key: String? = nil) -> String {
        ReadRecords(
            messages: [(key.map { Array($0.utf8) }, value.map { Array($0.utf8) })], table, DebeziumRecordFormat()
        )
        .lines.joined()
    }

    private static func named(_ name: String, _ type: String = "int64", _ more: String = "") -> String {
        #""type":"\#(type)","name":"\#(name.hasPrefix("data.") ? "org.apache.kafka.connect" : "io").\#(name)"\#(more)"#
    }

    private static func decimal(_ scale: Int) -> String {
        named("data.Decimal", "bytes", #","parameters":{"scale":"\#(scale)"}"#)
    }

    private static let bits = named("debezium.data.Bits", "bytes", #","parameters":{"length":"10"}"#)

    static let encoded: [(type: DataType, field: String, sent: String, shown: String)] = [
        (.date, named("debezium.time.Date"), "-1", "1969-12-31"),
        (.text, named("data.Date"), "20454", "2026-01-01"),
        (.integer, named("debezium.time.Date"), "20454", "20454"),
        (.date, named("debezium.time.IsoDate", "string"), #""2026-03-04Z""#, "2026-03-04"),
        (.timestamp, named("debezium.time.MicroTimestamp"), "631152000000000", "1990-01-01 00:00:00"),
        (.timestamp, named("debezium.time.Timestamp"), "-1500", "1969-12-31 23:59:58.5"),
        (.timestamptz, named("data.Timestamp"), "1000", "1970-01-01 00:00:01+00"),
        (.timestamp, named("debezium.time.NanoTimestamp"), "1999", "1970-01-01 00:00:00.000002"),
        (.timestamp, named("debezium.time.MicroTimestamp"), "9223372036825200000", "infinity"),
        (.timestamp, named("debezium.time.Timestamp"), "-9223372036832400000", "-infinity"),
        (
            .timestamptz, named("debezium.time.ZonedTimestamp", "string"), #""2026-01-01T01:00:00.5Z""#,
            "2026-01-01 01:00:00.5+00"
        ),
        (.time, named("debezium.time.Time"), "1500", "00:00:01.5"),
        (.time, named("debezium.time.MicroTime"), "36000000000", "10:00:00"),
        (.time, named("debezium.time.NanoTime"), "1000000000", "00:00:01"),
        (.time, named("debezium.time.ZonedTime", "string"), #""10:00:00Z""#, "10:00:00"),
        (.interval, named("debezium.time.MicroTime"), "-3020399000000", "-838:59:59"),
        (.interval, named("debezium.time.MicroDuration"), "90000000", "00:01:30"),
        (.interval, named("debezium.time.MicroDuration", "double"), "9.0E7", "00:01:30"),
        (
            .interval, named("debezium.time.Interval", "string"), #""P1Y2M3DT4H5M6.78S""#,
            "1 year 2 mons 3 days 04:05:06.78"
        ),
        (.jsonb, named("debezium.data.Json", "string"), #""{\"a\":[1,\"\u00e9\"]}""#, #"{"a": [1, "é"]}"#),
        (.text, named("debezium.data.Json", "string"), #""{\"a\":1}""#, #"{"a":1}"#),
        (.jsonb, #""type":"string""#, #""[1]""#, #""[1]""#),
        (.bytea, #""type":"bytes""#, #""AQL\/""#, #"\x0102ff"#),
        (.bytea, #""type":"bytes""#, #""""#, #"\x"#),
        (.text, #""type":"bytes""#, #""aGk=""#, "hi"),
        (.numeric, decimal(2), #""B88=""#, "19.99"),
        (.numeric, decimal(2), #""1434""#, "-26506.32"),
        (.numeric, decimal(4), #""/w==""#, "-0.0001"),
        (.numeric, decimal(2), #""AA==""#, "0.00"),
        (.numeric, decimal(-2), #""gA==""#, "-12800"),
        (.numeric, decimal(0), #""AP//////////""#, "18446744073709551615"),
        (.numeric, decimal(2), "19.99", "19.99"),
        (.numeric, #""type":"string""#, #""1434""#, "1434"),
        (.numeric, named("debezium.data.VariableScaleDecimal", "struct"), #"{"scale":3,"value":"MDk="}"#, "12.345"),
        (.text, bits, #""BQI=""#, "1000000101"),
        (.integer, bits, #""BQI=""#, "517"),
        (
            .bytea, named("debezium.data.geometry.Point", "struct"), #"{"x":1,"y":2,"wkb":"AQI=","srid":null}"#,
            #"\x0102"#
        ),
        (
            .array(of: .date), #""type":"array","items":{\#(named("debezium.time.Date"))}"#, "[0, null]",
            "{1970-01-01,NULL}"
        ),
        (.array(of: .numeric), #""type":"array","items":{\#(decimal(1))}"#, #"["Dw=="]"#, "{1.5}"),
        (.date, named("debezium.time.Date"), "-2147472692", "infinity"),
        (.date, named("debezium.time.Date"), "-2147472691", "-infinity"),
        (.timestamptz, named("debezium.time.ZonedTimestamp", "string"), #""infinity""#, "infinity"),
        (
            .timestamp, named("debezium.time.IsoTimestamp", "string"), #""2026-03-04T05:06:07.8Z""#,
            "2026-03-04 05:06:07.8"
        ),
        (.time, named("debezium.time.IsoTime", "string"), #""05:06:07.8Z""#, "05:06:07.8"),
        (.interval, named("debezium.time.Interval", "string"), #""P0Y0M-1DT0H0M-1.5S""#, "-1 days -00:00:01.5"),
        (.integer, named("debezium.time.Year", "int32"), "1990", "1990"),
        (.text, named("debezium.data.EnumSet", "string"), #""a,b""#, "a,b"),
        (.text, named("debezium.data.Ltree", "string"), #""a.b""#, "a.b"),
        (
            .uuid, named("debezium.data.Uuid", "string"), #""a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11""#,
            "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
        ),
        (.jsonb, #""type":"map""#, #"{"k":null}"#, #"{"k": null}"#),
        (
            .array(of: .real), named("debezium.data.FloatVector", "array", #","items":{"type":"float"}"#), "[1.5,2]",
            "{1.5,2}"
        ),
        (.double, #""type":"double""#, #""-Infinity""#, "-Infinity"),
        (.double, #""type":"string""#, #""POSITIVE_INFINITY""#, "Infinity"),
        (.double, #""type":"string""#, #""NAN""#, "NaN"),
        (.boolean, #""type":"int16""#, "1", "true"),
        (.date, named("debezium.time.Date"), "null", "NULL"),
    ]

    @Test func valuesAreReadAsTheSchemaSays() {
        for (type, field, sent, shown) in Self.encoded {
            let found = Self.read(Self.table(type), Self.change(sent, field: field))
            #expect(found == "1|" + (shown == "true" ? "t" : shown), "\(field): \(sent)")
        }
    }

    @Test func withoutASchemaTheColumnDecidesOrTheRecordIsRefused() {
        func read(_ sent: String, _ type: DataType, scale: Int? = nil, _ options: [String: String] = [:]) -> String {
            Self.read(Self.table(type, scale: scale, options), Self.change(sent, field: nil))
        }
        #expect(read("20454", .date) == "1|2026-01-01")
        #expect(read("631152000000000", .timestamp) == "1|1990-01-01 00:00:00")
        #expect(read("631152000000", .timestamp).contains("set time_unit"))
        #expect(read("631152000000", .timestamp, ["time_unit": "milliseconds"]) == "1|1990-01-01 00:00:00")
        #expect(read("36000000000", .time) == "1|10:00:00" && read("36000000", .time).contains("set time_unit"))
        #expect(read("90000000", .interval) == "1|00:01:30")
        #expect(read(#""AQL/""#, .bytea) == #"1|\x0102ff"# && read(#""{\"a\":1}""#, .jsonb) == #"1|{"a": 1}"#)
        #expect(read(#""B88=""#, .numeric, scale: 2) == "1|19.99" && read(#""19.99""#, .numeric) == "1|19.99")
        #expect(read(#""B88=""#, .numeric).contains("has no scale"))
        #expect(read(#""1434""#, .numeric, scale: 2).contains("set decimal_handling"))
        #expect(read(#""1434""#, .numeric, scale: 2, ["decimal_handling": "string"]) == "1|1434.00")
        #expect(read(#""1434""#, .numeric, scale: 2, ["decimal_handling": "precise"]) == "1|-26506.32")
    }

    @Test func bytesInAStringAreReadAsTheTableSays() {
        func read(_ sent: String, _ mode: String?) -> String {
            let options = mode.map { ["binary_handling": $0] } ?? [:]
            return Self.read(Self.table(.bytea, options), Self.change(sent, field: #""type":"string""#))
        }
        #expect(read(#""abcd""#, "hex") == #"1|\xabcd"# && read(#""abcd""#, "base64") == #"1|\x69b71d"#)
        #expect(read(#""AQL_""#, "base64-url-safe") == #"1|\x0102ff"#)
        #expect(read(#""abcd""#, nil).contains("set binary_handling"))
    }

    @Test func aValueThatWasLeftOutNeverReplacesTheStoredOne() {
        let mark = #""__debezium_unavailable_value""#
        let marks: [(DataType, String)] = [
            (.text, mark), (.jsonb, mark), (.array(of: .text), "[\(mark)]"),
            (.bytea, #""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#),
        ]
        for (type, sent) in marks {
            for before in ["null", #"{"id":1,"v":null}"#] {
                let change = Self.change(sent, field: nil, before: before)
                // The upsert operator fills it in.
                #expect(Self.read(Self.table(type), change) == "1|NULL")
                let found = Self.read(Self.table(type, isNullable: false), change)
                #expect(found.hasPrefix("refused: column \"v\"") && found.contains("REPLICA IDENTITY FULL"))
            }
        }
        #expect(
            Self.read(Self.table(.text), Self.change(mark, field: nil, before: #"{"id":1,"v":"long"}"#)) == "1|long")
    }

    @Test func keysAreDecodedLikeRows() {
        let table = Self.table(.timestamp, key: .date)
        let schema = #"{"fields":[{"field":"id",\#(Self.named("debezium.time.Date"))}]}"#
        #expect(Self.read(table, nil, key: #"{"schema":\#(schema),"payload":{"id":1}}"#) == "-1970-01-02")
        // The other columns of a deleted row do not matter.
        #expect(Self.read(table, #"{"before":{"id":1,"v":5},"op":"d"}"#) == "-1970-01-02")
        #expect(Self.read(table, "\0\0\0\0\u{7}" + #"{"after":{"ID":1},"op":"c"}"#) == "1970-01-02|NULL")
        #expect(Self.read(table, #"{"op":"t"}"#).contains("was truncated"))
    }

    @Test func oneReaderFollowsAChangeOfTheSchema() {
        let changes = [Self.decimal(2), Self.decimal(2), Self.decimal(1)].map { Self.change(#""B88=""#, field: $0) }
        let found = ReadRecords(
            messages: changes.map { (nil, Array($0.utf8)) }, Self.table(.numeric), DebeziumRecordFormat())
        #expect(found.lines == ["1|19.99", "1|19.99", "1|199.9"])
    }

    @Test func aFewBytesDoNotBecomeMany() {
        func many(_ element: String) -> String {
            "[" + Array(repeating: element, count: 1000).joined(separator: ",") + "]"
        }
        let bits = Self.named("debezium.data.Bits", "bytes", #","parameters":{"length":"4096"}"#)
        let wide = Self.change(many(#""AQ==""#), field: #""items":{\#(bits)}"#)
        #expect(Self.read(Self.table(.array(of: .text)), wide).contains("the row grows to more than"))
        let tiny = Self.change(#"{"scale":100,"value":"AQ=="}"#, field: nil)
        #expect(Self.read(Self.table(.double), tiny) == "1|1e-100")
    }

    /// Its log holds converted records, so its replay stays as it was.
    @Test func anOldStoredTableDecodesNewRecords() {
        let times = Self.table(.timestamp, rules: ReadingRules.lenient)
        let micros = Self.change("946684800000000", field: Self.named("debezium.time.MicroTimestamp"))
        #expect(Self.read(times, micros) == "1|2000-01-01 00:00:00")
        #expect(Self.read(times, Self.change("1767225600000", field: nil)) == "1|2026-01-01 00:00:00")
        #expect(Self.read(times, Self.change("946684800000", field: nil)).contains("set time_unit"))
        let prices = Self.table(.numeric, rules: ReadingRules.lenient)
        #expect(Self.read(prices, Self.change(#""BNI=""#, field: Self.decimal(2))) == "1|12.34")
    }

    @Test func anOldVirtualTableKeepsItsRules() {
        let table = Self.table(.text, ["storage": "virtual"], rules: ReadingRules.lenient)
        #expect(Self.read(table, Self.change(#""aGk=""#, field: #""type":"bytes""#)) == "1|aGk=")
    }

    /// No value, in any encoding, for any column, ends the process. Each gives one row or one dead letter.
    @Test func anyValueIsReadOrRefused() {
        let values = [
            "9223372036854775807", "-9223372036854775808", "9223372036854775808", "1e400", "-", "2147483648", "1e18",
            #""====""#, #""A""#, "\"\(String(repeating: "/", count: 2000))\"", "[[1]]", "[]", "{}", "true", "[1,]",
            #"{"scale":-9223372036854775808,"value":"AQ=="}"#, #"{"scale":16000,"value":"AQ=="}"#, #"{"wkb":1}"#,
        ]
        let fields = Set(Self.encoded.map(\.field)).sorted() + [Self.decimal(.min), Self.decimal(.max), #""items":1"#]
        let types = Self.encoded.map(\.type)
        var random = SeededRandom(seed: 4)
        for _ in 0..<2000 {
            let change = Self.change(
                random.pick(values + Self.encoded.map(\.sent)), field: random.pick(fields + [nil]))
            let table = Self.table(random.pick(types))
            #expect(ReadRecords(messages: [(nil, Array(change.utf8))], table, DebeziumRecordFormat()).lines.count == 1)
        }
    }
}

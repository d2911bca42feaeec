// What becomes of the records of a Kafka topic on their way into the log.
// Catches: parts that are lost or take another column's place, deletions that miss their row, gaps that nobody hears of.
import Actors
import Connectors
import Dataflow
import Log
import Reading
import Testing

@Suite struct KafkaRecordTests {
    private static func schema(
        _ columns: [(String, DataType)], key: [Int] = [], format: TableSchema.Format = .json,
        _ options: [String: String]
    ) -> TableSchema {
        TableSchema(
            name: "t", topic: "t", columns: columns.map { ColumnSchema(name: $0.0, type: $0.1) }, primaryKey: key,
            format: format, connector: "kafka", options: options, rules: ReadingRules.lenient)
    }

    private static func found(_ records: [(key: String?, value: String?)]) -> KafkaRecords {
        var found = KafkaRecords()
        for (number, record) in records.enumerated() {
            found.records.append(key: record.key.map { Array($0.utf8) }, value: record.value.map { Array($0.utf8) })
            found.offsets.append(Int64(40 + 2 * number))
            found.times.append(1_767_225_600_250_000)
            found.headers.append([
                KafkaHeader(name: "trace", value: Array("a\"b".utf8)), KafkaHeader(name: "x", value: nil),
            ])
        }
        return found
    }

    /// Each record's value, or `-` and the key of a deletion.
    private static func texts(_ schema: TableSchema, _ records: [(key: String?, value: String?)]) -> [String] {
        KafkaMessages(schema, ConnectorRegistry.shared.formats.format(of: schema)).records(found(records), partition: 3)
            .records.map { key, value in
                String(decoding: value ?? [UInt8(ascii: "-")] + (key ?? Array("nothing".utf8)), as: UTF8.self)
            }
    }

    @Test func partsBecomeFieldsAndReplaceThoseOfTheRecord() {
        let schema = Self.schema(
            [("k", .text), ("a", .bigint), ("h", .jsonb), ("p", .integer), ("o", .bigint), ("ts", .timestamp)],
            [
                "key_column": "k", "headers_column": "h", "partition_column": "p", "offset_column": "o",
                "time_column": "ts",
            ])
        #expect(
            Self.texts(schema, [("one", #"{"a": [1, "}"], "k": "other"}"#), (nil, "{}"), ("x", "no object")]) == [
                #"{"k":"one","h":{"trace":"a\"b","x":null},"p":"3","o":"40","ts":"2026-01-01 00:00:00.25","a":[1, "}"]}"#,
                #"{"k":null,"h":{"trace":"a\"b","x":null},"p":"3","o":"42","ts":"2026-01-01 00:00:00.25"}"#,
                "no object",
            ])
    }

    /// The bug: a log in Kafka refuses the copy, and the source never gets past it.
    @Test func aRecordThatIsTooLargeIsCopiedAsItsRefusal() {
        let value = "{\"a\":\"\(String(repeating: "x", count: 1 << 20))\"}"
        let texts = Self.texts(Self.schema([("a", .text)], [:]), [(nil, value), (nil, "{}")])
        #expect(texts[0].hasPrefix("\0the record has 1048584 bytes; the limit is 1048576\0{"))
        #expect(texts[0].utf8.count < 5_000 && texts[1] == "{}")
    }

    /// The bug: a replay that reads other chunks gives records other append times, and with them other orders.
    @Test func batchesOfAVirtualTopicDoNotDependOnWhatIsReadAtOnce() {
        let (offsets, seconds): ([Int64], [Int64]) = ([10, 11, 12, 15, 16, 17, 18], [1, 1, 2, 2, 2, 9, 9])
        let form = KafkaMessages(Self.schema([("a", .bigint)], [:]), JSONRecordFormat())
        func batches(_ part: Range<Int>, to end: Int64) -> [RecordBatch] {
            var found = KafkaRecords()
            for index in part {
                found.records.append(value: Array("{\"a\":\(offsets[index])}".utf8))
                found.offsets.append(offsets[index])
                found.times.append(seconds[index] * 1_000_000 - Int64(index))
            }
            return form.batches(found, partition: 0, from: 10, to: end)
        }
        func lines(_ batches: [RecordBatch]) -> [String] {
            batches.flatMap { batch in
                batch.records.records.enumerated().map {
                    "\(batch.firstOffset + Int64($0)) \(batch.appendTime) \(String(decoding: $1.value ?? [], as: UTF8.self))"
                }
            }
        }
        let whole = batches(0..<7, to: 21)
        #expect(whole.map(\.firstOffset) == [0, 2, 5, 7, 11])
        #expect(whole.map(\.end) == [2, 3, 7, 9, 11])
        #expect(lines(whole)[0] == "0 1000000 {\"a\":10}")
        for cut in 1..<7 {
            #expect(lines(batches(0..<cut, to: offsets[cut])) + lines(batches(cut..<7, to: 19)) == lines(whole))
        }
        // What ends with a transaction has no record there.
        #expect(batches(0..<0, to: 12) == [RecordBatch(firstOffset: 2, appendTime: 0, records: RecordSet())])
    }

    @Test func aVirtualTopicIsNotCompacted() {
        func loss(_ policy: String, _ age: String, _ bytes: String) -> String? {
            KafkaTopicEnds.loss(["cleanup.policy": policy, "retention.ms": age, "retention.bytes": bytes])
        }
        #expect(loss("delete", "-1", "-1") == nil)
        #expect(loss("delete", "604800000", "-1") == nil)
        #expect(loss("delete", "-1", "1000") == nil)
        #expect(loss("compact,delete", "-1", "-1")?.contains("is compacted") == true)
        #expect(KafkaTopicEnds.loss([:])?.contains("DescribeConfigs") == true)
    }

    @Test func withoutPartsRecordsStayAsTheyAre() {
        let schema = Self.schema([("a", .bigint)], [:])
        #expect(Self.texts(schema, [("k", #"{ "a" : 1 }"#), (nil, nil)]) == [#"{ "a" : 1 }"#, "-nothing"])
    }

    @Test func partsStandBehindTheFieldsOfCSV() {
        let schema = Self.schema(
            [("a", .bigint), ("b", .text), ("k", .text), ("p", .integer)], format: .csv,
            ["key_column": "k", "partition_column": "p"])
        #expect(Self.texts(schema, [("q\"r", "1,x\r\n"), (nil, "2,")]) == ["1,x,\"q\"\"r\",\"3\"", "2,,,\"3\""])
        let keyed = Self.schema([("a", .bigint), ("b", .text)], key: [0], format: .csv, [:])
        #expect(Self.texts(keyed, [("7", nil)]) == ["-\"7\","])
    }

    @Test func rawValuesAreOneColumn() {
        let text = Self.schema([("k", .text), ("v", .text)], key: [0], ["format": "raw", "key_column": "k"])
        #expect(
            Self.texts(text, [("{1", "a\nb"), ("{1", nil)]) == [#"{"k":"{1","v":"a\nb"}"#, #"-{"k":"{1"}"#])
        let bytes = Self.schema([("v", .bytea)], ["format": "raw"])
        #expect(Self.texts(bytes, [(nil, "\u{1}z"), (nil, nil)]) == [#"{"v":"\\x017a"}"#, #"{"v":null}"#])
        let json = Self.schema([("v", .jsonb)], ["format": "raw"])
        #expect(Self.texts(json, [(nil, "[1]"), (nil, "x")]) == [#"{"v":[1]}"#, #"{"v":"x"}"#])
    }

    @Test func aKeyOfOneColumnDeletesItsRow() {
        let schema = Self.schema([("id", .bigint), ("v", .text)], key: [0], [:])
        #expect(
            Self.texts(schema, [("5", nil), (#""5""#, nil), (#"{"id":5}"#, nil)])
                == [#"-{"id":"5"}"#, #"-{"id":"5"}"#, #"-{"id":5}"#])
    }

    @Test func debeziumsChangesBecomeRowsAndDeletions() {
        let schema = Self.schema([("id", .bigint), ("v", .text)], key: [0], ["format": "debezium"])
        #expect(
            Self.texts(
                schema,
                [
                    (nil, #"{"before":null,"after":{"id":1,"v":"a"},"op":"c"}"#),
                    (nil, #"{"schema":{},"payload":{"before":{"id":1},"after":{"id":1,"v":"b"},"op":"u"}}"#),
                    (nil, #"{"before":{"id":1,"v":"b"},"after":null,"op":"d"}"#),
                    (#"{"schema":{},"payload":{"id":1}}"#, nil),
                    (#"{"id":2}"#, #"{"before":null,"after":null,"op":"d"}"#),
                    (nil, #"{"id":3,"v":"c"}"#),
                ]) == [
                    #"{"id":1,"v":"a"}"#, #"{"id":1,"v":"b"}"#, #"-{"id":1,"v":"b"}"#, #"-{"id":1}"#, #"-{"id":2}"#,
                    #"{"id":3,"v":"c"}"#,
                ])
        let refused = Self.texts(schema, [(nil, #"{"op":"t"}"#)])[0]
        #expect(refused.hasPrefix("\0Debezium's operation \"t\" is not known here\0"))
        let growing = Self.schema([("id", .bigint)], ["format": "debezium"])
        #expect(Self.texts(growing, [(nil, #"{"after":{"id":1},"op":"u"}"#)])[0].contains("no primary key"))
    }

    /// The bug: what a column `payload` holds is taken for the row or its key, so that deleted rows stay.
    @Test func aRowMayHaveAColumnPayload() {
        let schema = Self.schema([("id", .bigint), ("payload", .text)], key: [0], ["format": "debezium"])
        #expect(
            Self.texts(
                schema,
                [
                    (nil, #"{"id":1,"payload":"{}"}"#),
                    (#"{"id":1}"#, #"{"before":{"id":1,"payload":"{}"},"after":null,"op":"d"}"#),
                ]) == [#"{"id":1,"payload":"{}"}"#, #"-{"id":1,"payload":"{}"}"#])
    }

    @Test func aRowUnderKafkasKeyIsDeletedByIt() {
        let schema = Self.schema(
            [("k", .text), ("v", .text)], key: [0], ["format": "debezium", "key_column": "k"])
        #expect(
            Self.texts(
                schema,
                [
                    (#"{"id":1}"#, #"{"before":null,"after":{"v":"a"},"op":"c"}"#),
                    (#"{"id":1}"#, #"{"before":{"v":"a"},"after":null,"op":"d"}"#),
                ]) == [#"{"k":"{\"id\":1}","v":"a"}"#, #"-{"k":"{\"id\":1}"}"#])
    }

    /// The bug: a partition that a broker does not name for a moment is read again from its beginning.
    @Test func aPartitionThatIsNotNamedStaysWhereItWas() {
        let sentinel = KafkaSentinel(offset: 5, epoch: 2, hash: .max)
        var position = KafkaPosition(places: [
            KafkaReadPosition(next: 7, sentinel: sentinel), KafkaReadPosition(next: 20),
        ])
        position.move(to: [KafkaReadPosition(next: 9)])
        #expect(position.places == [KafkaReadPosition(next: 9, sentinel: sentinel), KafkaReadPosition(next: 20)])
        position.move(to: [9, 20, 0].map { KafkaReadPosition(next: $0) })
        #expect(position.places.map(\.next) == [9, 20, 0])
    }

    @Test func aPositionKeepsTheFormThatOlderReleasesRead() throws {
        let sentinel = KafkaSentinel(offset: 18, epoch: -1, hash: .max)
        let position = KafkaPosition(
            id: "a+b/c", places: [KafkaReadPosition(next: 7), KafkaReadPosition(next: 20, sentinel: sentinel)])
        #expect(position.bytes == Array("1 7 20".utf8))
        #expect(try KafkaPosition(position.bytes, identity: position.identity) == position)
        #expect(try KafkaPosition(position.bytes, identity: nil).places == [7, 20].map { KafkaReadPosition(next: $0) })
        #expect(try KafkaPosition(nil, identity: nil).places.isEmpty)
        #expect(throws: ConnectorError.self) { try KafkaPosition(Array("2 7".utf8), identity: nil) }
    }

    @Test func aGapIsNamed() {
        let position = KafkaPosition(id: "x", places: [7, 20].map { KafkaReadPosition(next: $0) })
        let gaps = position.gaps([1: .truncated(at: 4), 0: .deleted(earliest: 12)])
        #expect(gaps[0].text == "the records 7 to 11 of partition 0 were deleted before they were read")
        #expect(gaps[1].partition == 1 && gaps[1].text.hasSuffix("have lost its records from 4 on"))
        #expect(position.gaps([0: .madeAnew, 1: .madeAnew]).count == 1)
    }

    @Test(arguments: [
        "", "{", "[1]", "{\"a\"}", "{\"a\":}", "{\"a\":1,}", "{\"a\":1}x", "{\"a\":\"", "{a:1}", "{\"a\":[1}",
    ]) func whatIsNoObjectHasNoFields(text: String) {
        var fields = JSONFields()
        // Brackets are counted, and not matched: whoever reads the values finds that.
        #expect(Array(text.utf8).withUnsafeBytes { fields.read($0) } == false)
    }
}

// JSON as programs and people send it.
import Reading
import Testing

import Dataflow

@Suite struct JSONReadingTests {
    private func read(_ text: String, _ options: [String: String] = [:]) throws -> TextTable.Result {
        try TextTable.orders(.json, options).read(text)
    }

    @Test func valuesOfOtherTypesAreReadByTheirText() throws {
        let result = try read(#"{"id":"7","customer":42,"total":"12.50","ordered_on":"2026-03-17","is_paid":1}"#)
        #expect(result == .init(rows: ["7|42|12.50|2026-03-17|t"]))
        let other = try read(
            #"{"id":8.0,"customer":{"a": [1]},"total":1e2,"ordered_on":"17.3.2026","is_paid":"false"}"#)
        #expect(other == .init(rows: [#"8|{"a": [1]}|100.00|2026-03-17|f"#]))
        for wrong in [#"{"id":"x"}"#, #"{"id":""}"#, #"{"id":1.5}"#, #"{"id":true}"#, #"{"id":1,"is_paid":"maybe"}"#] {
            #expect(try read(wrong).refused.count == 1, "\(wrong)")
        }
    }

    /// Short flat records have a reader of their own. A tab behind the brace sends a record to simdjson instead.
    @Test func bothReadersAgree() throws {
        let types: [DataType] = [.smallint, .bigint, .double, .numeric, .text, .timestamp]
        var table = TextTable(types.enumerated().map { ColumnSchema(name: "c\($0)", type: $1) }, .json)
        // By these rules, any number is a time.
        table.schema.rules = ReadingRules.signedZeros
        var rng = EngineRandom(seed: 7)
        func digits(_ most: Int) -> String { (0...rng.below(most)).map { _ in String(rng.below(10)) }.joined() }
        func number(_ most: Int) -> String { rng.pick(["", "", "-"]) + digits(most) }
        let plain = #""x":1,"c0":1,"c1":1,"c2":1,"c3":1,"c4":"a","c5":1700000000000}"#
        var lines: [String] = []
        let count = TestTier.size(600, 3000)
        for _ in 0..<count {
            let time = rng.pick([number(16), #""2026-02-2\#(digits(1))T10:00:00.5Z""#])
            var line = Array(
                #""x":\#(number(3)),"c0": \#(number(5)),"c1":\#(number(20)),"c2":\#(number(9)).\#(digits(9)), "c3":\#(number(4)).\#(digits(3)),"c4":"a}b","c5":\#(time)}"#
            )
            if rng.chance(50) { line[rng.below(line.count)] = rng.pick(Array(#""\,:.-e0 {}Cxé"#)) }
            lines += [plain, String(line)]
        }
        let flat = try table.read(lines.map { "{" + $0 + "\n" }.joined())
        let general = try table.read(lines.map { "{\t" + $0 + "\n" }.joined())
        #expect(zip(flat.rows, general.rows).first { $0 != $1 } == nil)
        #expect(flat.rows.count == general.rows.count && flat.refused.count == general.refused.count)
        #expect(flat.rows.count > count + count / 6 && flat.refused.count > count / 6)
    }

    @Test func aFieldMatchesWhateverItsCaseIfOnlyOneDoes() throws {
        #expect(try read(#"{"ID":7,"Customer":"A","extra":1}"#).rows == ["7|A|-|-|-"])
        #expect(try read(#"{"Customer":"A","id":7,"customer":"B"}"#).rows == ["7|B|-|-|-"])
        #expect(try read(#"{"id":7,"customer":"B","CUSTOMER":"A"}"#).rows == ["7|B|-|-|-"])
        #expect(try read(#"{"ID":"x","id":7}"#).rows == ["7|-|-|-|-"])
        #expect(try read(#"{"id":7,"Customer":"A","CUSTOMER":"B"}"#).refused.first?.contains("several fields") == true)
        // What a key was in one record is not what another one is at the same place.
        #expect(
            try read("{\"ID\":1,\"x\":2}\n{\"id\":3,\"Total\":4}\n{\"x\":1,\"iD\":5}").rows == [
                "1|-|-|-|-", "3|-|4.00|-|-", "5|-|-|-|-",
            ])
    }

    @Test func arraysAndObjectsOfSeveralLinesAreRecords() throws {
        let rows = ["1|a}]|-|-|-", "2|-|-|-|-"]
        #expect(try read("[{\"id\":1,\"customer\":\"a}]\"},{\"id\":2}]").rows == rows)
        #expect(try read("[\n  {\n    \"id\": 1,\n    \"customer\": \"a}]\"\n  },\n  {\"id\": 2}\n]\n").rows == rows)
        #expect(try read("{\n  \"id\": 1,\r\n \"customer\": \"a}]\"\n}\n{\"id\": 2}").rows == rows)
        // Without line ends, or with the commas of an array.
        #expect(try read("{\"id\":1,\"customer\":\"a}]\"}{\"id\":2}").rows == rows)
        #expect(try read("{\"id\":1,\"customer\":\"a}]\"},\n{\"id\":2},\n").rows == rows)
        // One broken line stays one.
        let broken = try read("{\"id\":1\n{\"id\":2}\n{\"id\":3}\n")
        #expect(broken.rows.count == 2 && broken.refused.count == 1)
    }

    @Test(arguments: [
        (#"{"id":1,"total":NaN}"#, "write NaN in quotes"),
        (#"{"id":1,"total": -Infinity}"#, "write Infinity in quotes"),
        ("{'id': 1}", "double quotes"), (#"{"customer":"NaN","id":}"#, "not valid JSON"),
    ])
    func whatMakesARecordInvalidIsNamed(record: String, reason: String) throws {
        #expect(try read(record).refused.first?.hasSuffix(reason) == true)
    }

    @Test func deletionsAreMarkedInSeveralWays() throws {
        let table = TextTable(
            [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "v", type: .text)], .json, key: [0])
        for mark in [
            #""_deleted":true"#, #""_deleted":"true""#, #""_deleted":1"#, #""_deleted":"1""#, #""__deleted":"true""#,
        ] {
            #expect(try table.read("{\"id\":1,\"v\":\"a\",\(mark)}") == .init(deleted: ["1|-"]), "\(mark)")
        }
        for mark in [#""_deleted":false"#, #""__deleted":"false""#, #""_deleted":0"#, #""_deleted":null"#] {
            #expect(try table.read("{\"id\":1,\(mark)}") == .init(rows: ["1|-"]), "\(mark)")
        }
        #expect(try table.read(#"{"id":1,"_deleted":"perhaps"}"#).refused.count == 1)
        let log = TextTable([ColumnSchema(name: "id", type: .integer)], .json)
        #expect(try log.read(#"{"id":1,"_deleted":"true"}"#).refused.first?.contains("no primary key") == true)
        #expect(try log.read(#"{"id":1,"_deleted":"false"}"#).rows == ["1"])
    }

    @Test func fieldsWithoutAColumnAreCounted() {
        let table = TextTable([ColumnSchema(name: "id", type: .integer)], .json)
        let decoder = SourceDecoder(schema: table.schema, partition: 0)
        let text = Array(#"{"id":1,"a":2,"b":3}{"id":2,"a":2}"#.utf8)
        let lengths: [Int32] = [-1, 20, -1, 14]
        lengths.withUnsafeBytes { lengths in
            text.withUnsafeBytes { text in
                guard let first = text.baseAddress, let second = lengths.baseAddress else { return }
                _ = decoder.decode(RawRecords(bytes: first, lengths: second, count: 2, firstOffset: 0, appendTime: 0))
            }
        }
        #expect(decoder.unknownFields == ["a": 2, "b": 1])
    }

    @Test func theDecimalMarkCountsForTextsAndNotForNumbers() throws {
        let columns = [ColumnSchema(name: "a", type: .numeric), ColumnSchema(name: "b", type: .integer)]
        let text = #"{"a":"2.500","b":"3.000"}{"a":2.500,"b":3.000}"#
        #expect(try TextTable(columns, .json, options: ["decimal": ","]).read(text).rows == ["2500|3000", "2.500|3"])
        #expect(try TextTable(columns, .json).read(text).rows == ["2.500|3"])
    }

    @Test func objectsInsideABrokenOneAreNoRecords() throws {
        let table = TextTable([ColumnSchema(name: "id", type: .integer)], .json)
        let broken = "[\n {\"id\": 1},\n {\n  \"id\": 2,\n  \"lines\": [\n   {\"id\": 90},\n"
        #expect(try table.read(broken).rows == ["1"])
        let result = try table.read(broken + " {\"id\": 3}\n")
        #expect(result.rows == ["1", "3"] && result.refused.count == 1)
    }

    @Test func aNameThatIsProbablyWrongIsNoted() {
        let table = TextTable([ColumnSchema(name: "part_no", type: .integer)], .json)
        #expect(
            table.notes(#"{"partNo":1}"#) == [#"the first record lacks "part_no", and no column is named "partNo""#])
        #expect(table.notes(#"{"PART_NO":1,"more":2}"#) == [])
    }

    @Test func aSurplusCommaIsNamed() throws {
        #expect(try TextTable.orders(.json).read(#"{"id":1,}"#).refused.first?.contains("last comma") == true)
    }
}

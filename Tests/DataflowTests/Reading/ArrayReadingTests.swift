import Testing

import Dataflow

/// Finds an array that loses its shape in a record, and an old table that would replay to other rows.
@Suite struct ArrayReadingTests {
    /// A field, and its value by the newest and by the first rules. nil if the record is refused.
    private static let cases: [(field: String, newest: String?, first: String?)] = [
        ("[1, 2]", "{1,2}", "{1,2}"),
        ("[[1, 2], [3, null]]", "{{1,2},{3,NULL}}", nil),
        ("[[], []]", "{}", nil),
        ("[[1, 2], [3]]", nil, nil),
        ("[[1], null]", nil, nil),
        ("[1, [2]]", nil, nil),
        ("[[[[[[[1]]]]]]]", nil, nil),
        (#""{{1},{2}}""#, "{{1},{2}}", nil),
        (#""[0:1]={1,2}""#, "[0:1]={1,2}", nil),
        (#""[1:5]={1,2}""#, nil, "{1,2}"),
        (#""[1:1][1:1]={1}""#, nil, nil),
        (#""[-9223372036854775808:9223372036854775807]={1}""#, nil, nil),
    ]

    @Test(arguments: [DataType.real, .double]) func aZeroKeepsItsSignByTheNewRules(_ type: DataType) throws {
        var table = TextTable([ColumnSchema(name: "a", type: .array(of: type))], .json)
        for (rules, value) in [(ReadingRules.newest, "{-0,-0,0,-1}"), (ReadingRules.exact, "{0,0,0,-1}")] {
            table.schema.rules = rules
            #expect(try table.read("{\"a\": [-0, -0.0e3, 0, -1]}\n").rows.first == value)
        }
    }

    @Test func plainWordsAreReadLikeAnyTextOfAnArray() throws {
        let type = DataType.array(of: .text)
        let table = TextTable([ColumnSchema(name: "a", type: type)], .json)
        let parts = ["", "a", "b1", "NULL", "nUll", "nulls", " ", "é", "'", "{", "}", ",", ",", "[", "\\", "\""]
        for (first, second, third) in parts.flatMap({ a in parts.flatMap { b in parts.map { (a, b, $0) } } }) {
            let text = "{\(first)\(second)\(third)}"
            let wanted = try? TextFormat.parse(text, as: type)
            let result = try table.read(
                "{\"a\": \"\(text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\""))\"}\n")
            #expect(result.rows.first == wanted.map { TextFormat.string($0) }, "\(text)")
        }
    }

    @Test func shapesAreReadByTheTablesRules() throws {
        var table = TextTable([ColumnSchema(name: "a", type: .array(of: .integer))], .json)
        for (field, newest, first) in Self.cases {
            for (rules, value) in [(ReadingRules.newest, newest), (ReadingRules.first, first)] {
                table.schema.rules = rules
                let result = try table.read("{\"a\": \(field)}\n")
                #expect(result.rows.first == value, "\(field) by rules \(rules)")
                #expect(result.refused.count == (value == nil ? 1 : 0))
            }
        }
    }
}

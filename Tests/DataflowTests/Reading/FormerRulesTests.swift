// What tables with the sixth reading rules accept, and newer ones refuse.
// Catches: a new refusal that changes the replay of an old table, and an old record that is too large to start a node with.
import Dataflow
import Reading
import Testing

@Suite struct FormerRulesTests {
    private static func table(_ columns: [ColumnSchema], key: [Int] = [], rules: ReadingRules) -> TextTable {
        var table = TextTable(columns, .json, key: key)
        table.schema.rules = rules
        return table
    }

    @Test(arguments: [#"{"data":[1]}"#, #"{"orderId":1}"#])
    func aRecordWithOtherNamesIsARowOfNulls(_ record: String) throws {
        let columns = [ColumnSchema(name: "order_id", type: .integer)]
        #expect(try Self.table(columns, rules: ReadingRules.signedZeros).read(record) == .init(rows: ["-"]))
        #expect(try Self.table(columns, rules: ReadingRules.newest).read(record).refused.count == 1)
    }

    @Test func aColumnNamedDeletedIsAlsoTheMark() throws {
        let columns = [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "_deleted", type: .boolean)]
        let record = #"{"id":1,"_deleted":true}"#
        #expect(try Self.table(columns, key: [0], rules: ReadingRules.signedZeros).read(record).deleted.count == 1)
        #expect(try Self.table(columns, key: [0], rules: ReadingRules.newest).read(record).rows.count == 1)
    }

    @Test(arguments: [
        (ReadingRules.newest, 0, true), (ReadingRules.newest, 1, false), (ReadingRules.signedZeros, 8, true),
        (ReadingRules.signedZeros, 20_000, false), (ReadingRules.first, 20_000, false),
    ])
    func theDecodedSizeHasAHigherLimit(rules: ReadingRules, numbers: Int, isAccepted: Bool) throws {
        let record = "{\"v\":[\(Array(repeating: "1e131071", count: numbers).joined(separator: ","))]}"
        let result = try Self.table([ColumnSchema(name: "v", type: .jsonb)], rules: rules).read(record)
        #expect(result.rows.count == (isAccepted ? 1 : 0))
        #expect(result.refused.count == (isAccepted ? 0 : 1))
    }
}

import Dataflow
import SQL
import Testing

struct QuestionTests {
    private func question(_ text: String, _ type: DataType) throws -> Question {
        Question([try TextFormat.parse(text, as: type)], of: [ColumnSchema(name: "a", type: type)])
    }

    @Test func spellingsOfOneValueAreOneQuestion() throws {
        let short: Question = try question("1.0", .numeric)
        let long: Question = try question("1.00", .numeric)
        #expect(short == long)
    }

    /// XXH3 multiplies two words of a key. The first equals a word of its secret here, so the second has no effect.
    @Test func argumentsWithOneHashAreDifferentQuestions() throws {
        let start: String = "\\x" + String(repeating: "00", count: 11) + "cb79e64eccc0e578"
        let first: Question = try question(start + String(repeating: "00", count: 40), .bytea)
        let second: Question = try question(start + "01" + String(repeating: "00", count: 39), .bytea)
        #expect(first.slot(among: Int.max) == second.slot(among: Int.max))
        #expect(first != second)
    }
}

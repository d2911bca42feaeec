// Functions that look for many characters or values among many others, against a plain way of doing the same; and work on one row that
// nobody waits for any more. Finds a wrong value where another way is taken for long arguments, and a query that its time limit does not end.
import Dataflow
import Testing

@Suite struct LongTextTests {
    private static let alphabet: [Unicode.Scalar] = ["a", "b", "c", " ", "é", "ß", "€", "漢", "🙂"]

    private static func text(_ length: Int, _ rng: inout EngineRandom) -> String {
        var scalars = String.UnicodeScalarView()
        for _ in 0..<length { scalars.append(rng.pick(alphabet)) }
        return String(scalars)
    }

    /// What a function gives for arguments as texts.
    private static func call(_ key: String, _ arguments: [String]) throws -> Datum {
        let function = try #require(FunctionRegistry.function(key: key), "\(key)")
        let columns = try zip(function.arguments, arguments).map { type, text -> Column in
            let builder = ColumnBuilder(type: type, capacity: 1)
            builder.append(type == .text ? .text(text) : try TextFormat.parse(text, as: type))
            return builder.finish()
        }
        var errors: [RowError] = []
        let result = function.kernel(columns, 1, nil, &errors)
        #expect(errors.isEmpty)
        return result.datum(at: 0)
    }

    @Test(arguments: [1, 2, 3, 4, 5, 6] as [UInt64])
    func charactersAreFoundAmongOthers(_ seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        for _ in 0..<60 {
            let text = Self.text(rng.below(80), &rng)
            let (from, to) = (Self.text(rng.below(12), &rng), Self.text(rng.below(9), &rng))
            let (old, new) = (Array(from.unicodeScalars), Array(to.unicodeScalars))
            var translated = String.UnicodeScalarView()
            for scalar in text.unicodeScalars {
                guard let place = old.firstIndex(of: scalar) else {
                    translated.append(scalar)
                    continue
                }
                if place < new.count { translated.append(new[place]) }
            }
            #expect(try Self.call("translate(text,text,text)", [text, from, to]) == .text(String(translated)))
            let left = text.unicodeScalars.drop { old.contains($0) }
            #expect(try Self.call("ltrim(text,text)", [text, from]) == .text(String(String.UnicodeScalarView(left))))
            var both = String.UnicodeScalarView(left)
            while let last = both.last, old.contains(last) { both.removeLast() }
            #expect(try Self.call("btrim(text,text)", [text, from]) == .text(String(both)))
        }
    }

    /// A part of which the beginning comes again and again.
    @Test func aPartIsFoundBehindManyFalseStarts() throws {
        for count in [0, 31, 32, 33, 500] {
            let text = String(repeating: "ab", count: count) + "abc" + "ab"
            #expect(try Self.call("strpos(text,text)", [text, "abc"]) == .integer(Int32(2 * count + 1)))
            #expect(try Self.call("strpos(text,text)", [text, "abd"]) == .integer(0))
            #expect(
                try Self.call("replace(text,text,text)", [text, "abc", "-"])
                    == .text(String(repeating: "ab", count: count) + "-ab"))
        }
    }

    @Test(arguments: [5, 40, 300])
    func valuesAreFoundAmongOthers(_ count: Int) throws {
        let even = "{" + (0..<count).map { "\(2 * $0)" }.joined(separator: ",") + ",NULL}"
        let some = "{" + (0..<count).reversed().map { "\(2 * $0)" }.joined(separator: ",") + "}"
        let odd = "{" + (0..<count).map { "\(2 * $0 + 1)" }.joined(separator: ",") + "}"
        #expect(try Self.call("@>(integer[],integer[])", [even, some]) == .boolean(true))
        #expect(try Self.call("@>(integer[],integer[])", [some, even]) == .boolean(false))
        #expect(try Self.call("&&(integer[],integer[])", [even, odd]) == .boolean(false))
        #expect(try Self.call("&&(integer[],integer[])", [odd, even]) == .boolean(false))
        #expect(try Self.call("&&(integer[],integer[])", [even, some]) == .boolean(true))
    }

    /// Marks behind a letter, in the wrong order: 230 is the class of the acute accent, 220 that of the grave one below.
    @Test func manyMarksOfOneLetterAreNormalized() throws {
        let (above, below) = ("\u{301}", "\u{316}")
        let text = "e" + String(repeating: above + below, count: 100_000)
        let normal = "e" + String(repeating: below, count: 100_000) + String(repeating: above, count: 100_000)
        guard case .text(let decomposed) = try Self.call("normalize(text,text)", [text, "NFD"]) else {
            Issue.record("no text")
            return
        }
        #expect(Array(decomposed.utf8) == Array(normal.utf8))
    }

    /// Each match is looked for up to the text's end: a minute and a half in all.
    @Test func aQueryEndsWithinARow() {
        let values = GraphNode(
            id: OperatorID(1), kind: .values([[.text(String(repeating: "a", count: 230_000))]]), inputs: [],
            types: [.text], owner: "")
        let count = Expression.call(
            "regexp_count(text,text)", [.column(0, type: .text), .literal(.text("a*b|a"), type: .text)], type: .integer)
        let project = GraphNode(
            id: OperatorID(2), kind: .project([count]), inputs: [OperatorID(1)], types: [.integer], owner: "")
        var calls = 0
        #expect(throws: QueryError.cancelled) {
            try QueryRunner.run(
                QueryRunnerTests.plan([values, project], columns: 1), scans: [:],
                isCancelled: {
                    calls += 1
                    return calls > 100
                })
        }
        #expect(calls > 100)
    }
}

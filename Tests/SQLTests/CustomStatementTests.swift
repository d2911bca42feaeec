import Actors
import Connectors
import Dataflow
import SQL
import Testing

/// The parser of our own statements.
@Suite struct CustomStatementTests {
    /// Uses every part that the parser offers.
    private struct Watch: CustomStatement {
        static let form = "CREATE WATCH name [(column type, …)] ON relation WHERE condition [EVERY n] | AS query"
        let name: NameSyntax
        let query: QuerySyntax
        var values: [String] = []

        init(_ parser: inout StatementParser) throws(Failure) {
            name = try parser.name()
            if parser.sees("(") { _ = try parser.columns(of: name) }
            if parser.take("AS") {
                query = try parser.query(before: "EVERY", "WITH (")
            } else {
                try parser.expect("ON")
                let relation = try parser.name()
                try parser.expect("WHERE")
                query = QuerySyntax(relation, where: try parser.expression(before: "EVERY", "WITH ("))
            }
            if parser.take("EVERY") { values.append("\(try parser.integer(in: -1...60))") }
            if parser.take("WITH") { values += try parser.options().map { "\($0.name)=\($0.value)" } }
            if parser.take("FOR") { values.append(try parser.identifier()) }
            if parser.take("SAY") { values.append(try parser.string()) }
        }

        func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
            let created = try binder.create(view: name, as: query)
            return values.isEmpty ? created : .nothing(notice: values.joined(separator: "|"))
        }
    }

    /// Begins with the same words.
    private struct WatchOff: CustomStatement {
        static let form = "CREATE WATCH name OFF"

        init(_ parser: inout StatementParser) throws(Failure) {
            _ = try parser.name()
            try parser.expect("OFF")
        }

        func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { .nothing(notice: "off") }
    }

    private let catalog: Catalog

    init() throws {
        var pipeline = Pipeline()
        try pipeline.run("CREATE TABLE t (a bigint, ts timestamp); CREATE MATERIALIZED VIEW v AS SELECT a FROM t")
        catalog = pipeline.catalog
    }

    private func outcome(_ text: String, _ arguments: [String?] = []) -> Result<String, SQLError> {
        do throws(SQLError) {
            let own: [any CustomStatement.Type] = SQLCompiler.definitions + [Watch.self, WatchOff.self]
            guard let last = try SQLCompiler.parse(text, arguments: arguments, own: own).last else {
                return .success("")
            }
            switch try SQLCompiler.bind(last, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions) {
            case .nothing(let notice): return .success(notice)
            case .create(let deployment, _):
                return .success("\(deployment.relation.name): \(deployment.relation.columns.map(\.name))")
            case .explain(let lines): return .success(lines[0])
            default: return .success("other")
            }
        } catch { return .failure(error) }
    }

    private func error(_ text: String) -> SQLError? {
        if case .failure(let error) = outcome(text) { error } else { nil }
    }

    @Test(arguments: [
        ("create watch W on public.t where a > 1", #"w: ["a", "ts"]"#),
        (#"CREATE WATCH U&"d!0061" UESCAPE '!' AS WITH c AS (SELECT 1 AS x) SELECT * FROM (TABLE c)"#, #"da: ["x"]"#),
        (
            #"CREATE WATCH w ON t WHERE (a > 1) EVERY -1 WITH (x = y, z) FOR "A""b" SAY E'\x41'"#,
            #"-1|x=y|z=true|A"b|A"#
        ),
        (
            "CREATE WATCH w (b text) AS SELECT '2020-01-01'::timestamp with time zone AS z WITH (x = 1) SAY $1",
            "x=1|it's"
        ),
        ("CREATE WATCH w OFF", "off"), ("EXPLAIN CREATE WATCH w AS SELECT a FROM t", "View w (a)"),
    ]) func partsAreRead(text: String, wanted: String) throws {
        #expect(try outcome(text, ["it's"]).get().hasPrefix(wanted), "\(outcome(text, ["it's"]))")
    }

    @Test(arguments: [
        ("CREATE WATCH «select OFF", #"syntax error at or near "select""#),
        ("CREATE WATCH «\"w OFF", #"unterminated quoted identifier at or near ""w OFF""#),
        ("CREATE WATCH w ON t«", "syntax error at end of input"),
        ("CREATE WATCH w OFF «now", #"syntax error at or near "now""#),
        ("CREATE WATCH w ON t WHERE a > «EVERY 3", #"syntax error at or near "EVERY""#),
        ("CREATE WATCH w ON t WHERE a > 1«) EVERY 3", #"syntax error at or near ")""#),
        ("CREATE WATCH w ON t WHERE «a > 1 ORDER BY a", "this is more than one expression"),
        ("SELECT 'ä'; CREATE WATCH wä ON t WHERE a > «b", #"column "b" does not exist"#),
        ("CREATE WATCH w AS SELECT 1 FROM (SELECT 1), (SELECT 2) WHERE «b", #"column "b" does not exist"#),
        ("CREATE WATCH w AS «DROP TABLE t", #"syntax error at or near "DROP""#),
        ("CREATE WATCH w ON t WHERE true EVERY «61", "61 is not between -1 and 60"),
        ("CREATE WATCH w ON t WHERE true EVERY 1 SAY «x", #"syntax error at or near "x""#),
        ("CREATE WATCH w ON t WHERE true WITH (a = 1, «a = 2)", #"option "a" is given twice"#),
        ("CREATE WATCH «v AS SELECT 1", #"relation "v" already exists"#),
        ("PREPARE p AS CREATE WATCH w «OF", #"syntax error at or near "OF""#),
        ("«EXPLAIN CREATE WATCH w OFF", "EXPLAIN of this statement is not supported"),
        ("CREATE SINK s FROM «WITH (connector = 'blackhole')", #"syntax error at or near "WITH""#),
        (
            "CREATE SOURCE s (a int PRIMARY KEY, «PRIMARY KEY (a))",
            #"multiple primary keys for table "s" are not allowed"#
        ),
    ]) func errorsPointAtTheirPlace(marked: String, message: String) {
        let found = error(marked.filter { $0 != "«" })
        #expect(found?.message == message)
        #expect(found?.position == marked.unicodeScalars.prefix { $0 != "«" }.count + 1)
    }

    @Test func theHintHasTheFormsThatCameFurthest() {
        #expect(error("CREATE WATCH w OF")?.hint == "\(Watch.form) or \(WatchOff.form)")
        #expect(error("CREATE WATCH w OFF x")?.hint == WatchOff.form)
        #expect(error("CREATE TABLE x (a int b c)")?.hint == nil)
    }

    private static let strays = #"( ) , . = - * $1 'x' '' "" "Q" " ' /* 1 1a 99999999999999999999 ä if not public null"#

    /// Drops, repeats, swaps and adds tokens after the first `kept`.
    private static func mutated(_ text: String, kept: Int, _ random: inout ParseTests.SplitMix) -> [Substring] {
        var tokens = text.split(separator: " ")
        let pool = tokens[kept...] + strays.split(separator: " ")
        for _ in 0...random.below(3) where tokens.count > kept {
            let place = kept + random.below(tokens.count - kept)
            switch random.below(5) {
            case 0: tokens.remove(at: place)
            case 1: tokens.removeSubrange(place...)
            case 2: tokens.swapAt(place, kept + random.below(tokens.count - kept))
            default: tokens.insert(Array(pool)[random.below(pool.count)], at: place)
            }
        }
        return tokens
    }

    /// PostgreSQL's grammar is the oracle: SOURCE is another word for TABLE.
    @Test(arguments: [
        (
            "CREATE",
            "IF NOT EXISTS public . s ( a bigint NOT NULL , b text DEFAULT 'x' , PRIMARY KEY ( a ) ) WITH ( topic = 'x' )"
        ),
        ("DROP", #"IF EXISTS t , public . "u" CASCADE"#),
    ]) func aSourceIsReadAsPostgresReadsATable(verb: String, rest: String) {
        var random = ParseTests.SplitMix(state: 26)
        var accepted = 0
        for _ in 0..<TestTier.size(300, 1_500) {
            let tail = Self.mutated(rest, kept: 0, &random).joined(separator: " ")
            if tail.isEmpty { continue }
            let (ours, theirs) = (error("\(verb) SOURCE \(tail)"), error("\(verb) TABLE  \(tail)"))
            if ours == nil { accepted += 1 }
            #expect((ours == nil) == (theirs == nil), "\(tail): \(ours as Any), \(theirs as Any)")
            guard let ours, let theirs, theirs.code == "42601", ours.code == "42601" else { continue }
            // PostgreSQL sees that IF begins a clause one word earlier, and reads further in a name of many parts.
            if tail.lowercased().hasPrefix("if ") && !tail.hasPrefix(rest.prefix(verb == "DROP" ? 10 : 14)) { continue }
            #expect(ours.position == theirs.position && ours.message == theirs.message, "\(tail): \(ours), \(theirs)")
        }
        #expect(accepted > TestTier.size(1, 10))
    }

    @Test(arguments: [
        "CREATE WATCH w ( b text ) ON t WHERE a IN ( 1 , 2 ) EVERY 5 WITH ( x = 'y' ) FOR me SAY 'so'",
        "EXPLAIN CREATE WATCH w AS SELECT a FROM ( SELECT * FROM session ( t PARTITION BY a , ts , interval '1s' ) )",
        "PREPARE p AS CREATE SINK IF NOT EXISTS s FROM public . v WITH ( connector = 'blackhole' )",
        "CREATE TABLE g WITH ( connector = generator , kind = bid )", "DROP SINK IF EXISTS s , t RESTRICT",
    ]) func anErrorNamesTheTokenAtItsPlace(statement: String) {
        var random = ParseTests.SplitMix(state: 2_026)
        var named = 0
        for _ in 0..<TestTier.size(120, 600) {
            let text = "SELECT '𝄞'; " + Self.mutated(statement, kept: 1, &random).joined(separator: " /* ö */ ")
            guard let error = error(text) else { continue }
            #expect(error.code != "XX000", "\(text)")
            guard let position = error.position else { continue }
            #expect((13...text.unicodeScalars.count + 1).contains(position), "\(text): \(error)")
            let lead = "syntax error at or near \""
            guard error.message.hasPrefix(lead) else { continue }
            named += 1
            let token = error.message.dropFirst(lead.count).dropLast()
            let there = String(text.unicodeScalars.dropFirst(position - 1))
            // The comma that stands for PARTITION BY is not in the text.
            #expect(there.hasPrefix(token) || there.hasPrefix("PARTITION"), "\(text): \(error)")
        }
        #expect(named > TestTier.size(15, 100))
    }
}

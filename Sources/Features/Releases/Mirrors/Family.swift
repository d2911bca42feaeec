internal import Actors
internal import Coordination
internal import Dataflow
internal import FoundationEssentials
internal import Glibc
internal import SQL
internal import Session

/// A "family" is the set of sources or sinks that one `CREATE SOURCES` or `CREATE SINKS` statement creates, one for
/// each table that matches patterns such as `'shop.*'`. This type holds that statement's patterns and options, and
/// writes the `CREATE SOURCE` or `CREATE SINK` for a single table. The job ``NewTables`` uses it to cover tables that
/// appear later.
///
/// Each source or sink of the family keeps this value as JSON in an option, so the family lasts as long as any of its
/// members. This is a stored format.
struct Family: Sendable, Equatable, Codable {
    let schema: String
    private(set) var patterns: [String] = []
    private(set) var except: [String] = []
    let options: [String: String]

    /// Parses what follows the statement's first two words.
    init(_ parser: inout StatementParser, options written: inout [OptionSyntax]) throws(Failure) {
        schema = parser.take("IN SCHEMA") ? try parser.identifier() : Namespace.standard
        try parser.expect("FOR")
        repeat { patterns.append(try parser.string()) } while parser.take(",")
        if parser.take("EXCEPT") { repeat { except.append(try parser.string()) } while parser.take(",") }
        try parser.expect("WITH")
        written = try parser.options()
        options = Dictionary(written.map { ($0.name, $0.value) }) { $1 }
        guard options[Connection.option] != nil else {
            throw Failure(.syntaxError, "the statement needs the option \"\(Connection.option)\"")
        }
    }

    /// Reads the family from the options of a source or a sink. Fails if the options have none.
    init?(of own: [String: String]) {
        guard let text: String = own[TableFamily.option.name] else { return nil }
        do { self = try JSONDecoder().decode(Family.self, from: Data(text.utf8)) } catch { return nil }
        guard options[Connection.option] == own[Connection.option] else { return nil }
    }

    private func list(_ given: [String: String], follows: Bool) throws -> String {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var all: [String: String] = given
        all[TableFamily.option.name] = follows ? String(decoding: try encoder.encode(self), as: UTF8.self) : nil
        return all.sorted { $0.key < $1.key }.map { name, value in
            "\(name.allSatisfy { $0.isLetter || $0 == "_" } ? name : SQLText.identifier(name)) = \(SQLText.literal(value))"
        }.joined(separator: ", ")
    }

    // MARK: Sources

    /// The tables that no source in this schema reads through the connection.
    func unread(_ tables: [ListedTable], in schema: String, _ catalog: Catalog) -> [ListedTable] {
        let read: Set<String> = Set(
            catalog.entries(with: .connector).filter {
                $0.schemaName == schema
                    && $0.schema?.options[Connection.option] == options[Connection.option]
            }.compactMap { $0.schema?.options["table"] })
        return tables.filter { read.isDisjoint(with: $0.spellings) }
    }

    /// Returns the `CREATE SOURCE` statement for a table. A source that polls does not store the family, because it has
    /// no task that would see new tables.
    func source(for table: ListedTable, in schema: String) throws -> String {
        let list: String = try list(
            options.merging(["table": table.spellings[0]]) { $1 }, follows: options["cursor"] == nil)
        return "CREATE SOURCE \(SQLText.identifier(schema)).\(SQLText.identifier(table.name)) WITH (\(list))"
    }

    // MARK: Sinks

    /// The options in which a star stands for the name of a sink's input.
    static let targets: [String] = ["table", "index"]

    func takes(_ name: String) -> Bool {
        patterns.contains { fnmatch($0, name, 0) == 0 } && !except.contains { fnmatch($0, name, 0) == 0 }
    }

    func sinkName(for input: String) -> String {
        DerivedName.fitting("\(input)_to_\(options[Connection.option] ?? "")")
    }

    func sink(for input: String, in schema: String) throws -> String {
        var own: [String: String] = options
        own["index"]?.replace("*", with: input.lowercased())
        own["table"]?.replace("*", with: input.contains { ".\"`".contains($0) } ? SQLText.identifier(input) : input)
        let place: String = SQLText.identifier(schema)
        return
            "CREATE SINK \(place).\(SQLText.identifier(sinkName(for: input))) FROM \(place).\(SQLText.identifier(input)) WITH (\(try list(own, follows: true)))"
    }
}

extension Sessions {
    /// Runs statements in one transaction.
    func run(_ statements: [String], as client: Client) async throws(SessionError) {
        let session: SQLSession = open(SessionSettings(), for: client)
        do throws(SessionError) {
            for text in ["BEGIN"] + statements + ["COMMIT"] { try await session.execute(text) }
        } catch {
            try await session.execute("ROLLBACK")
            throw error
        }
    }
}

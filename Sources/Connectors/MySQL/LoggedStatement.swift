/// An SQL statement that MySQL has written to its binary log as text, such as DDL.
///
/// A source follows a table through the log's row events, but a statement such as `TRUNCATE orders` changes the table
/// without any. So the statement is parsed just enough to tell whether it may write, truncate, replace or alter a given
/// table. ``StatementEffects`` asks these questions, and the table's new columns then come from the catalogue.
struct LoggedStatement {
    private let tokens: [StatementToken]
    private let client: ClientSettings
    private let database: String
    private let foldsNames: Bool

    /// - Parameter foldsNames: whether the server ignores the case of the names of tables and databases.
    init(_ tokens: [StatementToken], client: ClientSettings, database: String, foldsNames: Bool) {
        var own: ArraySlice<StatementToken> = tokens[...]
        // MariaDB's SET STATEMENT … FOR.
        if own.skip("SET", "STATEMENT") { own = own.drop { $0.keyword != "FOR" }.dropFirst() }
        while own.last?.keyword == ";" { own.removeLast() }
        self.tokens = Array(own)
        self.client = client
        self.database = database
        self.foldsNames = foldsNames
    }

    private func keyword(at place: Int) -> String { tokens.keyword(at: place) }

    func begins(with word: String) -> Bool { keyword(at: 0) == word }

    /// Whether the statement was logged instead of the rows that it has changed. A `SELECT` is logged for its
    /// functions' writes.
    var writes: Bool {
        ["INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "WITH", "SELECT", "DO"].contains(keyword(at: 0))
    }

    // MARK: Tables

    private func isSame(_ token: StatementToken, _ name: String) -> Bool {
        token.isName && (foldsNames ? token.text.lowercased() == name.lowercased() : token.text == name)
    }

    /// Where the table's name is, with its database if that is written.
    private func places(of table: RemoteTable) -> [Range<Int>] {
        let isInDatabase: Bool =
            foldsNames ? database.lowercased() == table.schema.lowercased() : database == table.schema
        return tokens.indices.dropFirst().compactMap { place in
            guard isSame(tokens[place], table.name), keyword(at: place + 1) != "." else { return nil }
            guard place >= 2, keyword(at: place - 1) == "." else { return isInDatabase ? place..<place + 1 : nil }
            return isSame(tokens[place - 2], table.schema) ? place - 2..<place + 1 : nil
        }
    }

    /// The tokens after the table's name, if these tokens begin with that name.
    private func tokens(after table: RemoteTable, in rest: ArraySlice<StatementToken>) -> ArraySlice<StatementToken>? {
        places(of: table).first { $0.lowerBound == rest.startIndex }.map { tokens[$0.upperBound...] }
    }

    private func dropsDatabase(of table: RemoteTable) -> Bool {
        let place: Int = begins(with: "DROP") ? 1 : keyword(at: 2) == "REPLACE" ? 3 : -1
        return ["DATABASE", "SCHEMA"].contains(keyword(at: place)) && tokens.contains { isSame($0, table.schema) }
    }

    func names(_ table: RemoteTable) -> Bool { !places(of: table).isEmpty || dropsDatabase(of: table) }

    /// Whether the table's name follows one of these words.
    private func names(_ table: RemoteTable, after before: [String]) -> Bool {
        places(of: table).contains { before.contains(keyword(at: $0.lowerBound - 1)) }
    }

    private func mentions(anyOf names: Set<String>) -> Bool {
        tokens.contains { $0.isName && names.contains($0.text.uppercased()) }
    }

    /// Whether the statement may set off a chain of `programs` (triggers, views, routines and foreign keys) that leads
    /// to the table.
    func reaches(_ table: RemoteTable, through programs: [(name: String, body: LoggedStatement)]) -> Bool {
        var (ways, newest): (Set<String>, Set<String>) = ([], [table.name.uppercased()])
        while !newest.isEmpty {
            newest = Set(programs.filter { $0.body.mentions(anyOf: newest) }.map { $0.name.uppercased() }).subtracting(
                ways)
            ways.formUnion(newest)
        }
        return mentions(anyOf: ways)
    }

    func truncates(_ table: RemoteTable) -> Bool {
        var rest: ArraySlice<StatementToken> = tokens[...]
        guard rest.skip("TRUNCATE") else { return false }
        rest.skip("TABLE")
        return tokens(after: table, in: rest) != nil
    }

    /// Whether it may drop, create or repair the table, or exchange its rows with those of another table.
    func mayReplace(_ table: RemoteTable) -> Bool {
        if dropsDatabase(of: table) { return true }
        let head: ArraySlice<StatementToken> = tokens.prefix(4)
        return switch keyword(at: 0) {
        case "RENAME", "REPAIR": names(table)
        case "DROP": ["TABLE", "TABLES"].contains(keyword(at: 1)) && names(table)
        case "CREATE": !head.has("TEMPORARY") && head.has("TABLE") && names(table, after: ["TABLE"])
        case "ALTER":
            alteration(of: table) == nil
                && (names(table, after: ["TABLE"])
                    || tokens.has("RENAME") && names(table, after: ["TO", "AS", "=", "RENAME"]))
        default: false
        }
    }

    /// Returns what the statement does to `table`, or nil unless it is an `ALTER TABLE` of that table, or creates or
    /// drops one of its indexes.
    func alteration(of table: RemoteTable) -> LoggedAlteration? {
        var rest: ArraySlice<StatementToken> = tokens[...]
        if rest.skip("ALTER") {
            let modifiers: ArraySlice<StatementToken> = rest.prefix { ["ONLINE", "IGNORE"].contains($0.keyword) }
            rest.removeFirst(modifiers.count)
            guard rest.skip("TABLE") else { return nil }
            rest.skip("IF", "EXISTS")
            return tokens(after: table, in: rest).map {
                LoggedAlteration($0, ignoresErrors: modifiers.has("IGNORE"), client: client)
            }
        }
        guard tokens.prefix(5).has("INDEX"), names(table, after: ["ON"]) else { return nil }
        let drops: Bool = begins(with: "DROP") || keyword(at: 2) == "REPLACE"
        let isPrimary: Bool = tokens.contains { $0.text.uppercased() == "PRIMARY" }
        return LoggedAlteration(
            only: isPrimary ? .unknown : drops ? .dropsIndex : .keepsColumns, isUnique: tokens.has("UNIQUE"),
            client: client)
    }
}

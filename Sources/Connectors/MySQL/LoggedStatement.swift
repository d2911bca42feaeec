/// A statement in a binary log, as words. It tells only which tables the statement may touch: their columns come from
/// the catalogue.
struct LoggedStatement {
    /// A name, a keyword, or one of `.,()`.
    private struct Word {
        let text: String
        /// In capitals. Empty if it was in quotes.
        let keyword: String
        /// The number or the text that follows it.
        var literal: String?
    }

    /// Without comments, numbers and texts.
    private var words: [Word] = []
    private let database: String
    private let foldsNames: Bool

    /// - Parameter foldsNames: whether the server ignores the case of the names of tables and databases.
    init(_ text: String, database: String, foldsNames: Bool) {
        (self.database, self.foldsNames) = (database, foldsNames)
        var rest: ArraySlice<UInt8> = Array(text.utf8)[...]
        func isOfName(_ byte: UInt8) -> Bool {
            byte >= 0x80 || byte == 0x24 || byte == 0x5F || byte &- 0x30 <= 9 || (byte | 0x20) &- 0x61 <= 25
        }
        while let first: UInt8 = rest.first {
            if rest.starts(with: "/*!".utf8) || rest.starts(with: "/*M!".utf8) {
                rest = rest.drop { $0 != 0x21 }.dropFirst().drop { $0 &- 0x30 <= 9 }
            } else if rest.starts(with: "/*".utf8) {
                while !rest.isEmpty, !rest.starts(with: "*/".utf8) { rest = rest.dropFirst() }
            } else if first == UInt8(ascii: "#") || rest.starts(with: "--".utf8) && rest.dropFirst(2).first ?? 0 <= 0x20
            {
                rest = rest.drop { $0 != 0x0A }
            } else if first == 0x60 || first == 0x22 {
                var name: [UInt8] = []
                rest.removeFirst()
                while let byte: UInt8 = rest.popFirst(), byte != first || rest.first == first {
                    if byte == first || first == 0x22 && byte == 0x5C { rest = rest.dropFirst() }
                    name.append(byte)
                }
                words.append(Word(text: String(decoding: name, as: UTF8.self), keyword: ""))
            } else if first == 0x27 {
                let start: ArraySlice<UInt8> = rest
                repeat { rest = rest.dropFirst(rest.first == 0x5C ? 2 : 1) } while rest.first ?? first != first
                note(literal: start[start.startIndex + 1..<rest.startIndex])
                rest = rest.dropFirst()
            } else {
                let word: ArraySlice<UInt8> =
                    ".,()".utf8.contains(first) ? rest.prefix(1) : rest.prefix(while: isOfName)
                rest = rest.dropFirst(max(word.count, 1))
                guard !word.allSatisfy({ $0 &- 0x30 <= 9 }) else {
                    if first > 0x20 { note(literal: word.isEmpty ? [first] : word) }
                    continue
                }
                let text: String = String(decoding: word, as: UTF8.self)
                words.append(Word(text: text, keyword: text.uppercased()))
            }
        }
        // MariaDB's SET STATEMENT … FOR.
        if begins(with: "SET"), let place: Int = place(of: "FOR") { words.removeFirst(place + 1) }
    }

    /// Several in a row are joined by a backslash, so that they look like no plain value.
    private mutating func note(literal: ArraySlice<UInt8>) {
        guard let last: Int = words.indices.last else { return }
        words[last].literal = (words[last].literal.map { $0 + "\\" } ?? "") + String(decoding: literal, as: UTF8.self)
    }

    private func place(of keyword: String) -> Int? { words.firstIndex { $0.keyword == keyword } }
    private func keyword(at place: Int) -> String { words.indices.contains(place) ? words[place].keyword : "" }
    private func has(_ keyword: String, amongFirst count: Int) -> Bool { place(of: keyword) ?? count < count }

    func begins(with word: String) -> Bool { keyword(at: 0) == word }

    /// Whether it stands in the log in the place of the rows that it has changed. A `SELECT` is there for its functions.
    var writes: Bool {
        ["INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "WITH", "SELECT", "DO"].contains(keyword(at: 0))
    }

    // MARK: Tables

    private func isSame(_ first: String, _ second: String) -> Bool {
        foldsNames ? first.lowercased() == second.lowercased() : first == second
    }

    /// Where the table's name is, with its database if that is written.
    private func places(of table: RemoteTable) -> [Int] {
        words.indices.dropFirst().compactMap { place in
            guard isSame(words[place].text, table.name), keyword(at: place + 1) != "." else { return nil }
            guard place >= 2, keyword(at: place - 1) == "." else { return isSame(database, table.schema) ? place : nil }
            return isSame(words[place - 2].text, table.schema) ? place - 2 : nil
        }
    }

    private func dropsDatabase(of table: RemoteTable) -> Bool {
        let place: Int = begins(with: "DROP") ? 1 : keyword(at: 2) == "REPLACE" ? 3 : -1
        return ["DATABASE", "SCHEMA"].contains(keyword(at: place)) && words.contains { isSame($0.text, table.schema) }
    }

    func names(_ table: RemoteTable) -> Bool { !places(of: table).isEmpty || dropsDatabase(of: table) }

    /// Whether the table's name follows one of these words.
    private func names(_ table: RemoteTable, after before: [String]) -> Bool {
        places(of: table).contains { before.contains(keyword(at: $0 - 1)) }
    }

    private func mentions(anyOf names: Set<String>) -> Bool { words.contains { names.contains($0.text.uppercased()) } }

    /// Whether it may set off one of these triggers, views and routines that leads to the table.
    func reaches(_ table: RemoteTable, through programs: [(name: String, body: LoggedStatement)]) -> Bool {
        var (ways, newest): (Set<String>, Set<String>) = ([], [table.name.uppercased()])
        while !newest.isEmpty {
            newest = Set(programs.filter { $0.body.mentions(anyOf: newest) }.map { $0.name.uppercased() }).subtracting(
                ways)
            ways.formUnion(newest)
        }
        return mentions(anyOf: ways)
    }

    func alters(_ table: RemoteTable) -> Bool {
        begins(with: "ALTER") && names(table, after: ["TABLE", "EXISTS"])
            || has("INDEX", amongFirst: 5) && names(table, after: ["ON"])
    }

    /// For a statement that defines something: whether the table's rows may change without an event for each.
    ///
    /// - Parameter table: as it is after the statement.
    func mayChangeRows(of table: RemoteTable) -> Bool {
        if dropsDatabase(of: table) { return true }
        return switch keyword(at: 0) {
        case "RENAME", "REPAIR": true
        case "DROP": ["TABLE", "TABLES"].contains(keyword(at: 1))
        case "CREATE":
            !has("TEMPORARY", amongFirst: 4) && has("TABLE", amongFirst: 4)
                && names(table, after: ["TABLE", "REPLACE"])
        case "ALTER" where alters(table):
            has("IGNORE", amongFirst: 3) || !clauses.allSatisfy { Self.keepsRows($0, table) }
        case "ALTER": names(table, after: ["TO", "AS", "RENAME"]) && place(of: "RENAME") != nil
        default: false
        }
    }

    // MARK: Alterations

    /// What an `ALTER TABLE` does. Each has its words outside brackets, without `IF EXISTS` and `TO`.
    private var clauses: [[Word]] {
        guard begins(with: "ALTER"), var start: Int = place(of: "TABLE") else { return [] }
        start += keyword(at: start + 1) == "IF" ? 4 : 2
        if keyword(at: start) == "." { start += 2 }
        if ["WAIT", "NOWAIT"].contains(keyword(at: start)) { start += 1 }
        var (clauses, depth): ([[Word]], Int) = ([[]], 0)
        for word in words.dropFirst(start) {
            switch word.keyword {
            case "(": depth += 1
            case ")": depth -= 1
            case "," where depth == 0: clauses.append([])
            case "IF", "EXISTS", "TO": break
            default: if depth == 0 { clauses[clauses.count - 1].append(word) }
            }
        }
        return clauses.filter { !$0.isEmpty }
    }

    /// Whether a clause is known to leave the values of the columns that stay.
    private static func keepsRows(_ clause: [Word], _ table: RemoteTable) -> Bool {
        let object: String = clause.dropFirst().first?.keyword ?? ""
        return switch clause[0].keyword {
        case "ALTER", "ALGORITHM", "LOCK", "COMMENT", "AUTO_INCREMENT", "FORCE", "ENABLE", "DISABLE", "ROW_FORMAT",
            "DEFAULT",
            "REORGANIZE", "ANALYZE", "OPTIMIZE":
            true
        case "ENGINE": object == "INNODB"
        // A primary key turns NULL into zero.
        case "ADD": !clause.contains { $0.keyword == "PRIMARY" }
        case "RENAME": ["COLUMN", "INDEX", "KEY"].contains(object)
        case "DROP" where ["INDEX", "KEY", "FOREIGN", "CHECK"].contains(object): true
        case "DROP" where ["PARTITION", "PRIMARY", "SYSTEM"].contains(object): false
        // A column that is still there was added again.
        case "DROP": !clause.dropFirst().contains { table[$0.text] != nil }
        default: false
        }
    }

    var alteration: TableBinding.Alteration {
        var found = TableBinding.Alteration()
        for clause in clauses {
            let names: [String] = clause.dropFirst().filter { $0.keyword != "COLUMN" }.map { $0.text.uppercased() }
            if clause[0].keyword == "CHANGE" || clause.prefix(2).map(\.keyword) == ["RENAME", "COLUMN"] {
                if names.count >= 2 { found.renamed[names[1]] = names[0] }
            } else if clause[0].keyword == "DROP", names.count == 1, clause.last?.keyword != "PARTITION" {
                found.dropped.insert(names[0])
            }
        }
        return found
    }

    /// Whether it only adds columns and indexes, or changes defaults. Rows before it then mean the same, or have too few columns.
    var onlyAdds: Bool {
        !clauses.isEmpty && clauses.allSatisfy { ["ADD", "ALTER", "ALGORITHM", "LOCK"].contains($0[0].keyword) }
            || begins(with: "CREATE")
    }

    /// The value that the rows get for each column that it adds, by its name in capitals. Only plain ones are told.
    func added(to table: RemoteTable) -> [String: String?] {
        let harmless: Set<String> = ["NULL", "UNSIGNED", "COMMENT", "FIRST", "DEFAULT", "NOT", "AFTER"]
        var found: [String: String?] = [:]
        for clause in clauses where clause[0].keyword == "ADD" && alters(table) {
            let own: [Word] = clause.dropFirst().filter { $0.keyword != "COLUMN" }
            let rest: ArraySlice<Word> = own.dropFirst(2).prefix { $0.keyword != "AFTER" }
            guard own.count >= 2, let column: RemoteColumn = table[own[0].text], column.family != "timestamp",
                rest.allSatisfy({ harmless.contains($0.keyword) }), !["SERIAL", "AS"].contains(own[1].keyword)
            else { continue }
            let name: String = column.name.uppercased()
            guard let place: Int = rest.firstIndex(where: { $0.keyword == "DEFAULT" }) else {
                if !rest.contains(where: { $0.keyword == "NOT" }) { found[name] = .some(nil) }
                continue
            }
            guard let text: String = rest[place].literal else { continue }
            let isNumber: Bool = column.family.hasSuffix("int") && Int(text).map { "\($0)" } == text
            let isText: Bool =
                column.family == "varchar" && text.last != " " && text.utf8.allSatisfy { $0 < 0x7F && $0 != 0x5C }
            if isNumber || isText { found[name] = text }
        }
        return found
    }
}

/// A statement in a binary log, as words. It tells only which tables the statement may touch: their columns come from
/// the catalogue.
struct LoggedStatement {
    /// In capitals, without quotes, comments and texts. A dot is a word.
    private var words: [String] = []
    private let database: String

    init(_ text: String, database: String) {
        self.database = database.uppercased()
        var rest: ArraySlice<UInt8> = Array(text.utf8)[...]
        func isOfName(_ byte: UInt8) -> Bool {
            byte >= 0x80 || byte == 0x24 || byte == 0x5F || byte &- 0x30 <= 9 || (byte | 0x20) &- 0x61 <= 25
        }
        while let first: UInt8 = rest.first {
            var word: ArraySlice<UInt8> = []
            if rest.starts(with: "/*".utf8), !rest.starts(with: "/*!".utf8) {
                while !rest.isEmpty, !rest.starts(with: "*/".utf8) { rest = rest.dropFirst() }
            } else if first == UInt8(ascii: "#") || rest.starts(with: "-- ".utf8) {
                rest = rest.drop { $0 != 0x0A }
            } else if first == 0x60 || first == 0x22 {
                word = rest.dropFirst().prefix { $0 != first }
                rest = rest.dropFirst(word.count + 2)
            } else if first == 0x27 {
                repeat { rest = rest.dropFirst(rest.first == 0x5C ? 2 : 1) } while rest.first ?? first != first
                rest = rest.dropFirst()
            } else {
                word = first == 0x2E ? rest.prefix(1) : rest.prefix(while: isOfName)
                rest = rest.dropFirst(max(word.count, 1))
                if word.allSatisfy({ $0 &- 0x30 <= 9 }) { word = [] }
            }
            if !word.isEmpty { words.append(String(decoding: word, as: UTF8.self).uppercased()) }
        }
        // MariaDB's SET STATEMENT … FOR.
        if begins(with: "SET"), let place: Int = words.firstIndex(of: "FOR") { words.removeFirst(place + 1) }
    }

    func begins(with word: String) -> Bool { words.first == word }
    func has(_ word: String) -> Bool { words.contains(word) }

    /// The former names of the columns that it renames, by their new ones.
    var renamed: [String: String] {
        var found: [String: String] = [:]
        for place in words.indices where words[place] == "CHANGE" || words[place...].starts(with: ["RENAME", "COLUMN"])
        {
            let names: [String] = words[(place + 1)...].prefix(6).filter {
                !["COLUMN", "IF", "EXISTS", "TO"].contains($0)
            }
            if names.count >= 2 { found[names[1]] = names[0] }
        }
        return found
    }

    /// Where the table's name is, with its database if that is written.
    private func places(of table: RemoteTable) -> [Int] {
        let (schema, name): (String, String) = (table.schema.uppercased(), table.name.uppercased())
        return words.indices.compactMap { place in
            guard words[place] == name, place > 0, words.dropFirst(place + 1).first != "." else { return nil }
            guard place >= 2, words[place - 1] == "." else { return database == schema ? place : nil }
            return words[place - 2] == schema ? place - 2 : nil
        }
    }

    private func dropsDatabase(of table: RemoteTable) -> Bool {
        begins(with: "DROP") && (has("DATABASE") || has("SCHEMA")) && words.last == table.schema.uppercased()
    }

    func names(_ table: RemoteTable) -> Bool { !places(of: table).isEmpty || dropsDatabase(of: table) }

    /// Whether the table's name follows one of these words.
    private func names(_ table: RemoteTable, after before: [String]) -> Bool {
        places(of: table).contains { $0 > 0 && before.contains(words[$0 - 1]) }
    }

    func alters(_ table: RemoteTable) -> Bool {
        begins(with: "ALTER") && names(table, after: ["TABLE", "EXISTS"]) || has("INDEX") && names(table, after: ["ON"])
    }

    /// Whether the table's rows may change without an event for each.
    func mayChangeRows(of table: RemoteTable) -> Bool {
        switch words.first ?? "" {
        case "INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "WITH", "RENAME": true
        case "DROP": dropsDatabase(of: table) || words.dropFirst().first == "TABLE"
        case "CREATE":
            !has("TEMPORARY") && words.prefix(4).contains("TABLE") && names(table, after: ["TABLE", "REPLACE"])
        case "ALTER":
            names(table, after: ["TO", "AS", "RENAME"]) && has("RENAME")
                || alters(table)
                    && (has("IGNORE") || has("TABLESPACE")
                        || has("PARTITION") && ["DROP", "TRUNCATE", "EXCHANGE", "CONVERT"].contains(where: has))
        default: false
        }
    }
}

internal import Dataflow

/// A view whose table gets other columns. As in PostgreSQL, it goes on with the same ones, under the names that it has.
struct ReadingView {
    let view: Relation
    private let table: Relation
    private let text: [UInt8]
    private let tokens: [Token]
    /// The name of each token that has one.
    private let words: [String?]
    /// The columns of its other inputs.
    private let others: Set<String>
    private let head: String
    private var tail: String = ""

    init(_ view: Relation, of table: Relation, _ catalog: Catalog) {
        let (whole, query): (String, String) = (
            SQLText.orWritten(view) { () throws(Failure) in try Definition(view, catalog).create() },
            view.alert.map { SQLText.query(of: $0, in: catalog) } ?? view.expectation?.check
                ?? SQLText.query(of: view, in: catalog)
        )
        let own: [UInt8] = Array(query.utf8)
        (self.view, self.table, text, tokens) = (view, table, own, Lexer.tokens(own))
        words = tokens.map { $0.identifier(in: own) }
        let inputs: [RelationID] = view.alert.map { catalog.watched(by: $0).map(\.id) } ?? view.dependencies
        others = Set(inputs.filter { $0 != table.id }.flatMap { catalog[$0]?.columns.map(\.name) ?? [] })
        if let alert: Alert = view.alert {
            let start: [UInt8] = Array(view.statement.utf8.dropLast(alert.query.utf8.count))
            let options: ArraySlice<Token> = Lexer.tokens(start).drop { !$0.isSymbol("(") }.bracketed
            head =
                "CREATE ALERT \(SQLText.typed(view))\(options.isEmpty ? "" : " WITH (\(SQLText.text(of: options, in: start)))") AS "
            return
        }
        if let expectation: Expectation = view.expectation {
            // A condition stands in brackets, which only words follow.
            let rest: Int =
                expectation.check == nil ? 0 : whole.utf8.reversed().prefix { $0 != UInt8(ascii: ")") }.count + 1
            head = String(decoding: whole.utf8.dropLast(own.count + rest), as: UTF8.self)
            tail = String(decoding: whole.utf8.suffix(rest), as: UTF8.self)
            return
        }
        let start: [UInt8] = Array(whole.utf8.dropLast(own.count))
        let options: ArraySlice<Token> = Lexer.tokens(start).drop { !$0.isWord("with", in: start) }.dropLast()
        head =
            "CREATE \(view.kind.word.uppercased()) \(SQLText.typed(view)) "
            + "(\(view.columns.map { SQLText.typed($0.name) }.joined(separator: ", "))) "
            + "\(SQLText.text(of: options, in: start)) AS "
    }

    static func identifiers(_ text: String) -> [String] {
        let bytes: [UInt8] = Array(text.utf8)
        return Lexer.tokens(bytes).compactMap { $0.identifier(in: bytes) }
    }

    /// Functions, types and the qualifiers of columns keep their names.
    static func renaming(_ text: String, _ names: [String: String]) -> String {
        var bytes: [UInt8] = Array(text.utf8)
        let (original, tokens): ([UInt8], [Token]) = (bytes, Lexer.tokens(bytes))
        for (place, token) in tokens.enumerated().reversed() {
            guard let old: String = token.identifier(in: original), let new: String = names[old], new != old,
                !tokens[(place + 1)...].prefix(1).contains(where: { $0.isSymbol("(") || $0.isSymbol(".") }),
                case let first = place > 1 && tokens[place - 1].isSymbol(".") ? place - 2 : place,
                first == 0 || !original[..<tokens[first - 1].range.upperBound].suffix(2).elementsEqual("::".utf8)
            else { continue }
            bytes.replaceSubrange(token.range, with: SQLText.typed(new).utf8)
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The tokens that name the table in a FROM clause, and its alias there.
    private var mentions: [(tokens: ClosedRange<Int>, alias: String?)] {
        tokens.indices.dropFirst().compactMap { last in
            guard words[last] == table.localName, !tokens[(last + 1)...].prefix(1).contains(where: { $0.isSymbol(".") })
            else { return nil }
            let first: Int = last > 2 && tokens[last - 1].isSymbol(".") ? last - 2 : last
            let before: Token = tokens[first - 1]
            let clause: String? = words[..<first].last { ["select", "from", "where", "by"].contains($0) } ?? nil
            guard
                before.isWord("from", in: text) || before.isWord("join", in: text)
                    || before.isSymbol(",") && clause == "from"
            else { return nil }
            let next: [String?] = Array(words[(last + 1)...].prefix(2)) + [nil, nil]
            let alias: String? = next[0] == "as" ? next[1] : next[0].flatMap { Self.followers.contains($0) ? nil : $0 }
            return (first...last, alias)
        }
    }

    private static let followers: Set<String> = [
        "where", "group", "order", "having", "limit", "offset", "join", "inner", "left", "right", "full", "cross",
        "natural",
        "on", "using", "union", "except", "intersect", "window", "fetch", "emit", "with", "asof", "for",
    ]

    /// Whether the token is not qualified by another input's name.
    private func mayBeOwn(_ place: Int) -> Bool {
        guard place > 1, tokens[place - 1].isSymbol(".") else { return true }
        return others.isEmpty || (mentions.map(\.alias) + [table.localName]).contains(words[place - 2])
    }

    /// Whether a `*` stands for the table's columns.
    private var readsAll: Bool {
        guard view.expectation?.check == nil else { return false }
        let direct: [Int] = mentions.map(\.tokens.lowerBound)
        return tokens.indices.dropFirst().contains { place in
            let before: Token = tokens[place - 1]
            guard tokens[place].isSymbol("*"), mayBeOwn(place),
                before.isSymbol(".") || before.isSymbol(",") || ["select", "distinct"].contains(words[place - 1])
            else { return false }
            var depth: Int = 0
            let level: [Int] = tokens.indices[place...].filter { next in
                guard depth >= 0 else { return false }
                depth += tokens[next].isSymbol("(") ? 1 : tokens[next].isSymbol(")") ? -1 : 0
                return depth == 0
            }
            return direct.isEmpty || direct.contains(where: level.contains)
        }
    }

    func uses(_ column: String) -> Bool {
        readsAll || words.indices.contains { words[$0] == column && mayBeOwn($0) && ($0 == 0 || words[$0 - 1] != "as") }
    }

    /// nil if its statement can stay. `names` has the present name of each column that is left.
    func statement(_ names: [String: String], adding added: [String]) -> String? {
        let renamed: [String: String] = names.filter { $0.key != $0.value && uses($0.key) }
        let new: [String] = added + names.filter { $0.key != $0.value }.values
        // The labels of an alert have the names of its query's columns.
        let clashes: Bool =
            view.alert != nil && !renamed.isEmpty || readsAll && !new.isEmpty
            || new.contains { words.contains($0) || others.contains($0) }
            || renamed.keys.contains { others.contains($0) || $0 == table.localName }
        guard clashes || !renamed.isEmpty else { return nil }
        guard clashes, !mentions.isEmpty else {
            return head + Self.renaming(String(decoding: text, as: UTF8.self), renamed) + tail
        }
        // A sub-query gives it the table as it was.
        let kept: [String] = table.columns.map(\.name).filter {
            names[$0] != nil && (uses($0) || words.contains("natural"))
        }
        let list: [String] =
            kept.map {
                SQLText.typed(names[$0] ?? $0)
                    + (renamed[$0] == nil && names[$0] == $0 ? "" : " AS \(SQLText.typed($0))")
            }
            + TableSchema.metadataColumns.map(\.name).filter { words.contains($0) }
        var bytes: [UInt8] = text
        for (range, alias) in mentions.reversed() {
            let inner: String =
                "(SELECT \(list.isEmpty ? "1" : list.joined(separator: ", ")) FROM \(SQLText.typed(table)))"
            bytes.replaceSubrange(
                tokens[range.lowerBound].range.lowerBound..<tokens[range.upperBound].range.upperBound,
                with: (alias == nil ? "\(inner) AS \(SQLText.typed(table.localName))" : inner).utf8)
        }
        return head + String(decoding: bytes, as: UTF8.self)
    }
}

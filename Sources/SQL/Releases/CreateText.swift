internal import Dataflow

/// The CREATE statement of a table, a view or a sink, as far as it can be read without a catalog.
struct CreateText {
    /// As in ``Release/Version/kind``.
    let kind: String
    let name: NameSyntax
    /// The tokens behind the name. Blanks, comments and the case of words make no difference to them.
    let body: [String]
    /// Without `OR REPLACE`.
    let plain: String

    /// nil for any other statement.
    init?(_ statement: String) {
        let text: [UInt8] = Array(statement.utf8)
        do throws(Failure) {
            var parser: StatementParser = try StatementParser(text, Lexer.tokens(text).filter { !$0.isSymbol(";") })
            guard parser.take("CREATE") else { return nil }
            plain = parser.take("OR REPLACE") ? "CREATE " + SQLText.text(of: parser.rest, in: text) : statement
            if parser.take("FUNCTION") {
                let rest: ArraySlice<Token> = parser.rest.drop { !$0.isSymbol("(") }
                let written: FunctionName = try FunctionName(&parser)
                // A recorded function is a table, whose name has no types.
                let isRecorded: Bool =
                    parser.count(before: ["RECORDED"]) < parser.rest.count
                    && parser.count(before: ["AS", "RETURN", "BEGIN"]) == parser.rest.count
                (kind, name) = ("FUNCTION", isRecorded ? written.name : written.relationName)
                // A body in quotes is compared by its words, too.
                body = rest.flatMap { token -> [String] in
                    let isBody: Bool = token.isString && text[token.range.lowerBound] == UInt8(ascii: "$")
                    guard isBody,
                        rest.last(where: { $0.range.upperBound <= token.range.lowerBound })?.isWord("as", in: text)
                            == true
                    else { return Self.words([token], in: text) }
                    let tag: Int = text[token.range].dropFirst().prefix { $0 != UInt8(ascii: "$") }.count + 2
                    let inner: [UInt8] = Array(text[token.range].dropFirst(tag).dropLast(tag))
                    return Self.words(Lexer.tokens(inner)[...], in: inner)
                }
                return
            }
            _ = parser.take("UNLOGGED")
            guard let word: String = parser.relationKind() else { return nil }
            _ = parser.take("IF NOT EXISTS")
            (kind, name) = (word.uppercased(), try parser.name(allowsKeywords: true))
            let words: [String] = Self.words(parser.rest, in: text)
            body = kind == "TABLE" ? Self.withoutZeroLateness(words) : words
        } catch {
            return nil
        }
    }

    /// A stored table that does not state its lateness has one of 0. So stating that value is no change of the table.
    private static func withoutZeroLateness(_ words: [String]) -> [String] {
        let found: Int? = words.indices.dropFirst().dropLast(3).last { place in
            words[place] == "lateness" && words[place + 1] == "="
                && OptionType.microseconds(words[place + 2].filter { $0 != "'" }) == 0
        }
        guard let found else { return words }
        var rest: [String] = words
        rest.removeSubrange(words[found - 1] == "," ? found - 1...found + 2 : found...found + 3)
        return rest
    }

    static func words(_ tokens: ArraySlice<Token>, in text: [UInt8]) -> [String] {
        tokens.map { token in
            token.identifier(in: text).map { token.isQuoted ? SQLText.typed($0) : $0 }
                ?? String(decoding: text[token.range], as: UTF8.self)
        }
    }

    /// The value of an option in its `WITH (…)`, without the quotes.
    func option(_ name: String) -> String? {
        body.indices.dropLast(2).last { body[$0] == name && body[$0 + 1] == "=" }.map {
            body[$0 + 2].filter { $0 != "'" }
        }
    }

    /// Whether it says what the relation is, apart from the name.
    func describes(_ relation: Relation, in catalog: Catalog) -> Bool {
        guard kind == relation.kind.word.uppercased() else { return false }
        if body == CreateText(relation.statement)?.body, relation.namesItsInputs(in: catalog) { return true }
        return body == CreateText(relation.presentStatement(in: catalog))?.body
    }
}

extension Token {
    fileprivate var isQuoted: Bool { if case .quotedIdentifier = kind { true } else { false } }
}

extension Relation {
    /// Whether its statement has the present names of its inputs.
    fileprivate func namesItsInputs(in catalog: Catalog) -> Bool {
        dependencies.allSatisfy { id in
            guard let input: Relation = catalog[id] else { return true }
            return writtenName(of: id) == input.name
                && (kind != .sink
                    || isWritten(from: input.localName)
                        && (input.schemaName == Namespace.standard || isWritten(from: input.schemaName)))
        }
    }

    /// A sink has no bindings, and its input may have had another name for a while.
    private func isWritten(from name: String) -> Bool {
        (CreateText(statement)?.body ?? []).prefix { $0 != "(" }.contains { word in
            word == SQLText.typed(name) || word.split { $0 == "." || $0 == "\"" }.contains(name[...])
                || word == SQLText.typed(name + RelationID.deadSuffix)
        }
    }

    /// The name that its statement has for an input.
    func writtenName(of id: RelationID) -> String { bindings?.first { $0.value == id }?.key ?? id.label }

    fileprivate func presentStatement(in catalog: Catalog) -> String {
        SQLText.orWritten(self) { () throws(Failure) in try Definition(self, catalog).create() }
    }

    /// The statement that makes it again with the search path `public`. It is the user's own text where that will do.
    func statementForRelease(in catalog: Catalog) -> String {
        // Those that it was written with may have been dropped since.
        let hadConstraints: Bool =
            schema != nil
            && CreateText(statement)?.body.contains(where: ["check", "unique", "references"].contains) == true
        guard constraints == nil, !hadConstraints, namesItsInputs(in: catalog) else {
            return presentStatement(in: catalog)
        }
        return SQLText.definition(statement, named: localName, in: schemaName)
    }
}

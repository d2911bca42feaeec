package import Dataflow

// Tells what a CREATE statement defines, and under which name, from its first words alone. That needs neither a catalog
// nor a statement that is valid to its end.

/// What a CREATE statement defines. The raw values are the words of the statement. They are stored in the history of
/// the pipeline's changes (its releases).
package enum DefinitionKind: String, Sendable {
    case table = "TABLE"
    case view = "VIEW"
    case materializedView = "MATERIALIZED VIEW"
    case sink = "SINK"
    case expectation = "EXPECTATION"
    case alert = "ALERT"
    case function = "FUNCTION"
    case type = "TYPE"
    case sequence = "SEQUENCE"

    package init(_ kind: Relation.Kind) {
        self =
            switch kind {
            case .table: .table
            case .view: .view
            case .materializedView: .materializedView
            case .sink: .sink
            case .expectation: .expectation
            case .alert: .alert
            case .function, .recordedFunction: .function
            case .type: .type
            case .sequence: .sequence
            }
    }

    /// The word for this kind in messages.
    package var word: String { rawValue.lowercased() }
}

/// The first words of a CREATE statement. They can be read even if the rest has a syntax error.
package struct CreateHeader {
    package let kind: DefinitionKind
    /// The name of what is created. For a function in SQL, the name includes the types of the parameters.
    package let name: NameSyntax
    /// The statement without `OR REPLACE`, as it is stored.
    let plain: String
    package let isTemporary: Bool

    /// nil for a statement that creates no relation, function or type.
    package init?(_ statement: String) {
        let text: [UInt8] = Array(statement.utf8)
        do throws(Failure) {
            var parser = try StatementParser(text, Lexer.tokens(text).filter { !$0.isSymbol(";") })
            guard parser.take("CREATE") else { return nil }
            plain = parser.take("OR REPLACE") ? "CREATE " + SQLText.text(of: parser.rest, in: text) : statement
            _ = parser.take("GLOBAL") || parser.take("LOCAL")
            isTemporary = parser.take("TEMP") || parser.take("TEMPORARY")
            if parser.take("FUNCTION") {
                let written = try FunctionName(&parser)
                // A recorded function is a table, whose name has no types.
                let isRecorded: Bool =
                    parser.count(before: ["RECORDED"]) < parser.rest.count
                    && parser.count(before: ["AS", "RETURN", "BEGIN"]) == parser.rest.count
                kind = .function
                name = isRecorded ? written.name : written.relationName
                return
            }
            _ = parser.take("UNLOGGED") || parser.take("RECURSIVE")
            guard let found: DefinitionKind = parser.relationKind() else { return nil }
            _ = parser.take("IF NOT EXISTS")
            kind = found
            name = try parser.name(allowsKeywords: true)
        } catch {
            return nil
        }
    }
}

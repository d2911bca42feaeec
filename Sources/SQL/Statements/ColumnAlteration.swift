internal import Dataflow

/// Parses the forms of ALTER TABLE that change columns or options, such as `ALTER TABLE t ADD COLUMN c text`, into a
/// list of steps. Binding hands the steps to ``AlteredTable``, which applies them to the table's CREATE statement. The
/// result is deployed as the table's next version, which is built beside the running one. Options that affect no row
/// are changed in place instead.
package struct ColumnAlteration: CustomStatement {
    package static let form: String =
        "ALTER TABLE [IF EXISTS] name {ADD | DROP | RENAME | ALTER} [COLUMN] … | {SET | RESET} (option, …)"

    enum Step: Sendable {
        case add(String, definition: String, ifNotExists: Bool)
        case drop(String, ifExists: Bool, cascades: Bool)
        case rename(String, to: String)
        case type(String, String, using: String?)
        /// Replaces a clause of a column. Without a text, it removes the clause.
        case clause(String, ColumnDefinition.Clause.Kind, text: String?)
        case set([OptionSyntax])
        case reset([String])
        case constraint(String)
    }

    private let name: NameSyntax
    private let ifExists: Bool
    private var steps: [Step] = []

    package init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        _ = parser.take("ONLY")
        name = try parser.name()
        let (first, all): (Failure, ArraySlice<Token>) = (parser.unexpected(), parser.rest)
        do throws(Failure) {
            for item in all.items {
                parser.rest = item
                steps.append(try Self.step(&parser))
                guard parser.rest.isEmpty else { throw parser.unexpected() }
            }
        } catch {
            // Other statements begin with the same words, and have better errors.
            throw error.code == .nameTooLong ? error : first
        }
        let isOwn: Bool = steps.contains { step in
            switch step {
            case .constraint: false
            case .set(let options): options.contains { $0.name != "dead_letters" && !StorageParameters.has($0) }
            default: true
            }
        }
        guard isOwn else { throw first }
    }

    private static func step(_ parser: inout StatementParser) throws(Failure) -> Step {
        func rest(_ parser: inout StatementParser, before word: String = "") -> String {
            let own: ArraySlice<Token> = parser.rest.prefix { [text = parser.text] in !$0.isWord(word, in: text) }
            parser.rest = parser.rest.dropFirst(own.count)
            return SQLText.text(of: own, in: parser.text)
        }
        if parser.take("SET") { return .set(try parser.options()) }
        if parser.take("RESET (") {
            var names: [String] = []
            repeat { names.append(try parser.identifier()) } while parser.take(",")
            try parser.expect(")")
            return .reset(names)
        }
        if parser.take("ADD") {
            if ["CONSTRAINT", "UNIQUE", "CHECK", "FOREIGN"].contains(where: { parser.sees($0) }) {
                return .constraint(rest(&parser))
            }
            guard !parser.sees("PRIMARY"), !parser.sees("EXCLUDE") else { throw parser.unexpected() }
            _ = parser.take("COLUMN")
            let ifNotExists: Bool = parser.take("IF NOT EXISTS")
            return .add(try parser.identifier(), definition: rest(&parser), ifNotExists: ifNotExists)
        }
        guard let verb: String = ["DROP", "RENAME", "ALTER"].first(where: { parser.take($0) }),
            !parser.sees("CONSTRAINT"), !parser.sees("TO")
        else { throw parser.unexpected() }
        _ = parser.take("COLUMN")
        let ifExists: Bool = verb == "DROP" && parser.take("IF EXISTS")
        let column: String = try parser.identifier()
        if verb == "DROP" {
            return .drop(column, ifExists: ifExists, cascades: !parser.take("RESTRICT") && parser.take("CASCADE"))
        }
        if verb == "RENAME" {
            try parser.expect("TO")
            return .rename(column, to: try parser.identifier())
        }
        if parser.take("TYPE") || parser.take("SET DATA TYPE") {
            let type: String = rest(&parser, before: "using")
            return .type(column, type, using: parser.take("USING") ? rest(&parser) : nil)
        }
        if parser.take("SET DEFAULT") { return .clause(column, .defaultValue, text: "DEFAULT " + rest(&parser)) }
        if parser.take("ADD GENERATED") {
            return .clause(column, .generated, text: "GENERATED " + rest(&parser))
        }
        if parser.take("SET EXPRESSION AS") {
            return .clause(column, .generated, text: "GENERATED ALWAYS AS \(rest(&parser)) STORED")
        }
        if ["IDENTITY IF EXISTS", "IDENTITY", "EXPRESSION IF EXISTS", "EXPRESSION"].contains(where: {
            parser.take("DROP " + $0)
        }) {
            return .clause(column, .generated, text: nil)
        }
        if parser.take("DROP DEFAULT") { return .clause(column, .defaultValue, text: nil) }
        if parser.take("SET NOT NULL") { return .clause(column, .nullability, text: "NOT NULL") }
        try parser.expect("DROP NOT NULL")
        return .clause(column, .nullability, text: nil)
    }

    package func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        if let view: Relation = binder.catalog[name], view.isView, steps.count == 1,
            case .rename(let column, let newName) = steps[0]
        {
            return try binder.rename(column: column, to: newName, ofView: view)
        }
        let table: Relation = try binder.relation(name, "table") { DefinitionKind($0.kind) == .table }
        try binder.catalog.check(.see, table.id, at: name.location)
        var next: AlteredTable = try AlteredTable(table, binder)
        for step in steps { try next.apply(step) }
        return try next.statement()
    }
}

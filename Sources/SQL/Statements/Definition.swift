package import Dataflow

/// Writes the statements that make a relation as it is now. They are the user's own text, with today's names and settings.
struct Definition {
    private let relation: Relation
    private let catalog: Catalog
    private let text: [UInt8]
    private let tokens: [Token]

    init(_ given: Relation, _ catalog: Catalog) {
        let relation: Relation = given.withPresentTypes(in: catalog)
        (self.relation, self.catalog, text) = (relation, catalog, Array(relation.statement.utf8))
        tokens = Lexer.tokens(text)
    }

    /// The CREATE statement.
    func create() throws(Failure) -> String {
        let name: String = SQLText.typed(relation)
        switch relation.kind {
        case .type: return relation.enumType?.statement ?? relation.statement
        case .sequence: return relation.sequenceStatement
        case .function, .recordedFunction:
            return SQLText.definition(relation.statement, named: relation.localName, in: relation.schemaName)
        case .expectation(let own): return try relation.statement(of: own, in: catalog, query: query)
        case .alert(let alert, _):
            guard relation.statement.hasSuffix(alert.query) else { return relation.statement }
            return relation.statement.dropLast(alert.query.count) + SQLText.query(of: alert, in: catalog)
        case .table: return try table(named: name)
        case .sink: return sink(named: name)
        case .view, .materializedView:
            let view: CreateViewSyntax = try viewSyntax()
            let names: String = view.columns.map(SQLText.typed).joined(separator: ", ")
            let options: [(String, String)] =
                view.options.filter { $0.name != "memory" && $0.name != Promise.option }.map { ($0.name, $0.value) }
                + (relation.memory.map { [("memory", Self.size($0))] } ?? []) + Promise.written(of: relation)
            return
                "CREATE \(view.isMaterialized ? "MATERIALIZED " : "")VIEW \(name)\(names.isEmpty ? "" : " (\(names))")"
                + "\(Self.with(options)) AS \(try query())"
        }
    }

    /// The statements for its indexes and comments.
    var others: [String] {
        let name: String = SQLText.typed(relation)
        func comment(_ subject: String, _ text: String?) -> [String] {
            text.map { ["COMMENT ON \(subject) IS \(SQLText.literal($0))"] } ?? []
        }
        var all: [String] = comment("\(relation.kind.word.uppercased()) \(name)", relation.comment)
        for column in relation.columns {
            all += comment("COLUMN \(name).\(SQLText.typed(column.name))", relation.columnComments?[column.name])
        }
        for constraint in relation.allConstraints {
            all += comment("CONSTRAINT \(constraint.typedName) ON \(name)", constraint.comment)
        }
        for index in relation.indexes ?? [] {
            all.append(
                "CREATE \(index.isUnique ? "UNIQUE " : "")INDEX \(SQLText.typed(DerivedName.fitting(index.name))) ON \(name) \(index.definition)"
            )
            all += comment(
                "INDEX \(SQLText.typed(DerivedName.fitting(index.name), in: relation.schemaName))", index.comment)
        }
        return all
    }

    static func with(_ options: [(String, String)]) -> String {
        let list: String = options.map { "\($0.0) = \(SQLText.literal($0.1))" }.joined(separator: ", ")
        return list.isEmpty ? "" : " WITH (\(list))"
    }

    private static func size(_ bytes: Int) -> String {
        if bytes % (1 << 20) == 0 { return "\(bytes >> 20)MB" }
        return bytes % 1024 == 0 ? "\(bytes >> 10)kB" : "\(Double(bytes) / 1024)kB"
    }

    // MARK: Tables

    func tableSyntax() throws(Failure) -> CreateTableSyntax {
        switch try StatementParser.stored(relation.statement) {
        case .createTable(let table): table
        case .own(let source as CreateSource): source.table
        case .own(let source as CreateTableWithoutColumns): source.table
        default: CreateTableSyntax(name: NameSyntax(relation))
        }
    }

    /// `key` is a primary key to add, and `topic` takes the place of the table's own. `setting` changes options.
    func table(named name: String, key: String? = nil, topic: String? = nil, setting: [(String, String?)] = [])
        throws(Failure) -> String
    {
        let syntax: CreateTableSyntax = try tableSyntax()
        var lines: [String] = columns(syntax)
        for constraint in relation.allConstraints {
            let isUnnamed: Bool =
                constraint.name == DerivedName.fitting("\(relation.localName)_pkey") && constraint.kind == .primaryKey
            let head: String = isUnnamed ? "" : "CONSTRAINT \(constraint.typedName) "
            lines.append(head + constraint.definition(of: relation, in: catalog))
        }
        if let key { lines.append(key) }
        var options: [(String, String)] = options(syntax.options, topic: topic)
        for (name, value) in setting {
            options.removeAll { $0.0 == name }
            if let value { options.append((name, value)) }
        }
        return "CREATE TABLE \(name) (\n    \(lines.joined(separator: ",\n    "))\n)" + Self.with(options)
    }

    /// The definitions of the columns, without the constraints in them.
    func columns(_ syntax: CreateTableSyntax) -> [String] {
        guard !syntax.columns.isEmpty else {
            return relation.columns.map {
                "\(SQLText.typed($0.name)) \($0.typeName)\($0.isNullable ? "" : " NOT NULL")"
            }
        }
        return tokens.drop { !$0.isSymbol("(") }.bracketed.items.compactMap { item in
            let start: Int = item.first?.range.lowerBound ?? 0
            let own: [ConstraintSyntax] = syntax.constraints.filter { $0.location >= start }
            let kept: [ArraySlice<Token>] = item.split { token in
                own.contains { $0.location <= token.range.lowerBound && token.range.lowerBound < $0.end ?? .max }
            }
            return kept.isEmpty ? nil : kept.map { SQLText.text(of: $0, in: text) }.joined(separator: " ")
        }
    }

    func options(_ written: [OptionSyntax], topic other: String?) -> [(String, String)] {
        var options: [(String, String)] = written.filter {
            $0.name != "topic" && $0.name != "dead_letters" && !StorageParameters.has($0)
        }.map { ($0.name, $0.value) }
        if relation.schema?.eventTime?.lateness == 0, !options.contains(where: { $0.0 == "lateness" }) {
            options.append(("lateness", "0 seconds"))
        }
        if let name: String = relation.schema?.options["kafka_topic"],
            !options.contains(where: { $0.0 == "kafka_topic" })
        {
            options.append(("kafka_topic", name))
        }
        if let topic: String = other ?? relation.schema?.topic, !relation.isTemporary,
            topic != TopicName.valid(relation.name) || written.contains(where: { $0.name == "topic" })
        {
            options.append(("topic", topic))
        }
        if relation.schema?.retention != nil, relation.dropsDeadLetters != true {
            options.append(("dead_letters", "forever"))
        }
        return options
    }

    // MARK: Sinks and views

    private func sink(named name: String) -> String {
        guard case .sink(let target) = catalog.nodes.first(where: { $0.id == relation.node })?.kind,
            let input: Relation = catalog.state.input(ofSink: relation)
        else { return relation.statement }
        let read: String = input.localName + (target.deadLetters == nil ? "" : RelationID.deadSuffix)
        let with: Int? = tokens.indices.dropLast().last {
            tokens[$0].isWord("with", in: text) && tokens[$0 + 1].isSymbol("(")
        }
        let head: String = "CREATE SINK \(name) FROM \(SQLText.typed(read, in: input.schemaName)) "
        guard let with,
            relation.freshness
                != CreateText(relation.statement)?.option(Promise.option).flatMap(OptionType.microseconds)
        else { return head + SQLText.text(of: tokens[(with ?? tokens.endIndex)...], in: text) }
        let options: [String] =
            tokens[(with + 1)...].bracketed.items.filter { $0.first?.isWord(Promise.option, in: text) != true }
            .map { SQLText.text(of: $0, in: text) } + Promise.written(of: relation).map { "\($0) = '\($1)'" }
        return head + "WITH (\(options.joined(separator: ", ")))"
    }

    private func viewSyntax() throws(Failure) -> CreateViewSyntax {
        guard let view: CreateViewSyntax = try StatementParser.stored(relation.statement).view else {
            throw Failure(.internalError, "the stored statement of view \"\(relation.name)\" is not one")
        }
        return view
    }

    /// A view's query. It names its inputs by their present names, and their former ones become aliases.
    func query() throws(Failure) -> String {
        if let check: String = relation.expectation?.check,
            let on: Relation = catalog.state.inputs(of: relation).first.flatMap({ catalog[$0] })
        {
            return "SELECT * FROM \(SQLText.typed(on)) WHERE (\(check)) IS FALSE"
        }
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .maintained)
        binder.allowsSystem = true
        var edits: [Int: (count: Int, text: String)] = [:]
        for (name, input) in try binder.mentions(in: try viewSyntax().query, of: relation) {
            guard name.text != input.name || catalog.typed(input) != SQLText.typed(input),
                let first = tokens.firstIndex(where: { $0.range.lowerBound == name.location })
            else { continue }
            let alias: String = name.name == input.localName ? "" : " AS \(SQLText.typed(name.name))"
            let needsAlias: Bool =
                binder.unaliased.contains(name.location) && !tokens[first - 1].isWord("table", in: text)
            edits[first] = (dotted(from: first).count * 2 - 1, catalog.typed(input) + (needsAlias ? alias : ""))
            // For `tumble(t, …)`, the alias goes behind the call.
            if tokens[first - 1].isSymbol("("), binder.unaliased.contains(tokens[first - 2].range.lowerBound),
                QueryBinder.windowNames.contains(where: { tokens[first - 2].isWord($0, in: text) })
            {
                edits[tokens[(first - 1)...].bracketed.endIndex] = (1, ")" + alias)
            }
            // `schema.table.column` would no longer find it.
            for place in tokens.indices where edits[place] == nil && (place == 0 || !tokens[place - 1].isSymbol(".")) {
                let parts: [String] = dotted(from: place)
                guard parts.count > 2, parts[parts.count - 2] == name.name,
                    name.qualifier.map({ $0 == parts[parts.count - 3] }) != false
                else { continue }
                edits[place] = ((parts.count - 2) * 2 + 1, SQLText.typed(name.name))
            }
        }
        for called in relation.dependencies.compactMap({ catalog[$0] }) where catalog.searchPath.isEmpty {
            guard let name: String = called.function?.name else { continue }
            for place in tokens.indices.dropFirst().dropLast()
            where tokens[place].identifier(in: text) == name && tokens[place + 1].isSymbol("(")
                && !tokens[place - 1].isSymbol(".")
            {
                edits[place] = (1, "\(SQLText.typed(called.schemaName)).\(SQLText.typed(name))")
            }
        }
        var depth: Int = 0
        let opening: Int? = tokens.firstIndex { token in
            depth += token.isSymbol("(") ? 1 : token.isSymbol(")") ? -1 : 0
            return depth == 0 && token.isWord("as", in: text)
        }
        let first: Int = (opening ?? 0) + 1
        var (bytes, from): ([UInt8], Int) = ([], tokens[first].range.lowerBound)
        for (place, edit) in edits.sorted(by: { $0.key < $1.key }) where tokens[place].range.lowerBound >= from {
            bytes += text[from..<tokens[place].range.lowerBound]
            bytes += edit.text.utf8
            from = tokens[place + edit.count - 1].range.upperBound
        }
        // WITH [NO] DATA is no part of the query.
        let with: Int? =
            tokens.last?.isWord("data", in: text) == true
            ? tokens.suffix(3).firstIndex { $0.isWord("with", in: text) } : nil
        let end: Int = with.map { tokens[$0 - 1].range.upperBound } ?? text.count
        return String(decoding: bytes + text[from..<end], as: UTF8.self)
    }

    /// The names that begin at this token and have points between them. The last may be `*`.
    private func dotted(from first: Int) -> [String] {
        var parts: [String] = []
        for place in stride(from: first, to: tokens.count, by: 2) {
            guard place == first || tokens[place - 1].isSymbol("."),
                let part: String = tokens[place].isSymbol("*") ? "*" : tokens[place].identifier(in: text)
            else { break }
            parts.append(part)
        }
        return parts
    }
}

extension SQLText {
    /// The statements that make the relation again, with its indexes and comments. Each ends with a semicolon. They name
    /// where secrets are, as the relation does, and never hold one.
    package static func definition(of relation: Relation, in catalog: Catalog) -> String {
        let definition: Definition = Definition(relation, catalog)
        let create: String = orWritten(relation) { () throws(Failure) in try definition.create() }
        var all: [String] = [create]
        if let zone: String = relation.zone { all = ["SET TimeZone = \(literal(zone))"] + all + ["RESET TimeZone"] }
        if relation.readsDayFirst == true { all = ["SET DateStyle = 'ISO, DMY'"] + all + ["RESET DateStyle"] }
        let comments: [String] = catalog.unenforcedRules(of: relation).sorted(by: <).map { name, reason in
            "-- \(typed(name)) is NOT ENFORCED, because \(reason)".filter { !$0.isNewline }
        }
        return (comments + (all + definition.others).map { $0 + ";" }).joined(separator: "\n")
    }

    /// The query of a view, with the present names of its inputs.
    package static func query(of view: Relation, in catalog: Catalog) -> String {
        orWritten(view) { () throws(Failure) in try Definition(view, catalog).query() }
    }

    /// A view cannot be bound again without the system's relations that it reads. Its text is then as it was written.
    static func orWritten(_ relation: Relation, _ write: () throws(Failure) -> String) -> String {
        do throws(Failure) { return try DeepStack.run(write) } catch { return relation.statement }
    }

    static func text(of tokens: ArraySlice<Token>, in text: [UInt8]) -> String {
        guard let first: Token = tokens.first, let last: Token = tokens.last else { return "" }
        return String(decoding: text[first.range.lowerBound..<last.range.upperBound], as: UTF8.self)
    }
}

extension ArraySlice<Token> {
    /// What is inside the bracket that it begins with.
    var bracketed: ArraySlice<Token> {
        var depth: Int = 0
        return prefix { token in
            depth += token.isSymbol("(") ? 1 : token.isSymbol(")") ? -1 : 0
            return depth > 0
        }.dropFirst()
    }

    /// The parts between commas that are not in brackets.
    var items: [ArraySlice<Token>] {
        var depth: Int = 0
        return split { token in
            if token.isSymbol("(") || token.isSymbol("[") { depth += 1 }
            if token.isSymbol(")") || token.isSymbol("]") { depth -= 1 }
            return depth == 0 && token.isSymbol(",")
        }
    }
}

extension Relation {
    /// Whether it is a table or a materialized view with `WITH (…)`.
    package var hasOptions: Bool {
        guard schema != nil && alert == nil || isQueryable && expectation == nil else { return false }
        let text: [UInt8] = Array(statement.utf8)
        let tokens: [Token] = Lexer.tokens(text)
        return memory != nil || freshness != nil
            || zip(tokens, tokens.dropFirst()).contains { $0.isWord("with", in: text) && $1.isSymbol("(") }
    }
}

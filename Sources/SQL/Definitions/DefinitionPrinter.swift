package import Dataflow

/// Prints the SQL statements that would create a table, view, sink or other relation as it is now, with its indexes and
/// comments. `SHOW CREATE` needs that, and so does building a new version of the relation. The stored statement may be
/// out of date after a rename or an ALTER, so the printer takes the user's own text and puts in the present names,
/// constraints and options.
struct DefinitionPrinter {
    private let relation: Relation
    private let catalog: Catalog

    init(_ relation: Relation, _ catalog: Catalog) {
        self.relation = relation.withPresentTypes(in: catalog)
        self.catalog = catalog
    }

    /// The CREATE statement, or the stored one if this catalog lacks something that it reads.
    var presentStatement: String { SQLText.orWritten(relation, create) }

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
        case .sink: return try sink(named: name)
        case .view, .materializedView: return try view()
        }
    }

    /// - Parameter given: the names of its first columns, in the place of those that its statement has.
    func view(namingColumns given: [String] = []) throws(Failure) -> String {
        let name: String = SQLText.typed(relation)
        let view: CreateViewSyntax = try viewSyntax()
        let names: String = (given + view.columns.dropFirst(given.count)).map(SQLText.typed).joined(separator: ", ")
        let options: [(String, String)] =
            view.options.filter { $0.name != "memory" && $0.name != Promise.option }.map { ($0.name, $0.value) }
            + (relation.memory.map { [("memory", Self.size($0))] } ?? []) + Promise.written(of: relation)
        return
            "CREATE \(view.isMaterialized ? "MATERIALIZED " : "")VIEW \(name)\(names.isEmpty ? "" : " (\(names))")"
            + "\(Self.with(options)) AS \(try query())"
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

    /// `setting` changes options.
    func table(named name: String, setting: [(String, String?)] = []) throws(Failure) -> String {
        let syntax: CreateTableSyntax = try tableSyntax()
        var lines: [String] = columns(syntax)
        for constraint in relation.allConstraints {
            let isUnnamed: Bool =
                constraint.name == DerivedName.fitting("\(relation.localName)_pkey") && constraint.kind == .primaryKey
            let head: String = isUnnamed ? "" : "CONSTRAINT \(constraint.typedName) "
            lines.append(head + constraint.definition(of: relation, in: catalog))
        }
        var options: [(String, String)] = options(syntax.options)
        options += FoundOptions.printed(of: relation.schema, besides: options.map(\.0))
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
        let source = SourceText(relation.statement)
        return source.items(after: 0).compactMap { item in
            var kept: [Range<Int>] = []
            var start: Int = item.lowerBound
            for constraint in syntax.constraints where item.contains(constraint.location) {
                kept.append(start..<constraint.location)
                start = constraint.end ?? item.upperBound
            }
            let parts: [Range<Int>] = (kept + [start..<item.upperBound]).compactMap(source.trimming)
            return parts.isEmpty ? nil : parts.map { source[$0] }.joined(separator: " ")
        }
    }

    func options(_ written: [OptionSyntax]) -> [(String, String)] {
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
        if let topic: String = relation.schema?.topic, !relation.isTemporary,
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

    private func sink(named name: String) throws(Failure) -> String {
        let written = try DefinitionSyntax(parsing: relation.statement)
        guard case .sink(let target)? = catalog.state.node(relation.node)?.kind, case .sink(let sink) = written.body,
            let input: Relation = catalog.state.input(ofSink: relation)
        else { return relation.statement }
        let read: String = input.localName + (target.deadLetters == nil ? "" : RelationID.deadSuffix)
        let head: String = "CREATE SINK \(name) FROM \(SQLText.typed(read, in: input.schemaName)) "
        guard let list: Range<Int> = written.source.brackets(after: sink.input.location) else { return head }
        guard relation.freshness != written.option(Promise.option).flatMap(OptionType.microseconds) else {
            return head + "WITH " + written.source[list]
        }
        let promise: Int? = written.options.first { $0.name == Promise.option }?.location
        let options: [String] =
            written.source.items(after: list.lowerBound).filter { $0.lowerBound != promise }.map { written.source[$0] }
            + Promise.written(of: relation).map { "\($0) = '\($1)'" }
        return head + "WITH (\(options.joined(separator: ", ")))"
    }

    private func viewSyntax() throws(Failure) -> CreateViewSyntax {
        guard let view: CreateViewSyntax = try StatementParser.stored(relation.statement).view else {
            throw Failure(.internalError, "the stored statement of view \"\(relation.name)\" is not valid")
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
        let definition = try Definition(of: relation, in: catalog)
        let source: SourceText = definition.syntax.source
        var edits: [TextEdit] = definition.references.editsRenamingRelations(in: source) { read in
            let typed: String = catalog.typed(read.relation)
            let isFound: Bool = read.name.text == read.relation.name && typed == SQLText.typed(read.relation)
            return isFound ? nil : (read.relation, typed)
        }
        for case (let location, .function(let id)) in definition.references.objects where catalog.searchPath.isEmpty {
            guard let schema: String = catalog[id]?.schemaName, source.name(at: location).count == 1 else { continue }
            edits.append(TextEdit(inserting: SQLText.typed(schema) + ".", at: location))
        }
        return source.applying(edits, in: source.rangeOfQuery)
    }
}

extension SQLText {
    /// The statements that make the relation again, with its indexes and comments. Each ends with a semicolon. They
    /// name where secrets are, as the relation does, and never hold one.
    package static func definition(of relation: Relation, in catalog: Catalog) -> String {
        let definition = DefinitionPrinter(relation, catalog)
        let all: [String] = under(relation.definitionStyle(in: catalog), definition.presentStatement)
        let comments: [String] = catalog.unenforcedRules(of: relation).sorted(by: <).map { name, reason in
            "-- \(typed(name)) is NOT ENFORCED, because \(reason)".filter { !$0.isNewline }
        }
        return (comments + (all + definition.others).map { $0 + ";" }).joined(separator: "\n")
    }

    /// The statements that run `statement` under these settings, in a session that has the standard ones.
    static func under(_ style: TextStyle, _ statement: String) -> [String] {
        var all: [String] = [statement]
        if let zone: String = style.zone?.name { all = ["SET TimeZone = \(literal(zone))"] + all + ["RESET TimeZone"] }
        if style.readsDayFirst { all = ["SET DateStyle = 'ISO, DMY'"] + all + ["RESET DateStyle"] }
        return all
    }

    /// The query of a view, with the present names of its inputs.
    package static func query(of view: Relation, in catalog: Catalog) -> String {
        orWritten(view) { () throws(Failure) in try DefinitionPrinter(view, catalog).query() }
    }

    /// A view cannot be bound again without the system's relations that it reads. Its text is then as it was written.
    static func orWritten(_ relation: Relation, _ write: () throws(Failure) -> String) -> String {
        do throws(Failure) { return try DeepStack.run(write) } catch { return relation.statement }
    }
}

extension Relation {
    /// Whether the relation is a table or a materialized view with `WITH (…)`.
    package var hasOptions: Bool {
        guard schema != nil && alert == nil || isQueryable && expectation == nil else { return false }
        return memory != nil || freshness != nil || DefinitionSyntax(statement)?.options.isEmpty == false
    }
}

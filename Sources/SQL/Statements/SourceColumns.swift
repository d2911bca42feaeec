package import Dataflow

/// A user may write `CREATE SOURCE` without columns, and let Dataprism find them in the external system, such as a
/// PostgreSQL table. This file has the compiler's part of that. It recognises such a statement, and makes a *draft*, a
/// table with options but no columns, with which the node can ask the external system. It then writes the columns that
/// were found into the statement's text, so that the stored statement can be compiled again without that system.
extension ParsedStatement {
    private var tableSyntax: CreateTableSyntax? {
        switch syntax {
        case .createTable(let table) where table.likes.isEmpty: table
        case .own(let source as CreateSource): source.table
        case .own(let source as CreateTableWithoutColumns): source.table
        default: nil
        }
    }

    /// Whether the statement creates a table with a connector and no columns.
    package var lacksColumns: Bool {
        guard let table: CreateTableSyntax = tableSyntax, table.columns.isEmpty else { return false }
        return table.options.contains { $0.name == "connector" || $0.name == Connection.option }
    }

    /// Returns the table whose columns are to be found, with the options of its connection. Returns nil if its
    /// connector has fixed columns, or if clients push the records over HTTP.
    package func draft(_ catalog: Catalog, _ connectors: [ConnectorDescription]) throws(SQLError) -> TableSchema? {
        guard lacksColumns, let table: CreateTableSyntax = tableSyntax else { return nil }
        do throws(Failure) {
            let binder: StatementBinder = StatementBinder(catalog: catalog, connectors: connectors, text: text)
            let draft: TableSchema = try binder.draft(named: try catalog.placed(table.name), table.options)
            let source: ConnectorDescription.Source? = connectors.first { $0.name == draft.connector }?.source
            return source?.isPushed == true || source?.columns != nil ? nil : draft
        } catch {
            throw map.error(error)
        }
    }

    /// The statement's text before and after the point at which the columns are inserted.
    private var halves: (head: String, tail: String) {
        let source = SourceText(text)
        let end: Int = source.range.upperBound
        guard let list: Range<Int> = source.brackets(after: 0), let table: CreateTableSyntax = tableSyntax else {
            return (text, "")
        }
        // The first brackets are those of the options, so the statement has no list of columns at all.
        if table.options.contains(where: { list.contains($0.location) }),
            let name: Range<Int> = source.rangeOfName(at: table.name.location),
            let keyword: Range<Int> = source.trimming(name.upperBound..<list.lowerBound)
        {
            return (source[0..<keyword.lowerBound] + Relation.foundMark, "\n) " + source[keyword.lowerBound..<end])
        }
        // The brackets have only constraints, or nothing.
        let comma: String = source.items(after: 0).isEmpty ? "\n" : ",\n    "
        return (source[0..<list.lowerBound] + Relation.foundMark, comma + source[list.lowerBound + 1..<end])
    }

    /// Whether a stored statement is this one, with the columns that were found then.
    package func isCompleted(as stored: String) -> Bool {
        let (head, tail): (String, String) = halves
        return lacksColumns && stored.hasPrefix(head) && stored.hasSuffix(tail)
    }

    /// Returns the statement's text with these columns. The key is left out if the statement names one.
    package func completed(with columns: [ColumnSchema], key: [String], of draft: TableSchema) -> String {
        let (head, tail): (String, String) = halves
        let hasKey: Bool = tableSyntax?.primaryKey.isEmpty == false
        let follows: Bool = draft.connector == "iceberg" || draft.options["schema_registry"] != nil
        return head + (follows ? Relation.followingMark : "") + SQLText.definitions(of: columns, key: hasKey ? [] : key)
            + tail
    }

    /// The same statement, written in another way.
    package func rewritten(as other: String, own: [any CustomStatement.Type]) throws(SQLError) -> ParsedStatement {
        guard let parsed: ParsedStatement = try SQLCompiler.parse(other, own: own).first else { return self }
        var new: ParsedStatement = ParsedStatement(
            text: parsed.text, position: position, syntax: parsed.syntax,
            map: SourceMap(original: parsed.map.original, charactersBefore: map.charactersBefore))
        new.style = style
        return new
    }
}

extension SQLText {
    /// Returns the text between the brackets of a CREATE TABLE, with one column in each line.
    package static func definitions(of columns: [ColumnSchema], key: [String]) -> String {
        let lines: [String] = columns.map { column in
            let line: String = "\(typed(column.name)) \(column.foundType)\(column.isNullable ? "" : " NOT NULL")"
            guard case .literal(let value, _)? = column.defaultValue else { return line }
            return "\(line) DEFAULT \(literal(TextFormat.string(value)))"
        }
        let keys: [String] = key.isEmpty ? [] : ["PRIMARY KEY (\(key.map { typed($0) }.joined(separator: ", ")))"]
        return (lines + keys).map { "    " + $0 }.joined(separator: ",\n")
    }
}

extension StatementBinder {
    /// Creates a binder for checking options that are not part of a statement of their own.
    package init(for catalog: Catalog, _ connectors: [ConnectorDescription]) {
        self.init(catalog: catalog, connectors: connectors, text: "")
    }

    /// A table with these options and those of its connection, and no columns.
    func draft(named name: NameSyntax, _ written: [OptionSyntax]) throws(Failure) -> TableSchema {
        let options: TableOptions = try TableOptions(
            try catalog.connected(written.filter { !StorageParameters.has($0) }, connectors), table: name.name,
            connectors)
        let former: [String: String]? = catalog[name]?.schema?.options
        try PlainPasswords.check(options.options, connector: options.connector, after: former, catalog)
        let completed: [String: String] = CertificateDefault.completing(
            options.options, connector: options.connector, after: former)
        return TableSchema(
            name: name.text, topic: options.topic ?? TopicName.of(name, options, catalog), columns: [],
            format: options.logForm, connector: options.connector, options: completed, rules: ReadingRules.newest)
    }

    /// Returns a table with these options and no columns, for a source that is only tried out.
    package func draft(_ written: [OptionSyntax], connection: NameSyntax?) throws(Failure) -> TableSchema {
        let named: [OptionSyntax] =
            connection.map { [OptionSyntax(name: Connection.option, value: $0.text, location: $0.location)] } ?? []
        let last: Substring? = written.first { $0.name == "table" }?.value.split(separator: ".").last
        let name: String = written.first { $0.name == "topic" }?.value ?? last.map(String.init) ?? "records"
        var parser = try StatementParser(SQLText.identifier(name))
        return try draft(named: try parser.name(), named + written)
    }
}

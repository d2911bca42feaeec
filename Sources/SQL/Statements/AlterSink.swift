internal import Dataflow

/// The statements `ALTER SINK … SET FROM` and `ALTER SINK … RESYNC`. The first gives a sink another input, and the sink
/// then writes only the difference between the two. The second lets the sink write all rows of its input anew. Both
/// drop the sink and create it again in one change.
struct AlterSink: CustomStatement {
    static let form = "ALTER SINK name SET FROM view | RESYNC"
    private let name: NameSyntax
    /// The new input, or nil to write all rows anew.
    private var input: NameSyntax?

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        if parser.take("RESYNC") || parser.take("RESTART") || parser.take("RESET") { return }
        try parser.expect("SET FROM")
        input = try parser.name()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let old = try binder.relation(name, "sink") { $0.kind == .sink }
        var catalog = binder.catalog
        guard case .sink(let target) = catalog.nodes.first(where: { $0.id == old.node })?.kind,
            let own = catalog.state.input(ofSink: old)
        else { preconditionFailure("a sink has a node and an input") }
        guard input != nil || target.connector != "iceberg" || !catalog.readsDeletedRecords(old) else {
            throw Failure(
                .objectNotInPrerequisiteState,
                "RESYNC would replace all rows of the Iceberg table, but a retention has deleted records that sink \"\(old.name)\" has written",
                at: name.location, hint: "Drop the sink, and create one with another table.")
        }
        catalog.apply(.drop([old.id]))
        if let input, target.deadLetters != nil || RelationID(input.text).ownerOfDeadLetters != nil {
            throw .unsupported("SET FROM with dead letters", at: input.location, hint: "Create another sink.")
        }
        var read: NameSyntax = input ?? NameSyntax(own, at: name.location)
        if target.deadLetters != nil { read.name += RelationID.deadSuffix }
        var new = try CreateSink.deployment(
            old.name, from: read, connector: target.connector, options: target.options,
            target.deadLetters == nil
                ? Self.statement(old.statement, from: catalog[read]?.name ?? read.text) : old.statement, catalog,
            binder.connectors
        ).0
        if input != nil {
            try check(new.relation, follows: old, format: target.options["format"], at: read)
            new.relation.isAppendOnly = false
        }
        new.relation.key = old.key
        new.relation.owner = old.owner
        new.follow(old, beginsAnew: input == nil, binder.catalog)
        return .change([.drop([old.id]), .create(new)], tag: "ALTER SINK")
    }

    /// Checks that the new input has the sink's columns and key, and that the target can take the difference.
    private func check(_ new: Relation, follows old: Relation, format: String?, at input: NameSyntax) throws(Failure) {
        func text(_ relation: Relation, _ columns: some Sequence<Int>) -> String {
            "(" + columns.map { "\(relation.columns[$0].name) \(relation.columns[$0].type)" }.joined(separator: ", ")
                + ")"
        }
        let (has, wanted) = (text(new, new.columns.indices), text(old, old.columns.indices))
        guard has == wanted else {
            throw Failure(
                .datatypeMismatch,
                "\"\(input.text)\" has the columns \(has), and sink \"\(old.name)\" writes \(wanted)",
                at: input.location, hint: "Put a view with these columns between them.")
        }
        guard old.key.isEmpty || Set(new.key) == Set(old.key) else {
            throw Failure(
                .datatypeMismatch, "\"\(input.text)\" lacks the key of sink \"\(old.name)\", \(text(old, old.key))",
                at: input.location, hint: "Group its rows by these columns.")
        }
        guard old.isAppendOnly, let format, format != "json" else { return }
        throw .unsupported(
            "another input for a sink that only adds rows as \(format)", at: name.location,
            hint: "What it writes has no column that says that a row is removed. Create another sink.")
    }

    /// Returns the text of a `CREATE SINK` statement with the name of its input replaced.
    private static func statement(_ statement: String, from input: String) -> String {
        guard let written = DefinitionSyntax(statement), case .sink(let sink) = written.body, sink.input.name != input,
            let range: Range<Int> = written.source.rangeOfName(at: sink.input.location)
        else { return statement }
        return written.source.applying([TextEdit(range, with: SQLText.identifier(input))])
    }
}

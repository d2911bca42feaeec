internal import Dataflow

/// The catalog stores a table, view or sink as the text of its CREATE statement. Code that renames a column, drops one,
/// or compares two definitions cannot go by the words of that text, because one word can mean different things. It uses
/// a `Definition` instead: the statement parsed and bound again, which gives its syntax tree, the relation or column
/// that each name stands for, and the time zone and date style under which it was read. See
/// `docs/decisions/0122-definitions.md`.
struct Definition {
    let syntax: DefinitionSyntax
    /// The time zone and the date style. The search path has done its work once the names are resolved.
    let style: TextStyle
    let references: References
    /// The plan of its query before any optimisation. nil for the kinds that have no query.
    let rows: Plan?

    /// Binds the statement of a relation as it was bound at first: each name stands for what it did then.
    ///
    /// - Parameter style: other settings than the relation's own, to find out whether they matter.
    init(of relation: Relation, in catalog: Catalog, style: TextStyle? = nil) throws(Failure) {
        let binder = Self.binder(for: DefinitionKind(relation.kind), catalog)
        // An alert finds its inputs anew at each run.
        let statement: String =
            relation.alert == nil ? relation.statement : DefinitionPrinter(relation, catalog).presentStatement
        if relation.alert == nil { binder.resolveNames(asIn: relation) }
        if relation.isQueryable, style == nil { binder.passesStyleOn = relation.passesStyleOn == true }
        try self.init(statement, style: style ?? relation.style, binder, changes: []) { _ in
            guard case .sink(let sink)? = catalog.state.node(relation.node)?.kind,
                let input: Relation = catalog.state.input(ofSink: relation)
            else { return nil }
            return sink.deadLetters == nil ? .relation(input.id) : .deadLetters(of: input.id)
        }
    }

    /// Binds a statement along the catalog's search path.
    ///
    /// - Parameter changes: see ``ReferenceRecorder/init(_:assuming:)``.
    init(_ statement: String, style: TextStyle, in catalog: Catalog, assuming changes: [RelationChange] = [])
        throws(Failure)
    {
        let binder = Self.binder(for: CreateHeader(statement)?.kind, catalog)
        try self.init(statement, style: style, binder, changes: changes) { name in
            catalog[name].map { .relation($0.id) }
                ?? name.ownerOfDeadLetters.flatMap { catalog[$0] }.map { .deadLetters(of: $0.id) }
        }
    }

    private init(
        _ statement: String, style: TextStyle, _ binder: QueryBinder, changes: [RelationChange],
        inputOfSink: (NameSyntax) -> References.Object?
    ) throws(Failure) {
        self.style = style
        (syntax, references, rows) = try DeepStack.run { () throws(Failure) in
            let syntax = try DefinitionSyntax(parsing: statement)
            let recorder = ReferenceRecorder(syntax.sourceOfNames, assuming: changes)
            binder.recorder = recorder
            switch syntax.body {
            case .table:
                for type in syntax.nodes(TypeSyntax.self) {
                    // The binder notes an enum. Other types name nothing in the catalog.
                    _ = Result { () throws(Failure) in try TypeNames.resolve(type, enums: binder.enumType) }
                }
            case .sink(let sink):
                if let input = inputOfSink(sink.input) { recorder.note(input, at: sink.input.location) }
            case .view, .expectation, .alert, .function, .type: break
            }
            let rows: Plan? = try Repeats.$current.withValue(Repeats(statementBytes: statement.utf8.count)) {
                Result { () throws(Failure) in
                    try style.apply { () throws(Failure) -> Plan? in
                        if case .function(let function) = syntax.body, function.recorded == nil {
                            try binder.resolveNames(ofFunction: function)
                        }
                        guard let query: QuerySyntax = syntax.query else { return nil }
                        return try binder.bind(query, isTop: true).visiblePlan
                    }
                }
            }.get()
            return (syntax, recorder.references, rows)
        }
    }

    /// A definition means the same for all clients, so no rights restrict this binder.
    private static func binder(for kind: DefinitionKind?, _ given: Catalog) -> QueryBinder {
        var catalog: Catalog = given
        catalog.refusal = nil
        catalog.restriction = nil
        let binder = QueryBinder(catalog: catalog, mode: kind == .alert || kind == .function ? .adHoc : .maintained)
        binder.allowsSystem = true
        return binder
    }
}

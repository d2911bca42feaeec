package import Dataflow

/// A statement that was parsed but not bound.
package struct ParsedStatement: Sendable {
    /// The statement as typed, without the text around it.
    package let text: String
    /// Where it begins in the user's text: characters, counted from 1.
    package let position: Int
    let syntax: StatementSyntax
    let map: SourceMap
    /// Whether it was built from values. It is bound in no time, so it needs none of the compiler's threads.
    package var isPlain = false

    /// Its request to the session. nil for statements that must be bound.
    package var command: SessionCommand? {
        if case .session(let command) = syntax { return command }
        return nil
    }

    /// Whether it only reads rows.
    package var isQuery: Bool { if case .query = syntax { true } else { false } }

    /// The name in a SHOW statement.
    package var shownName: String? {
        if case .show(let name, _) = syntax { return name }
        return nil
    }
}

/// The meaning of a statement.
package enum BoundStatement: Sendable {
    case create(Deployment, ifNotExists: Bool)
    /// There is nothing to do: a CREATE … IF NOT EXISTS for an existing name, or a DROP IF EXISTS for a missing one.
    case nothing(notice: String)
    /// Includes everything that depends on the relations. Dependents come first.
    case drop([RelationID])
    /// Any other change of the catalog. `tag` is the answer, such as `ALTER TABLE`.
    case change([CatalogOperation], tag: String)
    /// Build a suspended view again.
    case resume(RelationID)
    /// The relations to scan are sorted.
    case query(QueryPlan, relations: [RelationID])
    case insert(InsertPlan)
    /// The lines of a plan.
    case explain([String])
    /// A query to run, and the lines of its plan. What its operators did is added to them.
    case analyze(QueryPlan, relations: [RelationID], [PlanLine])
    case show(ShowResult)
}

/// Turns text into parsed statements, and these into their meaning for a catalog. It is pure and thread-safe.
package enum SQLCompiler {
    /// Compiles this many bytes of text on one of the compiler's threads, so that a large statement does not hold up
    /// the caller's thread. If the task is cancelled, it ends soon.
    package static func inBackground<Value: Sendable>(
        bytes: Int, _ body: @escaping @Sendable () throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let result = await DeepStack.run(bytes: bytes) { () -> Result<Value, SQLError> in
            do throws(SQLError) { return .success(try body()) } catch { return .failure(error) }
        }
        guard let result else {
            throw Task.isCancelled
                ? SQLError(code: .queryCanceled, message: "canceling statement due to user request or time limit")
                : SQLError(code: .insufficientResources, message: "no thread could be started to compile the statement")
        }
        return try result.get()
    }

    /// Splits the text into statements and parses each. Throws the first error. `arguments` replace `$1` and so on, and
    /// are never read as SQL.
    package static func parse(_ text: String, arguments: [String?] = []) throws(SQLError) -> [ParsedStatement] {
        let bytes = Array(text.utf8)
        var statements: [ParsedStatement] = []
        // The statement that is being parsed. Its error needs the position.
        var current = SourceMap(original: [], charactersBefore: 0)
        do throws(Failure) {
            try DeepStack.run { () throws(Failure) in
                var characters = 0
                var counted = 0
                for (range, tokens) in Parser.split(bytes) {
                    characters += SourceMap.characters(bytes[counted..<range.lowerBound])
                    counted = range.lowerBound
                    current = SourceMap(original: Array(bytes[range]), charactersBefore: characters)
                    let syntax = try Parser.parse(tokens, &current, arguments: arguments)
                    statements.append(
                        ParsedStatement(
                            text: String(decoding: bytes[range], as: UTF8.self), position: characters + 1,
                            syntax: syntax,
                            map: current))
                }
            }
        } catch {
            throw current.error(error)
        }
        return statements
    }

    /// Binds a statement to the relations of a catalog.
    ///
    /// - Parameters:
    /// - connectors: the connectors for tables and sinks. Queries need none.
    /// - clock: the value of now() in an INSERT, in microseconds since 1970.
    package static func bind(
        _ statement: ParsedStatement, catalog: Catalog, connectors: [ConnectorDescription] = [], clock: Int64 = 0
    ) throws(SQLError) -> BoundStatement {
        do throws(Failure) {
            if statement.isPlain { return try bind(statement.syntax, statement.text, catalog, connectors, clock) }
            return try DeepStack.run { () throws(Failure) in
                try bind(statement.syntax, statement.text, catalog, connectors, clock)
            }
        } catch {
            throw statement.map.error(error)
        }
    }

    private static func bind(
        _ syntax: StatementSyntax, _ text: String, _ catalog: Catalog, _ connectors: [ConnectorDescription],
        _ clock: Int64
    ) throws(Failure) -> BoundStatement {
        switch syntax {
        case .query(let query):
            let (plan, relations, _) = try ViewBinder.bind(query, catalog: catalog)
            return .query(plan, relations: relations)
        case .insert(let insert):
            return .insert(try InsertBinder.bind(insert, catalog: catalog, connectors, clock: clock))
        case .show(let name, let location): return .show(try ShowBinder.bind(name, location, catalog: catalog))
        case .drop(let drop):
            let names = try DropBinder.bind(drop, catalog: catalog)
            return names.isEmpty
                ? .nothing(notice: "there is nothing with that name to drop, skipping") : .drop(names)
        case .resume(let name):
            guard let relation = catalog[named: name.text], relation.isQueryable else {
                throw Failure(
                    .undefinedTable, "materialized view \"\(name.text)\" does not exist", at: nil,
                    hint: Suggestion.hint(for: name.text, among: catalog.names))
            }
            return .resume(relation.id)
        case .explain(let inner, isAnalyze: false):
            return .explain(try explain(inner, text, catalog, connectors).map(\.text))
        case .explain(.query(let query), isAnalyze: true):
            let (plan, relations, _) = try ViewBinder.bind(query, catalog: catalog)
            return .analyze(plan, relations: relations, try explain(.query(query), text, catalog, connectors))
        case .explain:
            throw .unsupported(
                "EXPLAIN ANALYZE of this statement", at: 0,
                hint: "EXPLAIN ANALYZE SELECT * FROM view also shows what the view's operators have done.")
        case .session: throw .unsupported("this statement", at: 0, hint: "Only a session executes it.")
        case .createTable, .createView, .createSink: break
        }
        guard let (name, ifNotExists) = created(syntax) else { preconditionFailure("not a CREATE statement") }
        if catalog[named: name.text] != nil {
            if ifNotExists { return .nothing(notice: "relation \"\(name.text)\" already exists, skipping") }
            throw Failure(.duplicateTable, "relation \"\(name.text)\" already exists", at: name.location)
        }
        guard catalog.relations.count < Catalog.relationsMax else {
            throw Failure(
                .programLimitExceeded,
                "a pipeline has \(Catalog.relationsMax) relations at most: \"\(name.text)\" would be one more",
                at: name.location, hint: "Drop some, or run another node with its own log.")
        }
        return .create(try create(syntax, text, catalog, connectors).0, ifNotExists: ifNotExists)
    }

    private static func created(_ syntax: StatementSyntax) -> (name: NameSyntax, ifNotExists: Bool)? {
        switch syntax {
        case .createTable(let create): (create.name, create.ifNotExists)
        case .createSink(let create): (create.name, create.ifNotExists)
        case .createView(let create): (create.name, create.ifNotExists)
        case .drop, .resume, .insert, .query, .explain, .show, .session: nil
        }
    }

    /// Refuses names that new relations cannot have.
    private static func checkName(_ name: NameSyntax) throws(Failure) {
        if name.qualifier != nil {
            throw .unsupported(
                "a schema in the name of a new relation", at: name.location, hint: "Names have one part.")
        }
        if name.name.hasPrefix("_dataprism") || name.name.hasSuffix(".dead") {
            throw Failure(.reservedName, "relation name \"\(name.name)\" is reserved", at: name.location)
        }
    }

    private static func create(
        _ syntax: StatementSyntax, _ text: String, _ catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (Deployment, Lowering) {
        if let (name, _) = created(syntax) { try checkName(name) }
        switch syntax {
        case .createTable(let create): return try TableBinder.bind(create, text, catalog: catalog, connectors)
        case .createSink(let create): return try SinkBinder.bind(create, text, catalog: catalog, connectors)
        case .createView(let create): return try ViewBinder.bind(create, text, catalog: catalog)
        case .drop, .resume, .insert, .query, .explain, .show, .session: preconditionFailure("not a CREATE statement")
        }
    }

    private static func explain(
        _ syntax: StatementSyntax, _ text: String, _ catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> [PlanLine] {
        switch syntax {
        case .query(let query):
            let (plan, _, lowering) = try ViewBinder.bind(query, catalog: catalog)
            return Explanation.presentation(of: plan).map { PlanLine(text: $0) }
                + Explanation.lines(from: plan.output, lowering).map { $0.indented(1) }
        case .createTable, .createView, .createSink:
            let (deployment, lowering) = try create(syntax, text, catalog, connectors)
            let head = [PlanLine(text: "View \(deployment.relation.name), inlined where it is named")]
            guard let root = deployment.graph.nodes.last?.id ?? lowering.root else { return head }
            let lines = Explanation.lines(from: root, lowering)
            return deployment.graph.nodes.isEmpty ? head + lines.map { $0.indented(1) } : lines
        case .drop, .resume, .insert, .explain, .show, .session: throw .unsupported("EXPLAIN of this statement", at: 0)
        }
    }
}

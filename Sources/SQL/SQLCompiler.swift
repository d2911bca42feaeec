package import Dataflow

// The entry point of the SQL compiler, `SQLCompiler`, and the two forms in which it returns a statement: parsed, and
// then bound to a catalog.

/// A statement that was parsed but not bound.
package struct ParsedStatement: Sendable {
    /// The statement as typed, without the text around it.
    package let text: String
    /// Where the statement begins in the user's text: characters, counted from 1.
    package let position: Int
    var syntax: StatementSyntax
    let map: SourceMap
    /// Whether the statement was built from values. It is then bound in no time, so it needs none of the compiler's
    /// threads.
    package var isPlain = false
    /// The zone in which its times are read and its functions work.
    package var style: TextStyle = TextStyle.standard
    /// The parameters, while a prepared statement is being bound.
    package var parameters: Parameters?
    /// The cached plan and the values of the parameters, while a prepared statement is being run.
    package var kept: (plan: CachedPlan, values: [Datum])?
    /// Set for the statements of cursors and for COPY.
    package var transfer: Transfer?

    /// The statement's request to the session. nil for statements that must be bound.
    package var command: SessionCommand? {
        if case .session(let command) = syntax { return command }
        return nil
    }

    /// Whether the statement only reads rows.
    package var isQuery: Bool {
        switch syntax {
        case .query, .explain(.query, _): true
        default: false
        }
    }

    /// Whether the statement changes rows.
    package var isWrite: Bool { if case .write = syntax { true } else { false } }

    /// The name in a SHOW statement.
    package var shownName: String? {
        if case .show(let name, _) = syntax { return name }
        return nil
    }
}

/// The result of binding a statement: a description of what the statement asks for, such as a query to run or a change
/// of the catalog. The compiler only returns it, and the caller carries it out.
package indirect enum BoundStatement: Sendable {
    case create(Deployment, ifNotExists: Bool)
    /// There is nothing to do: a CREATE … IF NOT EXISTS for an existing name, or a DROP IF EXISTS for a missing one.
    case nothing(notice: String)
    /// Includes everything that depends on the relations. Dependents come first.
    case drop([RelationID])
    /// Any other change of the catalog. `tag` is the answer, such as `ALTER TABLE`.
    case change([CatalogOperation], tag: String)
    /// Anything else that a node does.
    case action(any StatementAction)
    /// The relations to scan are sorted.
    case query(QueryPlan, relations: [RelationID])
    case write(WritePlan)
    /// The lines of a plan.
    case explain([String])
    /// A query to run, and the lines of its plan, to which the operators' statistics are added afterwards.
    case analyze(QueryPlan, relations: [RelationID], ExplainedPlan)
    case show(ShowResult)
}

/// The entry point of the SQL compiler. It parses text into ``ParsedStatement``s, and binds each of these against a
/// catalog to a ``BoundStatement``, which says what the statement means.
///
/// Inside, a query passes four stages: parsing, binding (``QueryBinder``), optimising (``Optimiser``) and lowering to
/// operators (``Lowering``). The compiler executes nothing. It is pure and thread-safe.
package enum SQLCompiler {
    /// Compiles this many bytes of text on one of the compiler's threads, so that a large statement does not hold up
    /// the caller's thread. If the task is cancelled, it ends soon.
    package static func inBackground<Value: Sendable>(
        bytes: Int, budget: MemoryBudget? = nil, _ body: @escaping @Sendable () throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let result = await DeepStack.run(bytes: bytes, budget: budget) { () -> Result<Value, SQLError> in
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
    /// are never read as SQL; with nil, the parameters stay. `own` are the statements that are known besides PostgreSQL's.
    package static func parse(
        _ text: String, arguments: [String?]? = [], own: [any CustomStatement.Type] = definitions
    ) throws(SQLError) -> [ParsedStatement] {
        let bytes = Array(text.utf8)
        var statements: [ParsedStatement] = []
        // The statement that is being parsed. Its error needs the position.
        var current = SourceMap(original: [], charactersBefore: 0)
        do throws(Failure) {
            try DeepStack.run { () throws(Failure) in
                var characters = 0
                var counted = 0
                for (range, tokens) in Lexer.statements(bytes) {
                    characters += SourceMap.characters(bytes[counted..<range.lowerBound])
                    counted = range.lowerBound
                    current = SourceMap(original: Array(bytes[range]), charactersBefore: characters)
                    var parser = try StatementParser(current.original, tokens, arguments: arguments)
                    let (transfer, syntax) = try parser.transfer(own)
                    statements.append(
                        ParsedStatement(
                            text: String(decoding: bytes[range], as: UTF8.self), position: characters + 1,
                            syntax: syntax,
                            map: current, transfer: transfer))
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
    package static func bind(
        _ statement: ParsedStatement, catalog: Catalog, connectors: [ConnectorDescription] = []
    ) throws(SQLError) -> BoundStatement {
        let binder = StatementBinder(catalog: catalog, connectors: connectors, text: statement.text)
        do throws(Failure) {
            func bind() throws(Failure) -> BoundStatement {
                try Repeats.$current.withValue(Repeats(statementBytes: statement.text.utf8.count)) {
                    Result { () throws(Failure) in
                        try statement.binding { () throws(Failure) in try binder.bind(statement.syntax) }
                    }
                }.get()
            }
            return statement.isPlain ? try bind() : try DeepStack.run(bind)
        } catch {
            throw statement.map.error(error)
        }
    }
}

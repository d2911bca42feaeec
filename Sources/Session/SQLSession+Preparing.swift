internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import SQL

// Prepares, describes and runs statements for PostgreSQL's extended query protocol, in which a client parses a
// statement once and runs it with different arguments. SQL's `PREPARE` and `EXECUTE` build on this, in
// SQLSession+NamedStatements.swift.

/// What a session keeps for its prepared statements.
struct Preparations {
    var named: [String: PreparedStatement] = [:]
    /// The total size of the prepared statements' texts.
    var bytes: Int = 0
    /// Statements without a name that may come again, with the types that were declared, by their text.
    var recent: [String: (declared: [UInt32], statement: PreparedStatement)] = [:]
    /// Parsed transaction commands such as `COMMIT`, by their text. Reaching the parser's thread would take longer than
    /// running them.
    var commands: [String: ParsedStatement] = [:]
    /// Everything that the session's plans depend on. `generation` is raised whenever this changes.
    var basis: (catalog: Catalog, policy: Policy?, session: SessionFacts?, style: TextStyle, searchPath: [String])?
    var generation: Int = 0

    static let namedMax: Int = 10_000
    static let bytesMax: Int = 16 << 20
    static let recentMax: Int = 32
    static let recentBytesMax: Int = 4096

    mutating func note(_ statements: [ParsedStatement], of text: String) {
        guard statements.count == 1, case .transaction? = statements[0].command, text.utf8.count <= 100,
            text.utf8.allSatisfy({ $0 < 0x80 })
        else { return }
        if commands.count >= Self.recentMax { commands = [:] }
        commands[text] = statements[0]
    }

    mutating func removeAll() { (named, bytes, recent) = ([:], 0, [:]) }
}

extension SQLSession {
    /// Parses and describes one statement. `parameterOIDs` are the types that the client declares; 0 leaves one open.
    /// With a `name` that is not empty, the session keeps it until it is deallocated.
    package func prepare(
        _ text: String, parameterOIDs: [UInt32] = [], name: String = ""
    ) async throws(SessionError) -> PreparedStatement {
        if name.isEmpty, let known = prepared.recent[text], known.declared == parameterOIDs,
            known.statement.text.utf8.elementsEqual(text.utf8), try await isCurrent(known.statement)
        {
            return known.statement
        }
        var declared: [ColumnSchema?] = []
        for oid in parameterOIDs { declared.append(try Self.parameter(oid, number: declared.count + 1)) }
        let made: PreparedStatement = try await prepare(text, declared: declared)
        if !name.isEmpty {
            try keep(made, as: name)
        } else if text.utf8.count <= Preparations.recentBytesMax, made.plan?.entry != nil {
            if prepared.recent.count >= Preparations.recentMax { prepared.recent = [:] }
            prepared.recent[text] = (parameterOIDs, made)
        }
        return made
    }

    package func statement(named name: String) throws(SessionError) -> PreparedStatement {
        if let found: PreparedStatement = prepared.named[name] { return found }
        throw SessionError(.statement, .invalidSQLStatementName, "prepared statement \"\(name)\" does not exist")
    }

    /// Does nothing if no statement has this name.
    package func deallocate(_ name: String) {
        prepared.bytes -= prepared.named.removeValue(forKey: name)?.text.utf8.count ?? 0
    }

    /// Runs a statement that is not empty. Each argument is NULL or has the type of its parameter.
    package func execute(_ known: PreparedStatement, arguments: [Datum]) async throws(SessionError) -> StatementResult {
        guard arguments.count == known.parameters.count else { throw Self.wrongCount(arguments.count, known) }
        if let found: StatementResult = try await runProgram(of: known, arguments) { return found }
        guard var statement: ParsedStatement = known.statement else { return StatementResult(.skipped) }
        if let plan: CachedPlan = known.plan {
            statement.kept = (plan, arguments)
        } else if !arguments.isEmpty {
            statement = try await parse(known, with: arguments) ?? statement
        }
        let results: [StatementResult] = try await executeForClient([statement])
        guard let result: StatementResult = results.first else { preconditionFailure("a statement without a result") }
        if known.plan == nil, let columns: [ColumnSchema] = known.columns, let rows: Rows = result.rows,
            !columns.describes(rows.columns)
        {
            throw Self.changedResult
        }
        return result
    }

    /// The statement with the texts of its arguments in place of its parameters.
    func parse(_ known: PreparedStatement, with arguments: [Datum]) async throws(SessionError)
        -> ParsedStatement?
    {
        try await statements(known.text, arguments.map { $0.isNull ? nil : TextFormat.string($0) }).rest.first
    }

    // MARK: Describing

    private static func parameter(_ oid: UInt32, number: Int) throws(SessionError) -> ColumnSchema? {
        // 705 is the OID of `unknown`. An enum's type is inferred from the parameter's place too.
        guard oid != 0, oid != 705, oid < Relation.firstOID else { return nil }
        guard let type: DataType = DataType(oid: oid) else {
            throw SessionError(
                .statement, .featureNotSupported,
                "the type with the OID \(oid), of parameter $\(number), is not supported",
                hint: "Send the value as a text.")
        }
        var column: ColumnSchema = ColumnSchema(name: "", type: type)
        if type.oid != oid { column.alias = PostgresType.all.first { $0.oid == oid || $0.arrayOID == oid }?.oid }
        column.modifier = [.inet, .cidr, type.element == .text ? .vectorText : .vector(nil)].first {
            $0.postgresType?.oid == column.alias
        }
        return column
    }

    func prepare(_ text: String, declared: [ColumnSchema?]) async throws(SessionError) -> PreparedStatement {
        if let shared: PreparedStatement = await prepareShared(text, declared: declared) { return shared }
        let all: ArraySlice<ParsedStatement> = try await statements(text, nil).rest
        guard all.count <= 1 else {
            throw SessionError(.statement, .syntaxError, "cannot insert multiple commands into a prepared statement")
        }
        guard var statement: ParsedStatement = all.first else {
            return PreparedStatement(
                text, nil, parameters: declared.map { $0 ?? Self.anyText }, columns: nil, plan: nil)
        }
        try admit(statement.command)
        // The parameters in the text of a PREPARE belong to what it prepares.
        let count: Int = statement.command == nil ? statement.parameterCount : 0
        let types: [ColumnSchema?] = declared + repeatElement(nil, count: max(count - declared.count, 0))
        if statement.own is any SubscribingStatement {
            return try await prepare(subscription: statement, text, declared: types)
        }
        guard statement.isPlanned else {
            return PreparedStatement(
                text, statement, parameters: types.map { $0 ?? Self.anyText },
                columns: try await columns(of: statement),
                plan: nil)
        }
        let (catalog, found): (Catalog, Parameters) = (await catalogForDescribing(), Parameters(types))
        statement.parameters = found
        let bound: BoundStatement = try await bind(statement, catalog)
        statement.parameters = nil
        var parameters: [ColumnSchema] = []
        for type in found.types {
            guard let type else {
                throw SessionError(
                    .statement, .indeterminateDatatype,
                    "could not determine data type of parameter $\(parameters.count + 1)")
            }
            parameters.append(type)
        }
        let plan = CachedPlan(parameters: parameters, columns: bound.columns)
        if let fixed: [Int: Datum] = found.fixed, bound.given([]) != nil {
            plan.entry = CachedPlan.Entry(bound, generation: generation(of: catalog), fixed: fixed)
        }
        return PreparedStatement(text, statement, parameters: parameters, columns: plan.columns, plan: plan)
    }

    /// Prepares a query with a plan that sessions share. Returns nil if the text is not a query that can have such a
    /// plan.
    private func prepareShared(_ text: String, declared: [ColumnSchema?]) async -> PreparedStatement? {
        guard sharesPlans, Self.mayBeQuery(text) else { return nil }
        do throws(SessionError) {
            try admit()
            rights = try await backend.caller.rights()
        } catch { return nil }
        let catalog: Catalog = await backend.catalogForQueries()
        guard let shared: SharedPlan = await describeShared(text, declared: declared, catalog) else { return nil }
        let plan = CachedPlan(parameters: shared.parameters, columns: shared.plan.columns)
        if shared.page.indices.isEmpty { lend(shared, to: plan, [], nil, catalog) }
        let made = PreparedStatement(
            text, shared.statement, parameters: plan.parameters, columns: plan.columns, plan: plan)
        made.shared.keep(shared, on: basis(catalog))
        return made
    }

    static let anyText = ColumnSchema(name: "", type: .text)

    func catalogForDescribing() async -> Catalog {
        if let own: Catalog = transaction?.work.catalogForRows { return own }
        return await backend.catalogForQueries()
    }

    private func isCurrent(_ known: PreparedStatement) async throws(SessionError) -> Bool {
        try admit()
        rights = try await backend.caller.rights()
        return known.plan?.entry?.generation == generation(of: await catalogForDescribing())
    }

    /// The columns of a statement that is not planned.
    private func columns(of statement: ParsedStatement) async throws(SessionError) -> [ColumnSchema]? {
        if case .execute(let name, _)? = statement.command { return try self.statement(named: name).columns }
        guard statement.command == nil else { return nil }
        let words: [String] = statement.words(2)
        switch words.first {
        // SHOW changes nothing, and its columns may depend on what it finds. So it is simply run.
        case "show": return try await execute([statement]).first?.rows?.columns
        case "explain" where statement.own == nil: return Self.explanation([]).rows?.columns
        default:
            guard let own = statement.own as? any RowStatement else { return nil }
            if let columns: [ColumnSchema] = type(of: own).resultColumns { return columns }
            return try await bind(statement, await catalogForDescribing()).columns
        }
    }

    static func wrongCount(_ count: Int, _ known: PreparedStatement) -> SessionError {
        SessionError(
            .statement, .undefinedParameter,
            "the statement has \(known.parameters.count) parameters, but \(count) values")
    }

    func keep(_ statement: PreparedStatement, as name: String) throws(SessionError) {
        guard prepared.named[name] == nil else {
            throw SessionError(.statement, .duplicatePreparedStatement, "prepared statement \"\(name)\" already exists")
        }
        let bytes: Int = prepared.bytes + statement.text.utf8.count
        guard prepared.named.count < Preparations.namedMax, bytes <= Preparations.bytesMax else {
            throw SessionError(
                .statement, .programLimitExceeded,
                "the session has \(prepared.named.count) prepared statements already, with \(prepared.bytes) bytes of text",
                hint: "DEALLOCATE ALL removes them.")
        }
        (prepared.named[name], prepared.bytes) = (statement, bytes)
    }
}

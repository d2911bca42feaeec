internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The statements with which operators steer and inspect connectors: `ALTER SOURCE`, `SHOW OFFSETS`, `CHECK CONNECTOR`
// and `SHOW CONNECTIONS`. A connector is the code that reads from, or writes to, an external system.

/// The statement `ALTER SOURCE name PAUSE | RESUME | RESET`. It pauses a source (a table that a connector fills),
/// resumes a paused or stopped source, or lets a source read everything again. The command is stored in the catalog as
/// an *order*, which the tasks that read the source then follow.
struct OrderSource: CustomStatement {
    static let form: String = "ALTER SOURCE name PAUSE | RESUME | RESET"
    private let name: NameSyntax
    private let verb: Verb

    private enum Verb: String, CaseIterable {
        case pause = "PAUSE"
        case resume = "RESUME"
        case reset = "RESET"
    }

    /// How long PAUSE waits for the tasks to end.
    private static let timeout: Duration = .seconds(10)

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        verb = try parser.verb(expecting: Verb.resume)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let source: Relation = try binder.relation(name, "source") { $0.schema != nil }
        // A reset can duplicate rows, so it takes the source's owner. The right to pause and resume is not enough.
        return .action(
            "ALTER SOURCE ... \(verb.rawValue)", needs: [verb == .reset ? .own(source.id) : .steer(source.id)]
        ) {
            [verb, catalog = binder.catalog] context in
            guard let group: SourceGroup = await context.services.sourceGroup(of: source.id) else {
                throw SessionError(
                    .statement, .wrongObjectType,
                    "\"\(source.name)\" has no task: its records are pushed, or read where they are")
            }
            let target: Target = Target(source: source, group: group, catalog: catalog, context: context)
            let notice: String? =
                switch verb {
                case .pause: try await target.pause()
                case .resume: try await target.resume()
                case .reset: try await target.reset()
                }
            return StatementResult(.session("ALTER SOURCE"), notice: notice)
        }
    }

    private struct Target {
        let source: Relation
        let group: SourceGroup
        let catalog: Catalog
        let context: Action.Context

        private var others: String? {
            let names: [String] = catalog.names(
                of: group.members.filter { $0.schema.topic != source.schema?.topic }.map(\.schema.id))
            return names.isEmpty ? nil : names.joined(separator: ", ")
        }

        private var status: ConnectorStatus? {
            get async { await context.services.status(isBrief: true).connectors[source.name] }
        }

        /// Changes the orders of all tables of these topics.
        private func order(_ topics: [String?], _ change: (inout SinkOrders) -> Void) async throws {
            let operations: [CatalogOperation] = catalog.ordered.compactMap { table in
                guard let topic: String = table.schema?.topic, topics.contains(topic) else { return nil }
                var orders: SinkOrders = table.orders ?? SinkOrders()
                change(&orders)
                return .order(table.id, orders)
            }
            try await context.services.change(operations, after: context.version)
        }

        func pause() async throws -> String? {
            guard source.orders?.isPaused != true else { return "source \"\(source.name)\" is paused already" }
            try await context.caller.require(
                group.tables.map(Demand.steer), context.rights, for: "pause \(source.name)")
            try await order([source.schema?.topic]) { $0.isPaused = true }
            let hasEnded: Bool = await context.services.statusWatch().wait(atMost: OrderSource.timeout) {
                await status.map { $0.state == .paused || $0.state == .stopped } != false
            }
            guard hasEnded else { return "some tasks of \"\(source.name)\" have not ended yet" }
            return others.map { "these tables share the source's position, and wait too: \($0)" }
        }

        func resume() async throws -> String? {
            let isStopped: Bool = await status.map { ($0.tasks ?? [$0]).contains(where: \.isFailing) } == true
            let lack: String? = context.backend.lastPolicy?.lackOfUsage(bySourceOf: group.tables).map {
                "source \"\(source.name)\" stays paused: \(Rights.pausePrefix), and \($0)"
            }
            guard group.isPaused || isStopped else {
                return lack ?? "source \"\(source.name)\" is neither paused nor stopped"
            }
            try await context.caller.require(
                group.tables.map(Demand.steer), context.rights, for: "resume \(source.name)")
            try await order(group.members.map(\.schema.topic)) {
                ($0.isPaused, $0.retriedAt) = (false, context.version)
            }
            return lack
        }

        func reset() async throws -> String? {
            try await order([source.schema?.topic]) { $0.resetAt = context.version }
            let when: String = group.isPaused ? " when it is resumed" : ""
            let rows: String =
                source.key.isEmpty
                ? "The rows that it has stay, so they may come twice" : "Its rows stay until they are replaced"
            guard let hold: String = await context.services.hold(of: group) else {
                return "source \"\(source.name)\" begins again\(when). \(rows)"
            }
            return "source \"\(source.name)\" will begin again, but is still held: \(hold). \(rows)"
        }
    }
}

/// The statement `ALTER SOURCE name SET (…)` or `RESET (…)`, which changes a source's options.
struct SetSourceOptions: CustomStatement {
    static let form: String = "ALTER SOURCE name {SET | RESET} (option, …)"
    private let alteration: ColumnAlteration

    init(_ parser: inout StatementParser) throws(Failure) { alteration = try ColumnAlteration(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let bound: BoundStatement = try alteration.bind(binder)
        guard case .change(let operations, _) = bound else { return bound }
        return .change(operations, tag: "ALTER SOURCE")
    }
}

/// The statement `SHOW OFFSETS`, which lists the next offset that a source reads in each partition of its Kafka topic.
struct ShowOffsets: CustomStatement {
    static let form: String = "SHOW OFFSETS FROM source"
    private let name: NameSyntax

    private static let columns: [(name: String, type: DataType)] = [("partition", .integer), ("offset", .bigint)]

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let source: Relation = try binder.relation(name, "source") { $0.schema != nil }
        var action = Action(name: "SHOW OFFSETS", needs: [.steer(source.id)], isReadOnly: true) { context in
            guard let table: TableSchema = source.schema,
                let offsets: [Int64] = try await context.services.offsets(of: table)
            else {
                throw SessionError(.statement, .wrongObjectType, "\"\(source.name)\" does not read a topic in Kafka")
            }
            return StatementResult(
                .shown(Self.columns, offsets.enumerated().map { [.integer(Int32($0)), .bigint($1)] }))
        }
        action.columns = Self.columns.map { ColumnSchema(name: $0.name, type: $0.type) }
        return .action(action)
    }
}

/// The statement `CHECK CONNECTOR`. It tests an existing connection, source or sink, or the source that the given
/// options describe.
struct CheckConnector: CustomStatement {
    static let form: String = "CHECK CONNECTOR [name] [WITH (option = '…', …)]"
    private let name: NameSyntax?
    private let options: [OptionSyntax]

    private static let columns: [(name: String, type: DataType)] = [("kind", .text), ("text", .text)]

    init(_ parser: inout StatementParser) throws(Failure) {
        name = parser.sees("WITH") ? nil : try parser.name()
        options = parser.take("WITH") ? try parser.options() : []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let catalog: Catalog = binder.catalog
        if !options.isEmpty {
            let draft: TableSchema = try binder.draft(options, connection: name)
            return check(.source(draft), draft.connector, draft.options, needs: nil, catalog)
        }
        guard let name else { throw Failure(.syntaxError, "name a connection, a source or a sink, or give options") }
        if let connection: Connection = catalog.connections[name.text] {
            return check(
                .connection, connection.connector, connection.options, needs: .useConnection(connection.name), catalog)
        }
        let relation: Relation = try binder.relation(name, "connection, source or sink") {
            $0.schema != nil || SinkDefinition($0, catalog.state) != nil
        }
        if let sink = SinkDefinition(relation, catalog.state) {
            return check(.sink(sink), sink.connector, sink.options, needs: .steer(relation.id), of: relation, catalog)
        }
        guard let table: TableSchema = relation.schema.map(catalog.state.connected) else { return .nothing(notice: "") }
        // Checking a source shows some of its records, so only the source's owner may do it.
        return check(.source(table), table.connector, table.options, needs: .own(relation.id), of: relation, catalog)
    }

    /// - Parameter needs: nil stands for what a source with these options needs.
    /// - Parameter relation: the source or sink that is tried. Its owner must still be allowed to use what it names.
    private func check(
        _ subject: Probe.Subject, _ connector: String, _ given: [String: String], needs: Demand?,
        of relation: Relation? = nil, _ catalog: Catalog
    ) -> BoundStatement {
        var action: Action = Action(name: "CHECK CONNECTOR", needs: [needs ?? .logIn], isReadOnly: true) { context in
            if needs == nil {
                try await context.caller.require(
                    context.caller.reach(connector, given), context.rights, in: catalog, for: "check a connector")
            }
            if let relation, context.rights?.mayDoAll == false, let lack = try context.policy.lackOfUsage(by: relation)
            {
                throw SessionError(.statement, .insufficientPrivilege, "permission denied: \(lack)")
            }
            let found: CheckResult = await context.services.connectors.check(subject, connector, given)
            let statement: [String] = found.columns.map { [self.statement($0, subject)] } ?? []
            let parts: [(kind: String, texts: [String])] = [
                ("missing", found.missing), ("note", found.notes), ("statement", statement), ("record", found.rows),
                ("refused", found.refused),
                ("result", [found.missing.isEmpty && found.refused.isEmpty ? "ok" : "failed"]),
            ]
            return StatementResult(
                .shown(Self.columns, parts.flatMap { kind, texts in texts.map { [.text(kind), .text($0)] } }))
        }
        action.columns = Self.columns.map { ColumnSchema(name: $0.name, type: $0.type) }
        return .action(action)
    }

    /// Returns the `CREATE SOURCE` statement for the source that was checked, with the columns that the check has
    /// found.
    private func statement(_ found: FoundColumns, _ subject: Probe.Subject) -> String {
        guard case .source(let table) = subject else { return "" }
        let all: [(String, String)] =
            (name.map { [(Connection.option, $0.text)] } ?? []) + options.map { ($0.name, $0.value) }
        return
            "CREATE SOURCE \(SQLText.typed(table.name)) (\n\(SQLText.definitions(of: found.columns, key: found.key))\n) "
            + "WITH (\(all.map { "\($0) = \(SQLText.literal($1))" }.joined(separator: ", ")));"
    }
}

/// The statement `SHOW CONNECTIONS`, which lists the named connections and the relations that use them.
struct ShowConnections: CustomStatement {
    static let form: String = "SHOW CONNECTIONS"
    private static let columns: [(name: String, type: DataType)] = [
        ("name", .text), ("connector", .text), ("owner", .text), ("used_by", .text), ("definition", .text),
    ]

    init(_ parser: inout StatementParser) throws(Failure) {}

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        // If a relation is called `connections`, the statement shows that relation instead.
        guard binder.catalog.relation("connections", in: nil) == nil else { return try binder.show("connections") }
        var action: Action = Action(name: "SHOW CONNECTIONS", needs: [.logIn], isReadOnly: true) {
            [catalog = binder.catalog] context in
            let rows: [[Datum]] = catalog.connections.values.sorted { $0.number < $1.number }.map { connection in
                let users: [String] = catalog.names(of: catalog.state.users(ofConnection: connection.name).map(\.id))
                let mayUse: Bool = context.rights?.allows(.useConnection(connection.name)) != false
                return [
                    .text(connection.name), .text(connection.connector), .text(connection.owner ?? Access.admin),
                    .text(users.joined(separator: ", ")), mayUse ? .text(connection.statement()) : .null,
                ]
            }
            return StatementResult(.shown(Self.columns, rows))
        }
        action.columns = Self.columns.map { ColumnSchema(name: $0.name, type: $0.type) }
        return .action(action)
    }
}

extension StatementParser {
    /// Reads the keyword of one of the cases of `Verb`. If none follows, the syntax error asks for `usual`.
    mutating func verb<Verb: CaseIterable & RawRepresentable<String>>(expecting usual: Verb) throws(Failure) -> Verb {
        for verb in Verb.allCases {
            if take(verb.rawValue) { return verb }
        }
        try expect(usual.rawValue)
        return usual
    }
}

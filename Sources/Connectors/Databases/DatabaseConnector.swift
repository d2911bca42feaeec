internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The connector for PostgreSQL and MySQL. It declares and checks the options, makes the sources and sinks, and
/// *probes* a database: it reports a table's columns, how they have changed, and which settings or rights are missing.
///
/// A source captures a table's changes (``CaptureSource``), or polls the table if it has the option `cursor`
/// (``PollingSource``). A sink keeps a database table equal to a table or view (``DatabaseSink``). The protocol
/// ``DatabaseSession`` hides the differences between the two databases.
struct DatabaseConnector: ConsumingConnector {
    let description: ConnectorDescription
    let kind: any (DatabaseSession & SendableMetatype).Type
    let outbound: OutboundAccess
    private let pools: LinkPool.All = LinkPool.All()

    init(_ kind: any (DatabaseSession & SendableMetatype).Type, outbound: OutboundAccess) {
        self.kind = kind
        self.outbound = outbound
        let table: ConnectorOption = ConnectorOption(
            "table", .text, "The database's table, with or without its schema.", example: "table = 'public.orders'")
        let memory: ConnectorOption = ConnectorOption(
            "transaction_memory", .text,
            "For sources: the most memory for the changes that wait for a table's copy, and for counting the rows of a table without a key.",
            standard: "1GB"
        ).inPlace
        let skipped: ConnectorOption = ConnectorOption(
            "skip_tables", .text, "Patterns of new tables that get no source by themselves, with commas between them.")
        let zeroDates = ConnectorOption(
            "zero_dates", .oneOf(["refuse", "null"]),
            "For sources: whether a date such as `0000-00-00` makes its row a dead letter, or becomes NULL.",
            standard: "refuse")
        description = ConnectorDescription(
            name: kind.product.connector,
            source: .init(
                help: "Copies a table of \(kind.product.name), and then [captures its changes](databases.md).",
                options: [
                    table, TableFamily.option, DeclinedColumns.option,
                    ConnectorOption(
                        "tasks", .integer(1...64), "How many chunks of a copy are read at once, on all nodes together.",
                        standard: "2"
                    ).inPlace,
                    ConnectorOption(
                        "chunk_rows", .integer(1...1_000_000), "The most rows of a chunk.", standard: "50000"
                    ).inPlace,
                    ConnectorOption(
                        "copy", .boolean, "Whether to begin with the rows that are there.", standard: "true"),
                    ConnectorOption(
                        "inserts_only", .boolean,
                        "Whether it takes only inserted rows, and ignores updates and deletions.",
                        standard: "false"),
                    ConnectorOption(
                        "on_gap", .oneOf(["stop", "continue"]),
                        "What to do if a table without a key has missed rows. `stop` marks its answers as stale. `continue` only reports the gap as a dead letter.",
                        standard: "stop"
                    ).inPlace,
                    ConnectorOption(
                        "cursor", .text, "A column that grows with each change. With it, the table is polled instead."),
                    ConnectorOption(
                        "interval", .interval(orNone: false), "The time between two polls.", standard: "1 second"
                    ).inPlace,
                    ConnectorOption(
                        "overlap", .text,
                        "How far each poll goes back, beyond the open transactions that it sees: an interval or a number, as the cursor. By default, 1 minute or 1000."
                    ).inPlace,
                ], hasFormat: false, copiesTables: true, hasLoadPhase: true,
                check: Self.check, notice: { kind.spelling == .mySQL ? nil : PostgresSession.notice(of: $0) }),
            sink: .init(
                help: "Keeps a table of \(kind.product.name) [equal to its input](databases.md#sinks), exactly once.",
                options: [table, .interval("100 milliseconds"), .onError, .takeOver, .sinkTasks, TableFamily.option],
                hasFormat: false),
            connection: DatabaseAccess.options(port: kind.product.port) + [memory, skipped, .followColumns, .verify]
                + (kind.product.connector == "mysql" ? [zeroDates] : []) + kind.ownOptions)
    }

    @Sendable private static func check(_ table: TableSchema) throws(OptionProblem) {
        if let size: String = table.options["transaction_memory"], ByteSize.bytes(size) == nil {
            throw OptionProblem(
                "option \"transaction_memory\" must be a size such as '2GB'", option: "transaction_memory")
        }
        try SlotLimit.check(table.options)
        guard table.options["cursor"] != nil else {
            guard let name: String = ["overlap", "interval"].first(where: { table.options[$0] != nil }) else { return }
            throw OptionProblem("option \"\(name)\" is for polling, and needs the option \"cursor\"", option: name)
        }
        guard table.primaryKey.isEmpty, !table.columns.isEmpty else { return }
        throw OptionProblem(
            "a polled table needs a primary key", hint: "Polls overlap, so a row may be read twice.", option: "cursor")
    }

    func group(of table: TableSchema) -> String? { table.databaseStream }

    func spreadsTasks(of table: TableSchema) -> Bool { false }

    func copyState(of table: TableSchema, in positions: [String: [UInt8]]) throws(ConnectorError) -> CopyState {
        table.options["cursor"] == nil
            ? try CaptureSource.copyState(of: table, in: positions)
            : try PollingSource.copyState(of: table, in: positions)
    }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        let options: OptionValues = tables[0].context.options
        let access = try DatabaseAccess(kind, options, outbound)
        guard let cursor: String = options.text("cursor") else {
            return CaptureSource(access: access, options: options)
        }
        return PollingSource(access: access, cursor: cursor, interval: try options.interval("interval") ?? .seconds(1))
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        DatabaseSink(
            sink, pools.pool(for: try DatabaseAccess(kind, context.options, outbound), context.options),
            table: try context.options.required("table"),
            followsColumns: context.options.isOn(ConnectorOption.followColumns.name))
    }

    func access(_ options: OptionValues) throws(ConnectorError) -> DatabaseAccess {
        do throws(OptionError) { return try DatabaseAccess(kind, options, outbound) } catch {
            throw ConnectorError(error.description)
        }
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        let session: any DatabaseSession = try await access(probe.options).connect()
        var findings: Findings = Findings()
        findings.notes = ["\(kind.product.name) \(session.version)"]
        switch probe.subject {
        case .connection:
            findings.missing = try session.missing(toCapture: nil, probe.options).map { "to capture changes: \($0)" }
            findings.notes += try (session as? PostgresSession)?.captureNotes(probe.options, hasTable: false) ?? []
        case .sink(let sink):
            let table = try SinkTable(sink, named: probe.options.text("table") ?? "", session)
            let follows: Bool = OptionValues("", sink.options, [.followColumns]).isOn(
                ConnectorOption.followColumns.name)
            findings.schemaMismatches = try table.schemaMismatches(session, follows: follows)
            if probe.positions == nil { findings.missing = try table.missing(session) }
        case .source(let table):
            guard var remote: RemoteTable = try session.describe(table.remoteName) else {
                throw ConnectorError(
                    "the database has no table \(table.remoteName), or the user may not see it", isMissing: true)
            }
            guard let positions: [String: [UInt8]] = probe.positions else {
                try look(at: table, remote, probe, session, &findings)
                break
            }
            let state: CaptureState? = try StoredJSON.value(positions[CapturedTable.positionName(table.topic)])
            var known: (binding: TableBinding, server: String)? = try PollingSource.binding(in: positions)
            if let state { known = (state.binding, state.server) }
            var binding: TableBinding = known?.binding ?? TableBinding(remote, to: table)
            remote.keepIDs(of: binding.table, renamed: [:])
            let isSame: Bool = try known?.server == session.identity()
            _ = binding.follow(remote, for: table, isSame: isSame)
            findings.changes = binding.changes(of: table)
            findings.columns = FoundColumns(remote.columns.map { $0.schema() })
            let told: [String] = findings.changes.map(\.column.name)
            let serving: ArraySlice<ColumnSchema> = table.columns.prefix(table.use?.servingCount ?? .max)
            findings.changes += serving.filter { binding.unfed(of: table).contains($0.name) && !told.contains($0.name) }
                .map { SchemaChange(.dropped, $0) }
            let newColumns: NewColumns = (isSame ? binding.newColumns : nil) ?? NewColumns(for: table)
            findings.changes += binding.unserved(table).filter { !newColumns.isDeclined($0, by: table) }.map {
                (isSame ? binding.newColumns?.change(for: $0) : nil) ?? SchemaChange(.added, newColumns.schema(of: $0))
            }
            guard told.isEmpty, let obstacle = binding.obstacle(for: table, captures: table.options["cursor"] == nil)
            else { break }
            findings.missing = [obstacle]
        }
        return findings
    }

    /// Probes the database's table for a new source: finds its columns and key, lists the obstacles to reading it, and
    /// fetches sample rows.
    private func look(
        at declared: TableSchema, _ remote: RemoteTable, _ probe: Probe, _ session: any DatabaseSession,
        _ findings: inout Findings
    ) throws(ConnectorError) {
        let cursor: String? = probe.options.text("cursor")
        var columns: [ColumnSchema] = remote.columns.filter { $0.isLogged || cursor != nil }.map {
            $0.foundSchema(isKey: remote.key.contains($0.name))
        }
        var key: [String] = remote.key
        if key.isEmpty, !remote.identity.isEmpty, !declared.takesInsertsOnly, cursor == nil, probe.options.isOn("copy"),
            session.isMySQL ? declared.rules.usesMySQLIdentityAsKey : declared.rules.usesPostgresIdentityAsKey,
            remote[TableSchema.numberColumn] == nil
        {
            key = [TableSchema.numberColumn]
            columns.append(ColumnSchema(name: key[0], type: .uuid, isNullable: false))
        }
        findings.columns = FoundColumns(columns, key: key)
        var table: TableSchema = declared
        if table.columns.isEmpty {
            if let name: String = remote.key.first(where: { name in !columns.contains { $0.name == name } }) {
                throw ConnectorError(
                    "the database's log has no values of \"\(name)\", which is part of the key of \(remote.fullName): "
                        + "poll the table, with the option cursor")
            }
            table.columns = columns
            table.primaryKey = key.compactMap { name in columns.firstIndex { $0.name == name } }
        }
        let binding: TableBinding = TableBinding(remote, to: table)
        if cursor == nil { findings.missing = try session.missing(toCapture: remote, probe.options) }
        if let cursor, remote[cursor] == nil {
            findings.missing.append("\(remote.fullName) has no column \"\(cursor)\"")
        }
        if let obstacle: String = binding.obstacle(for: table, captures: cursor == nil) {
            findings.missing.append(obstacle)
        }
        let others: String = binding.unread.prefix(20).map(\.name).joined(separator: ", ")
        findings.missing += binding.unfed(of: table).map {
            "\(remote.fullName) has no column \"\($0)\"" + (others.isEmpty ? "" : ", but \(others)")
        }
        if cursor == nil, let caveat: String = remote.caveat { findings.notes.append(caveat) }
        if cursor != nil {
            let reason: String? = try session.whyTransactionsAreHidden(remote)
            findings.missing += [PollingSource.missingOverlap(remote, probe.options, hiddenBecause: reason)].compactMap(
                \.self)
        } else if let problem: String = try (session as? MySQLSession)?.uncapturedChanges(of: remote, for: table) {
            findings.missing.append(problem)
        }
        if cursor == nil, let session = session as? PostgresSession {
            findings.notes += try session.captureNotes(probe.options, hasTable: true)
        }
        let rows: RowEncoder = RowEncoder(binding.fields(of: table), isMySQL: session.isMySQL)
        guard !rows.fields.isEmpty else { return }
        do throws(ConnectorError) {
            let select: String = session.select(rows.fields, from: remote, where: [])
            _ = try session.read("\(select) LIMIT \(probe.samplesMax)", into: rows, bytesMax: RecordSpool.memoryBytes)
            let records: RecordSet = rows.take()
            findings.samples = (binding.isNumbered(table) ? RowNumbers().number(records, rows.fields) : records).records
                .compactMap(\.value)
        } catch {
            let user: String = session.quoted(probe.options.text("user") ?? "")
            findings.missing.append(
                "the table cannot be read (\(error.message)). If a right is missing, run GRANT SELECT ON \(session.name(of: remote)) TO \(user)"
            )
        }
    }
}

extension TableSchema {
    var takesInsertsOnly: Bool { ["true", "on", "yes", "1"].contains(options["inserts_only"]) }
    var continuesAfterGaps: Bool { options["on_gap"] == "continue" }
}

extension DatabaseSession {
    var isMySQL: Bool { Self.spelling == .mySQL }
}

internal import Actors
internal import Dataflow

/// Decides what an SQL statement in MySQL's binary log, such as `ALTER TABLE` or `TRUNCATE`, means for the *captured*
/// tables: the tables that Dataprism's sources have copied and keep up to date from that log.
///
/// Such a statement can change rows without a row event, which would leave Dataprism's copy wrong. So a table is copied
/// again unless it is certain that the binary log has an event for each row that changed. ``BinlogEvents`` passes each
/// statement on.
final class StatementEffects {
    private let session: MySQLSession
    /// The server's triggers, views, routines and foreign keys. The cache is nil until a logged statement needs it, and
    /// after a statement that may have changed them.
    private var programs: [(name: String, body: LoggedStatement)]?
    private var partitions: [ObjectIdentifier: EmptyPartitions] = [:]

    private static let unloggedRows = "a statement may have changed rows that are not in the binary log"

    init(_ session: MySQLSession) { self.session = session }

    func emptyPartitions(of table: CapturedTable) -> EmptyPartitions {
        if let known: EmptyPartitions = partitions[ObjectIdentifier(table)] { return known }
        let new = EmptyPartitions()
        partitions[ObjectIdentifier(table)] = new
        return new
    }

    /// Checks which partitions of the tables are empty. Call it only between two transactions.
    func probePartitions(of tables: CapturedTables) async throws(ConnectorError) {
        for table in tables.all {
            if table.trouble == nil, let remote: RemoteTable = table.remote {
                try await emptyPartitions(of: table).probeIfDue(remote, session)
            } else {
                emptyPartitions(of: table).forget()
            }
        }
    }

    /// Schedules a new copy of a table whose rows have changed without readable events. That may happen all the time,
    /// so a running copy finishes first.
    func copyAgainSoon(_ table: CapturedTable, because reason: String, _ tables: CapturedTables) {
        emptyPartitions(of: table).forget()
        tables.copyAgainSoon(table, because: reason)
    }

    func copyAgain(_ table: CapturedTable, because reason: String, _ tables: CapturedTables) {
        emptyPartitions(of: table).forget()
        tables.copyAgain(table, because: reason)
    }

    /// Applies a logged statement to each captured table. `offset` is where the statement's transaction begins.
    func follow(_ event: QueryEvents.Event, at offset: UInt64, _ tables: CapturedTables) throws(ConnectorError) {
        let statement: LoggedStatement = event.statement
        if !statement.writes { programs = nil } else if programs == nil { programs = try session.programs() }
        for table in tables.all {
            guard let state: CaptureState = table.state, offset >= state.since else { continue }
            let known: RemoteTable = state.binding.table
            if statement.writes {
                followWrite(event, of: table, known, tables)
            } else if statement.truncates(known), event.isCertain {
                if try tables.touch(table, at: offset) { table.rows.addTruncation() }
            } else if let alteration: LoggedAlteration = statement.alteration(of: known), !event.hasFailed {
                try follow(alteration, of: table, state, at: offset, tables)
            } else if event.readings.contains(where: {
                $0.mayReplace(known) || $0.truncates(known) || $0.alteration(of: known) != nil
            }) {
                try tables.look(at: table)
                tables.noteNewColumns(of: table)
                copyAgain(table, because: Self.unloggedRows, tables)
            }
        }
    }

    private func followWrite(
        _ event: QueryEvents.Event, of table: CapturedTable, _ known: RemoteTable, _ tables: CapturedTables
    ) {
        if event.readings.contains(where: { $0.names(known) }) {
            copyAgainSoon(table, because: "a session has logged a statement instead of its rows", tables)
        } else if event.statement.reaches(known, through: programs ?? []) {
            copyAgainSoon(
                table,
                because: "a logged statement may have changed it through a trigger, view, routine or foreign key",
                tables)
        } else {
            tables.note(
                "a session logs statements instead of rows. What these change through triggers, views or routines that the "
                    + "user may not see is missing: set binlog_format = ROW in all sessions", of: table)
        }
    }

    /// Applies an `ALTER TABLE` to a table. `state` is the table's state before the stream reached the statement.
    private func follow(
        _ alteration: LoggedAlteration, of table: CapturedTable, _ state: CaptureState, at offset: UInt64,
        _ tables: CapturedTables
    ) throws(ConnectorError) {
        try tables.look(at: table, after: alteration.columnChanges)
        let old: RemoteTable = state.binding.table
        let new: RemoteTable = table.remote ?? old
        table.state?.binding.newColumns?.learn(alteration.addedValues(in: new))
        tables.noteNewColumns(of: table)
        if try mayLoseRows(alteration, of: table, at: offset) || !alteration.keepsValues(from: old, to: new) {
            copyAgain(table, because: Self.unloggedRows, tables)
        } else if !alteration.fitsDescriptions(old, new, oldIsAhead: offset < state.described) {
            copyAgain(table, because: "its columns have changed while the source was behind", tables)
        }
    }

    /// Whether rows may go, at the statement or after it, in a way that the catalogue no longer shows.
    private func mayLoseRows(_ alteration: LoggedAlteration, of table: CapturedTable, at offset: UInt64)
        throws(ConnectorError) -> Bool
    {
        // While a table has such a foreign key, its source is stopped. But the key may be gone again.
        if alteration.addsCascade, !table.fed.schema.takesInsertsOnly, try !session.logsCascades() { return true }
        let partitions: EmptyPartitions = emptyPartitions(of: table)
        for clause in alteration.clauses {
            switch clause {
            case .addsPartitions(let names): partitions.noteAdded(names)
            case .movesRows, .renamesColumn: partitions.forget()
            case .emptiesPartitions(let names):
                if try !partitions.noteEmptied(names, at: offset, session) { return true }
            case .dropsIndex: if try !isKeyedByPrimaryKey(table) { return true }
            default: break
            }
        }
        return false
    }

    /// Whether dropping an index cannot endanger the source's key. If an index other than the primary key keeps that
    /// key unique, rows may share a key between the drop of that index and its return.
    private func isKeyedByPrimaryKey(_ table: CapturedTable) throws(ConnectorError) -> Bool {
        let key: [String] = table.rows.fields.filter(\.isKey).map(\.remote.name)
        guard let remote: RemoteTable = table.remote, remote.keepsUnique(key) else { return true }
        let primary: [[String?]] = try session.query(
            "SELECT column_name FROM information_schema.statistics WHERE \(session.naming(remote)) AND index_name = 'PRIMARY'"
        )
        return !primary.isEmpty && primary.allSatisfy { key.contains($0[0] ?? "") }
    }
}

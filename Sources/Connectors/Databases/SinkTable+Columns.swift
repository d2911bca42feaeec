internal import Actors
internal import Dataflow
internal import Reading

// Keeps a database sink's target table in step with the sink's columns. When the sink's input gains or widens a column,
// this code alters the table, or reports the `ALTER TABLE` that the user must run.

extension ConnectorOption {
    /// The option `follow_columns`, for the connections of sinks that write tables.
    static let followColumns: ConnectorOption = ConnectorOption(
        "follow_columns", .boolean, "For sinks: whether their tables get the columns that their inputs gain or widen.",
        standard: "true")
}

extension SinkTable {
    /// The key of the row that stores the sink's last columns, in the bookkeeping table `_dataprism_sinks` (the table
    /// of markers). Only changes since then are passed on, so the owner of the target table may choose narrower types.
    private var columnsMark: String { "columns \(Origin(name: "\(sink.id) \(sink.name) \(table.name)").id)" }

    /// Adds and widens the table's columns as the sink's have changed. Returns whether it has altered the table.
    func followColumns(_ session: any DatabaseSession) throws(ConnectorError) -> Bool {
        guard isComplete, try session.missing(toWrite: marks, exists: true).isEmpty,
            let former: [ColumnSchema] = try formerColumns(session)
        else { return false }
        var changes: [String] = []
        for (place, own) in sink.columns.enumerated() {
            let type: String = session.typeName(for: own, keyCount: sink.key.contains(place) ? sink.key.count : 0)
            switch (former.first { $0.name == own.name }, table[own.name]) {
            case (nil, nil): changes.append("ADD COLUMN \(session.quoted(own.name)) \(type)")
            case (let was?, let column?)
            where own.isWider(than: was) && own.isWider(than: column.schema()) && !column.schema().isWider(than: own):
                changes.append(try session.widening(column, of: table, to: type))
            default: break
            }
        }
        guard !changes.isEmpty else { return false }
        let statement: String = "ALTER TABLE \(session.name(of: table)) \(changes.joined(separator: ", "))"
        // While the statement waits for the table's lock, all readers wait behind it. So the wait is limited.
        let (setting, time): (String, String) = session.isMySQL ? ("lock_wait_timeout", "2") : ("lock_timeout", "'2s'")
        do throws(ConnectorError) {
            for text in ["SET \(setting) = \(time)", statement, "SET \(setting) = DEFAULT"] { try session.query(text) }
        } catch {
            throw ConnectorError(
                "\(table.fullName) cannot follow the sink's columns (\(error.message)): run \(statement)")
        }
        return true
    }

    /// Lists the mismatches that would stop the sink at this table, each with its remedy.
    ///
    /// - Parameter follows: whether ``followColumns(_:)`` runs first.
    func schemaMismatches(_ session: any DatabaseSession, follows: Bool) throws(ConnectorError) -> [String] {
        guard exists else { return [] }
        let former: [ColumnSchema]? = isComplete ? try formerColumns(session) : nil
        let alter: String = "run ALTER TABLE \(session.name(of: table))"
        var found: [String] = []
        for own in sink.columns {
            let type: String = session.typeName(for: own, keyCount: 0)
            let was: ColumnSchema? = former?.first { $0.name == own.name }
            guard let column: RemoteColumn = table[own.name] else {
                if follows, former != nil, was == nil { continue }
                found.append(
                    "\(table.fullName) has no column \"\(own.name)\": \(alter) ADD COLUMN \(session.quoted(own.name)) \(type)"
                )
                continue
            }
            let target: ColumnSchema = column.schema()
            guard !target.holdsValues(of: own), column.declared != type else { continue }
            // The table's owner may have chosen another type for the values that the sink has had so far.
            if let was, own.outgrows(target, after: was) {
                if follows, own.isWider(than: was), own.isWider(than: target), !target.isWider(than: own) { continue }
            } else if own.sort == nil || target.sort == nil || own.sort == target.sort
                || own.type == .boolean && session.isMySQL
            {
                continue
            }
            found.append(schemaMismatch(of: own, column, session))
        }
        return try found
            + requiredColumns(session).filter { name in !sink.columns.contains { table[$0.name]?.name == name } }.map {
                "\(table.fullName) needs a value for \"\($0)\", which the sink lacks: give that column a default"
            }
    }

    /// Refuses a table whose column would round or refuse what the sink writes since it has got another type.
    func checkNewTypes(_ session: any DatabaseSession) throws(ConnectorError) {
        for was in try formerColumns(session) ?? [] {
            guard let own: ColumnSchema = sink.columns.first(where: { $0.name == was.name }),
                let column: RemoteColumn = table[own.name], own.outgrows(column.schema(), after: was),
                column.declared != session.typeName(for: own, keyCount: 0)
            else { continue }
            throw ConnectorError(schemaMismatch(of: own, column, session))
        }
    }

    private func schemaMismatch(of own: ColumnSchema, _ column: RemoteColumn, _ session: any DatabaseSession) -> String
    {
        let type: String = session.typeName(for: own, keyCount: 0)
        let name: String = session.quoted(column.name)
        let change: String =
            session.isMySQL ? "MODIFY \(name) \(type)" : "ALTER COLUMN \(name) TYPE \(type) USING \(name)::\(type)"
        return "\"\(own.name)\" is \(column.declared) in \(table.fullName), and the sink writes \(own.typeName): "
            + "first run ALTER TABLE \(session.name(of: table)) \(change)"
    }

    /// Returns the columns that an `INSERT` must fill, because they get no value by themselves. A table with a trigger
    /// has none, since the trigger may fill any column.
    private func requiredColumns(_ session: any DatabaseSession) throws(ConnectorError) -> [String] {
        let schema: String = SQLSpelling.quoted(table.schema, by: "'")
        let name: String = SQLSpelling.quoted(table.name, by: "'")
        let isPlain: String =
            session.isMySQL
            ? "extra = '' AND data_type <> 'enum'"
            : "is_identity = 'NO' AND is_generated = 'NEVER' AND domain_name IS NULL"
        return try session.query(
            """
            SELECT column_name FROM information_schema.columns WHERE table_schema = \(schema) AND table_name = \(name)
            AND is_nullable = 'NO' AND column_default IS NULL AND \(isPlain) AND NOT EXISTS (
                SELECT 1 FROM information_schema.triggers WHERE event_object_schema = \(schema) AND event_object_table = \(name))
            """
        ).compactMap { $0[0] }
    }

    /// Stores the sink's present columns in the table of markers. Call it when the table fits the sink.
    func noteColumns(_ session: any DatabaseSession) throws(ConnectorError) {
        let columns: [ColumnSchema] = sink.columns.map {
            ColumnSchema(name: $0.name, type: $0.type, modifier: $0.modifier)
        }
        let text: String = String(decoding: try StoredJSON.bytes(columns), as: UTF8.self)
        // A `text` value of MySQL holds less than 64 KiB.
        guard try formerColumns(session) != columns, !session.isMySQL || text.utf8.count < 1 << 16 else { return }
        try session.query(
            "INSERT INTO \(session.name(of: marks)) VALUES ('\(columnsMark)', \(SQLSpelling.quoted(text, by: "'")), 0, 0)"
                + session.upsertClause(key: ["sink"], others: ["name"], in: marks))
    }

    private func formerColumns(_ session: any DatabaseSession) throws(ConnectorError) -> [ColumnSchema]? {
        let rows: [[String?]] = try session.query(
            "SELECT name FROM \(session.name(of: marks)) WHERE sink = '\(columnsMark)'")
        return try StoredJSON.value(rows.first?[0].map { Array($0.utf8) })
    }
}

extension ColumnSchema {
    /// Whether this column has values that `was` could not hold, while `target` is no wider than `was`.
    fileprivate func outgrows(_ target: ColumnSchema, after was: ColumnSchema) -> Bool {
        !was.holdsValues(of: self) && was.holdsValues(of: target)
    }

    /// The family of the type, such as all numbers. No value belongs to two families. It is nil for texts and other
    /// types.
    fileprivate var sort: DataType? {
        if type.isNumeric { return .numeric }
        if [.date, .timestamp, .timestamptz].contains(type) { return .timestamp }
        return [.boolean, .uuid].contains(type) ? type : nil
    }
}

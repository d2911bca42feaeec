internal import Actors
internal import Dataflow
internal import Reading

extension ConnectorOption {
    /// For the connections of sinks that write tables.
    static let followColumns: ConnectorOption = ConnectorOption(
        "follow_columns", .boolean, "For sinks: whether their tables get the columns that their inputs gain or widen.",
        standard: "true")
}

extension SinkTable {
    /// A row among the marks has the columns that the sink last had. Only what has changed since then is passed on, so
    /// the table's owner may choose narrower types.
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
        // While it waits for the table's lock, all readers wait behind it.
        let (setting, time): (String, String) = session.isMySQL ? ("lock_wait_timeout", "2") : ("lock_timeout", "'2s'")
        do throws(ConnectorError) {
            for text in ["SET \(setting) = \(time)", statement, "SET \(setting) = DEFAULT"] { try session.query(text) }
        } catch {
            throw ConnectorError(
                "\(table.fullName) cannot follow the sink's columns (\(error.message)): run \(statement)")
        }
        return true
    }

    /// Call it when the table fits the sink.
    func noteColumns(_ session: any DatabaseSession) throws(ConnectorError) {
        let columns: [ColumnSchema] = sink.columns.map {
            ColumnSchema(name: $0.name, type: $0.type, modifier: $0.modifier)
        }
        let text: String = String(decoding: try StoredJSON.bytes(columns), as: UTF8.self)
        // MySQL's text holds no more.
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

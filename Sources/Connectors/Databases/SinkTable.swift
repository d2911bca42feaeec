internal import Actors
internal import Dataflow

/// The table that a sink writes to, and the statements for it.
struct SinkTable: Sendable {
    private let sink: SinkDefinition
    private let table: RemoteTable
    private let exists: Bool
    /// Where the sinks of its schema note how far they have come.
    let marks: RemoteTable
    private let hasMarks: Bool
    /// Whether an index finds the row that a new one replaces. Otherwise that is deleted first.
    private let upserts: Bool

    /// A statement is sent when it has so many bytes, or a deletion so many keys.
    private static let (bytesMax, keysMax): (Int, Int) = (512 << 10, 200)

    init(_ sink: SinkDefinition, named name: String, _ session: any DatabaseSession) throws(ConnectorError) {
        let (found, parts): (RemoteTable?, [String]) = (try session.describe(name), RemoteTable.parts(of: name))
        guard parts.count <= 2 else { throw ConnectorError("\(name) is no name of a table: write schema.table") }
        let schema: String = try parts.count == 2 ? parts[0] : session.standardSchema()
        (self.sink, exists) = (sink, found != nil)
        table = found ?? RemoteTable(schema: schema, name: parts[parts.count - 1])
        let wanted: RemoteTable = RemoteTable(schema: table.schema, name: "_dataprism_sinks")
        let present: RemoteTable? = try session.describe(session.name(of: wanted))
        (marks, hasMarks) = (present ?? wanted, present != nil)
        let key: [String] = sink.key.map { sink.columns[$0].name }
        upserts = !exists || key.isEmpty ? false : try session.isUnique(key, in: table)
    }

    func missing(_ session: any DatabaseSession) throws(ConnectorError) -> [String] {
        let columns: [String] = sink.columns.filter { own in
            exists
                && !table.columns.contains {
                    session.isMySQL ? $0.name.lowercased() == own.name.lowercased() : $0.name == own.name
                }
        }.map {
            "\(table.fullName) has no column \"\($0.name)\": run ALTER TABLE \(session.name(of: table)) "
                + "ADD COLUMN \(session.quoted($0.name)) \(session.typeName(for: $0, keyCount: 0))"
        }
        return try columns + session.missing(toWrite: table, exists: exists)
            + session.missing(toWrite: marks, exists: hasMarks)
    }

    var isComplete: Bool { exists && hasMarks }

    /// Creates the tables that are not there.
    func create(_ session: any DatabaseSession) throws(ConnectorError) {
        if !hasMarks {
            try session.query(
                "CREATE TABLE IF NOT EXISTS \(session.name(of: marks)) "
                    + "(sink varchar(64) PRIMARY KEY, name text, batch bigint NOT NULL, written bigint NOT NULL)")
        }
        guard !exists else { return }
        var parts: [String] = sink.columns.enumerated().map { place, column in
            session.quoted(column.name) + " "
                + session.typeName(for: column, keyCount: sink.key.contains(place) ? sink.key.count : 0)
        }
        if !sink.key.isEmpty {
            let kind: String = sink.key.contains { sink.columns[$0].isNullable } ? "UNIQUE" : "PRIMARY KEY"
            parts.append("\(kind) (\(sink.key.map { session.quoted(sink.columns[$0].name) }.joined(separator: ", ")))")
        }
        try session.query("CREATE TABLE IF NOT EXISTS \(session.name(of: table)) (\(parts.joined(separator: ", ")))")
    }

    /// Deletes first, so that a value which must be unique can go from one row to another.
    func write(_ rows: SinkRows, in range: Range<Int>?, _ session: any DatabaseSession) throws(ConnectorError) {
        let (name, names): (String, [String]) = (session.name(of: table), sink.columns.map { session.quoted($0.name) })
        let clause: String =
            upserts
            ? session.upsertClause(
                key: sink.key.map { names[$0] },
                others: names.indices.filter { !sink.key.contains($0) }.map { names[$0] })
            : ""
        var (text, count): ([UInt8], Int) = ([], 0)
        var failure: ConnectorError?
        func send(_ statement: (String) -> String) {
            defer { (text, count) = ([], 0) }
            guard count > 0, failure == nil else { return }
            do throws(ConnectorError) { try session.query(statement(String(decoding: text, as: UTF8.self))) } catch {
                failure = error
            }
        }
        func add(_ part: UnsafeRawBufferPointer, after separator: String) {
            if count > 0 { text += separator.utf8 }
            text += part
            count += 1
        }
        let deletion: (String) -> String = { "DELETE FROM \(name) WHERE \($0)" }
        rows.forEach(in: range) { key, line, isRemoved in
            if sink.key.isEmpty {
                guard isRemoved else { return }
                add(line, after: "")
                send { session.deletion(ofOne: $0, from: name) }
            } else if isRemoved || !upserts || key.first == SQLSpelling.nullMark {
                add(key, after: " OR ")
                if count == Self.keysMax || text.count >= Self.bytesMax { send(deletion) }
            }
        }
        send(deletion)
        // For a column that is GENERATED ALWAYS AS IDENTITY.
        let overriding: String = session.isMySQL ? "" : " OVERRIDING SYSTEM VALUE"
        let insertion: (String) -> String = {
            "INSERT INTO \(name) (\(names.joined(separator: ", ")))\(overriding) VALUES \($0)\(clause)"
        }
        rows.forEach(in: range) { _, line, isRemoved in
            guard !isRemoved else { return }
            add(line, after: ",")
            if text.count >= Self.bytesMax { send(insertion) }
        }
        send(insertion)
        if let failure { throw failure }
    }
}

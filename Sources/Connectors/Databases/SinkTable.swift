internal import Actors
internal import Dataflow

/// Describes the database table that a ``DatabaseSink`` writes to: whether the table exists, how rows are spelled in
/// SQL for it, and which values it may not hold exactly. The type also creates that table and the *table of markers*,
/// `_dataprism_sinks`, in which sinks record the batches that they have written.
struct SinkTable: Sendable {
    let sink: SinkDefinition
    let table: RemoteTable
    let exists: Bool
    /// The table of markers, in which the sinks of this database schema record their last batches.
    let marks: RemoteTable
    private let hasMarks: Bool
    let traits: TargetTraits
    private(set) var format: SQLRowFormat
    /// The key columns in which the table may treat different values as equal, because of a collation or of rounding.
    private(set) var looseKey: [String] = []
    /// Warnings about values that the table may not hold exactly.
    private(set) var notes: [String] = []

    static let marksName: String = "_dataprism_sinks"

    init(_ sink: SinkDefinition, named name: String, _ session: any DatabaseSession) throws(ConnectorError) {
        let (found, parts): (RemoteTable?, [String]) = (try session.describe(name), RemoteTable.parts(of: name))
        guard parts.count <= 2 else { throw ConnectorError("\(name) is not a valid table name: write schema.table") }
        let schema: String = try parts.count == 2 ? parts[0] : session.standardSchema()
        (self.sink, exists) = (sink, found != nil)
        table = found ?? RemoteTable(schema: schema, name: parts[parts.count - 1])
        let wanted: RemoteTable = RemoteTable(schema: table.schema, name: Self.marksName)
        let present: RemoteTable? = try session.describe(session.name(of: wanted))
        (marks, hasMarks) = (present ?? wanted, present != nil)
        let key: [String] = sink.key.map { sink.columns[$0].name }
        traits =
            exists
            ? try session.traits(of: table, key: key, others: sink.columns.map(\.name).filter { !key.contains($0) })
            : TargetTraits()
        format = SQLRowFormat(spelling: type(of: session).spelling)
        for own in sink.columns {
            guard let column: RemoteColumn = table[own.name] else { continue }
            defer { format.comparisons[own.name]?.isVector = column.isVector }
            // PostgreSQL cannot compare these.
            let isJSON: Bool = !session.isMySQL && own.type.element ?? own.type == .json
            let name: String = session.quoted(own.name) + (isJSON ? "::text" : "")
            let exact: String? = own.type == .text ? traits.exact[column.name] : nil
            let cast: String? = traits.casts[column.name]
            var parts: [String] = exact.map { ["\(name)=", " AND \($0)=", ""] } ?? ["\(name)=", ""]
            // Without a key, a row is found by its values, which must be cast as the table has rounded them.
            if key.isEmpty, let cast { parts = ["\(name)=CAST(", " AS \(cast))"] }
            format.comparisons[own.name] = SQLRowFormat.Comparison(isNull: "\(name) IS NULL", parts: parts)
            let cutsTimes: Bool = session.isMySQL && cast?.hasPrefix("datetime") == true && cast != "datetime(6)"
            let isNarrow: Bool = cutsTimes || own.isWider(than: column.schema())
            let rounds: Bool = isNarrow && ![.text, .character, .integer, .bigint, .date].contains(own.type)
            if key.contains(own.name), exact != nil || rounds { looseKey.append(own.name) }
            if rounds, !key.contains(own.name) {
                notes.append("\"\(own.name)\" is \(column.declared) in \(table.fullName), which may round its values")
            }
        }
    }

    /// Lists the columns and rights that the sink needs and lacks, each with its remedy.
    func missing(_ session: any DatabaseSession) throws(ConnectorError) -> [String] {
        let problems: [String] = sink.columns.filter { own in
            exists
                && !table.columns.contains {
                    session.isMySQL ? $0.name.lowercased() == own.name.lowercased() : $0.name == own.name
                }
        }.map {
            "\(table.fullName) has no column \"\($0.name)\": run ALTER TABLE \(session.name(of: table)) "
                + "ADD COLUMN \(session.quoted($0.name)) \(session.typeName(for: $0, keyCount: 0))"
        }
        return try problems + session.missing(toWrite: table, exists: exists)
            + session.missing(toWrite: marks, exists: hasMarks)
    }

    var isComplete: Bool { exists && hasMarks }

    /// Creates the sink's table and the table of markers, unless they exist.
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
}

extension SinkTable {
    /// The sink's columns in each foreign key of the table to itself.
    var links: [SinkText.Link] {
        Dictionary(grouping: traits.selfReferences) { $0[0] ?? "" }.sorted { $0.key < $1.key }.compactMap { _, rows in
            let ends: [[Int]] = [1, 2].map { side in
                rows.compactMap { row in sink.columns.firstIndex { table[$0.name]?.name == row[side] } }
            }
            return !sink.key.isEmpty && ends.allSatisfy { $0.count == rows.count } ? (ends[0], ends[1]) : nil
        }
    }
}

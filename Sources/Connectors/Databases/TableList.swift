internal import Actors
internal import Dataflow
internal import Reading

/// Watches the list of a database's tables, so that new tables can get sources automatically (see ``TableFamily``).
/// ``CatalogueWatch`` calls it while changes are captured.
///
/// The source cannot create other sources itself. So it stores a digest of the list, and the tables that have had a
/// source, as named values (*positions*) in the log. The *driver*, the node that leads the cluster's work, reads them
/// there.
struct TableList {
    private var stored: [String: [UInt8]]
    private var last: [UInt8]?
    private var due: ContinuousClock.Instant = .now
    /// Whether the database may have other tables than at the last look.
    var isInDoubt: Bool = true

    private static let interval: Duration = .seconds(1)

    init(_ positions: [String: [UInt8]]) {
        stored = positions.filter { $0.key == TableFamily.listPosition || $0.key.hasPrefix(TableFamily.takenPrefix) }
    }

    mutating func look(_ session: any DatabaseSession, _ tables: [FedTable], into batch: inout TaskBatch)
        throws(ConnectorError)
    {
        guard isInDoubt, case let began = ContinuousClock.now, began >= due else { return }
        let members: [FedTable] = tables.filter { $0.schema.options[TableFamily.option.name] != nil }
        guard !members.isEmpty else { return }
        let names: [String] = try session.tables().map { TableFamily.takenPrefix + session.spelling(of: $0) }
        due = .now + max(Self.interval, (.now - began) * 100)
        let present: Set<String> = Set(names)
        var wanted: [String: [UInt8]] = stored.filter { $0.key == TableFamily.listPosition || present.contains($0.key) }
        for member in members { wanted[TableFamily.takenPrefix + member.schema.remoteName] = [] }
        // A new list is reported only when it was seen twice, because a new table may get its key with the next
        // statement.
        let digest: [UInt8] = Array("\(Origin(name: names.joined(separator: "\n")).id)".utf8)
        isInDoubt = exchange(&last, with: digest) != digest
        if !isInDoubt { wanted[TableFamily.listPosition] = digest }
        for name in Set(wanted.keys).union(stored.keys) where wanted[name] != stored[name] {
            batch.set(name, to: wanted[name])
        }
        stored = wanted
    }
}

extension DatabaseSession {
    /// The most exact way to write a table in the option `table`.
    func spelling(of table: RemoteTable) -> String {
        RemoteTable.parts(of: table.fullName) == [table.schema, table.name] ? table.fullName : name(of: table)
    }
}

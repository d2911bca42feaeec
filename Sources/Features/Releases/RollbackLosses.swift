internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// What tables lack after a rollback, because records were written for their new versions.
///
/// Queries see only the dead letters of the version that serves. So it reads them before the rollback and after it.
struct RollbackLosses {
    private let platform: Platform
    private let tables: [(old: RelationID, new: Relation)]
    private let before: [RelationID: Set<[Datum]>]

    private static let lettersMax: Int = 20_000
    /// A rollback may be urgent, so it waits no longer for dead letters.
    private static let readLimit: Duration = .seconds(2)

    init(before release: Release, _ catalog: Catalog, _ platform: Platform) async {
        self.platform = platform
        tables = release.members.compactMap { member in
            guard let old: RelationID = member.old?.id, let new: Relation = member.new?.id.flatMap({ catalog[$0] }),
                new.schema != nil, new.id != old
            else { return nil }
            return (old, new)
        }
        before = await Self.letters(of: tables.map(\.new), platform)
    }

    /// What to tell the client after the rollback.
    func notes() async -> [String] {
        let catalog: Catalog = await platform.catalog().0
        let after: [RelationID: Set<[Datum]>] = await Self.letters(of: tables.compactMap { catalog[$0.old] }, platform)
        var notes: [String] = []
        for (id, new) in tables {
            guard let old: Relation = catalog[id], old.schema?.topic == new.schema?.topic else { continue }
            let place: String = "see \(SQLText.typed(old))\(RelationID.deadSuffix)"
            if let known: Set<[Datum]> = before[new.id], let count: Int = after[id]?.subtracting(known).count {
                let records: String = count == 1 ? "1 record" : "\(count) records"
                if count > 0 {
                    notes.append("\"\(old.name)\" now refuses \(records) that it had not refused before: \(place)")
                }
            } else if after[id]?.isEmpty != true {
                notes.append("\"\(old.name)\" may now refuse records that it had not refused before: \(place)")
            }
            let aliases: [String: String] = new.schema?.lineage?.fields.aliases ?? [:]
            let kept: Set<String> = Set(new.columns.map(\.name))
            let back: [String] = old.columns.map(\.name).filter { !kept.contains(aliases[$0] ?? $0) }
            guard !back.isEmpty else { continue }
            let names: String = back.map { "\"\($0)\"" }.joined(separator: ", ")
            notes.append("rows of \"\(old.name)\" that were written since the switch may lack their values of \(names)")
        }
        return notes
    }

    /// The partitions and offsets of each table's dead letters. A table is missing if they are too many, or cannot be read.
    private static func letters(of tables: [Relation], _ platform: Platform) async -> [RelationID: Set<[Datum]>] {
        let end: ContinuousClock.Instant = .now + readLimit
        var settings: SessionSettings = SessionSettings()
        (settings.statementLimit, settings.waitLimit) = (readLimit, readLimit)
        var found: [RelationID: Set<[Datum]>] = [:]
        for table in tables where ContinuousClock.now < end {
            guard let schema: TableSchema = table.schema else { continue }
            let query: String =
                "SELECT _partition, _offset FROM \(SQLText.typed(table))\(RelationID.deadSuffix) "
                + "WHERE source = \(SQLText.literal(schema.name)) LIMIT \(lettersMax + 1)"
            let session: SQLSession = platform.sessions.open(settings, for: platform.caller.client)
            do throws(SessionError) {
                let rows: [[Datum]] = try await session.rows(of: query)
                if rows.count <= lettersMax { found[table.id] = Set(rows) }
            } catch {
                // The rollback must go on. Its note then has no count.
                continue
            }
        }
        return found
    }
}

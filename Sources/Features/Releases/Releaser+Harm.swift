internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The effects that only show once both versions have their rows.
extension Releaser {
    /// The tables that would refuse rows which they have accepted, and the seeds that lack rows.
    func refusedRows(of release: Release) async throws(SessionError) -> [ReleaseEffect] {
        let catalog: Catalog = await platform.catalogForQueries()
        // Missing history has a refusal of its own.
        guard release.state != .switched || release.terms?.needsConsent == true, release.losses(in: catalog).isEmpty
        else { return [] }
        var effects: [ReleaseEffect] = []
        for member in release.members where [.changed, .added, .follows].contains(member.change) {
            guard let new: Relation = release.sides(of: member).standing?.id.flatMap({ catalog[$0] }) else { continue }
            let query: String
            let session: SQLSession = platform.sessions.open(.patient)
            if let table: TableSchema = new.schema {
                guard let old: Relation = release.sides(of: member).serving?.id.flatMap({ catalog[$0] }),
                    old.schema?.topic == table.topic,
                    isStored(table)
                else { continue }
                // Mostly both have the same records, and to see that takes no memory.
                let sums: [String] = [old, new].map {
                    "SELECT count(*), sum(_offset), sum(_partition) FROM \(SQLText.typed($0))"
                }
                guard try await session.rows(of: sums.joined(separator: " UNION ")).count > 1 else { continue }
                query = "SELECT count(*), 'release plan and release diff say more' \(Self.lostRows(of: old, in: new))"
            } else {
                guard member.change != .follows, new.hasShards, release.state != .switched,
                    new.dependencies.isEmpty || !release.isAutomatic,
                    !new.dependencies.contains(where: {
                        catalog[$0]?.isQueryable == true || catalog[$0]?.isInlined == true
                    })
                else { continue }
                query = "SELECT count(*), min(message) FROM \(new.deadRows)"
            }
            let found: [String] = try await session.rows(of: query)[0].map {
                TextFormat.string($0)
            }
            guard found[0] != "0" else { continue }
            effects.append(
                ReleaseEffect(
                    "rows:\(member.name)",
                    "\"\(member.name)\" refuses rows: it would lose \(found[0]) of them (\(found[1]))", .blocked))
        }
        return judged(effects, release)
    }

    /// The old version's rows whose records the new one does not show, unless their keys have later ones there.
    private static func lostRows(of old: Relation, in new: Relation) -> String {
        let keys: [[String]] = [old, new].map { table in table.key.map { SQLText.typed(table.columns[$0].name) } }
        var tests: [String] = ["n._offset = o._offset"]
        if !keys[0].isEmpty, keys[0] == keys[1] {
            tests.append(keys[0].map { "n.\($0)::text = o.\($0)::text AND " }.joined() + "n._offset > o._offset")
        }
        let lacks: [String] = tests.map {
            "NOT EXISTS (SELECT FROM \(SQLText.typed(new)) n WHERE n._partition = o._partition AND \($0))"
        }
        return "FROM \(SQLText.typed(old)) o WHERE \(lacks.joined(separator: " AND "))"
    }

    private func isStored(_ table: TableSchema) -> Bool {
        do { return try services.connectors.plan(of: table).origin.isStored } catch { return false }
    }
}

extension Relation {
    /// The name in SQL of its dead letters.
    var deadRows: String { "\(SQLText.typed(schemaName)).\(SQLText.identifier(localName + RelationID.deadSuffix))" }
}

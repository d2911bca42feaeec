internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

/// What stops a switch or a rollback without any rule of the gate.
extension Releaser {
    /// The broken rules for tables that would refuse rows which they have accepted, and for seeds that lack rows.
    func refusedRows(of release: Release) async throws(SessionError) -> [ReleaseDiff.Verdict] {
        let catalog: Catalog = await platform.catalogForQueries()
        // Missing history has a refusal of its own.
        guard release.state != .switched, release.losses(in: catalog).isEmpty else { return [] }
        var verdicts: [ReleaseDiff.Verdict] = []
        for member in release.members where member.change == .changed || member.change == .added {
            guard let new: Relation = member.new?.id.flatMap({ catalog[$0] }) else { continue }
            let query: String
            let session: SQLSession = platform.sessions.open(.patient)
            if let table: TableSchema = new.schema {
                guard let old: Relation = member.old?.id.flatMap({ catalog[$0] }), old.schema?.topic == table.topic,
                    isStored(table)
                else { continue }
                // Mostly both have the same records, and to see that takes no memory.
                let sums: [String] = [old, new].map {
                    "SELECT count(*), sum(_offset), sum(_partition) FROM \(SQLText.typed($0))"
                }
                guard try await session.rows(of: sums.joined(separator: " UNION ")).count > 1 else { continue }
                query = "SELECT count(*), 'release plan and release diff say more' \(Self.lostRows(of: old, in: new))"
            } else {
                guard new.hasShards,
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
            verdicts.append(
                ReleaseDiff.Verdict(
                    rule: "\(member.name) keeps its rows", holds: false,
                    finding:
                        "it would lose \(found[0]) of them (\(found[1])); --force accepts that"
                ))
        }
        return verdicts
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
        do { return try coordinator.connectors.plan(of: table).origin.isStored } catch { return false }
    }

    /// A sink that was dropped no longer knows what it has written.
    static func checkSinks(returning versions: [Release.Version]) throws(SessionError) {
        guard
            let sink: Release.Version = versions.first(where: {
                $0.kind.lowercased() == "sink" && !$0.statement.contains("'blackhole'")
            })
        else { return }
        throw refusal(
            "sink \"\(sink.name)\" was dropped, so it would write all its rows again, and miss the deletions since",
            hint: "Empty its target. Then add --force, or WITH (force = true).")
    }
}

extension Relation {
    /// The name in SQL of its dead letters.
    var deadRows: String { "\(SQLText.typed(schemaName)).\(SQLText.identifier(localName + RelationID.deadSuffix))" }
}

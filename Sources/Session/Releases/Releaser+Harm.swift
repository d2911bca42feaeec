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
            if let table: TableSchema = new.schema {
                guard let old: Relation = member.old?.id.flatMap({ catalog[$0] }), old.schema?.topic == table.topic,
                    old.key.count == new.key.count, isStored(table)
                else { continue }
                let counts: [String] = [old, new].map { "(SELECT count(*) FROM \(SQLText.typed($0)))" }
                query = "SELECT greatest(\(counts[0]) - \(counts[1]), 0), 'release plan says why'"
            } else {
                guard new.hasShards,
                    !new.dependencies.contains(where: {
                        catalog[$0]?.isQueryable == true || catalog[$0]?.isInlined == true
                    })
                else { continue }
                query = "SELECT count(*), min(message) FROM \(new.deadRows)"
            }
            let found: [String] = try await platform.sessions.open(.patient).rows(of: query)[0].map {
                TextFormat.string($0)
            }
            guard found[0] != "0" else { continue }
            verdicts.append(
                ReleaseDiff.Verdict(
                    rule: "\(member.name) keeps its rows", holds: false,
                    finding:
                        "it would refuse \(found[0]) of them (\(found[1])); --force accepts that"
                ))
        }
        return verdicts
    }

    private func isStored(_ table: TableSchema) -> Bool {
        do { return try coordinator.connectors.plan(of: table).origin.isStored } catch { return false }
    }

    /// A sink that was dropped no longer knows what it has written.
    static func checkSinks(returning versions: [Release.Version]) throws(SessionError) {
        guard let sink: Release.Version = versions.first(where: { $0.kind.lowercased() == "sink" }) else { return }
        throw refusal(
            "sink \"\(sink.name)\" was dropped, so it would write all its rows again, and miss the deletions since",
            hint: "Empty its target. Then add --force, or WITH (force = true).")
    }
}

extension Relation {
    /// The name in SQL of its dead letters.
    var deadRows: String { "\(SQLText.typed(schemaName)).\(SQLText.identifier(localName + RelationID.deadSuffix))" }
}

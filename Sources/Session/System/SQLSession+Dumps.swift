internal import Coordination
internal import Dataflow
internal import SQL

// Adapts the catalog to `pg_dump`. PostgreSQL has no statements for some of Dataprism's objects, such as sinks and
// alerts. So these are hidden from a dump, and the user gets a warning about what the dump lacks.

extension SQLSession {
    /// Returns a warning that names what a dump will lack. Returns nil if the client is not making a dump, or if the
    /// dump is complete.
    package func dumpWarning() async throws(SessionError) -> String? {
        guard settings.isDump else { return nil }
        let rights: Rights? = try await backend.caller.rights()
        let catalog: Catalog = await backend.catalogForQueries().limited(to: rights)
        let all: [Relation] = catalog.listed
        let policy: Policy? = backend.runtime.lastPolicy
        var lacking: [String] =
            all.filter(\.isBeyondDumps).map { "\($0.kind.word) \($0.name)" }
            + all.filter(\.hasOptions).map { "the options of \($0.name)" }
        lacking += all.filter { policy?.access.rowSecurity?[$0.id.rawValue]?.policies.isEmpty == false }.map {
            "the policies of \($0.name)"
        }
        lacking += all.filter { $0.schema == nil && policy?.access.rowSecurity?[$0.id.rawValue]?.isEnabled == true }.map
        {
            "the grants on \($0.name)"
        }
        for relation in all {
            let kept: [String] = relation.allConstraints.filter { $0.kind != .unique }.map {
                DerivedName.fitting($0.name)
            }
            lacking += catalog.unenforcedRules(of: relation).keys.filter { !kept.contains($0) }.sorted().map {
                "the unique key \($0), which is not enforced"
            }
        }
        guard !lacking.isEmpty else { return nil }
        return
            "the dump lacks \(Alike.list(lacking, limit: 100)). SHOW CREATE gives their statements, and dataprism backup saves everything"
    }
}

extension Relation {
    fileprivate var isBeyondDumps: Bool { kind == .sink || expectation != nil || alert != nil }
}

extension Catalog {
    /// The catalog as a dump sees it: without inactive versions, and without the objects that PostgreSQL has no
    /// statement for.
    var dumped: Catalog {
        var catalog: Catalog = self
        catalog.remove(Set(ordered.filter { $0.inactive != nil || $0.isBeyondDumps }.map(\.id)))
        for name in namespaces.keys where isForInactiveVersions(schema: name) { catalog.apply(.dropSchema(name)) }
        return catalog
    }
}

extension SessionSettings {
    package var isDump: Bool { applicationName == "pg_dump" }
}

internal import Actors
internal import Coordination
package import Dataflow
package import SQL
package import Session

/// Releases of tables that are copied from a database. The log has only the columns that were asked for, so a new
/// column needs a new copy.
extension Releaser {
    /// The tables that the release adds, or to which it adds columns.
    func copiedTables(of release: Release, _ catalog: Catalog) -> [RelationID] {
        release.members.compactMap { $0.new?.id.flatMap { catalog[$0]?.schema } }.filter { table in
            services.connectors.copiesTables(table) && table.lineage?.origins.contains(nil) != false
        }.map(\.id)
    }

    /// A table whose rows or columns the log still lacks. Without a gate, nobody waits for a paused one.
    func awaitedCopy(of release: Release, _ catalog: Catalog) async -> Relation? {
        guard release.isOpen else { return nil }
        for (id, state) in await services.copyStates(of: copiedTables(of: release, catalog)) where !state.isComplete {
            if release.isAutomatic, await services.sourceGroup(of: id)?.isPaused == true { continue }
            return catalog[id]
        }
        return nil
    }

    func awaitRecords(of tables: [RelationID]) async throws(SessionError) {
        do throws(CoordinationError) { try await services.awaitRecords(of: tables) } catch {
            throw Task.isCancelled ? .cancelled : SessionError(error)
        }
    }

    /// Waits until the log has the copies, and tells the client about them.
    ///
    /// - Throws: if a source has not gone on for a while.
    func awaitCopies(of number: Int) async throws(SessionError) {
        var (due, failures): (ContinuousClock.Instant, Int) = (.now + .seconds(2), 0)
        let news: News = services.news(of: .log)
        while case let catalog = await platform.catalog().0, let release: Release = catalog.releases[number] {
            guard let table: Relation = await awaitedCopy(of: release, catalog) else { return }
            try await news.wait(within: due - .now)
            guard .now >= due else { continue }
            due = .now + .seconds(5)
            let name: String = catalog.name(of: table.standby?.serving ?? table.id)
            let status: ConnectorStatus? = await services.status(isBrief: true).connectors[name]
            let reason: String? =
                status?.state == .paused ? "it is paused" : status?.isFailing == true ? status?.lastError : nil
            failures = reason == nil ? 0 : failures + 1
            if let reason, failures > 2 {
                throw SessionError.refusal(
                    "release \(number) needs a copy of \"\(name)\", but that source does not go on: \(reason)",
                    hint: release.isAutomatic ? "Fix or pause the source." : "Fix the source, or switch with --force."
                )
            }
            platform.connection?.ask(.notice("\"\(name)\" is being copied\(reason.map { ", but waits: \($0)" } ?? "")"))
        }
    }

    /// Whether a node that starts with this file need not wait for an open release. It waits for a copy, which may take
    /// hours, and the file asks for nothing else.
    ///
    /// - Throws: if the file must wait, and the source does not go on.
    package func mayStart(_ file: ReleaseDraft, beside open: Release) async throws(SessionError) -> Bool {
        let catalog: Catalog = await platform.catalog().0
        guard await awaitedCopy(of: open, catalog) != nil else { return false }
        let plan: ReleasePlan = try await permitted(file, catalog).plan
        if open.file == nil ? plan.isEmpty : plan.release.digest == open.digest { return true }
        try await awaitCopies(of: open.number)
        return false
    }

    /// What a release that has just switched cannot show in its new columns.
    func copyNotes(of release: Release) async -> [String] {
        let catalog: Catalog = await platform.catalog().0
        var notes: [String] = []
        for table in copiedTables(of: release, catalog).compactMap({ catalog[$0]?.schema }) {
            let isPaused: Bool = await services.sourceGroup(of: table.id)?.isPaused == true
            guard isPaused || table.primaryKey.isEmpty, let note: String = platform.copyNotice(of: table, catalog)
            else { continue }
            notes.append(note)
        }
        return notes
    }

    /// On the driver: gives a source that names no columns those that its database's table has got or widened.
    ///
    /// - Parameter tried: what was tried with this catalog.
    fileprivate func addNewColumns(_ tried: inout (version: Int64, tables: Set<RelationID>)) async throws(SessionError)
    {
        let (catalog, version): (Catalog, Int64) = await platform.catalog()
        // It would take the way back from somebody's release.
        guard !catalog.releases.all.contains(where: \.isKept) else { return }
        if tried.version != version { tried = (version, []) }
        let tables: [Relation] = catalog.relations(with: .connector).filter {
            $0.schema.map(services.connectors.copiesTables) == true && !$0.key.isEmpty && $0.hasFoundColumns
                && !tried.tables.contains($0.id)
        }
        let states: [RelationID: CopyState] = await services.copyStates(of: tables.map(\.id))
        for table in tables {
            let new: [ColumnSchema] = states[table.id]?.newColumns ?? []
            guard !new.isEmpty, let draft: ReleaseDraft = table.release(adding: new) else { continue }
            tried.tables.insert(table.id)
            // What a sink writes must not change by itself, unless its table follows.
            let following: Set<RelationID> = await services.sinksThatFollowColumns
            let versions: [ReleasePlan.Version] = try await compile(draft, catalog).versions
            let widened: Set<RelationID> = Set(
                versions.filter { $0.old?.columns.map(\.typeName) != $0.new.relation.columns.map(\.typeName) }
                    .compactMap(\.old?.id))
            guard
                !versions.contains(where: {
                    guard let old: Relation = $0.old, old.kind == .sink else { return false }
                    return !following.contains(old.id) && old.dependencies.contains(where: widened.contains)
                }),
                await platform.catalog().version == version
            else { continue }
            _ = try await begin(draft, isAutomatic: true)
            return
        }
    }
}

/// Follows the columns that the tables of sources get.
struct NewColumns: Job {
    let sessions: Sessions
    var tried: (version: Int64, tables: Set<RelationID>) = (0, [])

    mutating func step() async throws -> Wake {
        if await sessions.services.findsRows { try await Releaser(sessions, for: .node).addNewColumns(&tried) }
        // Sources note new columns among their positions.
        return .on(.log, after: .seconds(1))
    }
}

internal import Actors
internal import Coordination
package import Dataflow
package import SQL
package import Session

// A source that mirrors a database table begins by copying all rows of that table into the log, which can take hours. A
// release (a deployed change of the pipeline's SQL) needs such a copy when it adds a source, and may need one when it
// adds a column to a source. This file makes the release wait until the copy is complete before it switches to its new
// versions, so that queries never see half-filled tables. It also tells the client about the progress.

extension Releaser {
    /// The tables that the release adds, or to which it adds columns.
    func copiedTables(of release: Release, _ catalog: Catalog) -> [RelationID] {
        release.members.compactMap { $0.new?.id.flatMap { catalog[$0]?.schema } }.filter { table in
            services.connectors.copiesTables(table) && table.lineage?.origins.contains(nil) != false
        }.map(\.id)
    }

    /// Returns the tables whose rows or columns the log still lacks. An automatic release does not wait for a paused
    /// source. No release waits for a stopped source, because that source needs the switch in order to go on.
    func awaitedCopies(of release: Release, _ catalog: Catalog) async -> [Relation] {
        guard release.isOpen else { return [] }
        var awaited: Set<RelationID> = []
        for (id, state) in await services.copyStates(of: copiedTables(of: release, catalog))
        where !state.isComplete && !state.isStopped {
            if release.isAutomatic, await services.sourceGroup(of: id)?.isPaused == true { continue }
            awaited.insert(id)
        }
        return catalog.relations(among: awaited)
    }

    func awaitedCopy(of release: Release, _ catalog: Catalog) async -> Relation? {
        await awaitedCopies(of: release, catalog).first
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
        let watch: EventWatch = services.watch(of: .log)
        while case let catalog = await backend.catalog().0, let release: Release = catalog.releases[number] {
            let awaited: [Relation] = await awaitedCopies(of: release, catalog)
            guard let table: Relation = awaited.first else { return }
            try await watch.wait(within: due - .now)
            guard .now >= due else { continue }
            due = .now + .seconds(5)
            let name: String = catalog.name(of: table.inactive?.serving ?? table.id)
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
            let count: Int = copiedTables(of: release, catalog).count
            backend.connection?.ask(
                .notice(
                    "\"\(name)\" is being copied\(reason.map { ", but waits: \($0)" } ?? "")"
                        + (count > 1 ? " (\(count - awaited.count) of \(count) tables are done)" : "")))
        }
    }

    /// Whether a node that starts with this file need not wait for an open release. That is so if the release waits for
    /// a copy, which may take hours, and the file asks for nothing else.
    ///
    /// - Throws: if the file must wait, and the source does not go on.
    package func mayStart(_ file: ReleaseDraft, beside open: Release) async throws(SessionError) -> Bool {
        let catalog: Catalog = await backend.catalog().0
        guard await awaitedCopy(of: open, catalog) != nil else { return false }
        let plan: ReleasePlan = try await permitted(try await completed(file, catalog), catalog).plan
        if open.file == nil ? plan.isEmpty : plan.release.digest == open.digest { return true }
        try await awaitCopies(of: open.number)
        return false
    }

    /// Returns notes on the values that the new columns of a just switched release cannot show.
    func copyNotes(of release: Release) async -> [String] {
        let catalog: Catalog = await backend.catalog().0
        var notes: [String] = []
        for table in copiedTables(of: release, catalog).compactMap({ catalog[$0]?.schema }) {
            let isPaused: Bool = await services.sourceGroup(of: table.id)?.isPaused == true
            guard isPaused || table.primaryKey.isEmpty, let note: String = backend.copyNotice(of: table, catalog)
            else { continue }
            notes.append(note)
        }
        return notes
    }
}

internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// Protects a transaction that drops or replaces materialized views from ending up with no views at all. The
// transaction's change of the catalog is final once it is committed, but its new views are built only afterwards, and
// may fail. So COMMIT first builds the new views on trial, as hidden versions beside the running ones (a "release"),
// waits for their rows, and discards them.
//
// The real build can still fail, above all over the transaction's own rows. So the former views are kept until the new
// ones run (see `Catalog.keepingDroppedViews(of:by:)`). After the commit, this file drops the former views, or tells
// the client how to get them back.

extension Releaser {
    /// Builds the transaction's new views as a trial, if the transaction takes views away.
    ///
    /// - Throws: why a new view cannot be built. Nothing of the transaction has happened then.
    func tryViews(of operations: [CatalogOperation], after version: Int64) async throws(SessionError) {
        let catalog: Catalog = try await catalog(at: version)
        guard Self.takesViewsAway(operations, catalog) else { return }
        var trial = Release(
            number: catalog.releases.nextNumber, source: "a trial of a transaction's views",
            staged: try await backend.caller.act())
        let versions: [Deployment] = Self.versions(toTry: operations, catalog, release: trial.number)
        guard versions.contains(where: { $0.relation.kind == .materializedView }) else { return }
        trial.members = versions.map(\.relation).map { new in
            Release.Member(.added, old: nil, new: Release.Version(new, kind: new.kind.word.uppercased(), statement: ""))
        }
        var failure: SessionError?
        do throws(SessionError) {
            try await change(versions.map(CatalogOperation.create) + [.release(trial)], after: version)
            try await wait(for: trial.number, withCopies: false)
        } catch {
            // After a conflict, the number may belong to another release.
            guard error.origin != .node(.conflict) else { throw error }
            failure = error
            failure?.detail = "The transaction was rolled back, so the views that it drops or replaces are still there."
        }
        // The cleanup gets a task of its own, because the present task may have been cancelled.
        _ = await Task { [trial, failure] in
            guard await backend.catalog().0.releases[trial.number]?.staged == trial.staged else { return }
            try await end(trial.number, note: failure?.message ?? "the views can be built")
        }.result
        if let failure { throw failure }
    }

    /// Drops the former views that a transaction has kept, if the views that it has created run. Otherwise returns
    /// notices that say how to get the former views back.
    func didCommit(creating created: Set<RelationID>) async -> [String] {
        var notices: [String] = []
        for release in await backend.catalog().0.releases.kept
        where release.isOfTransaction && !created.isDisjoint(with: release.ids) {
            let troubles: [String] = await services.troubles(of: release.members.compactMap(\.new?.id))
            if !troubles.isEmpty {
                notices += troubles
                notices.append(
                    "The transaction is committed. The views that it drops or replaces are kept until the new ones run, "
                        + "and ROLLBACK RELEASE \(release.number) brings them back.")
            } else if release.source == Release.sourceOfDroppedViews, await newVersionsRun(of: release) {
                // If this fails, the driver drops them when their time is over.
                _ = await Task { try await end(release.number) }.result
            }
        }
        return notices
    }

    /// Whether the new versions of a release have their rows, also those that its transaction has written.
    func newVersionsRun(of release: Release) async -> Bool {
        let catalog: Catalog = await backend.catalog().0
        for case let id? in release.members.map(\.new?.id) where catalog[id]?.hasShards == true {
            do throws(CoordinationError) {
                guard !catalog.state.awaitsCommit(id), try await !services.isBeingBuilt(id) else { return false }
            } catch { return false }
        }
        return true
    }

    /// - Throws: a conflict if the catalog has another version by now.
    func catalog(at version: Int64) async throws(SessionError) -> Catalog {
        let (catalog, present): (Catalog, Int64) = await backend.catalog()
        guard present == version else { throw SessionError(CoordinationError(.conflict, "the catalog has changed")) }
        return catalog
    }

    private static func takesViewsAway(_ operations: [CatalogOperation], _ catalog: Catalog) -> Bool {
        var leaving: [RelationID] = operations.dropped
        for case .job(.release(let release)) in operations {
            leaving += release.members.filter { $0.change == .changed }.compactMap(\.old?.id)
        }
        return leaving.contains { catalog.entry($0)?.kind == .materializedView }
    }

    /// Returns the relations of the change that can be built now, as inactive versions under other names. A new table
    /// has no rows before the commit, so it and its readers are left out. So are sinks, and the views for which COMMIT
    /// does not wait.
    private static func versions(toTry operations: [CatalogOperation], _ catalog: Catalog, release: Int) -> [Deployment]
    {
        var known: Catalog = catalog
        var versions: [Deployment] = []
        let dropped = Set(operations.dropped)
        for var new in operations.deployments {
            let relation: Relation = new.relation
            let inputs = Set(new.graph.nodes.flatMap(\.inputs)).subtracting(new.graph.nodes.map(\.id))
            guard relation.kind != .sink, relation.schema == nil || relation.inheritance != nil,
                new.isBackground != true,
                !dropped.contains(relation.id), relation.dependencies.allSatisfy({ known[$0] != nil }),
                inputs.allSatisfy({ known.state.node($0) != nil })
            else { continue }
            new.relation.setInactive(InactiveVersion(.staged, serving: nil), in: "trial_\(release)_\(versions.count)")
            // A schema of their own would take a number that the new relations have already.
            new.relation.schemaName = Namespace.standard
            new.isBackground = true
            known.apply(new)
            versions.append(new)
        }
        return versions
    }
}

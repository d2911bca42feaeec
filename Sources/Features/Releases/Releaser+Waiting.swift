internal import Actors
internal import Coordination
package import Dataflow
internal import Log
package import SQL
package import Session

// What a client's session does while its release runs. A release deploys a change of the pipeline's SQL, by building
// new versions of relations in the background and then switching to them. The cluster's leading node (the "driver")
// does that work, which can take long. These methods start a release that switches by itself, wait until the versions
// are built and queries on all nodes see them, tell the client of the progress, and keep waiting through a recovery of
// the cluster.

extension Releaser {
    /// How long a step waits for a cluster that recovers.
    private static let recoveryLimit: Duration = .seconds(600)

    /// Returns how far the build of the inactive versions has got, or nil if all have their rows.
    ///
    /// - Throws: if a version will never get its rows.
    func progress(of release: Release) async throws(SessionError) -> Progress? {
        let catalog: Catalog = await backend.catalog().0
        var found: Progress? = release.isOutdated ? Progress(done: 0, total: 0) : nil
        for id in release.ids where catalog.standsBy(id) && catalog[id]?.isInlined != true {
            do throws(CoordinationError) {
                guard try await services.isBeingBuilt(id) else { continue }
            } catch {
                guard error.code == .notReady else { throw SessionError(error) }
            }
            // Views that are built together report the same progress, so the figures are not added up.
            let own: Progress = await services.buildProgress(of: id) ?? Progress(done: 0, total: 0)
            if own.total >= found?.total ?? 0 { found = own }
        }
        return found
    }

    /// Waits until the new versions have their rows, and tells the client how far they are. With `withFormer`, it also
    /// waits for old versions that are being rebuilt.
    package func wait(for number: Int, withCopies: Bool = true, withFormer: Bool = false) async throws(SessionError) {
        if withCopies { try await awaitCopies(of: number) }
        var watch = BuildWatch([], services, backend.connection)
        while true {
            let catalog: Catalog = await backend.catalog().0
            let release: Release = try Self.release(number, in: catalog)
            guard release.isKept, release.state != .switched || withFormer, try await progress(of: release) != nil
            else {
                if withCopies { try await awaitRecords(of: copiedTables(of: release, catalog)) }
                if withCopies { try await awaitAnswers(of: number) }
                return
            }
            watch.views = release.ids.compactMap { catalog[$0] }.filter { $0.inactive != nil && $0.hasShards }
            guard await watch.pause() else { throw .cancelled }
        }
    }

    /// Waits until the driver has switched an automatic release, and queries see that.
    private func awaitSwitch(of begun: Release) async throws(SessionError) -> Release {
        // Only the client knows the roles of an identity provider's user.
        if case .guest = backend.caller.client.identity { return try await exchange(begun.number, toNew: true) }
        let watch: EventWatch = services.watch(of: .catalog)
        while true {
            let catalog: Catalog = await backend.catalog().0
            let release: Release = try Self.release(begun.number, in: catalog)
            guard release.isOpen else {
                if backend.caller.isAudited {
                    await backend.caller.record(
                        CatalogOperation.release(release).text(catalog), try await backend.caller.rights(),
                        failure: nil)
                }
                await awaitReaders(of: release, toNew: true)
                return release
            }
            _ = try await progress(of: release)
            try await watch.wait()
        }
    }

    /// Stages a release without a gate, and waits until the driver has switched it. Returns nil if it changes nothing.
    ///
    /// - Parameter atStart: a source that does not go on must not keep a node from starting. The release then stays
    ///   open, and the driver switches it when it has the copy.
    @discardableResult
    package func run(_ draft: ReleaseDraft, atStart: Bool = false) async throws(SessionError) -> Release? {
        try await runWithNotes(draft, atStart: atStart).0
    }

    package func runWithNotes(_ draft: ReleaseDraft, atStart: Bool = false) async throws(SessionError) -> (
        Release?, [String]
    ) {
        let (begun, notes): (Release?, [String]) = try await begin(draft, isAutomatic: true)
        guard let begun, begun.isAutomatic else { return (begun, notes) }
        do throws(SessionError) { if atStart { try await awaitCopies(of: begun.number) } } catch {
            guard error.isFinal else { throw error }
            return (begun, notes)
        }
        var firstFailure: ContinuousClock.Instant?
        let watch: EventWatch = services.watch(of: .catalog)
        while true {
            do throws(SessionError) {
                try await wait(for: begun.number)
                let release: Release = try await awaitSwitch(of: begun)
                return (
                    release,
                    notes + (await copyNotes(of: release)) + (await sinkNotes(of: release) + failureNotes(of: release))
                )
            } catch {
                // A cancelled release must go on if it has changed more than its relations, because those changes stay.
                if Task.isCancelled ? draft.operations.isEmpty : error.isFinal {
                    // The cleanup gets a task of its own, because the present task may have been cancelled.
                    _ = await Task { try await end(begun.number, ifOpen: true, note: error.message) }.result
                }
                guard !Task.isCancelled, !error.isFinal, case .node(let code) = error.origin, code != .diskFull else {
                    throw error
                }
                // The driver will switch it. A client that is told to try again would make its change twice.
                let since: ContinuousClock.Instant = firstFailure ?? .now
                guard code != .stopped, .now < since + Self.recoveryLimit else {
                    throw SessionError(
                        .execution, .transactionResolutionUnknown,
                        "release \(begun.number) goes on by itself: \(error.message)",
                        hint: "Do not run the statement again. SHOW RELEASES says when it is switched.")
                }
                firstFailure = since
                try await watch.wait(within: .seconds(1))
            }
        }
    }

    /// Why sinks of a release that has switched could not follow it.
    func sinkNotes(of release: Release) async -> [String] {
        let catalog: Catalog = await backend.catalog().0
        return await services.troubles(
            of: release.members.compactMap { catalog[named: $0.name] }.filter { $0.kind == .sink }.map(\.id))
    }

    /// Waits until a job that goes on by itself is over. Throws if the job waits for a copy, which may take hours.
    package func awaitEnd(of running: JobRecord) async throws(SessionError) {
        let watch: EventWatch = services.watch(of: .catalog)
        while case let catalog = await backend.catalog().0,
            catalog.releases.job(running.head.number)?.isRunning == true
        {
            if let release: Release = running.release, await awaitedCopy(of: release, catalog) != nil {
                throw SessionError.busy(with: running)
            }
            try await watch.wait()
        }
    }

    /// Waits until queries on all nodes get these versions. If the nodes change at a switch, queries have the former
    /// ones until the next generation has caught up, and that may have to build the new ones again.
    func awaitReaders(of release: Release, toNew: Bool) async {
        let end: ContinuousClock.Instant = .now + Self.recoveryLimit
        let catalog: Catalog = await backend.catalog().0
        let versions: [Release.Version] = release.members.compactMap { toNew ? $0.new : $0.old }
        for case let id? in versions.map({ $0.id ?? catalog[named: $0.name]?.id }) {
            await services.watch(of: .catalog).wait(atMost: end - .now) { await !isUnseen(id) }
        }
        _ = await services.spread(Frontier(), created: versions.compactMap(\.id), until: end)
    }

    private func isUnseen(_ id: RelationID) async -> Bool {
        // Another release may have replaced it already.
        guard let relation: Relation = await backend.catalog().0.entry(id) else { return false }
        if await backend.catalogForQueries()[named: relation.name]?.id != id { return true }
        guard relation.hasShards || relation.schema != nil || relation.kind == .sink else { return false }
        do throws(CoordinationError) { return try await services.isBeingBuilt(id) } catch {
            return error.code == .notReady
        }
    }
}

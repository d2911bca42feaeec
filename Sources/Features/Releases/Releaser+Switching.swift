internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// The last steps of a release, which is a deployed change of the pipeline's SQL whose new versions of relations are
// built beside the old ones. A switch gives the relations' names to the new versions, and a rollback gives them back to
// the old ones; the code calls both an "exchange". This file checks that an exchange is possible, allowed and accepted
// by the user, ends competing releases, and then submits the exchange. It also marks a release as blocked, and ends a
// release by dropping the versions that do not serve.

extension Releaser {
    /// Lets the inactive version serve, once it has its rows. The rules of the release's gate are not checked here.
    ///
    /// - Parameter counted: the ends of its tables before the caller counted their lost rows. nil if it has not counted
    ///   them.
    func exchange(_ number: Int, toNew: Bool, note: String? = nil, counted: Frontier? = nil) async throws(SessionError)
        -> Release
    {
        let release: Release = try await retrying { catalog, version async throws(SessionError) in
            let release: Release = try Self.release(number, in: catalog)
            // Another client, or the driver, has already made the change.
            guard (release.state == .switched) != toNew else { return release }
            // The old versions of a correction of records have handed their state over, so they cannot serve again.
            guard release.isKept, toNew || release.keep > 0 else {
                throw SessionError.refusal(
                    "the other version of release \(number) is no longer kept\(release.note.map { ": \($0)" } ?? "")")
            }
            if !release.isRunning, let running: JobRecord = catalog.running(beside: release) {
                try await awaitEnd(of: running)
                return nil
            }
            guard try await progress(of: release) == nil else {
                try await wait(for: number, withCopies: false, withFormer: true)
                return nil
            }
            guard catalog.makingWay(for: release).isEmpty else {
                try await makeWay(for: release, toNew: toNew, catalog, version)
                return nil
            }
            let step: ReleaseStep = try await checked(release, toNew: toNew, note: note, catalog)
            let keyed: [TableChange] = await keyChanges(among: TableChange.all(of: release, in: catalog))
            if keyed.isEmpty {
                try await exchange(release, by: step, counted: counted, catalog, after: version)
            } else {
                try await exchange(release, changingKeys: keyed, counted: counted, after: version) {
                    own, now async throws(SessionError) in
                    try await checked(own, toNew: toNew, note: note, now)
                }
            }
            return await backend.catalog().0.releases[number] ?? release
        }
        if backend.caller.client.identity != .node || !release.isAutomatic {
            await awaitReaders(of: release, toNew: toNew)
        }
        return release
    }

    /// Ends the releases that compete with this one. That may take time, which the switch must not, so it is a step of
    /// its own. The switch is checked first, so that no release is ended for one that would be refused.
    func makeWay(for release: Release, toNew: Bool, _ catalog: Catalog, _ version: Int64) async throws(SessionError) {
        let step: ReleaseStep = try await checked(release, toNew: toNew, note: nil, catalog)
        if release.isRunning { try await checkRows(of: release) }
        _ = try await backend.followPolicies(step.exchange.operations, step.access, catalog)
        try await drop(catalog.makingWay(for: release), after: version)
    }

    /// Returns the exchange with its effects. Throws unless it is possible, allowed and consented to now.
    private func checked(_ release: Release, toNew: Bool, note: String?, _ catalog: Catalog) async throws(SessionError)
        -> ReleaseStep
    {
        let exchange: ReleaseExchange = try await exchange(of: release, toNew: toNew, note: note, catalog)
        try await require(exchange, of: release, toNew: toNew, catalog)
        // An amendment or a replay changes no definition. The history that it loses was judged when it began.
        guard !release.isOfStatement || !release.onlyRebuilds else { return ReleaseStep(exchange: exchange) }
        let step: ReleaseStep = try await step(exchange)
        // An automatic release is refused with all its effects at once. Otherwise the rows are counted last.
        let isRefused: Bool = release.isRunning && step.effects.contains { $0.verdict == .blocked }
        let ofRows: [ReleaseEffect] = isRefused ? try await effects(onRowsOf: release) : []
        try await requireConsent(to: step.effects + ofRows, of: release)
        return step
    }

    /// Returns the effects of the release's next switch or rollback.
    func effects(of release: Release) async throws(SessionError) -> [ReleaseEffect] {
        let catalog: Catalog = await backend.catalog().0
        let own: Release = catalog.releases[release.number] ?? release
        let step: ReleaseStep = try await step(
            try await exchange(of: own, toNew: own.state != .switched, note: nil, catalog))
        return try await countingLosses(step.effects + effects(onRowsOf: own), of: own)
    }

    private func exchange(of release: Release, toNew: Bool, note: String?, _ catalog: Catalog)
        async throws(SessionError) -> ReleaseExchange
    {
        var act: Release.Act = try await backend.caller.act()
        if backend.caller.client.identity == .node { act.user = release.staged.user }
        var release: Release = release
        if toNew {
            release.spend(acceptedOnce)
            // Later changes must know of the losses that were accepted only now.
            let known: [String] = release.terms?.accepted ?? []
            release.terms?.accepted += accepted.filter { ReleaseEffect.namesLoss($0) && !known.contains($0) }
        }
        do throws(SQLError) {
            return try await SQLCompiler.inBackground(bytes: 0) { [act, release] () throws(SQLError) in
                var exchange = ReleaseExchange(release, catalog, services.connectors.descriptions)
                try exchange.run(toNew: toNew, by: act, note: note)
                return exchange
            }
        } catch { throw SessionError(error) }
    }

    /// Stores the gate's verdict. `reason` is nil if it lets the release pass.
    func mark(_ number: Int, blocked reason: String?) async throws(SessionError) {
        _ = try await retrying { catalog, version async throws(SessionError) -> Bool? in
            guard var release: Release = catalog.releases[number], release.isOpen,
                (release.state == .blocked) != (reason != nil)
            else { return true }
            (release.state, release.note) = (reason == nil ? .staged : .blocked, reason)
            try await change([.release(release)], after: version)
            return true
        }
    }

    /// Drops the version that does not serve.
    func end(_ number: Int, ifOpen: Bool = false, note: String? = nil, failure: Release.Failure? = nil)
        async throws(SessionError)
    {
        _ = try await retrying { catalog, version async throws(SessionError) -> Bool? in
            if let release: Release = catalog.releases[number], release.isKept, release.isOpen || !ifOpen {
                try await drop(catalog.ending(release, note: note, failure: failure), after: version)
            }
            return true
        }
    }
}

internal import Actors
package import Coordination
package import Dataflow
internal import Log
package import SQL

/// Takes the steps of releases for one client. All that it knows is in the control log, so any node can take the next step.
package struct Releaser: Sendable {
    let platform: Platform
    var coordinator: Coordinator { platform.coordinator }

    /// For how many microseconds the other version of a file's release runs on, unless the user says otherwise.
    package static let standardKeep: Int64 = 3_600_000_000
    /// How long a step waits for a cluster that recovers.
    private static let recoveryLimit: Duration = .seconds(600)

    init(_ platform: Platform) { self.platform = platform }

    package init(_ sessions: Sessions, for client: Client) { platform = Platform(sessions, for: client) }

    func act() async throws(SessionError) -> Release.Act {
        Release.Act(user: try await platform.caller.rights()?.user ?? Access.admin, time: WallClock.microseconds)
    }

    static func refusal(_ message: String, hint: String? = nil) -> SessionError {
        SessionError(.node(.notWritable), .objectNotInPrerequisiteState, message, hint: hint)
    }

    static func busy(with open: Release) -> SessionError {
        SessionError(
            .node(.notWritable), .objectInUse,
            "release \(open.number) (\(open.source)) of \"\(open.staged.user)\" is \(open.state.rawValue) since "
                + TextFormat.string(.timestamptz(open.staged.time / 1_000_000 * 1_000_000)),
            hint: "There is one release at a time. Wait for it"
                + (open.isOpen ? ", or end it with SWITCH RELEASE or DISCARD RELEASE." : "."))
    }

    static func checkLosses(of release: Release, _ catalog: Catalog, accepted: Bool) throws(SessionError) {
        let lost: [String] = release.losses(in: catalog).map { "\"\($0)\"" }
        guard !accepted, !lost.isEmpty else { return }
        throw refusal(
            "\(lost.joined(separator: ", ")) cannot be computed again, because records were deleted",
            hint: "To begin with the records that are left, add --force, or use APPLY RELEASE '…' WITH (force = true).")
    }

    /// A table that was added and rolled back may have rows whose records are gone. Added again, it would lack them.
    private static func checkReturn(after other: Release, _ plan: ReleasePlan, _ catalog: Catalog) throws(SessionError)
    {
        let topics: [String] = plan.versions.filter { $0.old == nil }.compactMap(\.new.relation.schema?.topic)
        for member in other.members where member.change == .added {
            guard let table: Relation = member.new?.id.flatMap({ catalog[$0] }), table.cut != nil, !table.key.isEmpty,
                let topic: String = table.schema?.topic, topics.contains(topic)
            else { continue }
            throw refusal(
                "\"\(member.name)\" would lack rows that it had in release \(other.number), because records were deleted",
                hint:
                    "SWITCH RELEASE \(other.number) brings it back with its rows. FINISH RELEASE \(other.number) drops them."
            )
        }
    }

    /// Runs `step` on the newest catalog, and again if another change came first or if it returns nil.
    private func retrying<Value>(
        _ step: (Catalog, Int64) async throws(SessionError) -> Value?
    ) async throws(SessionError) -> Value {
        for _ in 0..<SQLSession.conflictsMax {
            let (catalog, version): (Catalog, Int64) = await platform.catalog()
            do {
                if let value: Value = try await step(catalog, version) { return value }
            } catch {
                guard error.origin == .node(.conflict) else { throw error }
                try await pause()
            }
        }
        throw SessionError(CoordinationError(.conflict, "other changes came first too often; try again"))
    }

    private func pause() async throws(SessionError) {
        do { try await Task.sleep(for: .milliseconds(20)) } catch { throw .cancelled }
    }

    /// Returns once this node has the change.
    private func change(_ operations: [CatalogOperation], after version: Int64) async throws(SessionError) {
        guard !operations.isEmpty else { return }
        try await platform.change(operations, after: version)
        while await platform.catalog().version == version { try await pause() }
    }

    // MARK: Staging

    /// Asks the sources of tables that name no columns.
    private func withColumns(_ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleaseDraft {
        var draft: ReleaseDraft = given
        guard !given.lackingColumns.isEmpty else { return draft }
        // The sources may use connections of the same file.
        var prelude: [CatalogOperation] = given.prelude(catalog, coordinator.connectors.descriptions)
        if let rights: Rights = try await platform.caller.rights() {
            prelude =
                try await platform.caller.permit(.change(prelude, tag: ""), rights, catalog, replacesRows: false).0
                .operations ?? []
        }
        var known: Catalog = catalog
        for operation in prelude { known.apply(operation) }
        for (place, statement) in given.lackingColumns {
            let session: SQLSession = platform.sessions.open(SessionSettings(), for: platform.caller.client)
            draft.statements[place].text = try await session.withColumns(statement, known).text
        }
        return draft
    }

    func compile(_ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleasePlan {
        let draft: ReleaseDraft = try await withColumns(given, catalog)
        let (rights, act): (Rights?, Release.Act) = (try await platform.caller.rights(), try await act())
        let connectors: [ConnectorDescription] = coordinator.connectors.descriptions
        var whole: Catalog = catalog.with(SystemTable.objects)
        whole.refusal = nil
        let bytes: Int = draft.statements.reduce(0) { $0 + $1.text.utf8.count }
        do throws(SQLError) {
            return try await SQLCompiler.inBackground(bytes: bytes) { [whole] () throws(SQLError) in
                try ReleasePlan(draft, whole, connectors, by: act, owner: rights?.owner) { $0.limited(to: rights) }
            }
        } catch { throw SessionError(error) }
    }

    /// The plan, if the client may release it. It is made for the catalog without the staged versions of other releases.
    /// Its prelude comes back with the owners of what it creates.
    func permitted(
        _ draft: ReleaseDraft, _ given: Catalog
    ) async throws(SessionError) -> (plan: ReleasePlan, prelude: [CatalogOperation]) {
        var catalog: Catalog = given
        for other in given.releases.all where other.isKept && other.state != .switched {
            for operation in catalog.ending(other) { catalog.apply(operation) }
        }
        let plan: ReleasePlan = try await compile(draft, catalog)
        guard let rights: Rights = try await platform.caller.rights() else { return (plan, plan.prelude) }
        func permit(_ operations: [CatalogOperation], _ catalog: Catalog) async throws(SessionError) -> BoundStatement {
            try await platform.caller.permit(.change(operations, tag: ""), rights, catalog, replacesRows: false).0
        }
        let prelude: [CatalogOperation] = try await permit(plan.prelude, catalog).operations ?? []
        for operation in prelude { catalog.apply(operation) }
        // As with CASCADE, what others have built on a relation follows it.
        let touched: [Release.Member] = plan.release.members.filter { $0.change != .follows }
        let owned: [Demand] = touched.compactMap { $0.old.flatMap { catalog[named: $0.name] } }.map { .own($0.id) }
        try await platform.caller.require(owned, rights, in: catalog, for: "release \(draft.source)")
        for version in plan.versions where version.change == .added || version.change == .changed {
            var own: Catalog = catalog
            // Another topic needs the rights of a new table.
            if let old: Relation = version.old, let topic: String = version.new.relation.schema?.topic,
                topic != old.schema?.topic
            {
                own.apply(.drop([old.id]))
            }
            // A renamed table keeps its topic, and needs no rights for that.
            if let old: Relation = version.old, own[old.id] != nil, old.name != version.new.relation.name {
                own.apply(.bind(old.id, name: version.new.relation.name, statement: old.statement))
            }
            _ = try await permit([.create(version.new)], own)
        }
        _ = try await permit(plan.additions, plan.after)
        return (plan, prelude)
    }

    /// Begins to build the new versions. Returns no release if the draft changes nothing.
    ///
    /// - Parameters:
    ///   - isAutomatic: whether it switches by itself. If it only adds relations, it has switched on return.
    ///   - replacing: whether it takes the place of a release that is staged.
    func begin(
        _ draft: ReleaseDraft, isAutomatic: Bool, replacing: Bool = false
    ) async throws(SessionError) -> (release: Release?, notes: [String]) {
        var draft: ReleaseDraft = draft
        if !isAutomatic { draft.addsAtOnce = false }
        let user: String = try await act().user
        return try await retrying { catalog, version async throws(SessionError) in
            let open: Release? = catalog.releases.open
            // Its client has lost the connection, and asks again.
            if let open, open.digest == draft.digest, open.staged.user == user, !draft.statements.isEmpty,
                draft.rebuilt.isEmpty, draft.operations.isEmpty, open.isAutomatic == isAutomatic, !replacing
            {
                return (open, [])
            }
            let (plan, prelude): (ReleasePlan, [CatalogOperation]) = try await permitted(draft, catalog)
            guard !plan.isEmpty else {
                // The file was mended by taking its change back.
                if let open, open.state == .blocked, !isAutomatic, open.staged.user == user,
                    draft.file == open.file?.name
                {
                    try await end(open.number)
                    return nil
                }
                if plan.changesFile, open == nil { try await record(plan, after: version) }
                return (nil, [])
            }
            if isAutomatic, await coordinator.pluginPause != nil {
                try Self.checkLosses(of: plan.release, plan.after, accepted: draft.acceptsLoss)
                do throws(CoordinationError) {
                    let replaced: Set<RelationID> = Set(plan.release.members.compactMap(\.old?.id))
                    if try await coordinator.giveUp(withoutPlugins: replaced) { return nil }
                } catch { throw SessionError(error) }
            }
            if let open, open.state != .blocked || isAutomatic {
                guard replacing else { throw Self.busy(with: open) }
                try await require(open, catalog)
            }
            if let other: Release = catalog.releases.all.last(where: { $0.isKept && $0.state != .switched }) {
                if other.state == .rolledBack, !draft.acceptsLoss { try Self.checkReturn(after: other, plan, catalog) }
                try await change(catalog.ending(other), after: version)
                return nil
            }
            if plan.isDirect {
                try await add(plan, prelude, after: version)
                return (await platform.catalog().0.releases[plan.release.number] ?? plan.release, plan.notes)
            }
            guard await coordinator.takesReleases else {
                throw Self.refusal("a node runs a build without releases", hint: "Upgrade all nodes first.")
            }
            if isAutomatic { try Self.checkLosses(of: plan.release, plan.after, accepted: draft.acceptsLoss) }
            try await stage(plan, prelude, isAutomatic: isAutomatic, after: version)
            return (await platform.catalog().0.releases[plan.release.number] ?? plan.release, plan.notes)
        }
    }

    /// If the driver fails before it answers, the control log says whether the release is staged.
    private func stage(_ plan: ReleasePlan, _ prelude: [CatalogOperation], isAutomatic: Bool, after version: Int64)
        async throws(SessionError)
    {
        do throws(SessionError) {
            try await change(prelude + plan.staging(isAutomatic: isAutomatic).dropFirst(prelude.count), after: version)
        } catch {
            guard [.node(.indefinite), .node(.stopped)].contains(error.origin) else { throw error }
            let failure: SessionError = error
            do throws(CoordinationError) { try await coordinator.readControlLog() } catch { throw failure }
            guard await platform.catalog().0.releases[plan.release.number]?.staged == plan.release.staged else {
                throw failure
            }
        }
    }

    /// Creates relations under their own names, as their statements would.
    private func add(_ plan: ReleasePlan, _ prelude: [CatalogOperation], after version: Int64)
        async throws(SessionError)
    {
        var steps: [[CatalogOperation]] = [prelude]
        for (place, own) in plan.versions.enumerated() {
            // They wait together, or return at once together.
            if place == 0 || own.new.isBackground != plan.versions[place - 1].new.isBackground { steps.append([]) }
            steps[steps.count - 1].append(.create(own.new))
        }
        var version: Int64 = version
        for step in steps + [plan.additions] where !step.isEmpty {
            try await change(step, after: version)
            version = await platform.catalog().version
        }
        try await record(plan, after: version)
    }

    /// Notes a release that needed no staging.
    private func record(_ plan: ReleasePlan, after version: Int64) async throws(SessionError) {
        guard await coordinator.takesReleases else { return }
        var release: Release = plan.release.stored
        (release.state, release.switched, release.isKept) = (.switched, release.staged, false)
        release.members = release.members.prefix(Release.keptMax).map { member in
            var member: Release.Member = member
            member.new?.statement = ""
            return member
        }
        try await change([.release(release)], after: version)
    }

    // MARK: Building

    /// How far the new versions are. nil if all have their rows.
    ///
    /// - Throws: if one will get none.
    func progress(of release: Release) async throws(SessionError) -> Progress? {
        let catalog: Catalog = await platform.catalog().0
        var found: Progress?
        for id in release.members.compactMap(\.new?.id) where catalog[id]?.standby != nil && catalog[id]?.kind != .view
        {
            do throws(CoordinationError) {
                guard try await coordinator.isBeingBuilt(id) else { continue }
            } catch {
                guard error.code == .notReady else { throw SessionError(error) }
            }
            // Views that are built together tell the same.
            let own: Progress = await coordinator.buildProgress(of: id) ?? Progress(done: 0, total: 0)
            if own.total >= found?.total ?? 0 { found = own }
        }
        return found
    }

    /// Waits until the new versions have their rows, and tells the client how far they are.
    package func wait(for number: Int, withCopies: Bool = true) async throws(SessionError) {
        if withCopies { try await awaitCopies(of: number) }
        var watch: BuildWatch?
        while true {
            let catalog: Catalog = await platform.catalog().0
            guard let release: Release = catalog.releases[number], release.state != .discarded else {
                let reason: String = catalog.releases[number]?.note.map { ": \($0)" } ?? ""
                throw Self.refusal("release \(number) was discarded\(reason)")
            }
            guard release.isKept, release.state != .switched, try await progress(of: release) != nil else {
                if withCopies { try await awaitRecords(of: copiedTables(of: release, catalog)) }
                return
            }
            let views: [Relation] = release.members.compactMap { $0.new?.id.flatMap { catalog[$0] } }
            watch = watch ?? BuildWatch(views.filter(\.hasShards), coordinator, platform.connection)
            guard await watch?.pause() == true else { throw .cancelled }
        }
    }

    /// All steps of a release without a gate. Returns nil if it changes nothing.
    ///
    /// - Parameter atStart: a source that does not go on must not keep a node from starting. The release then stays
    ///   open, and the driver switches it when it has the copy.
    @discardableResult
    package func run(_ draft: ReleaseDraft, atStart: Bool = false) async throws(SessionError) -> Release? {
        try await runWithNotes(draft, atStart: atStart).0
    }

    func runWithNotes(_ draft: ReleaseDraft, atStart: Bool = false) async throws(SessionError) -> (Release?, [String]) {
        let (begun, notes): (Release?, [String]) = try await begin(draft, isAutomatic: true)
        guard let begun, await platform.catalog().0.releases[begun.number]?.isOpen == true else {
            return (begun, notes)
        }
        do throws(SessionError) { if atStart { try await awaitCopies(of: begun.number) } } catch {
            guard error.isFinal else { throw error }
            return (begun, notes)
        }
        var firstFailure: ContinuousClock.Instant?
        while true {
            do throws(SessionError) {
                try await wait(for: begun.number)
                let release: Release = try await exchange(begun.number, toNew: true)
                return (release, notes + (await copyNotes(of: release)))
            } catch {
                // What it has changed besides its relations stays, so it must go on.
                if Task.isCancelled ? draft.operations.isEmpty : error.isFinal {
                    // A task of its own, because this one may have been cancelled.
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
                await Doorbell().wait(atMost: .milliseconds(100))
            }
        }
    }

    // MARK: Switching

    /// Lets the other version serve, which must have its rows. It asks no gate.
    func exchange(_ number: Int, toNew: Bool, note: String? = nil) async throws(SessionError) -> Release {
        let release: Release = try await retrying { catalog, version async throws(SessionError) in
            guard let release: Release = catalog.releases[number], release.state != .discarded else {
                throw Self.refusal("release \(number) was discarded")
            }
            // Another has made the change.
            guard (release.state == .switched) != toNew else { return release }
            // The old version of an amendment has given its state away.
            guard release.isKept, toNew || release.keep > 0 else {
                throw Self.refusal("the other version of release \(number) is no longer kept")
            }
            if let open: Release = catalog.releases.open, open.number != number, open.state != .blocked {
                throw Self.busy(with: open)
            }
            var act: Release.Act = try await act()
            if platform.caller.client.identity == .node { act.user = release.staged.user }
            let exchange: ReleaseExchange
            do throws(SQLError) {
                exchange = try await SQLCompiler.inBackground(bytes: 0) { [act] () throws(SQLError) in
                    var exchange: ReleaseExchange = ReleaseExchange(
                        release, catalog, coordinator.connectors.descriptions)
                    try exchange.run(toNew: toNew, by: act, note: note)
                    return exchange
                }
            } catch { throw SessionError(error) }
            try await require(exchange, of: release, toNew: toNew, catalog)
            // That may take time, and the switch must not.
            if let other: Release = catalog.releases.all.first(where: { $0.isKept && $0.number != number }) {
                let ends: Bool = release.keep == 0 && other.keep > 0
                try await end(other.number, note: ends ? "release \(number) has dropped its other version" : nil)
                return nil
            }
            try await change(exchange.operations, after: version)
            return await platform.catalog().0.releases[number] ?? release
        }
        await awaitReaders(of: release.members.compactMap { (toNew ? $0.new : $0.old)?.id })
        return release
    }

    /// Waits until queries on all nodes get these versions. If the nodes change at a switch, queries have the former
    /// ones until the next generation has caught up, and that may have to build the new ones again.
    private func awaitReaders(of ids: [RelationID]) async {
        let end: ContinuousClock.Instant = .now + Self.recoveryLimit
        for id in ids {
            while await isUnseen(id), .now < end, !Task.isCancelled { await Doorbell().wait(atMost: .milliseconds(2)) }
        }
        _ = await coordinator.spread(Frontier(), created: ids, until: end)
    }

    private func isUnseen(_ id: RelationID) async -> Bool {
        guard let relation: Relation = await platform.catalog().0[id] else { return false }
        if await platform.catalogForQueries()[named: relation.name]?.id != id { return true }
        guard relation.hasShards || relation.schema != nil else { return false }
        do throws(CoordinationError) { return try await coordinator.isBeingBuilt(id) } catch {
            return error.code == .notReady
        }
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
    func end(_ number: Int, ifOpen: Bool = false, note: String? = nil) async throws(SessionError) {
        var hasSnapshot: Bool = false
        _ = try await retrying { catalog, version async throws(SessionError) -> Bool? in
            guard let release: Release = catalog.releases[number], release.isKept, release.isOpen || !ifOpen else {
                return true
            }
            do throws(SessionError) {
                try await change(catalog.ending(release, note: note), after: version)
                return true
            } catch {
                // A sink needs its former tables until a snapshot has it.
                guard error.origin == .node(.refused), !hasSnapshot else { throw error }
                let refusal: SessionError = error
                do throws(CoordinationError) { _ = try await coordinator.makeSnapshot() } catch { throw refusal }
                hasSnapshot = true
                return nil
            }
        }
    }
}

extension SessionError {
    /// Whether trying again would not help.
    var isFinal: Bool {
        guard case .node(let code) = origin else { return code != .queryCanceled }
        return [.refused, .notWritable, .sourceFailed, .tooLarge].contains(code)
    }
}

extension Sessions {
    /// On the driver: switches the releases whose clients do not, and drops versions whose time is over. It runs until
    /// the task is cancelled, and calls `failed` once for each reason why it cannot.
    package func tendReleases(failed: @Sendable (String) -> Void) async {
        let releaser: Releaser = Releaser(self, for: .node)
        var told: String?
        var tried: (version: Int64, tables: Set<RelationID>) = (0, [])
        while true {
            do { try await Task.sleep(for: .seconds(told == nil ? 1 : 10)) } catch { return }
            guard await coordinator.drives, await coordinator.findsRows else { continue }
            do throws(SessionError) {
                for release in await coordinator.catalog().0.releases.all where release.isKept {
                    try await releaser.tend(release)
                }
                try await releaser.addNewColumns(&tried)
                told = nil
            } catch {
                if error.isFinal, told != error.message { failed(error.message) }
                told = error.isFinal ? error.message : nil
            }
        }
    }
}

extension Releaser {
    fileprivate func tend(_ release: Release) async throws(SessionError) {
        if let time: Int64 = release.keptUntil, time <= WallClock.microseconds { return try await end(release.number) }
        guard release.isOpen else { return }
        do {
            // Only the driver knows all builds that have failed.
            guard try await progress(of: release) == nil, release.isAutomatic,
                await awaitedCopy(of: release, platform.catalog().0) == nil
            else { return }
            _ = try await exchange(release.number, toNew: true)
        } catch {
            guard error.isFinal else { throw error }
            try await end(release.number, ifOpen: true, note: error.message)
        }
    }
}

internal import Actors
package import Coordination
package import Dataflow
internal import Log
package import SQL

/// Stages, switches and ends releases, with the rights of one client. ``ReleaseWorkflow`` says what follows by itself.
package struct Releaser: Sendable {
    let platform: Platform
    var coordinator: Coordinator { platform.coordinator }

    /// For how many microseconds the other version of a file's release runs on, unless the user says otherwise.
    package static let standardKeep: Int64 = 3_600_000_000
    private static let conflictsMax: Int = 100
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
            hint: "It changes the same relations. Wait for it"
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
        var conflicts: Int = 0
        while !Task.isCancelled {
            let (catalog, version): (Catalog, Int64) = await platform.catalog()
            do {
                if let value: Value = try await step(catalog, version) { return value }
            } catch {
                conflicts += 1
                guard error.origin == .node(.conflict), conflicts < Self.conflictsMax else { throw error }
                try await readControlLog()
            }
        }
        throw .cancelled
    }

    private func readControlLog() async throws(SessionError) {
        do throws(CoordinationError) { try await coordinator.readControlLog() } catch { throw SessionError(error) }
    }

    /// Returns once this node has the change.
    func change(_ operations: [CatalogOperation], after version: Int64) async throws(SessionError) {
        guard !operations.isEmpty else { return }
        try await platform.change(operations, after: version)
        let news: News = coordinator.news(of: .catalog)
        while await platform.catalog().version == version { try await news.wait() }
    }

    /// The same for a change that drops versions.
    func drop(_ operations: [CatalogOperation], after version: Int64) async throws(SessionError) {
        do throws(SessionError) { try await change(operations, after: version) } catch {
            // A sink needs its former tables until a snapshot has it.
            guard error.origin == .node(.refused) else { throw error }
            let refusal: SessionError = error
            do throws(CoordinationError) { _ = try await coordinator.makeSnapshot() } catch { throw refusal }
            try await change(operations, after: version)
        }
    }

    /// Waits until a release that goes on by itself is over. One that waits for a copy may take hours, so that is refused.
    func awaitEnd(of running: Release) async throws(SessionError) {
        let news: News = coordinator.news(of: .catalog)
        while case let catalog = await platform.catalog().0, catalog.releases[running.number]?.isRunning == true {
            guard await awaitedCopy(of: running, catalog) == nil else { throw Self.busy(with: running) }
            try await news.wait()
        }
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

    /// The plan, if the client may release it. Its prelude comes back with the owners of what it creates.
    func permitted(
        _ draft: ReleaseDraft, _ given: Catalog
    ) async throws(SessionError) -> (plan: ReleasePlan, prelude: [CatalogOperation]) {
        var catalog: Catalog = given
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
            // Its client has lost the connection, and asks again.
            if let same: Release = catalog.releases.open.last(where: {
                $0.digest == draft.digest && $0.staged.user == user && $0.isAutomatic == isAutomatic
            }), !draft.statements.isEmpty, draft.rebuilt.isEmpty, draft.operations.isEmpty, !replacing {
                return (same, [])
            }
            try draft.checkVersions(in: catalog)
            let (plan, prelude): (ReleasePlan, [CatalogOperation]) = try await permitted(draft, catalog)
            guard !plan.isEmpty else {
                let open: [Release] = catalog.releases.open.filter { $0.file?.name == draft.file }
                // The file was mended by taking its change back.
                if !isAutomatic, let own: Release = open.last(where: { $0.state == .blocked && $0.staged.user == user })
                {
                    try await end(own.number)
                    return nil
                }
                if plan.changesFile, open.isEmpty { try await record(plan, after: version) }
                return (nil, [])
            }
            if isAutomatic, await coordinator.pluginPause != nil {
                try Self.checkLosses(of: plan.release, plan.after, accepted: draft.acceptsLoss)
                do throws(CoordinationError) {
                    let replaced: Set<RelationID> = Set(plan.release.members.compactMap(\.old?.id))
                    if try await coordinator.giveUp(withoutPlugins: replaced) { return nil }
                } catch { throw SessionError(error) }
            }
            if let running: Release = plan.after.running(beside: plan.release), !replacing || !running.isOpen {
                try await awaitEnd(of: running)
                return nil
            }
            if let other: Release = await replaced(by: plan, replacing: replacing, catalog) {
                if other.state == .staged, replacing { try await require(other, catalog) }
                if other.state == .rolledBack, !draft.acceptsLoss { try Self.checkReturn(after: other, plan, catalog) }
                try await drop(catalog.ending(other), after: version)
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
            let fates: [String] =
                isAutomatic ? catalog.fates(ofRivalsOf: plan.release) : [plan.schemaNote].compactMap { $0 }
            try await checkRoom(isAutomatic: isAutomatic, catalog)
            try await stage(plan, prelude, isAutomatic: isAutomatic, after: version)
            return (await platform.catalog().0.releases[plan.release.number] ?? plan.release, plan.notes + fates)
        }
    }

    /// A release that must end before this plan is staged.
    private func replaced(by plan: ReleasePlan, replacing: Bool, _ catalog: Catalog) async -> Release? {
        let takesSeveral: Bool = await coordinator.takesWorkflows
        let new: Release = plan.release
        return catalog.releases.kept.last { other in
            let isRival: Bool = new.overlaps(other, plan.after)
            let isOwn: Bool = other.staged.user == new.staged.user && !other.isAutomatic
            switch other.state {
            case .switched: return false
            case .rolledBack: return isRival && !new.onlyRebuilds
            case .blocked: return !takesSeveral || !new.onlyRebuilds && (isRival || isOwn && new.file == other.file)
            default: return replacing && (isRival || isOwn || !takesSeveral)
            }
        }
    }

    private func checkRoom(isAutomatic: Bool, _ catalog: Catalog) async throws(SessionError) {
        if let open: Release = catalog.releases.open.last, await !coordinator.takesWorkflows {
            var error: SessionError = Self.busy(with: open)
            error.hint =
                "A node runs a build that takes one release at a time. Wait for that one, or upgrade all nodes."
            throw error
        }
        guard !isAutomatic, catalog.releases.open.count >= Catalog.keptReleasesMax else { return }
        throw SessionError(
            .statement, .programLimitExceeded, "\(Catalog.keptReleasesMax) releases are staged already",
            hint: "SHOW RELEASES lists them. DISCARD RELEASE ends one.")
    }

    /// Staging and switch as one change, for a transaction. nil if nothing changes.
    func atOnce(_ draft: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> [CatalogOperation]? {
        var plan: ReleasePlan = try await compile(draft, catalog)
        guard !plan.isEmpty else { return nil }
        if let running: Release = plan.after.running(beside: plan.release) { throw Self.busy(with: running) }
        // The change drops the other versions of its rivals, so the new ones must not share their operators.
        let way: [CatalogOperation] = catalog.makingWay(for: plan.release)
        if !way.isEmpty {
            var rest: Catalog = catalog
            for operation in way { rest.apply(operation) }
            plan = try await compile(draft, rest)
        }
        try Self.checkLosses(of: plan.release, plan.after, accepted: draft.acceptsLoss)
        do throws(SQLError) { return try way + plan.atOnce() } catch { throw SessionError(error) }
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

    /// How far the versions are that stand by. nil if all have their rows.
    ///
    /// - Throws: if one will get none.
    func progress(of release: Release) async throws(SessionError) -> Progress? {
        let catalog: Catalog = await platform.catalog().0
        var found: Progress? = release.isOutdated ? Progress(done: 0, total: 0) : nil
        for id in release.ids where catalog[id]?.standby != nil && catalog[id]?.kind != .view {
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

    /// Waits until the new versions have their rows, and tells the client how far they are. `withFormer`: also old ones that
    /// are built again.
    package func wait(for number: Int, withCopies: Bool = true, withFormer: Bool = false) async throws(SessionError) {
        if withCopies { try await awaitCopies(of: number) }
        var watch: BuildWatch = BuildWatch([], coordinator, platform.connection)
        while true {
            let catalog: Catalog = await platform.catalog().0
            let release: Release = try Self.release(number, in: catalog)
            guard release.isKept, release.state != .switched || withFormer, try await progress(of: release) != nil
            else {
                if withCopies { try await awaitRecords(of: copiedTables(of: release, catalog)) }
                return
            }
            watch.views = release.ids.compactMap { catalog[$0] }.filter { $0.standby != nil && $0.hasShards }
            guard await watch.pause() else { throw .cancelled }
        }
    }

    /// - Throws: why it was discarded.
    private static func release(_ number: Int, in catalog: Catalog) throws(SessionError) -> Release {
        let release: Release? = catalog.releases[number]
        if let release, release.state != .discarded { return release }
        if let failure: Release.Failure = release?.failure { throw SessionError(failure, release?.note ?? "") }
        throw refusal("release \(number) was discarded\(release?.note.map { ": \($0)" } ?? "")")
    }

    /// Waits until the driver has switched an automatic release, and queries see that.
    private func awaitSwitch(of begun: Release) async throws(SessionError) -> Release {
        // Only the client knows the roles of an identity provider's user.
        if case .guest = platform.caller.client.identity { return try await exchange(begun.number, toNew: true) }
        let news: News = coordinator.news(of: .catalog)
        while true {
            let catalog: Catalog = await platform.catalog().0
            let release: Release = try Self.release(begun.number, in: catalog)
            guard release.isOpen else {
                if platform.caller.isAudited {
                    await platform.caller.record(
                        CatalogOperation.release(release).text(catalog), try await platform.caller.rights(),
                        failure: nil)
                }
                await awaitReaders(of: release, toNew: true)
                return release
            }
            _ = try await progress(of: release)
            try await news.wait()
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

    func runWithNotes(_ draft: ReleaseDraft, atStart: Bool = false) async throws(SessionError) -> (Release?, [String]) {
        let (begun, notes): (Release?, [String]) = try await begin(draft, isAutomatic: true)
        guard let begun, begun.isAutomatic else { return (begun, notes) }
        do throws(SessionError) { if atStart { try await awaitCopies(of: begun.number) } } catch {
            guard error.isFinal else { throw error }
            return (begun, notes)
        }
        var firstFailure: ContinuousClock.Instant?
        let news: News = coordinator.news(of: .epochs)
        while true {
            do throws(SessionError) {
                try await wait(for: begun.number)
                let release: Release = try await awaitSwitch(of: begun)
                return (release, notes + (await copyNotes(of: release)) + (await sinkNotes(of: release)))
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
                try await news.wait()
            }
        }
    }

    /// Why sinks of a release that has switched could not follow it.
    private func sinkNotes(of release: Release) async -> [String] {
        let catalog: Catalog = await platform.catalog().0
        var notes: [String] = []
        for case let sink? in release.members.map({ catalog[named: $0.name] }) where sink.kind == .sink {
            do throws(CoordinationError) { _ = try await coordinator.isBeingBuilt(sink.id) } catch {
                if SessionError(error).isFinal { notes.append(error.message) }
            }
        }
        return notes
    }

    // MARK: Switching

    /// Lets the other version serve, which must have its rows. It asks no gate.
    func exchange(_ number: Int, toNew: Bool, note: String? = nil) async throws(SessionError) -> Release {
        let release: Release = try await retrying { catalog, version async throws(SessionError) in
            let release: Release = try Self.release(number, in: catalog)
            // Another has made the change.
            guard (release.state == .switched) != toNew else { return release }
            // The old version of an amendment has given its state away.
            guard release.isKept, toNew || release.keep > 0 else {
                throw Self.refusal(
                    "the other version of release \(number) is no longer kept\(release.note.map { ": \($0)" } ?? "")")
            }
            if !release.isRunning, let running: Release = catalog.running(beside: release) {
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
            try await change(try await checked(release, toNew: toNew, note: note, catalog).operations, after: version)
            return await platform.catalog().0.releases[number] ?? release
        }
        if platform.caller.client.identity != .node || !release.isAutomatic {
            await awaitReaders(of: release, toNew: toNew)
        }
        return release
    }

    /// That may take time, and the switch must not. Nobody gives way to a release that would be refused.
    func makeWay(for release: Release, toNew: Bool, _ catalog: Catalog, _ version: Int64) async throws(SessionError) {
        _ = try await checked(release, toNew: toNew, note: nil, catalog)
        var operations: [CatalogOperation] = catalog.makingWay(for: release)
        if await !coordinator.takesWorkflows {
            let cause: String = "release \(release.number) (\(release.source))"
            operations = catalog.giving(wayTo: cause, catalog.rivals(of: release), keeps: false)
        }
        try await drop(operations, after: version)
    }

    /// The exchange, if it is possible and allowed now.
    private func checked(_ release: Release, toNew: Bool, note: String?, _ catalog: Catalog) async throws(SessionError)
        -> ReleaseExchange
    {
        var act: Release.Act = try await act()
        if platform.caller.client.identity == .node { act.user = release.staged.user }
        let exchange: ReleaseExchange
        do throws(SQLError) {
            exchange = try await SQLCompiler.inBackground(bytes: 0) { [act] () throws(SQLError) in
                var exchange: ReleaseExchange = ReleaseExchange(release, catalog, coordinator.connectors.descriptions)
                try exchange.run(toNew: toNew, by: act, note: note)
                return exchange
            }
        } catch { throw SessionError(error) }
        try await require(exchange, of: release, toNew: toNew, catalog)
        return exchange
    }

    /// Waits until queries on all nodes get these versions. If the nodes change at a switch, queries have the former
    /// ones until the next generation has caught up, and that may have to build the new ones again.
    private func awaitReaders(of release: Release, toNew: Bool) async {
        let end: ContinuousClock.Instant = .now + Self.recoveryLimit
        let (news, catalog): (News, Catalog) = (coordinator.news(of: .epochs), await platform.catalog().0)
        let versions: [Release.Version] = release.members.compactMap { toNew ? $0.new : $0.old }
        for case let id? in versions.map({ $0.id ?? catalog[named: $0.name]?.id }) {
            while await isUnseen(id), .now < end, await news.next() {}
        }
        _ = await coordinator.spread(Frontier(), created: versions.compactMap(\.id), until: end)
    }

    private func isUnseen(_ id: RelationID) async -> Bool {
        // Another release may have replaced it already.
        guard let relation: Relation = await platform.catalog().0[id], relation.standby == nil else { return false }
        if await platform.catalogForQueries()[named: relation.name]?.id != id { return true }
        guard relation.hasShards || relation.schema != nil || relation.kind == .sink else { return false }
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
    func end(_ number: Int, ifOpen: Bool = false, note: String? = nil, failure: Release.Failure? = nil)
        async throws(SessionError)
    {
        let failure: Release.Failure? = await coordinator.takesWorkflows ? failure : nil
        _ = try await retrying { catalog, version async throws(SessionError) -> Bool? in
            if let release: Release = catalog.releases[number], release.isKept, release.isOpen || !ifOpen {
                try await drop(catalog.ending(release, note: note, failure: failure), after: version)
            }
            return true
        }
    }
}

extension ReleaseDraft {
    /// Checks that the versions for which it was bound still serve.
    func checkVersions(in catalog: Catalog) throws(SessionError) {
        let ids: [RelationID] = statements.compactMap(\.replaces) + rebuilt.sorted()
        guard let id: RelationID = ids.first(where: { catalog[$0] == nil || catalog[$0]?.standby != nil }) else {
            return
        }
        throw Action.Context.changedMeanwhile("\"\(id.label)\"")
    }
}

extension Catalog {
    /// What to tell the client about the releases that give way to its own.
    func fates(ofRivalsOf release: Release) -> [String] {
        rivals(of: release).filter { !$0.onlyRebuilds }.compactMap { other in
            let loss: String = other.state == .switched ? "can no longer be rolled back" : "must be staged again"
            guard release.onlyRebuilds else { return other.isOpen ? "release \(other.number) \(loss)" : nil }
            if let obstacle: String = obstacle(toRebuilding: other) {
                return "Release \(other.number) \(loss): \(obstacle)."
            }
            let stands: Bool = other.isOutdated || other.ids.contains { self[$0]?.standby != nil }
            return stands ? "The other version of release \(other.number) is being built again." : nil
        }
    }
}

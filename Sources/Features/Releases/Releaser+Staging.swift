internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// Staging, the first step of a release. A release deploys a change of the pipeline's SQL without downtime, by building
// new versions of the relations beside the running ones and switching to them later. This file takes the user's parsed
// statements (a "draft"), checks rights and harmful effects, waits for or ends competing releases, and makes the change
// of the catalog that starts the build. A draft that only adds relations needs no switch, and is applied directly.

extension Releaser {
    /// Begins to build the new versions. Returns no release if the draft changes nothing.
    ///
    /// - Parameters:
    ///   - isAutomatic: whether it switches by itself. If it only adds relations, it has switched on return.
    ///   - replacing: whether it takes the place of a release that is staged.
    func begin(
        _ given: ReleaseDraft, isAutomatic: Bool, replacing: Bool = false
    ) async throws(SessionError) -> (release: Release?, notes: [String]) {
        let user: String = try await backend.caller.act().user
        var start: FixedStart?
        return try await retrying { catalog, version async throws(SessionError) in
            var draft: ReleaseDraft = try await completed(given, catalog)
            draft.startPoint = start?.point
            if await !services.keepsHistory, draft.terms?.origin.take()?.message != nil {
                draft.notes.append("the message is not kept, because the history begins when all nodes are upgraded")
            }
            // New relations must not have their default grants before the file's own rights and policies hold.
            if services.lastPolicy?.access.defaults?.grants.isEmpty == false,
                !draft.rights.isEmpty || draft.terms?.hasAllRights == true
            {
                draft.addsAtOnce = false
            }
            if !isAutomatic {
                draft.addsAtOnce = false
                draft = try await comparedWithOtherSides(draft, catalog)
            }
            // The same release may be open already, because a client that has lost its connection asks again.
            if let same: Release = catalog.releases.open.last(where: {
                $0.digest == draft.digest && $0.staged.user == user && $0.isAutomatic == isAutomatic
                    && $0.isOf(draft) && $0.agrees(with: draft)
            }), !draft.statements.isEmpty, draft.rebuilt.isEmpty, draft.operations.isEmpty, !replacing {
                return (same, [])
            }
            try draft.checkVersions(in: catalog)
            let (plan, prelude) = try await permitted(draft, catalog)
            let step: ReleaseStep? = try await step(of: plan, draft)
            let access: [AccessOperation] = step?.access ?? []
            guard !plan.isEmpty || !access.isEmpty else {
                let open: [Release] = catalog.releases.open.filter {
                    $0.isOf(draft) && $0.formerFile?.name == plan.release.formerFile?.name
                }
                // The file was mended by taking its change back.
                if !isAutomatic, let own: Release = open.last(where: { $0.state == .blocked && $0.staged.user == user })
                {
                    try await end(own.number)
                    return nil
                }
                if plan.changesFile, open.isEmpty { try await record(plan, after: version) }
                return (nil, draft.notes)
            }
            if isAutomatic {
                // The other effects of a single statement are judged at its switch.
                let returning: [ReleaseEffect] = try await returningRows(of: plan.release, plan.after)
                let known: [ReleaseEffect] =
                    step?.effects ?? Self.lostHistory(of: plan, draft) + catalog.endedUndos(by: plan.release)
                try await requireConsent(to: known + returning, of: plan.release, planned: plan.after)
            } else if plan.versions.contains(where: { $0.new.looksUpDeletedVersions(in: plan.after) }) {
                // Such a version cannot be staged, so the choices that its switch would offer must be offered now.
                try await requireConsent(to: Self.lostHistory(of: plan, draft), of: plan.release, planned: plan.after)
            }
            for change in TableChange.all(of: plan) {
                try await checkKey(of: change)
                try await checkConversions(of: change)
            }
            if isAutomatic, await services.pluginPause != nil {
                do throws(CoordinationError) {
                    let replaced: Set<RelationID> = Set(plan.release.members.compactMap(\.old?.id))
                    if try await services.giveUp(withoutPlugins: replaced) { return nil }
                } catch { throw SessionError(error) }
            }
            if let running: JobRecord = plan.after.running(beside: plan.release), !replacing || running.release == nil {
                try await awaitEnd(of: running)
                return nil
            }
            if let other: Release = replaced(by: plan, replacing: replacing, catalog) {
                if other.state == .staged, replacing { try await require(other, catalog) }
                if other.state == .rolledBack { try Self.checkReturn(after: other, plan, catalog) }
                try await drop(catalog.ending(other), after: version)
                return nil
            }
            guard await isSettled(plan, by: start) else {
                start = try await fixStart(for: plan)
                return nil
            }
            if plan.isDirect {
                try await checkingRows(of: plan.release, plan.additions, catalog) { () async throws(SessionError) in
                    try await add(plan, prelude, draft, after: version)
                }
                return (await backend.catalog().0.releases[plan.release.number] ?? plan.release, plan.notes)
            }

            let dispositions: [String] =
                isAutomatic ? catalog.dispositions(ofRivalsOf: plan.release) : [plan.schemaNote].compactMap { $0 }
            try checkLimits(isAutomatic: isAutomatic, catalog)
            var staged: ReleasePlan = plan
            if let copying: ReleaseDraft = try await startingFromRows(draft, plannedAs: plan) {
                staged = try await compile(copying, catalog)
            }
            try await stage(staged, prelude, isAutomatic: isAutomatic, after: version)
            return (
                await backend.catalog().0.releases[plan.release.number] ?? plan.release,
                plan.notes + dispositions + catalog.undoNotes(of: plan.release)
            )
        }
    }

    static func lostHistory(of plan: ReleasePlan, _ draft: ReleaseDraft) -> [ReleaseEffect] {
        draft.acceptsLoss ? [] : plan.release.lostHistory(in: plan.after)
    }

    /// Returns a release that must end before this plan is staged, if there is one.
    private func replaced(by plan: ReleasePlan, replacing: Bool, _ catalog: Catalog) -> Release? {
        let new: Release = plan.release
        return catalog.releases.kept.last { other in
            let isRival: Bool = new.overlaps(other, plan.after)
            let isOwn: Bool = other.staged.user == new.staged.user && !other.isAutomatic
            switch other.state {
            case .switched: return false
            case .rolledBack: return isRival && !new.keepsRivals
            case .blocked: return !new.keepsRivals && (isRival || isOwn && new.file == other.file)
            default: return replacing && (isRival || isOwn)
            }
        }
    }

    private func checkLimits(isAutomatic: Bool, _ catalog: Catalog) throws(SessionError) {
        guard !isAutomatic, catalog.releases.open.count >= Catalog.keptReleasesMax else { return }
        throw SessionError(
            .statement, .programLimitExceeded, "\(Catalog.keptReleasesMax) releases are staged already",
            hint: "SHOW RELEASES lists them. DISCARD RELEASE ends one.")
    }

    /// Stages a plan. If the driver fails before it answers, the control log says whether the release is staged.
    private func stage(_ plan: ReleasePlan, _ prelude: [CatalogOperation], isAutomatic: Bool, after version: Int64)
        async throws(SessionError)
    {
        let operations: [CatalogOperation] = prelude + plan.staging(isAutomatic: isAutomatic).dropFirst(prelude.count)
        do throws(SessionError) {
            try await change(operations, of: plan.release, after: version)
        } catch {
            guard [.node(.indefinite), .node(.stopped)].contains(error.origin) else { throw error }
            let failure: SessionError = error
            do throws(CoordinationError) { try await services.readControlLog() } catch { throw failure }
            guard await backend.catalog().0.releases[plan.release.number]?.staged == plan.release.staged else {
                throw failure
            }
        }
    }

    /// Creates relations under their own names, as their statements would.
    private func add(_ plan: ReleasePlan, _ prelude: [CatalogOperation], _ draft: ReleaseDraft, after version: Int64)
        async throws(SessionError)
    {
        var steps: [[CatalogOperation]] = [prelude]
        for (place, own) in plan.versions.enumerated() {
            // Neighbouring relations are created in one change if all of them wait for their rows, or none does.
            if place == 0 || own.new.isBackground != plan.versions[place - 1].new.isBackground { steps.append([]) }
            steps[steps.count - 1].append(.create(own.new))
        }
        var version: Int64 = version
        for step in steps + [plan.additions] where !step.isEmpty {
            try await change(step, of: plan.release, after: version)
            version = await backend.catalog().version
        }
        // Sinks have got other ids than in the plan's switch.
        let rest: ReleaseStep? =
            draft.copySchema != nil
                || draft.rights.isEmpty && draft.terms?.hasAllRights != true && plan.release.formerFile?.rights == nil
            ? nil
            : try await step(of: try await compile(draft, await backend.catalog().0), draft)
        try await record(plan, access: rest?.access ?? [], after: version)
    }

    /// Notes a release that needed no staging.
    private func record(_ plan: ReleasePlan, access: [AccessOperation] = [], after version: Int64)
        async throws(SessionError)
    {
        var release: Release = plan.release.stored
        (release.state, release.switched, release.isKept) = (.switched, release.staged, false)
        release.members = release.members.prefix(Release.keptMax).map { member in
            var member: Release.Member = member
            member.new?.statement = ""
            return member
        }
        // An id that a project accepts only once is not used up by a release that changes nothing.
        if plan.isEmpty, access.isEmpty {
            let spent: [String] = (release.file?.spentIDs ?? []).filter {
                release.formerFile?.spentIDs?.contains($0) == true
            }
            release.file?.spentIDs = spent.isEmpty ? nil : spent
        }
        // The terms keep a node of an older version from applying the release without its changes of rights.
        release.terms = access.isEmpty && plan.release.isOfStatement ? nil : Release.Terms()
        try await change([.release(release)], access: access, of: plan.release, after: version)
    }

    /// A table that was added and rolled back may have rows whose records are gone. Added again, it would lack them.
    private static func checkReturn(after other: Release, _ plan: ReleasePlan, _ catalog: Catalog) throws(SessionError)
    {
        let topics: [String] = plan.versions.filter { $0.old == nil }.compactMap(\.new.relation.schema?.topic)
        for member in other.members where member.change == .added {
            guard let table: Relation = member.new?.id.flatMap({ catalog[$0] }), table.cut != nil, !table.key.isEmpty,
                let topic: String = table.schema?.topic, topics.contains(topic)
            else { continue }
            throw SessionError.refusal(
                "\"\(member.name)\" would lack rows that it had in release \(other.number), because records were deleted",
                hint:
                    "SWITCH RELEASE \(other.number) brings it back with its rows. FINISH RELEASE \(other.number) drops them."
            )
        }
    }
}

extension Release {
    /// Whether the release and the draft state the same rights and findings, and accept the same effects.
    fileprivate func agrees(with draft: ReleaseDraft) -> Bool {
        guard let own: Terms = terms, let other: Terms = draft.terms else { return true }
        return own.rights == other.rights && own.hasAllRights == other.hasAllRights
            && own.findings == other.findings
            && Set(own.accepted).isSuperset(of: other.accepted)
            && own.accepted.allSatisfy { other.accepted.contains($0) || $0.hasPrefix("rename:") }
    }

    /// Whether its file has the draft's name, in whichever folder.
    fileprivate func isOf(_ draft: ReleaseDraft) -> Bool {
        file.map { PipelineName(stored: $0.name).name } == draft.file.map { PipelineName(stored: $0).name }
    }
}

extension Deployment {
    /// Whether this version is built from the log, and joins a table as of a time although that table's first records
    /// were deleted.
    fileprivate func looksUpDeletedVersions(in catalog: Catalog) -> Bool {
        relation.inheritance == nil
            && graph.nodes.contains {
                if case .records(let table) = $0.kind { catalog[table]?.cut != nil } else { false }
            }
    }
}

extension ReleaseDraft {
    /// Throws unless the versions for which the draft was bound still serve.
    func checkVersions(in catalog: Catalog) throws(SessionError) {
        let ids: [RelationID] = statements.compactMap(\.replaces) + rebuilt.sorted()
        guard let id: RelationID = ids.first(where: { catalog.entry($0) == nil }) else {
            return
        }
        throw SessionError.changedMeanwhile("\"\(id.label)\"")
    }
}

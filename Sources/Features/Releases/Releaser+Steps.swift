package import Coordination
internal import Dataflow
internal import Log
package import SQL
package import Session

// The entry points for each step of a release, which the SQL statements and the HTTP routes call. A release deploys a
// change of the pipeline's SQL without downtime. `stage` builds new versions of the relations beside the running ones,
// and `diff` compares their rows. `switchOver` puts the new versions into service unless the user's rules (the "gate")
// or an unaccepted harmful effect block that, and `apply` stages and switches in one go. `rollBack` returns to the old
// versions, `discard` and `finish` drop the versions that do not serve, and `list` lists the releases. The types at the
// top are the results of these steps.

/// A release as lists show it. Times are microseconds since 1970.
package struct ReleaseLine: Sendable, Codable {
    package var number: Int
    /// `building`, or ``JobRecord/state``.
    package var state: String
    package var source: String
    /// The release's changes, each in a form such as `changed revenue`.
    package var changes: [String]
    package var stagedBy: String
    package var stagedAt: Int64
    package var switchedBy: String?
    package var switchedAt: Int64?
    package var rolledBackBy: String?
    package var rolledBackAt: Int64?
    /// The time until which the inactive version keeps running.
    package var keptUntil: Int64?
    /// The progress of the build in records, while the release is being built.
    package var progress: Progress?
    package var note: String?

    init(_ job: JobRecord) {
        let head: JobRecord.Head = job.head
        number = head.number
        source = head.source
        note = head.note
        state = job.state
        changes = job.members.map { member in
            let former: String? = member.old.flatMap { $0.name == member.name ? nil : " (was \($0.name))" }
            return "\(member.word) \(member.name)\(former ?? "")"
        }
        stagedBy = head.begun.user
        stagedAt = head.begun.time
        switchedBy = head.done?.user
        switchedAt = head.done?.time
        rolledBackBy = job.release?.rolledBack?.user
        rolledBackAt = job.release?.rolledBack?.time
        keptUntil = job.release?.keptUntil
    }
}

/// The result of a step of a release, as the client gets it.
package struct ReleaseOutcome: Sendable, Codable {
    /// The release's state, or `unchanged` or `finished`.
    package var result: String
    package var message: String
    /// The error code, as other errors have it. It is set only if the release is blocked.
    package var code: String?
    package var release: ReleaseLine?
    package var notes: [String] = []
    /// The comparison of the versions and the gate's verdict, if the gate was checked.
    package var diff: ReleaseDiff?
    /// The effects that the step has had, or that a switch would have.
    package var effects: [ReleaseEffect]?

    package var isBlocked: Bool { result == Release.State.blocked.rawValue }
}

/// In these steps, `number` names the release. If it is nil, it must be clear which release fits.
extension Releaser {
    private static func unchanged(_ notes: [String]) -> ReleaseOutcome {
        ReleaseOutcome(result: "unchanged", message: "nothing changes", notes: notes)
    }

    private func outcome(_ number: Int, notes: [String] = []) async throws(SessionError) -> ReleaseOutcome {
        guard let line: ReleaseLine = try await list().last(where: { $0.number == number }) else {
            return ReleaseOutcome(result: "switched", message: "the release is switched", notes: notes)
        }
        let reason: String = line.note.map { ": \($0)" } ?? ""
        return ReleaseOutcome(
            result: line.state, message: "release \(number) is \(line.state)\(reason)", release: line, notes: notes)
    }

    /// The releases that the client may see, the newest last.
    package func list() async throws(SessionError) -> [ReleaseLine] {
        let rights: Rights? = try await backend.caller.rights()
        let catalog: Catalog = await backend.catalog().0
        var lines: [ReleaseLine] = []
        for job in catalog.releases.jobs {
            let names: [String] = job.members.map(\.name)
            guard let rights, rights.user != job.head.begun.user, !rights.allows(.right(.monitor)),
                names.isEmpty || !names.allSatisfy({ catalog[named: $0].map { rights.allows(.own($0.id)) } == true })
            else {
                lines.append(await line(of: job, catalog))
                continue
            }
        }
        return lines
    }

    private func line(of job: JobRecord, _ catalog: Catalog) async -> ReleaseLine {
        var line = ReleaseLine(job)
        switch job {
        case .release(let release):
            do throws(SessionError) {
                if release.isOpen { line.progress = try await progress(of: release) }
                let awaited: Int = await awaitedCopies(of: release, catalog).count
                if awaited > 0 || line.progress != nil { line.state = "building" }
                if awaited > 0, case let count = copiedTables(of: release, catalog).count, count > 1, line.note == nil {
                    line.note = "\(count - awaited) of \(count) tables are copied"
                }
                if line.state != "building", try await awaitedAnswers(of: release, catalog) != nil {
                    line.state = "building"
                }
            } catch { line.note = error.message }
        case .replay(let replay) where replay.state == .replaying:
            for id in replay.ids.sorted() where line.progress == nil {
                line.progress = await services.replayProgress(of: id)
            }
        default: break
        }
        return line
    }

    /// Finds the release that a step refers to, which must still have an inactive version. Throws if there is none, or
    /// if the client may not take its steps.
    private func kept(
        _ number: Int?, lack: String, where fits: (Release) -> Bool
    ) async throws(SessionError) -> (Release, Catalog) {
        let catalog: Catalog = await backend.catalog().0
        var all: [Release] = catalog.releases.all.filter { number == nil || $0.number == number }
        if number == nil, let project {
            let own: [Release] = all.filter { $0.source == PipelineName(project: project, folder: nil).name }
            all =
                own.isEmpty
                ? all.filter { $0.isOpen && !PipelineName($0.source).isProject && !PipelineName($0.source).isCopy }
                : own
        }
        guard let release: Release = try await meant(among: all, where: fits) else {
            let named: JobRecord? =
                number.map(catalog.releases.job) ?? (project == nil ? catalog.releases.jobs.last : nil)
            guard
                let job: JobRecord = all.last(where: { $0.keep > 0 }).map(JobRecord.release) ?? named
                    ?? all.last.map(JobRecord.release),
                try await list().contains(where: { $0.number == job.head.number })
            else {
                throw SessionError.refusal(lack)
            }
            guard let last: Release = job.release else {
                let number: Int = job.head.number
                throw job.isRunning
                    ? SessionError.refusal(
                        "\(lack): release \(number) is a partial replay", hint: "DISCARD RELEASE \(number) stops it.")
                    : SessionError.refusal(
                        "\(lack): release \(number) (\(job.head.source)) is \(job.state), and has no other version")
            }
            let gone: Bool = !last.isKept && last.state != .discarded && !last.isPending
            throw SessionError.refusal(
                "\(lack): release \(last.number) is \(last.state.rawValue)\(gone ? ", and its other version is no longer kept" : "")"
                    + (last.note.map { " (\($0))" } ?? ""),
                hint: gone ? "Release the file that you want to serve." : nil)
        }
        try await require(release, catalog)
        return (release, catalog)
    }

    /// Chooses the release for a step that names none. An open release comes first, and the client's own before those
    /// of others. Of the rest, only the release that was last switched or rolled back counts. So a step that is sent
    /// twice never reaches an older release.
    private func meant(among all: [Release], where fits: (Release) -> Bool) async throws(SessionError) -> Release? {
        guard all.count > 1 else { return all.first { $0.isKept && fits($0) } }
        let user: String = try await backend.caller.act().user
        var open: [Release] = all.filter { $0.isOpen && !$0.keepsRivals && fits($0) }
        if open.contains(where: { $0.staged.user == user }) { open.removeAll { $0.staged.user != user } }
        guard open.count <= 1 else {
            let names: String = open.map { "\($0.number) (\($0.source))" }.joined(separator: ", ")
            throw SessionError.refusal("several releases are staged: \(names)", hint: "Give the number of one.")
        }
        func time(_ release: Release) -> Int64 { max(release.switched?.time ?? 0, release.rolledBack?.time ?? 0) }
        let exchanged: [Release] = all.filter {
            $0.keep > 0 && $0.switched != nil && ($0.isKept || $0.switched != $0.staged)
        }
        return open.first ?? exchanged.max { time($0) < time($1) }.flatMap { $0.isKept && fits($0) ? $0 : nil }
    }

    package func stage(_ draft: ReleaseDraft, replacing: Bool, waits: Bool) async throws(SessionError) -> ReleaseOutcome
    {
        let (release, notes): (Release?, [String]) = try await begin(draft, isAutomatic: false, replacing: replacing)
        guard let release else { return Self.unchanged(notes) }
        if waits { try await wait(for: release.number) }
        return try await outcome(release.number, notes: notes)
    }

    /// Stages a draft and switches to it. If `asksGate` is false, the release goes on by itself once it is staged.
    package func apply(_ draft: ReleaseDraft, replacing: Bool, asksGate: Bool) async throws(SessionError)
        -> ReleaseOutcome
    {
        let (release, notes): (Release?, [String]) =
            asksGate ? try await begin(draft, isAutomatic: false, replacing: replacing) : try await runWithNotes(draft)
        guard let release else { return Self.unchanged(notes) }
        guard asksGate else { return try await outcome(release.number, notes: notes) }
        var outcome: ReleaseOutcome = try await switchOver(release.number)
        outcome.notes = notes + outcome.notes
        return outcome
    }

    /// Compares the two versions. The gate's verdict is stored, so that a mended file can take a blocked one's place.
    ///
    /// - Parameter known: its effects, if only the gate is asked.
    package func diff(_ number: Int?, samples: Int, known: [ReleaseEffect]? = nil) async throws(SessionError)
        -> ReleaseDiff
    {
        let meant: Release = try await kept(number, lack: "there are no two versions to compare") { _ in true }.0
        try await wait(for: meant.number, withFormer: true)
        var diff: ReleaseDiff = try await withPresentKeyCopies(of: meant.number) { () async throws(SessionError) in
            let catalog: Catalog = await backend.catalog().0
            return try await ReleaseComparison(catalog.releases[meant.number] ?? meant, catalog, backend)
                .run(samples: samples, onlyRuled: known != nil)
        }
        let release: Release = await backend.catalog().0.releases[meant.number] ?? meant
        if isForced { diff.rules = [] }
        diff.effects = known
        do throws(SessionError) { if known == nil { diff.effects = try await effects(of: release) } } catch {
            // The rows can be compared all the same.
            guard error.isFinal else { throw error }
        }
        for effect in diff.effects ?? [] where effect.verdict == .blocked && release.state != .switched {
            diff.rules.append(
                ReleaseDiff.Verdict(rule: "\(effect.id) is not accepted", holds: false, finding: effect.text))
        }
        diff.isBlocked = diff.rules.contains { !$0.holds }
        try await mark(release.number, blocked: diff.rules.first { !$0.holds }.map { "\($0.rule): \($0.finding)" })
        return diff
    }

    package func effects(_ number: Int?) async throws(SessionError) -> [ReleaseEffect] {
        let release: Release = try await kept(number, lack: "there is no other version") { _ in true }.0
        try await wait(for: release.number, withCopies: false, withFormer: true)
        return try await effects(of: release)
    }

    /// Switches to a staged release. If ``isForced`` is set, the rules of its gate are ignored.
    package func switchOver(_ number: Int?) async throws(SessionError) -> ReleaseOutcome {
        let release: Release = try await kept(number, lack: "no release is staged") { $0.state != .switched }.0
        try await wait(for: release.number, withCopies: !isForced)
        let counted: Frontier = try await ends(of: release)
        let effects: [ReleaseEffect] = try await effects(of: release)
        let passes: Bool =
            (isForced || release.rules.isEmpty)
            && !effects.contains { $0.verdict == .blocked }
        let diff: ReleaseDiff? =
            passes ? nil : try await diff(release.number, samples: ReleaseDiff.standardSamples, known: effects)
        if let broken: ReleaseDiff.Verdict = diff?.rules.first(where: { !$0.holds }) {
            var outcome: ReleaseOutcome = try await outcome(release.number)
            (outcome.result, outcome.diff) = (Release.State.blocked.rawValue, diff)
            outcome.code = outcome.result
            outcome.message = "release \(release.number) is blocked: \(broken.rule): \(broken.finding)"
            return outcome
        }
        _ = try await exchange(release.number, toNew: true, note: isForced ? "it was forced" : nil, counted: counted)
        var outcome: ReleaseOutcome = try await outcome(
            release.number, notes: await sinkNotes(of: release) + failureNotes(of: release))
        outcome.diff = diff
        outcome.diff?.effects = nil
        outcome.effects = effects
        return outcome
    }

    package func rollBack(_ number: Int?) async throws(SessionError) -> ReleaseOutcome {
        let (release, catalog): (Release, Catalog) = try await kept(number, lack: "there is nothing to roll back") {
            $0.state == .switched
        }
        func attempt() async throws(SessionError) -> [ReleaseEffect] {
            try await wait(for: release.number, withCopies: false, withFormer: true)
            let counted: Frontier = try await ends(of: Self.release(release.number, in: await backend.catalog().0))
            let effects: [ReleaseEffect] = release.keep > 0 ? try await self.effects(of: release) : []
            try consent(to: release, isRollback: true).check(effects)
            _ = try await exchange(release.number, toNew: false, counted: counted)
            return effects
        }
        var effects: [ReleaseEffect]
        do throws(SessionError) { effects = try await attempt() } catch {
            guard error.isFinal, try await reopenWindows(of: release.number) else { throw error }
            effects = try await attempt()
        }
        var outcome: ReleaseOutcome = try await outcome(
            release.number, notes: await sinkNotes(of: release) + Self.notes(onReturningColumnsOf: release, catalog))
        outcome.effects = effects
        return outcome
    }

    /// Prepares the rollback of a change of the event time. The former version refuses later rows whose windows it has
    /// closed. If there are such rows, this has that version rebuilt from the log, so that it takes them. Returns
    /// whether a rebuild has begun.
    private func reopenWindows(of number: Int) async throws(SessionError) -> Bool {
        try await retrying { catalog, version async throws(SessionError) -> Bool? in
            guard let release: Release = catalog.releases[number], release.state == .switched, release.isKept,
                catalog.obstacle(toRebuilding: release) == nil
            else { return false }
            let ids: [String] = TableChange.all(of: release, in: catalog)
                .filter { $0.nextSchema.timeRules?.last?.closedColumn != nil }.map { "rows:\($0.name)" }
            guard !ids.isEmpty,
                try await effects(onRowsOf: release).contains(where: { $0.verdict == .blocked && ids.contains($0.id) })
            else { return false }
            try await drop(catalog.settingAside(release), after: version)
            return true
        }
    }

    /// Returns notes on the columns that a rollback brings back. Records that were written since the switch lack them.
    private static func notes(onReturningColumnsOf release: Release, _ catalog: Catalog) -> [String] {
        TableChange.all(of: release, in: catalog).compactMap { change in
            let present: [String: String] = change.next.columnNames(in: change.serving)
            let returning: [String] = change.next.columns.filter { present[$0.name] == nil }.map { "\"\($0.name)\"" }
            guard !returning.isEmpty else { return nil }
            return "rows of \"\(change.name)\" that were written since the switch may lack their values of "
                + returning.joined(separator: ", ")
        }
    }

    /// Drops the new version, which does not serve. With its number, it also stops a partial replay.
    package func discard(_ number: Int?) async throws(SessionError) -> ReleaseOutcome {
        let catalog: Catalog = await backend.catalog().0
        if let number, let replay: ReplayRecord = catalog.releases.replays.first(where: { $0.head.number == number }) {
            try await backend.caller.require(
                replay.views.map { view in view.id.flatMap { catalog[$0] }.map { .own($0.id) } ?? .ownAs(view.owner) },
                try await backend.caller.rights(), in: catalog, for: "release \(number)")
            do { try await services.discardReplay(number, note: nil) } catch { throw SessionError(any: error) }
            return try await outcome(number)
        }
        let release: Release = try await kept(number, lack: "no release is staged") { $0.state != .switched }.0
        try await end(release.number)
        return try await outcome(release.number)
    }

    /// Drops the other version before its time is over.
    package func finish(_ number: Int?) async throws(SessionError) -> ReleaseOutcome {
        let release: Release = try await kept(number, lack: "no earlier version is kept") { !$0.isOpen }.0
        try await end(release.number)
        var outcome: ReleaseOutcome = try await outcome(release.number)
        (outcome.result, outcome.message) = (
            "finished", "release \(release.number) is finished: its other version is dropped"
        )
        return outcome
    }
}

extension ReleaseLine {
    package static let fields: [Field<ReleaseLine>] = [
        .count("number") { $0.number }, .text("state") { $0.state }, .text("source") { $0.source },
        .texts("changes") { $0.changes }, .text("staged_by") { $0.stagedBy }, .time("staged_at") { $0.stagedAt },
        .text("switched_by") { $0.switchedBy }, .time("switched_at") { $0.switchedAt },
        .text("rolled_back_by") { $0.rolledBackBy }, .time("rolled_back_at") { $0.rolledBackAt },
        .time("kept_until") { $0.keptUntil }, .number("records_built") { $0.progress?.done },
        .number("records_to_build") { $0.progress?.total }, .text("note") { $0.note },
    ]
}

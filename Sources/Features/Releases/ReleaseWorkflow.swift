package import Coordination
package import Dataflow
internal import Log
package import SQL
package import Session

/// The background job that drives one release to its end, even if the client has gone or a node has crashed. A release
/// is a deployed change of the pipeline's SQL: new versions of relations are built beside the old ones ("staged") and
/// then switched to, and the old versions are kept for a while for a rollback. This job takes the steps that need no
/// user. Corrections of records and replays of whole views are releases too, and go through the same steps.
///
/// Each step is one change of the catalog. It is made for one version of the catalog, and is refused for any other. So
/// after a crash a step has happened wholly or not at all, and the release's stored record says which:
///
/// | the record | what is there | the next step |
/// | --- | --- | --- |
/// | none | nothing: one change creates the new versions and the record | the client asks again |
/// | staged | the new versions, which every generation builds | ``Step/makeWay``, once they have their rows |
/// | staged, without rivals | the same | ``Step/switchOver``, or a user's `SWITCH` if it is not automatic |
/// | blocked by the gate | the same | a user's `SWITCH` or `DISCARD` |
/// | switched, rolled back | both versions | ``Step/end``, when the time is over |
/// | switched by a transaction | both versions | none, until the new versions run |
/// | any of these, with a dropped relation | its other versions | ``Step/end`` |
/// | any of these, outdated | only the version that serves | ``Step/rebuild`` |
///
/// The gate is the user's rules that can block a release. Rivals are releases of the same file or relations. A release
/// is outdated if its inactive versions were dropped because their records were corrected or erased. Rows need no care
/// here: after a failure the cluster starts a new "generation", which restores or computes all relations that the
/// catalog has. After a crash at the switch, queries keep the old versions until the new ones have their rows again.
///
/// If a new version cannot be built, the release is discarded, and its record keeps the error.
package struct ReleaseWorkflow: Workflow {
    enum Step: Sendable {
        /// Ends the releases that overlap with this one, or drops their inactive versions for the moment.
        case makeWay
        /// The new versions take the names of the old ones.
        case switchOver
        /// Creates the release's inactive version again, after an amendment or an erasure.
        case rebuild
        /// Drops the version that does not serve.
        case end
    }

    /// The facts that a step depends on, and that the control log does not hold.
    struct Facts: Sendable {
        /// The present time, in microseconds since 1970.
        var now: Int64
        /// Whether the new versions have their rows.
        var isBuilt: Bool
        /// Whether queries already get the serving versions. Until they do, those versions may need the state of the
        /// inactive ones.
        var isInEffect: Bool
        /// Whether a transaction has switched to new versions that do not run yet. Only the former ones have the rows
        /// then.
        var awaitsNewVersions: Bool = false
    }

    /// Returns the step that is due, or nil if there is none.
    static func step(of release: Release, in catalog: Catalog, _ facts: Facts) -> Step? {
        guard release.isKept, !facts.awaitsNewVersions else { return nil }
        if let until: Int64 = release.keptUntil {
            let newer: Int = catalog.releases.all.count { $0.keptUntil != nil && $0.number > release.number }
            let isOver: Bool =
                until <= facts.now || release.isOfTransaction && release.source == Release.sourceOfDroppedViews
            let isCrowdedOut: Bool = newer >= Catalog.keptReleasesMax && catalog.undoableLosses(of: release).isEmpty
            if isOver || isCrowdedOut { return facts.isInEffect ? .end : nil }
        }
        if loss(of: release, in: catalog) != nil { return release.isOpen || facts.isInEffect ? .end : nil }
        if release.isOutdated { return isDue(toRebuild: release, in: catalog) ? .rebuild : nil }
        guard release.isRunning, facts.isBuilt else { return nil }
        return catalog.makingWay(for: release).isEmpty ? .switchOver : .makeWay
    }

    /// Returns why the release cannot go on if a relation that it changes was dropped, and nil otherwise. Dropping a
    /// relation drops its inactive versions too.
    private static func loss(of release: Release, in catalog: Catalog) -> String? {
        guard release.awaitsUser else { return nil }
        let own: [Release.Member] = release.members.filter { $0.change != .follows }
        let needed: [Release.Version] =
            own.compactMap { release.sides(of: $0).serving }
            + (release.isOutdated || !release.isOpen ? [] : own.compactMap { release.sides(of: $0).standing })
        guard let gone: Release.Version = needed.first(where: { $0.id.map { catalog[$0] == nil } == true }) else {
            return nil
        }
        let next: Release? = catalog.releases.all.first { other in
            other.number > release.number && other.state == .switched
                && other.members.contains { $0.old?.id == gone.id && $0.new != nil && $0.change != .renamed }
        }
        return "\"\(gone.name)\" was " + (next.map { "changed again by release \($0.number)" } ?? "dropped meanwhile")
    }

    /// Whether a release's inactive version can be rebuilt now. An overlapping release of an amendment must drop its
    /// old versions first.
    static func isDue(toRebuild release: Release, in catalog: Catalog) -> Bool {
        catalog.isSoonRebuilt(release) && !catalog.releases.kept.contains { $0.yields && $0.overlaps(release, catalog) }
    }

    package static var record: (JobRecord) -> Release? { \.release }
    package let sessions: Sessions
    package let number: Int
    private var releaser: Releaser { Releaser(sessions, for: .node) }

    package func advance(_ release: Release, _ catalog: Catalog, _ version: Int64) async throws(SessionError) -> Wake {
        guard release.isKept else { return .on(.catalog) }
        do throws(SessionError) {
            switch Self.step(of: release, in: catalog, try await facts(of: release, catalog)) {
            case nil: return wake(for: release, catalog)
            case .makeWay: try await releaser.makeWay(for: release, toNew: true, catalog, version)
            case .switchOver: _ = try await releaser.exchange(release.number, toNew: true)
            case .rebuild: try await rebuild(release, catalog, version)
            case .end: try await releaser.end(release.number, note: Self.loss(of: release, in: catalog))
            }
        } catch {
            guard error.isFinal, release.isOpen || release.isOutdated else { throw error }
            let reason: String = release.isOutdated ? "its other version cannot be built again: " : ""
            try await releaser.end(
                release.number, ifOpen: release.isOpen, note: reason + error.message, failure: error.failure)
        }
        return .now
    }

    private func wake(for release: Release, _ catalog: Catalog) -> Wake {
        if release.isRunning, !releaser.callers(in: release, catalog).isEmpty {
            return .on(.catalog, within: .milliseconds(500))
        }
        // A source's position says when its copy is complete.
        let awaitsCopy: Bool = release.isRunning && !releaser.copiedTables(of: release, catalog).isEmpty
        let rest: Int64 = (release.keptUntil ?? 0) - WallClock.microseconds
        return awaitsCopy
            ? .on(.log, after: .milliseconds(25))
            : .on(.catalog, within: rest > 0 ? .microseconds(rest) : Wake.silenceMax)
    }

    /// - Throws: if a new version will get no rows. Only the driver knows all builds that have failed.
    private func facts(of release: Release, _ catalog: Catalog) async throws(SessionError) -> Facts {
        var facts: Facts = Facts(now: WallClock.microseconds, isBuilt: false, isInEffect: false)
        if release.isOfTransaction { facts.awaitsNewVersions = await !releaser.newVersionsRun(of: release) }
        if release.isOpen {
            guard try await releaser.progress(of: release) == nil, release.isAutomatic else { return facts }
            facts.isBuilt = await releaser.awaitedCopy(of: release, catalog) == nil
            if try await releaser.awaitedAnswers(of: release, catalog) != nil { facts.isBuilt = false }
        } else if await !releaser.services.isSwitching {
            let shown: Catalog = await releaser.services.catalogForQueries()
            facts.isInEffect = release.ids.compactMap { catalog[$0] }.allSatisfy {
                $0.inactive != nil || shown[named: $0.name]?.id == $0.id
            }
        }
        return facts
    }

    private func rebuild(_ release: Release, _ catalog: Catalog, _ version: Int64) async throws(SessionError) {
        let other: OtherVersion = OtherVersion(of: release)
        guard
            let operations: [CatalogOperation] = other.restoring(
                try await releaser.compile(other.draft(catalog), catalog))
        else {
            throw SessionError.refusal("its relations have changed since")
        }
        try await releaser.change(operations, after: version)
    }
}

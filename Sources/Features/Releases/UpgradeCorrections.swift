internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The background job that repairs results after an upgrade. When a new version of Dataprism fixes a bug (a "fault")
/// that gave views or sinks wrong rows, the rows that were computed earlier stay wrong. This job, which runs on one
/// node of the cluster, finds the affected relations and computes them again. If it cannot, it stores the reason, and
/// the owner decides with the statement `CORRECT`.
///
/// It works on one relation at a time, so that only one needs its memory twice. All its progress is stored with the
/// relations, as ``FaultReview``s, so another node can go on where this one stops. See
/// `docs/decisions/0121-upgrades-correct.md`.
struct UpgradeCorrections: Job {
    private let releaser: Releaser

    /// The most reviews that go into one change of the catalog.
    private static let reviewsMax: Int = 1_000

    init(_ sessions: Sessions) { releaser = Releaser(sessions, for: .node) }

    func step() async throws -> Wake {
        guard await releaser.services.correctsResults else { return .on(.catalog, within: .seconds(1)) }
        let (catalog, version): (Catalog, Int64) = await releaser.services.catalog()
        let outdated: [OutdatedRelation] = catalog.state.outdated.filter { $0.relation.inactive == nil }
        let began: ContinuousClock.Instant = .now
        // Reviews are stored before any long work, so that correct rows are not shown as stale in the meantime.
        var reviews: [CatalogOperation] = catalog.state.relations(with: .unreviewed)
            .filter { catalog.state.faults(of: $0).isEmpty }.map { .review($0.id, .passed) }
        for own in outdated {
            if let review: FaultReview = try await newReview(of: own, catalog) {
                reviews.append(.review(own.relation.id, review))
            }
        }
        guard reviews.isEmpty else {
            try await releaser.change(Array(reviews.prefix(Self.reviewsMax)), after: version)
            return .now
        }
        let due: [OutdatedRelation] = outdated.filter { $0.relation.review?.obstacle == nil }
        guard let next: OutdatedRelation = due.first(where: \.isStale) ?? due.first else {
            // Some faults do harm only once a row has failed, so the job keeps looking for such rows. That takes a
            // tenth of the time at most.
            let pause: Duration = max(.seconds(1), (.now - began) * 9)
            return outdated.isEmpty ? .on(.catalog) : .on(.catalog, within: pause)
        }
        do throws(SessionError) {
            try await releaser.correct(next, acceptsLoss: false)
        } catch {
            guard error.isFinal, !Task.isCancelled else { throw error }
            var review: FaultReview = next.relation.review ?? FaultReview(revision: 0)
            review.obstacle = FaultReview.Obstacle(error.message, time: WallClock.microseconds)
            try await releaser.store(review, of: next.relation.id)
        }
        return .now
    }

    /// Returns the review to store for a relation before it is computed again, or nil if its review is up to date.
    private func newReview(of outdated: OutdatedRelation, _ catalog: Catalog) async throws -> FaultReview? {
        let old: FaultReview? = outdated.relation.review
        if old == nil, await releaser.isRight(outdated, catalog) { return .passed }
        if old == nil, outdated.faults == [.returnedRows], try await !releaser.hasHadAnotherKey(outdated.relation) {
            return .passed
        }
        var review: FaultReview = old ?? FaultReview(revision: 0)
        if outdated.faults.allSatisfy(\.needsFailedRow) {
            review.isDormant = try await hasFailedRows(outdated.relation, catalog) ? nil : true
        }
        return review == old ? nil : review
    }

    /// Whether the relation, or a materialized view below it, has dead letters or cannot tell.
    private func hasFailedRows(_ relation: Relation, _ catalog: Catalog) async throws(SessionError) -> Bool {
        let owners: Set<RelationID> = Set(
            catalog.state.feeders(of: Set([relation.node].compactMap(\.self))).map(\.owner))
        for owner in catalog.state.relations(among: owners) {
            let session: SQLSession = releaser.backend.sessions.open(.withoutTimeouts)
            do throws(SessionError) {
                if try await !session.rows(of: "SELECT 1 FROM \(owner.deadRows) LIMIT 1").isEmpty { return true }
            } catch {
                guard error.isFinal else { throw error }
                return true
            }
        }
        return false
    }
}

extension Releaser {
    /// Rebuilds a relation with the plan that this version of Dataprism gives it, and returns when the rebuilt relation
    /// serves.
    func correct(_ outdated: OutdatedRelation, acceptsLoss: Bool) async throws(SessionError) {
        if await isRight(outdated, await backend.catalog().0) {
            return try await store(.passed, of: outdated.relation.id)
        }
        guard outdated.relation.isMaintained else {
            throw SessionError.refusal(
                outdated.faults == [.returnedRows]
                    ? "the log does not say which rows of table \"\(outdated.relation.name)\" its former key had replaced"
                    : "the log has only the values that table \"\(outdated.relation.name)\" has misread")
        }
        if !outdated.faults.allSatisfy(\.isInTarget) {
            var draft = ReleaseDraft(correcting: outdated)
            try await settleLostHistory(of: &draft, isAccepted: acceptsLoss)
            _ = try await runWithNotes(draft)
        }
        if outdated.faults.contains(where: \.isInTarget) {
            _ = try await backend.sessions.open(.withoutTimeouts).execute(
                "ALTER SINK \(SQLText.typed(outdated.relation)) RESYNC")
        }
    }

    /// Refuses a correction that loses history, or else makes it a release that accepts the loss and can be rolled
    /// back.
    private func settleLostHistory(of draft: inout ReleaseDraft, isAccepted: Bool) async throws(SessionError) {
        draft.acceptsLoss = isAccepted
        let plan: ReleasePlan = try await compile(draft, await backend.catalog().0)
        let losing: [String] = plan.release.losses(in: plan.after).map { "\"\($0)\"" }
        guard !losing.isEmpty else { return }
        guard !isAccepted else {
            draft.accepted = plan.release.lostHistory(in: plan.after).map(\.id)
            draft.keep = Self.standardKeep
            return
        }
        throw SessionError.refusal(
            "a retention has deleted records that the rows of \(losing.joined(separator: ", ")) came from",
            hint:
                "Add KEEP ROWS to leave them as they are. As a last choice, ACCEPT LOSS computes them from the records that are left."
        )
    }

    /// Whether the relation's stored plan is already correct. The result is also false if this version of Dataprism
    /// cannot compile the relation. The correction itself then says why.
    fileprivate func isRight(_ outdated: OutdatedRelation, _ catalog: Catalog) async -> Bool {
        let whole: Catalog = catalog.with(backend.sessions.system.objects)
        let connectors: [ConnectorDescription] = services.connectors.descriptions
        do throws(SQLError) {
            return try await SQLCompiler.inBackground(bytes: outdated.relation.statement.utf8.count) {
                () throws(SQLError) in try outdated.isRight(whole, connectors)
            }
        } catch { return false }
    }

    /// Stores a relation's review. Does nothing if the relation was dropped or replaced meanwhile.
    func store(_ review: FaultReview, of id: RelationID) async throws(SessionError) {
        _ = try await retrying { catalog, version async throws(SessionError) -> Bool? in
            if catalog[id] != nil { try await change([.review(id, review)], after: version) }
            return true
        }
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log

/// Clients can subscribe to a query, and are then sent the changes of its result. This actor keeps the results of all
/// subscribed queries of a node current, without running every query again at every *epoch*, which is one numbered step
/// of the pipeline.
///
/// A client's subscriptions form a ``LiveGroup``. Subscriptions that must have equal rows share one ``SharedQuery``,
/// which runs once for all of them. A run of a query leaves probes, which describe the rows that it has read.
///
/// One loop goes from committed epoch to committed epoch. At each step it fetches the changes of the relations that
/// queries read, finds the queries whose probes cover those changes, and brings only these queries up to date. Queries
/// whose rows can change without a write are run again by a timer. The updates wait in each group's ``LiveOutbox``
/// until the client takes them.
///
/// The loop runs only while there are groups or followed relations. All state of the shared queries and their
/// subscribers belongs to this actor.
actor LiveQueries {
    /// The most subscriptions of a node.
    static let subscribersMax: Int = 100_000
    /// How long subscribers wait for a node or a relation that is not ready. Then they can try another node.
    static let timeout: Duration = .seconds(30)
    /// The seconds between two heartbeats of a client.
    static let beatSeconds: Int = 10

    let runtime: NodeRuntime
    let memory: MemoryBudget
    let admissionQueue = AdmissionQueue()
    /// Set only while the loop runs. ``Sessions`` refers to this actor, so keeping it longer would be a reference
    /// cycle.
    var sessions: Sessions?
    /// The newest step. All changes up to it have been routed.
    var step: LiveStep?
    /// The rights that all groups were last checked against.
    var policy: Policy?
    var groups: [ObjectIdentifier: SubscriberGroup] = [:]
    /// The groups, by the second in which they get their heartbeat.
    var slots: [[ObjectIdentifier: SubscriberGroup]] = Array(repeating: [:], count: LiveQueries.beatSeconds)
    var queries: [SharedQuery.QueryKey: SharedQuery] = [:]
    var followed: [RelationID: FollowedRelation] = [:]
    /// The queries that have changes to catch up with, and whose runs have not been scheduled yet.
    var due: [ObjectIdentifier: SharedQuery] = [:]
    /// The queries whose rows can change without any write, each with the seconds between its runs.
    var timed: [ObjectIdentifier: (query: SharedQuery, seconds: Int)] = [:]
    /// The frozen subscribers for which no task has begun yet to bind their queries anew.
    var toReview: [Subscriber] = []
    /// See ``EpochChanges/stopped``.
    var stopped: Set<RelationID> = []
    var former = PreviousResults()
    /// The classes of cost that have a slow round, or rest after one.
    var slowRounds: Set<Int> = []
    /// When the first log-in expires, in microseconds since 1970.
    var firstExpiry: Int64 = .max
    var figures = LiveFigures()
    /// The callers of ``synchronize()`` that wait for the next step to begin and end.
    private var awaitingStep: [CheckedContinuation<Result<Void, SessionError>, Never>] = []
    private var seconds: Int = 0

    init(_ runtime: NodeRuntime) {
        self.runtime = runtime
        memory = runtime.memory
    }

    /// Starts the loop, unless it is running. The loop ends when there is no group and no followed relation.
    func run(_ given: Sessions) {
        guard sessions == nil else { return }
        sessions = given
        Task { await follow() }
    }

    /// Returns once ``step`` has all that this node serves now, and all groups are checked against the present rights.
    func synchronize() async throws(SessionError) -> LiveStep {
        guard sessions != nil else { throw .cancelled }
        try await withCheckedContinuation { continuation in
            awaitingStep.append(continuation)
            runtime.commitSignal.notify()
        }.get()
        guard let step else { throw .cancelled }
        return step
    }

    private func follow() async {
        var well: ContinuousClock.Instant = .now
        var nextSecond: ContinuousClock.Instant = .now + .seconds(1)
        while !groups.isEmpty || !followed.isEmpty || !awaitingStep.isEmpty {
            let waiting = exchange(&awaitingStep, with: [])
            var outcome: Result<Void, SessionError> = .success(())
            var pause: Duration = .seconds(1)
            do throws(CoordinationError) {
                let stoppedBefore: Set<RelationID> = stopped
                try await advance()
                if stopped != stoppedBefore, let step { await deliver(to: Array(groups.values), at: step) }
                well = .now
            } catch {
                let failure = SessionError(error)
                outcome = .failure(failure)
                checkRights()
                if !failure.mayPass || .now - well > Self.timeout { endAll(failure) }
                pause = .milliseconds(100)
            }
            for continuation in waiting { continuation.resume(returning: outcome) }
            if .now >= nextSecond {
                nextSecond = .now + .seconds(1)
                await passSecond()
            }
            beginReviews()
            if await runRounds() { continue }
            await runtime.commitSignal.wait(atMost: max(.milliseconds(1), min(pause, nextSecond - .now)))
        }
        sessions = nil
        step = nil
        policy = nil
        former = PreviousResults()
    }

    /// Takes one step, to the newest committed epoch.
    private func advance() async throws(CoordinationError) {
        var asked: [RelationID] = Array(followed.keys)
        var next: EpochChanges = try await runtime.changes(of: asked, after: step?.pin, upTo: nil)
        var checked: [RelationID] = []
        var lacking: [RelationID] = []
        // A query may have begun at the former step meanwhile.
        while true {
            let more: [RelationID] = followed.keys.filter { !asked.contains($0) }
            let views: [RelationID] = next.changes.compactMap { id, change in
                if case .failed = change { return nil }
                return followed[id]?.readersOfAllRows.isEmpty == false && !checked.contains(id) ? id : nil
            }
            guard !more.isEmpty || !views.isEmpty else { break }
            asked += more
            checked += views
            if !more.isEmpty { next = try await runtime.changes(of: more, after: step?.pin, upTo: next) }
            if !views.isEmpty { lacking += try await runtime.viewsLackingRows(among: views, at: next.pin) }
        }
        // From here on, nothing is awaited. Until `step` moves, a baseline has the rows from before these changes.
        let now = LiveStep(next)
        checkRights()
        checkPolicyInputs(stopped: next.stopped)
        if let last: LiveStep = step {
            checkDefinitions(from: last.catalog, to: now.catalog)
            if last.pin.holds != now.pin.holds {
                for query in queries.values where query.heldEpochs(at: last) != query.heldEpochs(at: now) {
                    retire(query)
                }
            }
            // These queries read views that now lack failed rows. Their first runs at the new step fail, and say why.
            for query in lacking.compactMap({ followed[$0]?.readersOfAllRows.values }).joined() { retire(query) }
            for (id, change) in next.changes { route(change, of: id, from: last, to: now) }
        }
        step = now
    }

    private func route(_ change: EpochChanges.RelationChange, of id: RelationID, from last: LiveStep, to now: LiveStep)
    {
        guard let relation: FollowedRelation = followed[id] else { return }
        switch change {
        case .rows(let all):
            let batches: [Delta] = all.filter { $0.count > 0 }
            guard !batches.isEmpty else { return }
            relation.recent.add(batches, after: last.epoch, upTo: now.epoch)
            for batch in batches {
                relation.index.forEachReader(of: batch) { query, rows in note(rows, of: id, for: query, since: last) }
            }
        case .unknown:
            relation.recent.forget(upTo: now.epoch)
            for query in relation.readers.values { note(nil, of: id, for: query, since: last) }
        case .failed(let error):
            relation.recent.forget(upTo: now.epoch)
            for query in relation.readers.values { retire(query, after: SessionError(error)) }
        }
    }

    /// Adds changed rows of a relation to a query's backlog. If `rows` is nil, any rows may have changed.
    ///
    /// - Parameter id: nil if only the time has changed.
    func note(_ rows: Delta?, of id: RelationID?, for query: SharedQuery, since last: LiveStep) {
        guard !query.isRunning, !query.isRetired else { return }
        let isOwnRelation: Bool = id != nil && query.rowByRow?.relation == id
        // While a violated data-quality rule (an expectation) holds the relation at an earlier epoch, its changes are
        // skipped. They arrive when the hold ends.
        if isOwnRelation, query.hold(at: last) != nil { return }
        if query.backlog == nil {
            query.backlog = SharedQuery.Backlog(since: last)
            due[ObjectIdentifier(query)] = query
        }
        guard isOwnRelation else {
            query.backlog?.needsRun = true
            return
        }
        guard let rows else { return retire(query) }
        query.backlog?.changes.append(rows)
        // The query may limit a client's access by the clock, and that access may have ended before these rows.
        if query.prepared.readsClock { query.backlog?.needsRun = true }
    }

    private func passSecond() async {
        seconds += 1
        former.forgetOld()
        for (id, relation) in followed {
            relation.recent.forgetOld()
            if !relation.readers.isEmpty { relation.wanted = .now }
            if .now - relation.wanted > RecentChanges.time { followed[id] = nil }
        }
        guard let step else { return }
        // A heartbeat comes at a fixed time, whatever has happened. So its timing reveals nothing about others' rows.
        let beating: [SubscriberGroup] = slots[seconds % Self.beatSeconds].values.filter(\.outbox.isIdle)
        for group in beating {
            group.wantsTokensSince = group.wantsTokensSince ?? .now - .seconds(Self.beatSeconds / 2)
        }
        await deliver(to: beating, at: step)
        for (query, period) in timed.values where seconds % period == 0 { note(nil, of: nil, for: query, since: step) }
    }

    private func endAll(_ error: SessionError) {
        for group in groups.values { close(group.outbox, error) }
        for query in queries.values { retire(query, after: error) }
        followed = [:]
        step = nil
    }
}

extension SessionError {
    /// Whether the same work may succeed a moment later.
    var mayPass: Bool { [.node(.notReady), .node(.superseded), .node(.logBusy), .overload].contains(origin) }
}

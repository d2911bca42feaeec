internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Begins and ends subscriptions, by which clients are sent the changes of a query's result. Subscribers with the same
// plan share one `SharedQuery`. So a new subscriber's query is first bound under the client's rights, and the
// subscriber then *joins* the shared query with that plan, or starts it if there is none. A shared query is *retired*,
// which stops it, when its last subscriber has left or when it can no longer be kept up to date.
//
// At the end of the file, `catchUp` lets a client wait until its subscriptions show certain writes.

extension LiveQueries {
    /// A subscription's query, planned under the rights and definitions that hold at one epoch.
    struct Binding {
        let key: SharedQuery.QueryKey
        let prepared: PreparedQuery
        let tokens: [RelationID: ResumeTokens]
        /// The subscriber's first rows must be at least as new as this epoch.
        let epoch: Epoch
    }

    func add(
        _ request: LiveRequest, id: Int, serial: Int, to outbox: LiveOutbox, of client: Client, _ sessions: Sessions
    )
        async throws(SessionError) -> [ColumnSchema]
    {
        var group: SubscriberGroup? = groups[ObjectIdentifier(outbox)]
        if group == nil { group = try await self.group(outbox, client, replacesClient: false, sessions) }
        guard let group, outbox.has(id, serial: serial) else { throw outbox.end ?? .cancelled }
        guard figures.subscribers < Self.subscribersMax else {
            throw SessionError(
                .overload, .tooManyConnections, "this node has \(Self.subscribersMax) subscriptions already",
                hint: "Subscribe on another node, or try again later.")
        }
        let subscriber = Subscriber(id: id, serial: serial, request, in: group)
        group.subscribers.append(subscriber)
        figures.subscribers += 1
        do {
            try await begin(subscriber, sessions)
            return subscriber.columns
        } catch {
            drop(subscriber)
            throw outbox.end ?? error
        }
    }

    private func begin(_ subscriber: Subscriber, _ sessions: Sessions) async throws(SessionError) {
        var token: LiveToken?
        if case .after(let text) = subscriber.request.start {
            guard !ResumeTokens.hasOtherFormat(text) else {
                throw SessionError(
                    .execution, .snapshotTooOld, "this token was given by another version of Dataprism",
                    hint: Self.beginAgain)
            }
            token = LiveToken(text)
            guard token != nil else {
                throw SessionError(
                    .statement, .invalidParameterValue, "\"\(text.prefix(60))\" is not a token of a subscription",
                    hint: Self.beginAgain)
            }
        }
        // Another node may be a little ahead. A token of a log that is gone may name any epoch.
        if let token { _ = await runtime.reaches(token.epoch, within: .seconds(2)) }
        let end: ContinuousClock.Instant = .now + subscriber.request.settings.waitLimit
        while true {
            do throws(SessionError) {
                let permit: AsyncSignal = try await admissionQueue.enter()
                defer { admissionQueue.leave(permit) }
                let binding: Binding = try await bind(subscriber, after: token, sessions)
                guard let start: LiveBaseline = try await join([subscriber], binding) else { continue }
                defer { stopJoining([subscriber]) }
                let (first, checksum): (QueryUpdate, UInt64?) = try await firstUpdate(
                    of: subscriber, at: start, after: token)
                guard first.changes.fits else { throw first.changes.refusal(of: "the subscription's start") }
                guard !subscriber.isOver else { throw .cancelled }
                subscriber.checksum = checksum
                return await finishJoining([subscriber], with: first, at: start.step)
            } catch {
                guard [.node(.superseded), .overload].contains(error.origin), .now < end else { throw error }
                await AsyncSignal().wait(atMost: .milliseconds(100))
            }
        }
    }

    /// Binds a subscription's query anew. A later change of definitions or rights that concerns the query marks the
    /// subscriber as outdated.
    ///
    /// - Parameter permit: the caller's place in the admission queue. It is given up once the query is planned.
    func bind(
        _ subscriber: Subscriber, after token: LiveToken? = nil, leaving permit: AsyncSignal? = nil,
        _ sessions: Sessions
    )
        async throws(SessionError) -> Binding
    {
        while true {
            guard !subscriber.isOver, let group: SubscriberGroup = subscriber.group else { throw .cancelled }
            let client: Client = group.client
            var request: LiveRequest = subscriber.request
            let prepared: PreparedQuery
            let policy: Policy? = runtime.lastPolicy
            let catalog: CatalogState = await runtime.currentCatalog()
            do throws(SessionError) {
                (prepared, request.subject) = try await sessions.open(request.settingsForRuns, for: client)
                    .prepare(request.subject, columns: subscriber.listener == nil ? nil : subscriber.columns)
            } catch {
                // Policies have the new names at once, while queries may still get those from before a rename.
                let isSettled: Bool = policy === runtime.lastPolicy && policy?.catalog ?? catalog == catalog
                guard !isSettled, subscriber.listener != nil else { throw error }
                var passing: SessionError = error
                passing.origin = .node(.notReady)
                throw passing
            }
            if let permit { admissionQueue.leave(permit) }
            var after = Frontier()
            if subscriber.listener == nil {
                after = request.settings.after
                if request.settings.awaitsWrites {
                    after = try await SessionBackend(sessions, for: client).awaitWrites(
                        under: prepared.relations, request.settings)
                }
            }
            let tokens: [RelationID: ResumeTokens]
            do throws(CoordinationError) {
                tokens = try await runtime.prepareToFollow(
                    prepared.relations, after: after, timeout: request.settings.waitLimit)
                if let token, let now: LogPosition = step?.pin.logPosition,
                    tokens.values.contains(where: { $0.place(of: token.text, now: now) != nil }),
                    await !runtime.reaches(token.epoch, within: request.settings.waitLimit)
                {
                    throw CoordinationError(
                        .timeout, "this node did not reach that epoch within \(request.settings.waitLimit)")
                }
            } catch {
                guard await prepared.isCurrent(among: sessions) else { continue }
                throw SessionError(error)
            }
            let step: LiveStep = try await synchronize()
            subscriber.isOutdated = false
            try await sessions.requireCurrentPolicies(over: prepared.relations, for: client, group.rights)
            guard await prepared.isCurrent(among: sessions), group.client == client else { continue }
            subscriber.request.subject = request.subject
            subscriber.columns = prepared.columns
            var subject: RelationID?
            if case .relation(let relation, _) = request.subject { subject = relation.id }
            let rights: Rights? = group.rights?.mayDoAll == false ? group.rights : nil
            let limits: [String] = [RoleLimit.cpu, .memory].flatMap { limit in
                (rights?.limits(limit) ?? []).map { "\(limit.rawValue) \($0.role) \($0.most)" }
            }
            let key = SharedQuery.QueryKey(
                identity: prepared.identity, isOrdered: request.keepsOrder && !prepared.plan.orderBy.isEmpty,
                hidesRows: prepared.relations.contains { rights?.allows(.read($0)) == false }, subject: subject,
                limits: limits.sorted().joined(separator: ",") + " \(request.settings.statementLimit / .seconds(1))",
                owner: prepared.isUnsteady ? subscriber.serial : nil)
            return Binding(key: key, prepared: prepared, tokens: tokens, epoch: step.epoch)
        }
    }

    /// Attaches subscribers to a shared query, and returns the point at which the query's later updates begin. Returns
    /// nil if the subscribers must be bound again.
    func join(_ subscribers: [Subscriber], _ binding: Binding) async throws(SessionError) -> LiveBaseline? {
        guard let first: LiveStep = step else { return nil }
        let query: SharedQuery = queries[binding.key] ?? makeQuery(binding, at: first)
        query.joiners += 1
        defer {
            query.joiners -= 1
            releaseIfUnused(query)
        }
        while !query.isRetired, query.content == nil || query.backlog?.since.epoch ?? .max < binding.epoch {
            guard !Task.isCancelled else { throw .cancelled }
            let signal = AsyncSignal()
            query.waiting.append(signal)
            await signal.wait()
        }
        if let failure: SessionError = query.failure { throw failure }
        guard !query.isRetired, !subscribers.contains(where: \.isOutdated),
            let start: LiveBaseline = baseline(of: query)
        else {
            return nil
        }
        for subscriber in subscribers where !subscriber.isOver {
            if let error: SessionError = excess(of: query, for: subscriber) {
                guard subscriber.listener != nil else { throw error }
                fail(subscriber, error)
                continue
            }
            let listener = Listener(query, subscriber)
            query.listeners[ObjectIdentifier(listener)] = listener
            subscriber.joining = listener
        }
        return start
    }

    /// The rows that a query's listeners have after its updates so far. nil before its first run has ended.
    func baseline(of query: SharedQuery) -> LiveBaseline? {
        guard let content: SharedQuery.QueryContent = query.content, let since: LiveStep = query.backlog?.since ?? step
        else {
            return nil
        }
        return LiveBaseline(query, content, at: since)
    }

    /// Completes a join: each subscriber's new listener replaces its former one. `first` is the update that leads to
    /// the rows at which the subscribers have joined.
    func finishJoining(_ subscribers: [Subscriber], with first: QueryUpdate, at start: LiveStep) async {
        var concerned: [SubscriberGroup] = []
        for subscriber in subscribers {
            guard let next: Listener = subscriber.joining.take(), let group: SubscriberGroup = subscriber.group else {
                continue
            }
            next.pending = (subscriber.listener?.pending ?? []) + [first] + next.pending
            if let last: Listener = exchange(&subscriber.listener, with: next) { detach(last, of: group) }
            subscriber.isBusy = false
            if next.baseline != nil { toReview.append(subscriber) }
            concerned.append(group)
        }
        await deliver(to: concerned, at: start)
        if let step, step !== start { await deliver(to: concerned, at: step) }
        beginReviews()
    }

    /// Gives up a join that has not been finished.
    func stopJoining(_ subscribers: [Subscriber]) {
        for subscriber in subscribers {
            if let listener: Listener = subscriber.joining.take() { detach(listener, of: nil) }
        }
    }

    // MARK: Queries

    private func makeQuery(_ binding: Binding, at step: LiveStep) -> SharedQuery {
        let query = SharedQuery(binding.key, binding.prepared.under(step.catalogOfQueries), step.catalog)
        let id = ObjectIdentifier(query)
        queries[binding.key] = query
        for (name, tokens) in binding.tokens {
            let relation: FollowedRelation = followed[name] ?? FollowedRelation(tokens, after: step.epoch, in: memory)
            relation.readers[id] = query
            if query.completeViews.contains(name) { relation.readersOfAllRows[id] = query }
            followed[name] = relation
        }
        if binding.prepared.readsClock {
            timed[id] = (query, 1)
        } else if binding.prepared.readsWhatNoWriteChanges {
            timed[id] = (query, Self.beatSeconds)
        }
        query.backlog = SharedQuery.Backlog(since: step, needsRun: true)
        query.isRunning = true
        query.runningTask = Task { await run(query, at: step) }
        return query
    }

    /// Stops keeping a query up to date. Its subscribers move to a new one, or fail if that fails too.
    ///
    /// - Parameter error: nil if the query has not failed, but its changes can no longer be worked out.
    func retire(_ query: SharedQuery, after error: SessionError? = nil) {
        guard !query.isRetired else { return }
        let last: LiveBaseline? = baseline(of: query)
        for listener in query.listeners.values {
            // Changed definitions may have caused the error, so the subscriber is bound again.
            if error != nil { listener.subscriber?.isOutdated = true }
            freeze(listener, at: last)
        }
        let id = ObjectIdentifier(query)
        index([], of: query)
        for name in query.prepared.relations { followed[name]?.readers[id] = nil }
        for name in query.completeViews { followed[name]?.readersOfAllRows[id] = nil }
        queries[query.key] = nil
        due[id] = nil
        timed[id] = nil
        query.isRetired = true
        query.failure = error
        query.backlog = nil
        query.runningTask.take()?.cancel()
        query.wakeWaiting()
        if !toReview.isEmpty { runtime.commitSignal.notify() }
    }

    private func releaseIfUnused(_ query: SharedQuery) {
        guard query.listeners.isEmpty, query.joiners == 0 else { return }
        if case .rows(let rows)? = query.content { remember(rows, of: query) }
        retire(query)
    }

    /// - Parameter group: given if its client may come back with a token of this query.
    private func detach(_ listener: Listener, of group: SubscriberGroup?) {
        listener.query.listeners[ObjectIdentifier(listener)] = nil
        if let group, let query: RowByRowQuery = listener.query.rowByRow {
            former.add(.rowByRow(query), as: .query(user: group.signer?.holder, relation: query.relation))
        }
        releaseIfUnused(listener.query)
    }

    // MARK: Ending

    func remove(_ serial: Int, from outbox: LiveOutbox) {
        guard let subscriber = groups[ObjectIdentifier(outbox)]?.subscribers.first(where: { $0.serial == serial })
        else { return }
        drop(subscriber)
    }

    /// Ends a subscription that has begun, and tells its client why.
    func fail(_ subscriber: Subscriber, _ error: SessionError) {
        guard !subscriber.isOver, let group: SubscriberGroup = subscriber.group else { return }
        group.outbox.fail(
            subscriber.id, serial: subscriber.serial, error, at: max(group.epoch, 0),
            dropsUpdates: error.code == .insufficientPrivilege)
        drop(subscriber)
    }

    private func drop(_ subscriber: Subscriber) {
        guard !subscriber.isOver else { return }
        subscriber.isOver = true
        figures.subscribers -= 1
        stopJoining([subscriber])
        let group: SubscriberGroup? = subscriber.group
        group?.subscribers.removeAll { $0 === subscriber }
        guard let listener: Listener = subscriber.listener.take() else { return }
        detach(listener, of: group)
        // The other subscriptions of the group may have waited for this one.
        if let group, !group.subscribers.isEmpty, let step { Task { await deliver(to: [group], at: step) } }
    }

    func close(_ outbox: LiveOutbox, _ error: SessionError) {
        outbox.close(error)
        guard let group: SubscriberGroup = groups.removeValue(forKey: ObjectIdentifier(outbox)) else { return }
        slots[group.slot][ObjectIdentifier(outbox)] = nil
        for subscriber in exchange(&group.subscribers, with: []) { drop(subscriber) }
        for signal in group.waiting { signal.notify() }
    }

    // MARK: Waiting for writes

    func catchUp(_ outbox: LiveOutbox, _ settings: SessionSettings) async throws(SessionError) {
        guard let group: SubscriberGroup = groups[ObjectIdentifier(outbox)], let sessions else { return }
        let end: ContinuousClock.Instant = .now + settings.waitLimit
        let after: Frontier = try await SessionBackend(sessions, for: group.client).awaitWrites(
            under: group.relations, settings)
        do { _ = try await runtime.prepareToFollow([], after: after, timeout: settings.waitLimit) } catch {
            throw SessionError(error)
        }
        let wanted: LiveStep = try await synchronize()
        await deliver(to: [group], at: wanted)
        while group.epoch < wanted.epoch {
            if let error: SessionError = outbox.end { throw error }
            guard !Task.isCancelled else { throw .cancelled }
            guard .now < end else {
                throw SessionError(
                    CoordinationError(.timeout, "the subscriptions did not catch up within \(settings.waitLimit)"))
            }
            let signal = AsyncSignal()
            group.waiting.append(signal)
            await signal.wait(atMost: end - .now)
        }
    }
}

extension PreparedQuery {
    /// Whether the query reads the node's own state or calls a volatile function, so that its rows can change without a
    /// write.
    fileprivate var readsWhatNoWriteChanges: Bool {
        isUnsteady
            && (relations.isEmpty
                || plan.graph.nodes.contains { node in
                    if case .scan(let id) = node.kind { return !relations.contains(id) }
                    return node.kind.expressions.contains(where: \.isVolatile)
                })
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log

// A subscription to a query can run for days, while the client's rights are revoked, a row policy changes, or a view is
// replaced. This file notices such changes and keeps each subscription in line with them. It also ends the
// subscriptions of a client whose log-in has expired.
//
// A subscription that a change may concern is *frozen*: it gets no further updates, and its rows at that moment are its
// *baseline*. Its query is then bound anew, which is called a *review*. If the plan is the same, the subscription goes
// on. Otherwise it *moves* to the shared query of the new plan, and gets the difference between the baseline and that
// query's rows.

extension LiveQueries {
    /// The group of an outbox, which is made if there is none.
    func group(_ outbox: LiveOutbox, _ client: Client, replacesClient: Bool, _ sessions: Sessions)
        async throws(SessionError)
        -> SubscriberGroup
    {
        let rights: Rights? = try await Caller(client, runtime).rights()
        let signer: TokenSigner?
        do { signer = try await runtime.tokenSigner(for: rights) } catch { throw SessionError(error) }
        if let end: SessionError = outbox.end { throw end }
        let id = ObjectIdentifier(outbox)
        if let group: SubscriberGroup = groups[id], !replacesClient { return group }
        figures.groupsMade += 1
        let group: SubscriberGroup =
            groups[id] ?? SubscriberGroup(outbox, client, slot: figures.groupsMade % Self.beatSeconds)
        group.client = client
        group.rights = rights
        group.signer = signer
        groups[id] = group
        slots[group.slot][id] = group
        run(sessions)
        if let policy: Policy = runtime.lastPolicy { check(group, under: policy) }
        return group
    }

    func change(_ outbox: LiveOutbox, to client: Client, _ sessions: Sessions) async throws(SessionError) {
        let group: SubscriberGroup = try await group(outbox, client, replacesClient: true, sessions)
        outdate(group.subscribers)
        beginReviews()
    }

    /// Ends the groups whose log-in has ended, and outdates the subscriptions whose rights may have changed.
    func checkRights() {
        guard let newest: Policy = runtime.lastPolicy else { return }
        let last: Policy? = exchange(&policy, with: newest)
        let now: Int64 = WallClock.microseconds
        guard last !== newest || now >= firstExpiry else { return }
        let roles: Set<String>? = last === newest ? [] : last.flatMap(newest.rolesChanged)
        var outdated: [Subscriber] = []
        firstExpiry = .max
        for group in groups.values {
            let before: Rights? = group.rights
            if last !== newest || before?.expires ?? .max <= now { check(group, under: newest) }
            firstExpiry = min(firstExpiry, group.rights?.expires ?? .max)
            guard last !== newest, let before, let after: Rights = group.rights else { continue }
            let concerns: (Set<String>) -> Bool = {
                !$0.isDisjoint(with: after.login.roles.union(after.roles).union(after.scope ?? []))
            }
            if roles.map(concerns) != false || before.roles != after.roles || before.scope != after.scope {
                outdated += group.subscribers
            }
        }
        outdate(outdated)
    }

    private func check(_ group: SubscriberGroup, under policy: Policy) {
        let identity: Identity = group.client.identity
        guard identity != .anyone || !policy.hasUsers,
            let rights: Rights = policy.rights(ofClient: group.client, now: WallClock.microseconds)
        else {
            let reason: String =
                identity == .anyone ? "the node now asks for a log-in" : "this log-in has expired or was revoked"
            return close(
                group.outbox,
                SessionError(
                    .statement, .invalidAuthorizationSpecification, reason,
                    hint: "Log in, and subscribe after the last token that you got."))
        }
        firstExpiry = min(firstExpiry, rights.expires)
        guard group.rights != nil else { return }
        group.rights = rights
        // A former administrator needs signed tokens from now on.
        guard group.signer == nil, !rights.mayDoAll else { return }
        Task {
            do throws(CoordinationError) { group.signer = try await runtime.tokenSigner(for: rights) } catch {
                close(group.outbox, SessionError(error))
            }
        }
    }

    /// When the set of stopped relations changes, has the subscriptions bound anew that read such a relation under row
    /// policies. A policy must not decide by a table that is stale.
    func checkPolicyInputs(stopped now: Set<RelationID>) {
        guard exchange(&stopped, with: now) != now, !now.isEmpty else { return }
        outdate(
            groups.values.flatMap(\.subscribers).filter { subscriber in
                guard let query: SharedQuery = subscriber.listener?.query, !subscriber.isBusy else { return true }
                return query.key.hidesRows && query.prepared.relations.contains(where: now.contains)
            })
    }

    /// Outdates the subscriptions whose queries may mean something else in a new catalog.
    func checkDefinitions(from old: CatalogState, to new: CatalogState) {
        guard old != new else { return }
        let changed: [Relation] = old.ordered.filter {
            new[$0.id] != $0 || new[named: $0.name]?.id != old[named: $0.name]?.id
        }
        // A new relation or function may hide one in a later schema of the search path, or be a better overload.
        let added = Set(
            new.ordered.filter { old[$0.id] == nil && $0.inactive == nil && old[named: $0.name] == nil }.map(\.word))
        let mayHide: Bool = !added.isEmpty && old.ordered.contains { $0.inactive == nil && added.contains($0.word) }
        // A plan does not say which plain views, functions and types it has used, or whose rights.
        let concernsAll: Bool =
            mayHide || old.namespaces != new.namespaces
            || changed.contains { relation in
                !relation.keepsOrSendsRows || new[relation.id].map { $0.owner != relation.owner } == true
            }
        guard concernsAll || !changed.isEmpty else { return }
        let ids = Set(changed.map(\.id) + changed.compactMap { old[named: $0.name]?.id })
        outdate(
            groups.values.flatMap(\.subscribers).filter { subscriber in
                concernsAll || subscriber.isBusy
                    || subscriber.listener?.query.prepared.relations.contains(where: ids.contains) != false
            })
    }

    private func outdate(_ subscribers: [Subscriber]) {
        var baselines: [ObjectIdentifier: LiveBaseline] = [:]
        for subscriber in subscribers {
            subscriber.isOutdated = true
            for case let listener? in [subscriber.listener, subscriber.joining] {
                let id = ObjectIdentifier(listener.query)
                baselines[id] = baselines[id] ?? baseline(of: listener.query)
                freeze(listener, at: baselines[id])
            }
        }
    }

    /// Withholds the later updates of a query from a listener.
    func freeze(_ listener: Listener, at baseline: LiveBaseline?) {
        guard listener.baseline == nil, let baseline, let subscriber: Subscriber = listener.subscriber else { return }
        listener.baseline = baseline
        if !subscriber.isBusy { toReview.append(subscriber) }
    }

    // MARK: Moving

    /// Starts binding the frozen subscribers anew. Those with the same baseline move together, and share the
    /// difference.
    func beginReviews() {
        guard !toReview.isEmpty, let sessions else { return }
        var cohorts: [ObjectIdentifier: (baseline: LiveBaseline, subscribers: [Subscriber])] = [:]
        for subscriber in exchange(&toReview, with: []) where !subscriber.isBusy {
            guard let baseline: LiveBaseline = subscriber.listener?.baseline else { continue }
            subscriber.isBusy = true
            cohorts[ObjectIdentifier(baseline), default: (baseline, [])].subscribers.append(subscriber)
        }
        for (baseline, subscribers) in cohorts.values { Task { await review(subscribers, from: baseline, sessions) } }
    }

    private func review(_ cohort: [Subscriber], from baseline: LiveBaseline, _ sessions: Sessions) async {
        let end: ContinuousClock.Instant = .now + Self.timeout
        var open: [Subscriber] = cohort
        var pause: Duration = .milliseconds(50)
        while !open.isEmpty {
            var hasFailed = false
            func handle(_ error: SessionError, of subscribers: [Subscriber]) {
                hasFailed = true
                if !error.mayPass || .now > end { for subscriber in subscribers { fail(subscriber, error) } }
            }
            var targets: [SharedQuery.QueryKey: (binding: Binding, subscribers: [Subscriber])] = [:]
            // All are bound side by side, so they wait for the same steps of the loop.
            let tasks = open.map { subscriber in Task { await binding(of: subscriber, from: baseline, sessions) } }
            for (subscriber, task) in zip(open, tasks) {
                switch await task.value {
                case .success(let binding): targets[binding.key, default: (binding, [])].subscribers.append(subscriber)
                case .failure(let error): handle(error, of: [subscriber])
                }
            }
            for (binding, subscribers) in targets.values {
                do { try await move(subscribers, from: baseline, to: binding) } catch { handle(error, of: subscribers) }
            }
            open.removeAll { $0.isOver || $0.listener?.baseline !== baseline }
            for subscriber in open { subscriber.isOutdated = true }
            if hasFailed, !open.isEmpty {
                await AsyncSignal().wait(atMost: pause)
                pause = min(pause * 2, .seconds(1))
            }
        }
    }

    private func binding(of subscriber: Subscriber, from baseline: LiveBaseline, _ sessions: Sessions) async
        -> Result<Binding, SessionError>
    {
        if !subscriber.isOutdated, let binding: Binding = formerBinding(of: baseline) { return .success(binding) }
        do throws(SessionError) {
            let permit: AsyncSignal = try await admissionQueue.enter()
            defer { admissionQueue.leave(permit) }
            return .success(try await bind(subscriber, leaving: permit, sessions))
        } catch { return .failure(error) }
    }

    /// Returns the binding of a query that was retired although its plan is still right.
    private func formerBinding(of baseline: LiveBaseline) -> Binding? {
        let query: SharedQuery = baseline.query
        var tokens: [RelationID: ResumeTokens] = [:]
        for id in query.prepared.relations { tokens[id] = followed[id]?.tokens }
        guard tokens.count == query.prepared.relations.count, let step else { return nil }
        return Binding(key: query.key, prepared: query.prepared, tokens: tokens, epoch: step.epoch)
    }

    private func move(_ subscribers: [Subscriber], from baseline: LiveBaseline, to binding: Binding)
        async throws(SessionError)
    {
        // A query that looks at its session may give other rows although its plan is the same.
        if queries[binding.key] === baseline.query, binding.key.owner != nil { retire(baseline.query) }
        guard queries[binding.key] !== baseline.query else {
            return await unfreeze(subscribers.filter { !$0.isOutdated })
        }
        let permit: AsyncSignal = try await admissionQueue.enter()
        defer { admissionQueue.leave(permit) }
        guard let start: LiveBaseline = try await join(subscribers, binding) else { return }
        defer { stopJoining(subscribers) }
        let rows: LiveChanges = try await allRows(at: start)
        var update = QueryUpdate(
            after: baseline.step.epoch, epoch: start.step.epoch, changes: rows, checksumAfterMove: rows.checksum)
        if let difference: LiveChanges = try await difference(from: baseline, to: start, update.changes) {
            update.changes = difference
        } else {
            update.isReset = true
            let error = SessionError(
                .execution, .snapshotTooOld, "the rows that this subscription has sent can no longer be computed",
                hint: Self.beginAgain)
            for subscriber in subscribers where !subscriber.request.acceptsReset { fail(subscriber, error) }
        }
        await finishJoining(subscribers, with: update, at: start.step)
    }

    /// Returns the changes from a baseline to the new query's `rows`, or nil if the baseline's rows are lost.
    private func difference(from baseline: LiveBaseline, to start: LiveBaseline, _ rows: LiveChanges)
        async throws(SessionError)
        -> LiveChanges?
    {
        guard baseline.query.key.isOrdered == start.query.key.isOrdered else { return nil }
        if case .rows(let before) = baseline.content, case .rows(let after) = start.content {
            return await Self.difference(from: before, to: after, rows.columns, memory)
        }
        do throws(SessionError) {
            // After a change of nodes, the shards lack the last epoch that the subscribers have seen.
            let before: [Delta] = try await self.rows(
                at: baseline, allowsReplay: true, successor: start.query.rowByRow?.relation)
            return await Self.sum(before.map { $0.negated() } + rows.rows, rows.columns, memory)
        } catch {
            guard error.mayPass else { return nil }
            throw error
        }
    }

    /// Lets subscribers go on with the query that they have.
    private func unfreeze(_ subscribers: [Subscriber]) async {
        for subscriber in subscribers {
            guard let listener: Listener = subscriber.listener else { continue }
            listener.pending += exchange(&listener.withheld, with: [])
            listener.baseline = nil
            subscriber.isBusy = false
        }
        if let step { await deliver(to: subscribers.compactMap(\.group), at: step) }
    }
}

extension Policy {
    /// The roles whose members may have other rights than under a former policy. nil if that may be anybody.
    fileprivate func rolesChanged(since former: Policy) -> Set<String>? {
        guard access.rowSecurity == former.access.rowSecurity else { return nil }
        let roles = Set(
            (access.roleNames + former.access.roleNames).filter { access[role: $0] != former.access[role: $0] })
        guard !roles.isEmpty else { return [] }
        // A view reads with the rights of its owner.
        let owners: [String] = Array(Set(catalog.ordered.map { $0.owner ?? Access.admin }))
        return roles.isDisjoint(with: access.closure(of: owners + [Access.everybody]))
            && owners.allSatisfy({ !roles.contains($0) }) ? roles : nil
    }
}

extension Relation {
    /// The relation's name without its schema, and without a function's parameters.
    fileprivate var word: Substring { localName.prefix { $0 != "(" } }

    fileprivate var keepsOrSendsRows: Bool {
        switch kind {
        case .table, .materializedView, .sink: true
        default: false
        }
    }
}

internal import Actors
internal import Cluster
package import Dataflow
package import Log

/// What a subscriber gets before the changes of later epochs.
package enum SubscriptionStart: Sendable, Equatable {
    case rows
    case nothing
    /// The net change since this token.
    case after(String)
}

/// What one client asks of a view.
package struct SubscriptionRequest: Sendable {
    package var start: SubscriptionStart = .rows
    /// The bytes of merged changes that may wait for the client.
    package var budget: Int = Subscriber.budgetDefault
    /// How long to wait for a node that has not reached the token yet.
    package var timeout: Duration = .seconds(30)
    /// nil for all rows.
    package var filter: RowFilter?
    /// The subscriber that has given the token, if it is known.
    package var former: Subscriber?

    /// The clock that the filter had when the token was given.
    fileprivate var formerClock: Int64?

    package init() {}

    /// The filter under which the client has got its rows.
    fileprivate var formerFilter: RowFilter? {
        if let former { return former.filter }
        return formerClock.flatMap { filter?.at(clock: $0) } ?? filter
    }
}

/// The subscribers of one view on this node, as operators see them.
package struct SubscriptionLine: Sendable {
    package let view: RelationID
    package let subscribers: Int
    /// Up to here, all changes were handed to them.
    package let epoch: Epoch
    /// What the slowest of them has still to take.
    package let waitingBytesMax: Int
}

extension Coordinator {
    package func subscriptionLines() -> [SubscriptionLine] { subscriptions.lines }

    /// nil for a client that may do everything.
    package func tokenSigner(for rights: Rights?) async throws(CoordinationError) -> TokenSigner? {
        try await subscriptions.key.signer(for: rights)
    }

    /// Close the subscriber when its client has gone.
    ///
    /// - Throws: as a read of the view; `refused` if the token is too old; `conflict` if it is none of this view.
    package func subscribe(to view: Relation, _ request: SubscriptionRequest, rights: Rights?)
        async throws(CoordinationError) -> Subscriber
    {
        try await subscriptions.subscribe(to: view, request, rights)
    }
}

/// Fetches each epoch's change of a view once, and hands it to all subscribers of this node.
@NodeActor final class Subscriptions {
    private let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private let generation: CurrentGeneration
    private let served: Served
    private let past: PastReads
    private var feeds: [Feed] = []
    /// The newest subscribers that are over. A client that comes back with other rights needs its former filter.
    private var ended: [Subscriber] = []
    /// A late resume compares two whole versions of a view. After a restart, all subscribers want that at once.
    private nonisolated let comparisons: WaitingLine = WaitingLine()
    private let merger: ChangeMerger
    fileprivate let key: TokenKey

    /// One view's way through the epochs.
    @NodeActor private final class Feed {
        /// The version that it follows now.
        var relation: Relation
        let name: String
        /// Those that its subscribers get.
        let columns: [ColumnSchema]
        /// Finds them among the view's. nil if they are the same.
        var map: ColumnMap?
        var tokens: ResumeTokens
        /// The last switch that it has looked at.
        var version: Int64
        /// The epoch from which it has followed this version.
        var since: Epoch = .min
        /// How far the subscribers have got the changes. Its epoch is pinned.
        var moment: Moment
        /// The moment of their last token.
        var told: Moment
        var recent: RecentChanges
        var subscribers: [Subscriber] = []
        /// All rows are read for one subscriber at a time. While any still has them, and they are current, the next gets the same.
        nonisolated let starts = WaitingLine()
        weak var allRows: ViewChanges?
        /// How many clients are about to subscribe.
        var joining: Int = 0
        /// Whether subscribers must look at their rights.
        var isWakeDue: Bool = false
        var end: CoordinationError?
        nonisolated let bell: Doorbell = Doorbell()
        nonisolated let gate: CommitGate = CommitGate()

        init(_ view: Relation, _ state: ControlState, version: Int64, at moment: Moment, in memory: MemoryBudget) {
            recent = RecentChanges(after: moment.epoch, in: memory)
            relation = view
            name = view.name
            tokens = ResumeTokens(for: view, state)
            (self.moment, told, columns, self.version) = (moment, moment, view.columns, version)
            gate.commit(moment.reach, isOpen: true)
        }

        var view: RelationID { relation.id }
        var width: Int { columns.count }

        /// Rows of the view's shards in the subscribers' columns, and maybe others behind them.
        func shown(_ rows: [Delta]) -> [Delta] { map?.apply(rows) ?? rows }

        var isWanted: Bool { joining > 0 || subscribers.contains { !$0.isOver } }
    }

    /// How often subscribers of a quiet view are woken, and get a newer token if there is one.
    private static let beat: Duration = .seconds(5)
    /// How often the policies that read the clock are evaluated anew.
    private static let clockInterval: Duration = .seconds(1)
    /// A token that needs its epoch's record is renewed after so many epochs.
    private static let tokenEpochsMax: Int64 = 100
    /// How long subscribers wait for a node or a view that is not ready. Then they can try another node.
    private static let patience: Duration = .seconds(30)
    private static let endedMax: Int = 1_000
    private static let endedBytesMax: Int = 16 << 20

    nonisolated init(
        _ context: NodeContext, control: ControlLog, seat: NodeSeat, generation: CurrentGeneration, served: Served,
        past: PastReads
    ) {
        self.context = context
        self.control = control
        self.seat = seat
        self.generation = generation
        self.served = served
        self.past = past
        merger = ChangeMerger(in: context.configuration.memory)
        key = TokenKey(context, control: control)
        served.committed.listen(self) { part, _ in
            for feed in part.feeds { feed.bell.ring() }
        }
        control.accepted.listen(self) { part, accepted in
            for feed in part.feeds {
                switch accepted.record {
                // A change of the catalog may give a relation another owner.
                case .access, .change: feed.isWakeDue = true
                default: break
                }
                feed.bell.ring()
            }
        }
    }

    private var state: ControlState { control.state }

    var lines: [SubscriptionLine] {
        Dictionary(grouping: feeds, by: \.view).compactMap { view, feeds in
            let waiting: [Int] = feeds.flatMap(\.subscribers).filter { !$0.isOver }.map(\.waitingBytes)
            let epoch: Epoch = feeds.map(\.moment.epoch).min() ?? 0
            return waiting.max().map {
                SubscriptionLine(view: view, subscribers: waiting.count, epoch: epoch, waitingBytesMax: $0)
            }
        }
    }

    // MARK: Beginning

    func subscribe(to named: Relation, _ given: SubscriptionRequest, _ rights: Rights?)
        async throws(CoordinationError) -> Subscriber
    {
        var request: SubscriptionRequest = given
        let start: SubscriptionStart = request.start
        let timeout: Duration = request.timeout
        let user: TokenSigner? = try await key.signer(for: rights)
        await served.awaitBuilds(of: [named.id], atMost: timeout)
        // A release may have given its name to another version since the client's statement was bound.
        var view: Relation = named
        if let heir: Relation = served.catalog[named: named.name], heir.id != named.id,
            state.otherVersions(of: heir.id).contains(where: { $0.id == named.id })
        {
            guard ColumnMap(from: heir.columns, to: named.columns).isSame else { throw Self.reshaped(named.name) }
            view = heir
        }
        try await served.awaitCommit(of: [view.id], atMost: timeout)
        let serving: Serving = try serving(of: view.id, named: view.name)
        let feed: Feed = try feed(of: view, at: serving)
        feed.joining += 1
        defer { feed.joining -= 1 }
        var since: Place?
        if case .after(let token) = start {
            since = try await place(of: token, view, timeout: timeout)
            guard since != nil else {
                throw CoordinationError(.conflict, "\"\(token.prefix(60))\" is not a token of \"\(feed.name)\"")
            }
            let mark: (digest: String?, clock: Int64?) = ResumeTokens.mark(of: token)
            request.formerClock = mark.clock
            if request.former == nil, mark.digest != request.filter?.digest {
                // The client's rows are those of another filter, which only the node that gave the token can know.
                request.former = (ended + feeds.flatMap(\.subscribers)).last { $0.gave(token, to: user) }
                guard request.former != nil else {
                    throw CoordinationError(
                        .refused, "policies give you other rows of \"\(feed.name)\" than at that token")
                }
            }
        }
        // The difference to another version would show that one's rows.
        if let other: RelationID = since?.view.id, other != view.id, given.former == nil,
            rights?.allows(.own(view.id)) == false
        {
            throw CoordinationError(
                .refused, "\"\(feed.name)\" was replaced since that token, and only its owner may read its former rows")
        }
        // The difference shows the rows that the view had then. With a forged clock, it would show those of any time.
        if case .after(let token) = start, request.former == nil, user?.hasSigned(token) == false,
            request.filter?.clock != nil || rights?.allows(.history(view.id)) == false
        {
            throw CoordinationError(
                .refused, "this token was not given to you, and you may not read the former rows of \"\(feed.name)\"")
        }
        var wanted = Frontier(epoch: serving.epoch)
        // Another version may have read topics that this one does not.
        if let since { wanted = wanted.merging(feed.tokens.lineage.part(of: since.moment).frontier) }
        guard await feed.gate.wait(for: wanted, atMost: timeout) else {
            throw feed.end ?? CoordinationError(.timeout, "this node did not reach that epoch within \(timeout)")
        }
        if start != .rows,
            let subscriber: Subscriber = try await join(feed, request, of: user, since: since, compares: false)
        {
            return subscriber
        }
        let late: Subscriber? = try await (start == .rows ? feed.starts : comparisons).serve {
            [request, since] () async throws(CoordinationError) in
            try await join(feed, request, of: user, since: since, compares: true)
        }
        guard let late else { preconditionFailure("a comparison needs no kept changes") }
        return late
    }

    /// What a token stands for: the rows of a version of a view at a moment.
    private struct Place: Sendable {
        let view: Relation
        let moment: Moment
    }

    /// nil unless it is a token of this view, or of another version of it.
    ///
    /// - Throws: `refused` if the token is too old.
    private func place(of token: String, _ view: Relation, timeout: Duration) async throws(CoordinationError) -> Place?
    {
        for version in [view] + state.otherVersions(of: view.id) {
            let tokens = ResumeTokens(for: version, like: view.id, state)
            let holder: Relation = state.catalog.isReplanned(version.id, as: view.id) ? view : version
            switch tokens.read(token) {
            case nil: continue
            case .moment(let moment): return Place(view: holder, moment: moment)
            case .epoch(let epoch, let clock, let hash):
                guard await served.gate.wait(for: Frontier(epoch: epoch), atMost: timeout),
                    var frontier: Frontier = served.serving?.frontier
                else { throw CoordinationError(.timeout, "this node did not reach that epoch within \(timeout)") }
                // If the view has had no input since, the epoch's record is not needed.
                if tokens.hash(of: frontier) != hash {
                    frontier = try await Timeline(context: context, state: state).moment(of: epoch).moment.frontier
                }
                guard tokens.hash(of: frontier) == hash else { return nil }
                let moment = Moment(epoch: epoch, frontier: frontier, clock: clock)
                return Place(view: holder, moment: tokens.lineage.part(of: moment))
            }
        }
        return nil
    }

    /// The rows that a filter leaves there, in the subscribers' columns.
    private func rows(at place: Place, for feed: Feed, _ filter: RowFilter?) async throws(CoordinationError) -> [Delta]
    {
        let map: ColumnMap = ColumnMap(from: place.view.columns, to: feed.columns)
        let rows: [Delta]
        do throws(CoordinationError) {
            rows = try await past.rows(
                of: place.view.id, at: place.moment, through: map.isSame ? filter?.fragment(of: place.view) : nil)
        } catch  where error.code == .relationUnknown && place.view.id != feed.view {
            throw CoordinationError(.refused, "the version of \"\(feed.name)\" that the token is of is no longer kept")
        }
        return try await Self.apply(filter, to: map.isSame ? rows : map.apply(rows))
    }

    @concurrent private nonisolated static func apply(_ filter: RowFilter?, to rows: [Delta])
        async throws(CoordinationError) -> [Delta]
    {
        try filter?.rows(rows) ?? rows
    }

    /// Adds a subscriber at the feed's moment. nil if the shards have forgotten `since`, unless it `compares` rows.
    private func join(
        _ feed: Feed, _ request: SubscriptionRequest, of user: TokenSigner?, since: Place?, compares: Bool
    )
        async throws(CoordinationError) -> Subscriber?
    {
        if let end: CoordinationError = feed.end { throw end }
        // No row of the feed's moment was written after this time.
        let filter: RowFilter? = request.filter?.at(clock: WallClock.microseconds)
        let subscriber = Subscriber(budget: request.budget, merger: merger, signer: user, filter: filter)
        let now: Moment = feed.moment
        // The feed may go on to another version meanwhile.
        let (view, tokens, map): (RelationID, ResumeTokens, ColumnMap?) = (feed.view, feed.tokens, feed.map)
        let wantsAll: Bool = request.start == .rows && request.filter == nil
        var hasBegun: Bool = false
        feed.subscribers.append(subscriber)
        if wantsAll, let shared: ViewChanges = feed.allRows, shared.epoch == now.epoch {
            subscriber.begin(with: shared)
            return subscriber
        }
        served.pin(now.epoch)
        defer {
            served.release(now.epoch)
            if !hasBegun { subscriber.close(CoordinationError(.stopped, "it has not begun")) }
        }
        let present = Place(view: served.catalog[view] ?? feed.relation, moment: now)
        let former: RowFilter? = request.formerFilter
        var (rows, before): ([Delta], [Delta]) = ([], [])
        if compares {
            rows = try await self.rows(at: present, for: feed, filter)
            if let since { before = try await self.rows(at: since, for: feed, former) }
        } else if let since {
            guard since.view.id == view else { return nil }
            let from: Moment = since.moment
            if feed.since <= from.epoch, from.epoch <= now.epoch, let recent = feed.recent.rows(after: from.epoch) {
                rows = recent
            } else if !tokens.lineage.part(of: now).hasInput(of: from) {
                guard let kept: [Delta] = try await keptChanges(of: view, after: from.epoch, upTo: now.epoch) else {
                    return nil
                }
                rows = map?.apply(kept) ?? kept
            }
            rows = try await Self.apply(former, to: rows)
            // That brings the client up to date under its former rights. Then its rows give way to those of its new ones.
            if former?.digest != filter?.digest || former?.clock != filter?.clock {
                before = try await self.rows(at: present, for: feed, former)
                rows += try await self.rows(at: present, for: feed, filter)
            }
        }
        let epoch: Epoch = max(now.epoch, since?.moment.epoch ?? .min)
        let first: ViewChanges = await ViewChanges.make(
            rows, without: before, width: feed.width, epoch: epoch, token: tokens.token(of: now), in: memory)
        guard first.fits else { throw CoordinationError(.tooLarge, first.memory.refusal("the subscription's start")) }
        if wantsAll, view == feed.view { feed.allRows = first }
        subscriber.begin(with: first)
        hasBegun = true
        return subscriber
    }

    private var memory: MemoryBudget { context.configuration.memory }

    /// A new one begins with what is served.
    private func feed(of view: Relation, at serving: Serving) throws(CoordinationError) -> Feed {
        let fits: (Feed) -> Bool = { $0.view == view.id && $0.map == nil && self.successor(of: $0).view == view.id }
        if let feed: Feed = feeds.first(where: fits) { return feed }
        guard state.catalog[view.id] != nil else {
            throw CoordinationError(.notReady, "\"\(view.name)\" is being replaced")
        }
        let version: Int64 = state.successor(of: view.id, after: -1, isPending: serving.awaits).version
        let feed: Feed = Feed(view, state, version: version, at: serving.moment, in: memory)
        feeds.append(feed)
        served.pin(serving.epoch)
        Task { await self.follow(feed) }
        return feed
    }

    /// What queries see, if that has the view's rows.
    ///
    /// - Throws: `notReady` for what may pass by itself. Anything else is final.
    private func serving(of view: RelationID, named name: String) throws(CoordinationError) -> Serving {
        try served.check()
        guard served.catalog[view] != nil else { throw CoordinationError(.relationUnknown, "\"\(name)\" was dropped") }
        if let reason: String = state.suspension(of: view) { throw CoordinationError(.notWritable, reason) }
        try generation.progress.checkNotLost(view, state)
        guard state.catalog[view] == nil || past.hasShards(view) else {
            throw CoordinationError(.notReady, "\"\(name)\" has no changes to follow until all nodes run one release")
        }
        guard seat.holdsLease else {
            throw CoordinationError(.notReady, "this node has lost touch with the control log")
        }
        guard var serving: Serving = served.serving, serving.hasSeen(serving.epoch, of: view),
            !state.catalog.awaitsCommit(view)
        else {
            throw CoordinationError(.notReady, "\"\(name)\" is being built", progress: served.buildProgress(view))
        }
        guard let hold: ViewHold = serving.holds.oldest(over: [view]) else { return serving }
        if hold.isOfDeadLetters { throw CoordinationError(.notWritable, hold.reason(for: view, state.catalog)) }
        guard hold.isKept, serving.hasSeen(hold.since.epoch, of: view) else {
            throw CoordinationError(.notWritable, "an expectation holds \"\(name)\"; subscribe again once it is met")
        }
        (serving.epoch, serving.frontier, serving.clock) = (hold.since.epoch, hold.moment.frontier, hold.since.clock)
        return serving
    }

    // MARK: Following

    private func follow(_ feed: Feed) async {
        var (well, woken): (ContinuousClock.Instant, ContinuousClock.Instant) = (.now, .now)
        var wanted: ContinuousClock.Instant = .now
        var clockDue: ContinuousClock.Instant = .now + Self.clockInterval
        var end: CoordinationError = CoordinationError(.stopped, "nobody subscribes any more")
        while true {
            if feed.isWanted { wanted = .now } else if .now - wanted > RecentChanges.time { break }
            var wait: Duration = .seconds(1)
            do throws(CoordinationError) {
                try await advance(feed)
                well = .now
            } catch {
                end = error
                guard [.notReady, .superseded, .logBusy].contains(error.code), .now - well < Self.patience else {
                    break
                }
                wait = .milliseconds(100)
            }
            if feed.isWakeDue || .now >= clockDue {
                // A client that does not take its changes must lose its rights too, or it would get them later.
                for subscriber in feed.subscribers where feed.isWakeDue || subscriber.filter?.readsClock == true {
                    subscriber.checkRights()
                }
                clockDue = .now + Self.clockInterval
            }
            if feed.isWakeDue || .now - woken >= Self.beat {
                (feed.isWakeDue, woken) = (false, .now)
                beat(feed)
            }
            await feed.bell.wait(atMost: max(.milliseconds(1), min(wait, clockDue - .now)))
        }
        feeds.removeAll { $0 === feed }
        feed.end = end
        served.release(feed.moment.epoch)
        feed.gate.close()
        for subscriber in feed.subscribers { subscriber.end(end) }
        remember(feed.subscribers)
    }

    private func remember(_ over: [Subscriber]) {
        ended += over.filter { $0.lastToken != nil }
        var bytes: Int = 0
        let kept = ended.suffix(Self.endedMax).reversed().prefix { subscriber in
            bytes += subscriber.filter?.byteCount ?? 0
            return bytes <= Self.endedBytesMax
        }
        ended = kept.reversed()
    }

    /// Holds back the subscribers whose policies read a relation that has changed since `former`.
    private func holdWatchers(of feed: Feed, after former: Moment) {
        var changed: [[RelationID]: Bool] = [[]: false]
        for subscriber in feed.subscribers where subscriber.filter != nil {
            let relations: [RelationID] = subscriber.watched
            if changed[relations] == nil {
                let lineage = Lineage(of: relations, state)
                changed[relations] = !lineage.part(of: feed.moment).hasInput(of: lineage.part(of: former))
            }
            if changed[relations] == true { subscriber.hold(from: feed.moment.epoch) }
        }
    }

    /// Brings the subscribers to the newest epoch.
    private func advance(_ feed: Feed) async throws(CoordinationError) {
        let (heir, version): (RelationID, Int64) = successor(of: feed)
        guard heir == feed.view else { return try await move(feed, to: heir, version: version) }
        feed.version = version
        var next: Moment = try serving(of: feed.view, named: feed.name).moment
        guard next.epoch > feed.moment.epoch else { return }
        served.pin(next.epoch)
        defer { served.release(next.epoch) }
        var (rows, before): ([Delta], [Delta]) = ([], [])
        let lineage: Lineage = feed.tokens.lineage
        if lineage.part(of: next).hasInput(of: lineage.part(of: feed.moment)) {
            // Only other views have changed.
        } else if let kept: [Delta] = try await keptChanges(of: feed.view, after: feed.moment.epoch, upTo: next.epoch) {
            rows = feed.shown(kept)
        } else {
            guard successor(of: feed).view == feed.view else { return feed.bell.ring() }
            guard feed.isWanted else { throw CoordinationError(.stopped, "nobody subscribes any more") }
            before = feed.shown(try await past.rows(of: feed.view, at: feed.moment))
            // That may have taken longer than shards keep an epoch.
            guard successor(of: feed).view == feed.view else { return feed.bell.ring() }
            let newest: Serving = try serving(of: feed.view, named: feed.name)
            served.release(next.epoch)
            next = newest.moment
            served.pin(next.epoch)
            rows = feed.shown(try await newest.group.rows(.views, of: feed.view, asOf: next.epoch))
        }
        var changes: ViewChanges?
        if !rows.isEmpty || !before.isEmpty {
            changes = await ViewChanges.make(
                rows, without: before, width: feed.width, epoch: next.epoch, token: feed.tokens.token(of: next),
                in: memory)
            // Another node may have revoked a right before these rows were written.
            if context.cluster != nil, state.access.hasUsers { try await control.readOn() }
        }
        // From here on, nothing is awaited. So whoever joins has either the old moment and these changes, or neither.
        served.pin(next.epoch)
        served.release(feed.moment.epoch)
        let former: Moment = exchange(&feed.moment, with: next)
        holdWatchers(of: feed, after: former)
        if let changes, !changes.rows.isEmpty {
            tell(changes, feed)
            feed.recent.add(changes, after: former.epoch)
        }
        feed.gate.commit(next.reach, isOpen: true)
    }

    // MARK: Releases

    /// The version that serves in the place of the feed's, or else that one.
    private func successor(of feed: Feed) -> (view: RelationID, version: Int64) {
        guard let serving: Serving = served.serving else { return (feed.view, feed.version) }
        return state.successor(of: feed.view, after: feed.version, isPending: serving.awaits)
    }

    /// Gives the subscribers the difference between what they have and the newest rows of another version.
    private func move(_ feed: Feed, to heir: RelationID, version: Int64) async throws(CoordinationError) {
        guard feed.isWanted else { throw CoordinationError(.stopped, "nobody subscribes any more") }
        let before: [Delta]
        do throws(CoordinationError) {
            before = feed.shown(try await past.rows(of: feed.view, at: feed.moment))
        } catch  where error.code == .relationUnknown && state.catalog.isReplanned(feed.view, as: heir) {
            // `REPLAN` keeps no former version, but the new plan gives the same rows at every moment.
            before = feed.shown(try await past.rows(of: heir, at: feed.moment))
        }
        guard successor(of: feed).version == version else { return feed.bell.ring() }
        let serving: Serving = try serving(of: heir, named: feed.name)
        guard let view: Relation = served.catalog[heir] else { return }
        let map: ColumnMap = ColumnMap(from: view.columns, to: feed.columns)
        // Columns that were added do no harm, although these subscribers do not see them.
        guard feed.columns.allSatisfy({ own in view.columns.contains { $0.name == own.name && $0.type == own.type } })
        else { throw Self.reshaped(feed.name) }
        served.pin(serving.epoch)
        defer { served.release(serving.epoch) }
        let rows: [Delta] = try await serving.group.rows(.views, of: heir, asOf: serving.epoch)
        let tokens: ResumeTokens = ResumeTokens(for: view, state)
        let changes: ViewChanges = await ViewChanges.make(
            map.isSame ? rows : map.apply(rows), without: before, width: feed.width, epoch: serving.epoch,
            token: tokens.token(of: serving.moment), in: memory)
        // From here on, nothing is awaited.
        served.pin(serving.epoch)
        served.release(feed.moment.epoch)
        feed.relation = view
        feed.map = map.isSame ? nil : map
        feed.tokens = tokens
        feed.version = version
        feed.since = serving.epoch
        holdWatchers(of: feed, after: exchange(&feed.moment, with: serving.moment))
        // Even if no row differs, they need a token that outlives the former version.
        tell(changes, feed)
        feed.gate.commit(serving.moment.reach, isOpen: true)
        feed.bell.ring()
    }

    private static func reshaped(_ name: String) -> CoordinationError {
        CoordinationError(.notWritable, "a release has changed the columns of \"\(name)\"")
    }

    /// nil if the shards do not have the first epoch.
    ///
    /// - Throws: `superseded` if they cannot be reached.
    private func keptChanges(of view: RelationID, after epoch: Epoch, upTo end: Epoch) async throws(CoordinationError)
        -> [Delta]?
    {
        guard let serving: Serving = served.serving, epoch < end, serving.hasSeen(epoch, of: view) else { return nil }
        do throws(CoordinationError) {
            return try await serving.group.changes(ofView: view, after: epoch, upTo: end)
        } catch {
            guard error.code == .superseded else { throw error }
            // A node that is gone gives the same error. Then this fails too, and no replay would help.
            _ = try await serving.group.changes(ofView: view, after: end, upTo: end)
            return nil
        }
    }

    private func tell(_ changes: ViewChanges, _ feed: Feed) {
        feed.told = feed.moment
        for subscriber in feed.subscribers { subscriber.add(changes) }
    }

    /// Records that do not change the view move the token on as well, so that it never needs old records.
    private func beat(_ feed: Feed) {
        remember(feed.subscribers.filter(\.isOver))
        feed.subscribers.removeAll(where: \.isOver)
        feed.recent.forgetOld()
        let lineage: Lineage = feed.tokens.lineage
        let isOld: Bool =
            feed.told.epoch.distance(to: feed.moment.epoch) > Self.tokenEpochsMax && feed.tokens.needsRecord(feed.told)
        guard !isOld, lineage.part(of: feed.told).hasInput(of: lineage.part(of: feed.moment)) else {
            let token: String = feed.tokens.token(of: feed.moment)
            return tell(ViewChanges([], epoch: feed.moment.epoch, token: token, in: memory), feed)
        }
        for subscriber in feed.subscribers { subscriber.wake() }
    }
}

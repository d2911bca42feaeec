internal import Actors
internal import Cluster
package import Dataflow
package import Log
internal import Synchronization

/// Makes small, frequent queries fast. Such a query is compiled into a ``QueryProgram``, and a ticket lets the session
/// run that program on its own thread, without waiting for the node's single actor each time.
///
/// A ticket caches what the actor has found out about one committed epoch (numbered step of the pipeline): which
/// relations can be read without a wait or a warning, and which workers' stores (shards) have their rows. Get one from
/// ``NodeRuntime/ticket(for:at:after:)``.
///
/// A node may answer only while it has its lease, which means that it has recently read the cluster's control log. A
/// ticket is valid only for a moment, throughout which the lease is known to last. So check ``isValid`` after reading.
package final class LookUpTicket: Sendable {
    /// Where the rows of a relation are.
    struct RelationLocation: Sendable {
        /// The relation's key, and the parts of it that decide where a row lies. nil if a row may lie anywhere.
        let route: (key: [Int], parts: [Int])?
        /// The relation's shards on this node, by worker. `errors` has the shards of its dead letters.
        let shards: [Int: ViewShard]
        let errors: [Int: ViewShard]
    }

    private static let lastSerial: Atomic<Int> = Atomic(0)

    /// A number that is unique among the tickets of this process.
    package let serial: Int = LookUpTicket.lastSerial.add(1, ordering: .relaxed).newValue
    package let catalog: CatalogState
    package var epoch: Epoch { serving.epoch }
    package var frontier: Frontier { serving.frontier }
    /// The frontier that stands for the ticket's epoch.
    package let point: Frontier
    let serving: Serving
    /// The locations of the relations that were asked for. A nil value means that the relation needs an ordinary query,
    /// which can wait or explain an error.
    fileprivate let places: Mutex<[RelationID: RelationLocation?]> = Mutex([:])
    /// When the ticket expires, in nanoseconds of the monotonic clock. The node holds its lease at least until then.
    private let end: Int64

    fileprivate init(_ catalog: CatalogState, _ serving: Serving, end: Int64) {
        self.catalog = catalog
        self.serving = serving
        self.end = end
        point = Frontier(epoch: serving.epoch)
    }

    package func covers(_ frontier: Frontier) -> Bool { frontier == point || serving.covers(frontier) }

    var isValid: Bool { MonotonicClock.nanoseconds < end }

    /// Whether the ticket has the locations of all relations of the program, and none of them is held at an earlier
    /// epoch because of bad rows.
    package func serves(_ program: QueryProgram) -> Bool {
        places.withLock { places in program.relations.allSatisfy { (places[$0] ?? nil) != nil } }
            && (serving.holds.isEmpty || serving.holds.oldest(over: program.relations + program.inlinedViews) == nil)
    }

    func place(of relation: RelationID) -> RelationLocation? { places.withLock { $0[relation] ?? nil } }

    fileprivate func unknown(among relations: [RelationID]) -> [RelationID] {
        places.withLock { places in relations.filter { places[$0] == nil } }
    }
}

/// Caches the current ``LookUpTicket``s, so that any thread can get them. The cache is emptied at each commit and each
/// control record, and expires after `lifetime` in any case.
final class LookUpTickets: Sendable {
    fileprivate struct State {
        var newest: LookUpTicket?
        /// The ticket for the pinned earlier epoch that was last asked for.
        var pinned: LookUpTicket?
        var catalog: CatalogState?
        var end: Int64 = 0
    }

    /// How long a ticket is valid, in microseconds. This is far shorter than the node's lease.
    fileprivate static let lifetime: Int64 = 100_000
    fileprivate let state: Mutex<State> = Mutex(State())

    func revoke() { _ = state.withLock { exchange(&$0, with: State()) } }

    fileprivate var current: State? { state.withLock { MonotonicClock.nanoseconds < $0.end ? $0 : nil } }

    fileprivate func known(at pin: PinnedEpoch?) -> LookUpTicket? {
        let ticket: LookUpTicket? = state.withLock { state in
            guard let epoch: Epoch = pin?.logPosition.epoch, epoch != state.newest?.epoch else { return state.newest }
            return state.pinned?.epoch == epoch ? state.pinned : nil
        }
        return ticket?.isValid == true ? ticket : nil
    }
}

extension NodeRuntime {
    /// Returns ``servedState``, usually from a cache and without switching to the node's actor.
    package nonisolated func currentCatalog() async -> CatalogState {
        if let catalog: CatalogState = served.tickets.current?.catalog { return catalog }
        return await served.renewTickets().catalog
    }

    /// The ticket for the newest epoch. nil unless one was given out a moment ago.
    package nonisolated var knownTicket: LookUpTicket? { served.tickets.known(at: nil) }

    /// Returns a ticket for the program, at the pinned epoch or else at the newest epoch, which must cover `after`.
    /// Returns nil if the read would have to wait or to warn. The caller then runs an ordinary query.
    package nonisolated func ticket(
        for program: QueryProgram, at pin: PinnedEpoch? = nil, after: Frontier = Frontier()
    ) async -> LookUpTicket? {
        guard pin?.holds.isEmpty != false, pin?.incomplete.isEmpty != false else { return nil }
        var ticket: LookUpTicket? = served.tickets.known(at: pin)
        if ticket?.unknown(among: program.relations).isEmpty != true || ticket?.covers(after) != true {
            ticket = await reads.ticket(for: program.relations, at: pin, after: after)
        }
        return ticket?.serves(program) == true ? ticket : nil
    }
}

extension Served {
    /// Returns the catalog and the expiry time for tickets, and starts a new validity period if none is running.
    fileprivate func renewTickets() -> (catalog: CatalogState, end: Int64) {
        if let state: LookUpTickets.State = tickets.current, let known: CatalogState = state.catalog {
            return (known, state.end)
        }
        let known: CatalogState = catalog
        let end: Int64 = MonotonicClock.nanoseconds + LookUpTickets.lifetime * 1000
        tickets.state.withLock { $0 = LookUpTickets.State(catalog: known, end: end) }
        return (known, end)
    }
}

extension Reads {
    var mayAnswer: Bool { membership.holdsLease && !served.isOutlived }

    fileprivate func ticket(for relations: [RelationID], at pin: PinnedEpoch?, after: Frontier) async -> LookUpTicket? {
        let (catalog, end): (CatalogState, Int64) = served.renewTickets()
        guard served.phase != .stopped, !served.isOutlived,
            membership.holdsLease(at: context.now + LookUpTickets.lifetime),
            let newest: Serving = served.serving, newest.covers(served.relevant(after))
        else { return nil }
        var serving: Serving = newest
        if let logPosition: LogPosition = pin?.logPosition {
            serving.epoch = logPosition.epoch
            serving.frontier = logPosition.frontier
        }
        let isNewest: Bool = serving.epoch == newest.epoch
        let ticket: LookUpTicket = served.tickets.known(at: pin) ?? LookUpTicket(catalog, serving, end: end)
        served.tickets.state.withLock { if isNewest { $0.newest = ticket } else { $0.pinned = ticket } }
        let unknown: [RelationID] = ticket.unknown(among: relations)
        guard !unknown.isEmpty else { return ticket }
        let readable: [Relation] = unknown.compactMap { catalog[$0] }.filter {
            isReadable($0.id, at: serving.epoch, newest, catalog)
        }
        // Rows may have moved to other workers since an earlier epoch, so only the newest epoch is routed by key.
        let routes: [[Int]?] = readable.map { isNewest ? route(of: $0) : nil }
        let own: LocalMember? = serving.group.members.lazy.compactMap { $0 as? LocalMember }.first
        let sets: [(worker: Int, shards: ShardSet)] = await own?.shardsByWorker ?? []
        ticket.places.withLock { places in
            for id in unknown { places[id] = .some(nil) }
            for (relation, route) in zip(readable, routes) {
                places[relation.id] = LookUpTicket.RelationLocation(
                    route: route.map { (relation.key, $0) },
                    shards: sets.reduce(into: [:]) { $0[$1.worker] = $1.shards.shard(.views, of: relation.id) },
                    errors: sets.reduce(into: [:]) { $0[$1.worker] = $1.shards.shard(.errors, of: relation.id) })
            }
        }
        return ticket
    }

    /// Whether an ordinary query would give the shards' rows of that epoch without a wait, a warning or an error.
    private func isReadable(_ id: RelationID, at epoch: Epoch, _ newest: Serving, _ catalog: CatalogState) -> Bool {
        guard newest.hasSeen(epoch, of: id), !catalog.awaitsCommit(id), connectors.isCurrent(id, at: epoch) else {
            return false
        }
        do throws(CoordinationError) {
            try checkIsRead(id, newest.frontier)
            try generation.progress.checkNotLost(id, control.state)
        } catch { return false }
        // Shards may still have erased rows in epochs from before the snapshots were replaced.
        return epoch >= control.state.snapshots.first?.epoch ?? newest.epoch || epoch == newest.epoch
            || control.state.tables(under: id).allSatisfy { $0.erased.isEmpty }
    }

    private func route(of relation: Relation) -> [Int]? {
        guard let output: OperatorID = relation.node, !relation.key.isEmpty else { return nil }
        if !places.knows(output) { places = ViewPartitioning(control.state.nodes) }
        return places.knows(output) ? places.route(of: output, key: relation.key) : nil
    }
}

extension LocalMember {
    var shardsByWorker: [(worker: Int, shards: ShardSet)] { zip(pool.local, shards).map { ($0, $1) } }
}

internal import Actors
internal import Cluster
package import Dataflow
package import Log
internal import Synchronization

/// What the node's actor has found out for the look-ups of one relation. With it, a session finds a row on its own thread.
package final class LookUpTicket: Sendable {
    package let catalog: CatalogState
    package var epoch: Epoch { serving.epoch }
    /// What waits for its epoch.
    package let point: Frontier
    fileprivate let serving: Serving
    private let relation: RelationID
    private let key: [Int]
    private let types: [DataType]
    /// The parts of the key that decide where a row lies.
    private let route: [Int]
    /// By worker. Those of other nodes are missing.
    private let shards: [Int: ViewShard]
    /// The node holds its lease until then, in the nanoseconds of the monotonic clock.
    private let end: Int64

    fileprivate init(
        _ relation: Relation, _ catalog: CatalogState, _ serving: Serving, route: [Int], shards: [Int: ViewShard],
        end: Int64
    ) {
        (self.relation, key, types) = (relation.id, relation.key, relation.key.map { relation.columns[$0].type })
        point = Frontier(epoch: serving.epoch)
        (self.catalog, self.serving, self.route, self.shards, self.end) = (catalog, serving, route, shards, end)
    }

    package func covers(_ frontier: Frontier) -> Bool { frontier == point || serving.covers(frontier) }

    fileprivate var isValid: Bool { MonotonicClock.nanoseconds < end }

    /// The rows with this key, if they are on this node and their worker has nothing to do.
    package func rowsAtOnce(_ values: [Datum]) -> [Delta]? {
        let (columns, worker): ([Column], Int) = place(of: values)
        guard let found: [Delta] = shards[worker]?.findAtOnce(asOf: epoch, key: columns), isValid else { return nil }
        return LookUp.rows(found, where: key, are: columns)
    }

    private func place(of values: [Datum]) -> (key: [Column], worker: Int) {
        let columns: [Column] = zip(values, types).map { Column.repeating($0, type: $1, count: 1) }
        return (columns, serving.owners.worker(ofHash: ViewPlaces.hash(route.map { columns[$0] })))
    }

    /// The rows with this key. nil if they cannot be read.
    fileprivate func rows(_ values: [Datum]) async -> [Delta]? {
        let (columns, worker): ([Column], Int) = place(of: values)
        let placement: Placement = serving.group.placement
        let found: [Delta]?
        if let shard: ViewShard = shards[worker] {
            found = await shard.find(asOf: epoch, key: columns)
        } else {
            do throws(CoordinationError) {
                found = try await serving.group.members[placement.member(ofWorker: worker)].rows(
                    of: relation, asOf: epoch, key: RowsRequest.Key(worker: worker, types: types, values: values))
            } catch { return nil }
        }
        return found.map { LookUp.rows($0, where: key, are: columns) }
    }
}

/// The tickets that hold now. They go whenever something is committed or decided, and after a moment in any case.
final class LookUpTickets: Sendable {
    fileprivate struct State {
        /// nil inside says that the relation's rows must be found by a query.
        var tickets: [RelationID: LookUpTicket?] = [:]
        var catalog: CatalogState?
        var end: Int64 = 0
    }

    /// In microseconds. It is far shorter than a lease.
    fileprivate static let life: Int64 = 20_000
    fileprivate let state: Mutex<State> = Mutex(State())

    func revoke() { _ = state.withLock { exchange(&$0, with: State()) } }

    fileprivate var current: State? { state.withLock { MonotonicClock.nanoseconds < $0.end ? $0 : nil } }
}

extension Coordinator {
    /// The same as ``servedState``, but usually without a change of threads.
    package nonisolated func currentCatalog() async -> CatalogState {
        if let catalog: CatalogState = served.tickets.current?.catalog { return catalog }
        return await served.renewTickets().catalog
    }

    /// nil unless one was given out a moment ago.
    package nonisolated func knownTicket(for relation: RelationID) -> LookUpTicket? {
        served.tickets.state.withLock { $0.tickets[relation] ?? nil }.flatMap { $0.isValid ? $0 : nil }
    }

    /// nil if there is anything to wait for or to explain. Then ask by a query.
    package nonisolated func ticket(for relation: RelationID) async -> LookUpTicket? {
        if let known: LookUpTicket? = served.tickets.current?.tickets[relation] { return known }
        return await reads.ticket(for: relation)
    }

    /// The rows with a key, at the ticket's epoch. nil if they must be found by a query.
    package nonisolated func rows(_ key: [Datum], by ticket: LookUpTicket) async -> [Delta]? {
        guard let rows: [Delta] = await ticket.rows(key) else { return nil }
        // As for queries, the lease is checked after the read.
        if ticket.isValid { return rows }
        return await reads.mayAnswer ? rows : nil
    }
}

extension Served {
    /// Begins another round of tickets, unless one is running.
    fileprivate func renewTickets() -> (catalog: CatalogState, end: Int64) {
        if let state: LookUpTickets.State = tickets.current, let known: CatalogState = state.catalog {
            return (known, state.end)
        }
        let known: CatalogState = catalog
        let end: Int64 = MonotonicClock.nanoseconds + LookUpTickets.life * 1000
        tickets.state.withLock { $0 = LookUpTickets.State(catalog: known, end: end) }
        return (known, end)
    }
}

extension Reads {
    fileprivate var mayAnswer: Bool { seat.holdsLease && !served.isOutlived }

    fileprivate func ticket(for id: RelationID) async -> LookUpTicket? {
        let (catalog, end): (CatalogState, Int64) = served.renewTickets()
        var ticket: LookUpTicket?
        if let relation: Relation = catalog[id], let output: OperatorID = relation.node, served.phase != .stopped,
            !served.isOutlived, seat.holdsLease(at: context.now + LookUpTickets.life),
            let serving: Serving = served.serving,
            serving.isActive(id), serving.stale[id] == nil, serving.holds.oldest(over: [id]) == nil,
            !catalog.awaitsCommit(id),
            connectors.staleTables(under: id).isEmpty
        {
            if !places.knows(output) { places = ViewPlaces(control.state.nodes) }
            if places.knows(output), let route: [Int] = places.route(of: output, key: relation.key) {
                let own: LocalMember? = serving.group.members.lazy.compactMap { $0 as? LocalMember }.first
                ticket = LookUpTicket(
                    relation, catalog, serving, route: route, shards: await own?.viewShards(of: id) ?? [:], end: end)
            }
        }
        let made: LookUpTicket? = ticket
        served.tickets.state.withLock { if $0.end == end { $0.tickets[id] = .some(made) } }
        return made
    }
}

extension LocalMember {
    fileprivate func viewShards(of id: RelationID) -> [Int: ViewShard] {
        zip(pool.local, shards).reduce(into: [:]) { $0[$1.0] = $1.1.shard(.views, of: id) }
    }
}

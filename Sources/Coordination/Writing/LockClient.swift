internal import Actors
internal import Cluster
package import Dataflow
package import Log
internal import Logging
package import Reading
internal import Synchronization

// Transactions that write to the same table take turns, by locking the table's topic in the log. The locks of a cluster
// are kept by one node, the driver. A transaction on any node holds a `TableLock`, and `LockClient` sends its requests
// to the driver.
//
// `LockClient` also carries a transaction's other requests to other nodes: for the numbers of serial columns, for a
// table's event times, to wait until all nodes show a commit, and to hold back "pushes". Pushes are records that
// clients send over HTTP. They take no locks, and wait at a topic's gate (`PushGates`) instead.

/// The write locks of one transaction. While a transaction has a topic's lock, no other transaction changes the topic.
///
/// Get a value from ``NodeRuntime/makeLock()``, and call ``take(_:waits:until:)`` for each topic. A commit or
/// ``release()`` ends all the locks, and so does dropping the last reference. The locks are lost if another node
/// becomes the driver. The commit then fails, so it never succeeds without them.
package final class TableLock: Sendable {
    package enum Outcome: Sendable {
        /// The lock was granted. The frontier covers all that earlier transactions have written to the topic.
        case taken(Frontier)
        case busy, deadlock
    }

    fileprivate struct State {
        var tickets: WriteRequest.Tickets = [:]
        var frontiers: [String: Frontier] = [:]
        /// The node whose lock server was last asked, or nil for this node.
        var lockServer: NodeID?
        var isOpen: Bool = false
    }

    fileprivate let number: UInt64 = .random(in: .min ... .max)
    fileprivate let state: Mutex<State> = Mutex(State())
    private let lockClient: LockClient
    /// Called about twice a second while another transaction waits for one of these locks.
    fileprivate let whenWanted: @Sendable () -> Void

    fileprivate init(_ lockClient: LockClient, whenWanted: @escaping @Sendable () -> Void) {
        self.lockClient = lockClient
        self.whenWanted = whenWanted
    }

    deinit {
        let lockClient: LockClient = lockClient
        let number: UInt64 = number
        let state: State = state.withLock { $0 }
        if state.isOpen { Task { await lockClient.release(number, at: state.lockServer) } }
    }

    /// Returns the frontier with which the topic's lock was granted, or nil if the transaction does not have that lock.
    package func frontier(of topic: String) -> Frontier? { state.withLock { $0.frontiers[topic] } }

    var isEmpty: Bool { state.withLock { $0.tickets.isEmpty } }

    /// Takes the topic's lock. With `waits`, this waits for the lock until the deadline.
    ///
    /// - Throws: `conflict` if the transaction has lost its other locks, or `refused` if the driver's build knows no
    ///   locks.
    package func take(
        _ topic: String, waits: Bool, until deadline: ContinuousClock.Instant
    ) async throws(CoordinationError) -> Outcome {
        try await lockClient.take(topic, for: self, since: waits ? WallClock.microseconds : nil, until: deadline)
    }

    /// Holds back the pushes of all nodes to these topics. Returns a frontier that covers the earlier pushes, and
    /// whether every node has answered. The topics of earlier calls stay held. An empty list lets all pushes go on.
    package func holdPushes(to topics: [String]) async -> (end: Frontier, isComplete: Bool) {
        await lockClient.holdPushes(to: topics, for: number)
    }

    package func releasePushes() {
        Task { [lockClient, number] in _ = await lockClient.holdPushes(to: [], for: number) }
    }

    /// Appends through the lock server, which then ends all these locks.
    func commit(_ appends: [PartitionAppend]) async throws(CoordinationError) -> AppendResult {
        let result: AppendResult = try await lockClient.commit(appends, number, state.withLock { $0 })
        await lockClient.forget(number)
        state.withLock { $0 = State() }
        return result
    }

    /// Releases all locks, and returns when other transactions can take them.
    package func release() async {
        let ended: State = state.withLock { exchange(&$0, with: State()) }
        if ended.isOpen { await lockClient.release(number, at: ended.lockServer) }
    }
}

/// Connects this node's transactions with the rest of the cluster.
///
/// Locks, commits under locks, and the numbers of serial columns all belong to the driver (the node that drives the
/// epochs). This type sends such requests to the driver's ``LockServer`` and ``Numbering``, and retries while the
/// driver changes. It also asks all nodes to hold back pushes, or to catch up with a commit. Sessions use it through
/// ``TableLock``.
///
/// Every request, from this node or another, is handled by ``answer(_:from:)``, so a single node runs the same code as
/// a cluster.
@NodeActor final class LockClient {
    /// A weak reference, because a lock must end when its transaction drops it.
    private struct OpenLock {
        weak var lock: TableLock?
    }

    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let served: Served
    private let generation: CurrentGeneration
    private let lockServer: LockServer
    private let numbering: Numbering
    /// This node's transactions that have asked for a lock.
    private var open: [UInt64: OpenLock] = [:]
    nonisolated let gates: PushGates = PushGates()
    /// For each transaction that holds back pushes, the tasks that let them go on when it ends.
    private var holding: [UInt64: [Task<Void, Never>]] = [:]

    /// The time limit of a request. Opening a Kafka writer may take this long. A call to a removed node ends at once.
    private static let askLimit: Duration = .seconds(30)
    private static let retryTime: Duration = .milliseconds(50)
    /// How long one request waits for a frontier.
    private static let reachTime: Duration = .milliseconds(250)
    /// The approximate size of one message of a commit. It is limited because other calls share the connection.
    private static let messageBytes: Int = 2 << 20

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, served: Served,
        generation: CurrentGeneration
    ) {
        self.generation = generation
        self.context = context
        self.control = control
        self.membership = membership
        self.served = served
        lockServer = LockServer(context, control: control, membership: membership)
        numbering = Numbering(context, control: control, lockServer: lockServer)
        control.accepted.listen(self) { lockClient, accepted in
            if case .change = accepted.record { lockClient.gates.forgetEnds() }
        }
    }

    /// Whether a transaction has the lock of a topic whose name begins with `prefix`. Only the driver knows.
    func isTaken(prefix: String) -> Bool { lockServer.isTaken(prefix: prefix) }

    // MARK: Answers

    /// Handles a request of a transaction on the node `caller`, which is nil for this node.
    func answer(_ request: WriteRequest, from caller: NodeID?) async throws(CoordinationError) -> WriteAnswer {
        func holder(_ number: UInt64) -> LockTable.Holder { LockTable.Holder(node: caller, number: number) }
        func appends(_ parts: [WriteRequest.Part]) -> [PartitionAppend] {
            parts.map { PartitionAppend(partition: $0.partition, packed: $0.records) }
        }
        switch request {
        case .take(let number, let topic, let held, let since):
            let answer: WriteAnswer = try await lockServer.take(topic, for: holder(number), held: held, since: since)
            // A holder on this node is told that its lock is wanted. A holder on another node learns it when the lock
            // server asks whether the holder is still open.
            if case .no = answer, let other: LockTable.Holder = lockServer.holder(of: topic), other.node == nil {
                open[other.number]?.lock?.whenWanted()
            }
            return answer
        case .stage(let number, let held, let parts):
            try lockServer.stage(appends(parts), for: holder(number), held: held)
        case .commit(let number, let held, let parts, let count):
            return .appended(
                result: try await lockServer.commit(appends(parts), count: count, for: holder(number), held: held))
        case .release(let number): lockServer.release(holder(number))
        case .draw(let draw): return try await numbering.draw(draw).map { .drawn(first: $0) } ?? .no
        case .reports(let table):
            guard lockServer.isDriver, generation.progress.isCaughtUp else { throw served.catchingUp }
            return .reports(reports: partitions(of: table).compactMap { generation.sourceReports[table, $0] })
        case .isOpen(let number):
            guard let known: OpenLock = open[number] else { return .no }
            known.lock?.whenWanted()
        case .reach(let frontier, let version, let relations):
            guard let known: Frontier = Frontier(token: frontier) else { return .no }
            return try await reach(known, version, relations) ? .yes : .no
        case .holdPushes(let number, let topics):
            return .granted(ticket: 0, frontier: await closeGates(of: topics, for: holder(number)).token)
        }
        return .yes
    }

    private func closeGates(of topics: [String], for holder: LockTable.Holder) async -> Frontier {
        guard !topics.isEmpty else {
            for task in holding.removeValue(forKey: holder.number) ?? [] {
                task.cancel()
                await task.value
            }
            return Frontier()
        }
        let drained: [AsyncSignal] = topics.map { gates.close($0, for: holder.number) }
        let opener: Task<Void, Never> = Task {
            repeat { await AsyncSignal().wait(atMost: Self.reachTime) } while await needsGates(of: topics, holder)
            if !Task.isCancelled {
                await learnOfNewConstraints()
                holding[holder.number] = nil
            }
            for topic in topics { gates.open(topic, for: holder.number) }
        }
        holding[holder.number, default: []].append(opener)
        for signal in drained { await signal.wait() }
        return topics.reduce(Frontier()) { $0.merging(gates.end(of: $1)) }
    }

    /// Reads the control log, because a transaction that has ended without opening the gates may have added a
    /// constraint.
    private func learnOfNewConstraints() async {
        do throws(CoordinationError) { try await control.readOn() } catch {
            context.logger.debug("the control log was not read before pushes went on", metadata: ["error": "\(error)"])
        }
    }

    private func partitions(of table: RelationID) -> [TopicPartition] {
        control.state.catalog[table]?.schema.flatMap { control.state.topics[$0.topic] }?.partitions ?? []
    }

    /// Whether the gates must stay closed for a transaction, which may end without telling this node. If the
    /// transaction was committed, they stay closed until the driver has appended its rows.
    private func needsGates(of topics: [String], _ holder: LockTable.Holder) async -> Bool {
        guard !Task.isCancelled, served.phase != .stopped else { return false }
        if control.state.catalog.commits.contains(where: { $0.rows.keys.contains(where: topics.contains) }) {
            return true
        }
        return holder.node == nil ? open[holder.number] != nil : await !lockServer.isGone(holder)
    }

    private func reach(
        _ frontier: Frontier, _ version: Int64, _ relations: [RelationID]
    ) async throws(CoordinationError) -> Bool {
        if control.state.version < version { try await control.readOn() }
        // A node that does not serve either catches up before it answers a query, or never answers one again.
        guard served.isServing, served.phase != .stopped else { return true }
        guard await served.gate.wait(for: served.relevant(frontier), atMost: Self.reachTime) else { return false }
        return relations.allSatisfy { id in
            guard let relation: Relation = control.state.catalog[id] else { return true }
            // A new version of a view has its rows before queries know it by its name.
            return served.serving?.isActive(id) == true
                && (relation.inactive != nil || !served.catalog.standsBy(id))
        }
    }

    // MARK: Requests

    /// Returns the driver, or nil if it is this node.
    private func driver() throws(CoordinationError) -> NodeID? {
        if lockServer.isDriver { return nil }
        guard let driver: NodeID = membership.gate?.driver else { throw served.catchingUp }
        return driver
    }

    private func ask(
        _ node: NodeID?, _ request: WriteRequest, within limit: Duration? = nil,
        unanswered: CoordinationError.Code = .superseded
    ) async throws(CoordinationError) -> WriteAnswer {
        guard let node, let cluster: ClusterContext = context.cluster else {
            return try await answer(request, from: nil)
        }
        return try await cluster.actors.callPort(of: node, within: limit ?? Self.askLimit, unanswered: unanswered) {
            do {
                return try await $0.write(request)
            } catch let error as CallError where error.status == .unknownMethod {
                throw CoordinationError(
                    .refused, "\(node) runs a build that cannot do this statement: upgrade that node first")
            }
        }
    }

    /// Waits a little if the error says that the driver is changing. Throws any other error, and throws once `end` has
    /// passed.
    private func retry(after error: CoordinationError, until end: ContinuousClock.Instant)
        async throws(CoordinationError)
    {
        guard error.code == .superseded || error.code == .notReady else { throw error }
        guard .now < end else { throw CoordinationError(.notReady, "the cluster is recovering: \(error.message)") }
        try await context.pause(Self.retryTime)
    }

    fileprivate func take(
        _ topic: String, for lock: TableLock, since: Int64?, until deadline: ContinuousClock.Instant
    ) async throws(CoordinationError) -> TableLock.Outcome {
        try served.check()
        open[lock.number] = OpenLock(lock: lock)
        while true {
            var state: TableLock.State = lock.state.withLock { $0 }
            do throws(CoordinationError) {
                if state.tickets.isEmpty { state.lockServer = try driver() }
                state.isOpen = true
                lock.state.withLock { [state] in $0 = state }
                switch try await ask(
                    state.lockServer, .take(holder: lock.number, topic: topic, held: state.tickets, since: since))
                {
                case .granted(let ticket, let token):
                    guard let frontier = Frontier(token: token) else { throw LockServer.lost }
                    lock.state.withLock {
                        $0.tickets[topic] = ticket
                        $0.frontiers[topic] = frontier
                    }
                    return .taken(frontier)
                case .deadlock: return .deadlock
                default: if since == nil || .now >= deadline || Task.isCancelled { return .busy }
                }
            } catch {
                if !state.tickets.isEmpty, error.code == .superseded { throw LockServer.lost }
                try await retry(after: error, until: deadline)
            }
        }
    }

    fileprivate func commit(
        _ appends: [PartitionAppend], _ number: UInt64, _ lock: TableLock.State
    ) async throws(CoordinationError) -> AppendResult {
        guard let node: NodeID = lock.lockServer else {
            let holder: LockTable.Holder = .init(node: nil, number: number)
            return try await lockServer.commit(appends, count: appends.count, for: holder, held: lock.tickets)
        }
        var (parts, bytes): ([WriteRequest.Part], Int) = ([], 0)
        for append in appends {
            if bytes >= Self.messageBytes {
                do throws(CoordinationError) {
                    _ = try await ask(node, .stage(holder: number, held: lock.tickets, parts: parts))
                } catch { throw error.code == .superseded ? LockServer.lost : error }
                (parts, bytes) = ([], 0)
            }
            parts.append(await Self.part(append))
            bytes += parts[parts.count - 1].records.byteCount
        }
        guard control.state.cluster.isCurrent(node) else { throw LockServer.lost }
        let answer: WriteAnswer = try await ask(
            node, .commit(holder: number, held: lock.tickets, parts: parts, count: appends.count),
            within: context.configuration.changeLimit, unanswered: .indefinite)
        guard case .appended(let result) = answer, result.firstOffsets.count == appends.count else {
            throw CoordinationError(.indefinite, "\(node) has not said where the records are")
        }
        return result
    }

    @concurrent private nonisolated static func part(_ append: PartitionAppend) async -> WriteRequest.Part {
        WriteRequest.Part(partition: append.partition, records: append.packed ?? PackedRecords(append.records))
    }

    fileprivate func forget(_ number: UInt64) { open[number] = nil }

    fileprivate func release(_ number: UInt64, at node: NodeID?) async {
        forget(number)
        do throws(CoordinationError) {
            _ = try await ask(node, .release(holder: number), within: .seconds(1))
        } catch {
            // The lock is not leaked: the lock server checks on the transaction as soon as another one waits.
            return
        }
    }

    fileprivate func draw(_ draw: NumberDraw, until end: ContinuousClock.Instant) async throws(CoordinationError)
        -> Int64?
    {
        try served.check()
        while true {
            do throws(CoordinationError) {
                guard case .drawn(let first) = try await ask(try driver(), .draw(draw: draw)) else { return nil }
                return first
            } catch { try await retry(after: error, until: end) }
        }
    }

    fileprivate func origins(of table: RelationID) async throws(CoordinationError) -> [Origins] {
        let end: ContinuousClock.Instant = .now + Self.askLimit
        while true {
            do throws(CoordinationError) {
                let node: NodeID? = try driver()
                let wire = node.flatMap { control.state.cluster.registration($0.incarnation) }?.description.wire.highest
                guard wire ?? .max >= WireVersions.safeDefaults,
                    case .reports(let reports) = try await ask(node, .reports(table: table))
                else { return [] }
                return partitions(of: table).map { own in reports.first { $0.partition == own }?.times ?? Origins() }
            } catch { try await retry(after: error, until: end) }
        }
    }

    fileprivate func spread(_ frontier: Frontier, _ created: [RelationID], until end: ContinuousClock.Instant) async
        -> Bool
    {
        let request: WriteRequest = .reach(
            frontier: frontier.token, version: control.state.version,
            relations: created.filter { served.serving?.isActive($0) == true })
        return await onAllNodes { await self.hasReached($0, request, until: end) }.allSatisfy { $0 }
    }

    fileprivate func holdPushes(to topics: [String], for number: UInt64) async -> (end: Frontier, isComplete: Bool) {
        let answers: [WriteAnswer] = await onAllNodes { node in
            do throws(CoordinationError) {
                return try await self.ask(
                    node, .holdPushes(holder: number, topics: topics))
            } catch {
                // A node that does not answer is about to be removed. A ``RecordBasis`` protects the rows that it
                // pushes.
                return .no
            }
        }
        var end: Frontier = Frontier()
        for case .granted(_, let token) in answers { end = end.merging(Frontier(token: token) ?? end) }
        return (end, !answers.contains(.no))
    }

    /// Runs `call` for all nodes in parallel. Its argument is nil for this node.
    private func onAllNodes<Answer: Sendable>(_ call: @escaping @Sendable @NodeActor (NodeID?) async -> Answer) async
        -> [Answer]
    {
        let others: [NodeID] = control.state.cluster.registrations.map(\.node).filter { $0 != membership.own }
        guard context.cluster != nil, !others.isEmpty else { return [await call(nil)] }
        return await withTaskGroup(of: Answer.self) { group in
            for node: NodeID? in [nil] + others { group.addTask { await call(node) } }
            var answers: [Answer] = []
            for await answer in group { answers.append(answer) }
            return answers
        }
    }

    private func hasReached(_ node: NodeID?, _ request: WriteRequest, until end: ContinuousClock.Instant) async -> Bool
    {
        // A node that was removed has lost its lease, and answers no queries.
        while node.map({ control.state.cluster.isCurrent($0) }) ?? true {
            var pause: Duration = .milliseconds(2)
            do throws(CoordinationError) {
                if case .yes = try await ask(node, request, within: .seconds(2)) { return true }
            } catch {
                if error.code == .refused { return true }
                pause = Self.retryTime
            }
            guard .now < end else { return false }
            do throws(CoordinationError) { try await context.pause(pause) } catch { return false }
        }
        return true
    }
}

extension NodeRuntime {
    /// Creates the locks of a new transaction, with no topic locked yet.
    package nonisolated func makeLock() -> TableLock { makeLock {} }

    /// Creates the locks of a new transaction, with no topic locked yet.
    ///
    /// - Parameter whenWanted: called repeatedly while another transaction waits for one of the locked topics.
    package nonisolated func makeLock(whenWanted: @escaping @Sendable () -> Void) -> TableLock {
        TableLock(lockClient, whenWanted: whenWanted)
    }

    /// Returns when no transaction holds back the pushes to the topic. The caller must then call ``leaveGate(of:at:)``.
    package nonisolated func enterGate(of topic: String) async { await lockClient.gates.enter(topic) }

    /// Ends a push that has entered the topic's gate. `end` covers the appended records, and is nil if there are none.
    package nonisolated func leaveGate(of topic: String, at end: Frontier?) { lockClient.gates.leave(topic, at: end) }

    /// For each partition of a table, what the records that the workers have read say about its event times. The list
    /// is empty if the driver runs the previous software version, which cannot be asked.
    package func origins(of table: RelationID) async throws(CoordinationError) -> [Origins] {
        try await lockClient.origins(of: table)
    }

    /// Draws numbers for a serial column, and returns the first. Returns nil if the column has never had a number and
    /// the request names no start.
    package func draw(_ draw: NumberDraw, until end: ContinuousClock.Instant) async throws(CoordinationError) -> Int64?
    {
        try await lockClient.draw(draw, until: end)
    }

    /// Waits until queries on all nodes see the frontier, the catalog that this node knows, and the rows of the
    /// `created` relations. Returns false if that takes too long.
    package func spread(_ frontier: Frontier, created: [RelationID], until end: ContinuousClock.Instant) async -> Bool {
        await lockClient.spread(frontier, created, until: end)
    }
}

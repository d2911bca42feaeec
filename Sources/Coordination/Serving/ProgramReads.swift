internal import Actors
internal import Cluster
package import Dataflow
internal import Log

// The fast path for small queries. Such a query is compiled into a `QueryProgram`, which reads few rows straight from
// the shards (the workers' stores of rows). The program runs on the session's thread, with a `LookUpTicket` that names
// an epoch and says where the shards are. If a shard declines, or a node is too slow, the query falls back to the
// general query engine.

/// The result of running a ``QueryProgram``, and what the run cost.
package struct ProgramOutcome: Sendable {
    /// The result, or nil if the query must run in the general query engine.
    package var result: QueryResult?
    /// Set if the run has only stopped because it would have had to wait.
    package var wouldWait: Bool = false
    /// How many rows the shards have looked at.
    package var examined: Int = 0
    /// How many of the program's reads had to ask other nodes.
    package var roundTrips: Int = 0

    package init(result: QueryResult? = nil) { self.result = result }
}

/// Ends a run that keeps its thread for too long, because other connections share that thread.
private final class WorkLimit {
    let began: Int64 = MonotonicClock.nanoseconds
    /// The thread's CPU time at the first check. CPU time is used because waiting for the CPU does not make a query
    /// slow. That clock is expensive to read, so a short run never reads it.
    private var first: Int64?

    /// For this many nanoseconds a run is not checked. After that it may use `most` nanoseconds of CPU time.
    private static let unwatched: Int64 = 1_000_000
    private static let most: Int64 = 30_000_000

    func isOver() -> Bool {
        guard MonotonicClock.nanoseconds - began > Self.unwatched else { return false }
        let now: Int64 = ThreadClock.nanoseconds
        first = first ?? now
        return now - (first ?? now) > Self.most
    }
}

extension LookUpTicket {
    /// Runs the program on the caller's thread without waiting. That succeeds only if all rows are on this node and
    /// their workers are idle.
    package func runAtOnce(_ run: ProgramRun) -> ProgramOutcome {
        var outcome = ProgramOutcome()
        switch advance(run) {
        case .answered(let result):
            if isValid { outcome.result = result } else { outcome.wouldWait = true }
        case .needs: outcome.wouldWait = true
        case .declined: break
        }
        outcome.examined = run.examined
        return outcome
    }

    fileprivate func advance(_ run: ProgramRun) -> ProgramRun.RunProgress {
        let limit = WorkLimit()
        defer { run.nanoseconds += MonotonicClock.nanoseconds - limit.began }
        return run.advance(reading: readAtOnce, until: limit.isOver)
    }

    /// The workers that can have rows of the read, in ascending order.
    private func workers(for read: ShardRead, at place: RelationLocation) -> [Int] {
        guard case .keys(let keys) = read.access.path, let (key, parts) = place.route, key == read.key else {
            return Array(0..<serving.group.placement.workerCount)
        }
        let workers: [Int] = ViewPartitioning.hashes(parts.map { keys[$0] }, count: keys[0].count).map {
            serving.owners.worker(ofHash: $0)
        }
        return workers.count == 1 ? workers : Set(workers).sorted()
    }

    private func readAtOnce(_ read: ShardRead) -> ShardRead.ReadOutcome? {
        guard let place: RelationLocation = place(of: read.relation) else { return .declined }
        let workers: [Int] = workers(for: read, at: place)
        guard workers.allSatisfy({ place.shards[$0] != nil }) else { return nil }
        var all = ShardRead.FoundRows()
        for worker in workers {
            // The shard with a view's failed rows exists only on the workers that run the view's operators.
            guard let shard: ViewShard = (read.isOfErrors ? place.errors : place.shards)[worker] else { continue }
            let outcome: ShardRead.ReadOutcome? = shard.readAtOnce(read, asOf: epoch)
            guard case .found(let finding) = outcome else { return outcome }
            all += finding
        }
        return .found(all)
    }

    /// Reads from all nodes that can have matching rows, in parallel. Returns nil if a node declines or does not answer
    /// in time.
    fileprivate func fetch(_ read: ShardRead, within limit: Duration, _ roundTrips: inout Int) async
        -> ShardRead.FoundRows?
    {
        guard let place: RelationLocation = place(of: read.relation) else { return nil }
        let group: WorkerGroup = serving.group
        var own: [ViewShard] = []
        var others: [(member: RemoteMember, workers: [Int])] = []
        for (index, workers) in Dictionary(grouping: workers(for: read, at: place), by: group.placement.member) {
            if let member = group.members[index] as? RemoteMember {
                others.append((member, workers))
                continue
            }
            guard workers.allSatisfy({ place.shards[$0] != nil }) else { return nil }
            own += workers.compactMap { (read.isOfErrors ? place.errors : place.shards)[$0] }
        }
        guard !others.isEmpty else { return await own.read(read, asOf: epoch) }
        roundTrips += 1
        if own.isEmpty, others.count == 1 {
            return await others[0].member.read(read, asOf: epoch, on: others[0].workers, within: limit)
        }
        return await withTaskGroup(of: ShardRead.FoundRows?.self) { [epoch] tasks in
            for (member, workers) in others {
                tasks.addTask { await member.read(read, asOf: epoch, on: workers, within: limit) }
            }
            defer { tasks.cancelAll() }
            guard var all: ShardRead.FoundRows = await own.read(read, asOf: epoch) else { return nil }
            for await finding in tasks {
                guard let finding else { return nil }
                all += finding
            }
            return all
        }
    }
}

extension NodeRuntime {
    /// How long a read waits for another node. After that, the query runs in the general query engine, which can wait
    /// for a recovery.
    private nonisolated static let stepLimit: Duration = .seconds(2)

    /// Runs a program at the ticket's epoch. Local rows are read on the caller's thread, and others are fetched.
    package nonisolated func run(_ run: ProgramRun, by ticket: LookUpTicket, before deadline: ContinuousClock.Instant)
        async -> ProgramOutcome
    {
        var outcome = ProgramOutcome()
        var progress: ProgramRun.RunProgress = ticket.advance(run)
        while case .needs(let read) = progress, !Task.isCancelled, case let left = deadline - .now, left > .zero,
            let found = await ticket.fetch(read, within: min(left, Self.stepLimit), &outcome.roundTrips)
        {
            run.supply(found)
            progress = ticket.advance(run)
        }
        outcome.examined = run.examined
        guard case .answered(let result) = progress else { return outcome }
        // A node may answer only while it has its lease, which proves that it has read the control log recently. As for
        // other queries, the lease is checked after the read.
        let holdsLease: Bool = ticket.isValid ? true : await reads.mayAnswer
        if holdsLease { outcome.result = result }
        return outcome
    }
}

extension [ViewShard] {
    fileprivate func read(_ read: ShardRead, asOf epoch: Epoch) async -> ShardRead.FoundRows? {
        var all = ShardRead.FoundRows()
        for shard in self {
            guard let finding: ShardRead.FoundRows = await shard.read(read, asOf: epoch) else { return nil }
            all += finding
        }
        return all
    }
}

/// Asks another node to perform a ``ShardRead`` on some of its workers. The answer is empty if a worker declines.
struct ProgramRequest: Sendable {
    let generation: Generation
    let epoch: Epoch
    let workers: [Int]
    let read: ShardRead

    /// The first byte of this request. No CBOR begins with this byte, so the request differs from the other requests
    /// for rows, and a node of an earlier release refuses it.
    private static let mark: UInt8 = 0xFF

    var bytes: [UInt8] {
        var bytes: [UInt8] = [Self.mark]
        read.encode(header: [generation.rawValue, epoch.rawValue] + workers.map { Int64($0) }, to: &bytes)
        return bytes
    }

    /// Decodes a request, or returns nil if the bytes are another message.
    static func decode(_ bytes: [UInt8]) -> ProgramRequest? {
        guard bytes.first == mark, let (header, read) = ShardRead.decode(Array(bytes[1...])), header.count > 2 else {
            return nil
        }
        return ProgramRequest(
            generation: Generation(header[0]), epoch: Epoch(header[1]), workers: header[2...].map { Int($0) },
            read: read)
    }

    func answer(by reader: ShardReader) async -> [UInt8] {
        let sets: [ShardSet] = zip(reader.workers, reader.shards).filter { workers.contains($0.0) }.map(\.1)
        guard sets.count(where: { $0.shard(.views, of: read.relation) != nil }) == workers.count else { return [] }
        let shards: [ViewShard] = sets.compactMap { $0.shard(read.isOfErrors ? .errors : .views, of: read.relation) }
        return await shards.read(read, asOf: epoch)?.bytes ?? []
    }
}

extension RemoteMember {
    fileprivate func read(_ read: ShardRead, asOf epoch: Epoch, on workers: [Int], within limit: Duration) async
        -> ShardRead.FoundRows?
    {
        let request = ProgramRequest(generation: generation, epoch: epoch, workers: workers, read: read)
        do throws(CoordinationError) {
            return ShardRead.FoundRows(try await fetch(request.bytes, within: limit))
        } catch { return nil }
    }
}

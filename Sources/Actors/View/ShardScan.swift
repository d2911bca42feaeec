package import Dataflow
internal import Glibc
package import Log

extension ViewShard {
    /// How many slots are read before the worker checks for other work: about a millisecond.
    private static let slotsPerPart: Int32 = 1 << 14
    /// Nanoseconds after which a part that takes longer gives the dataflow a turn.
    private static let turnLength: Int64 = 4_000_000
    /// A query whose part takes more turns leaves the worker's thread. Turns are counted instead of time, so that a
    /// wait for the processor does not make a query slow.
    private static let turnsMax = 4

    /// The result of a query's fragment on the shard's rows at a finished epoch. nil if that epoch was forgotten. What
    /// has been found so far is held in `room`.
    ///
    /// The worker does other work between two parts of the rows. If a part takes long, the query begins again on a
    /// thread of its own, because all other reads would wait for it.
    package func rows(
        asOf epoch: Epoch, _ fragment: QueryFragment, in room: MemoryBudget.Share
    ) async throws(QueryError) -> [Delta]? {
        pin(epoch)
        defer { unpin(epoch) }
        var (began, turns) = (Int64(0), 0)
        do throws(QueryError) {
            return try await scan(asOf: epoch, fragment, in: room) {
                (began, turns) = (MonotonicClock.nanoseconds, 0)
            } isOver: { [executor] in
                let spent = MonotonicClock.nanoseconds - began
                // Some functions ask so rarely that a few turns would take seconds.
                if spent >= 50 * Self.turnLength { return true }
                if spent >= Self.turnLength {
                    executor.giveTurn()
                    (began, turns) = (MonotonicClock.nanoseconds, turns + 1)
                }
                return turns > Self.turnsMax || Task.isCancelled
            }
        } catch {
            guard error == .cancelled, !Task.isCancelled else { throw error }
        }
        guard slowScans < SlowScan.most else {
            throw QueryError(
                code: .tooManyConnections, message: "too many long queries are reading \"\(id.label)\"; try again soon")
        }
        slowScans += 1
        defer { slowScans -= 1 }
        return try await SlowScan(worker: worker).rows(of: self, asOf: epoch, fragment, in: room)
    }

    /// Takes the rows from the shard part by part, and runs the fragment over them on the caller's thread.
    fileprivate nonisolated func scan(
        asOf epoch: Epoch, _ fragment: QueryFragment, in room: MemoryBudget.Share,
        beforePart: () -> Void, isOver: @escaping () -> Bool
    ) async throws(QueryError) -> [Delta]? {
        var runner = try FragmentRunner(fragment, in: room, isCancelled: isOver)
        var (start, layout) = (Int32(0), 0)
        while let part = await part(start..<start + Self.slotsPerPart, asOf: epoch, for: fragment) {
            guard start == 0 || part.layout == layout else {
                (runner, start) = (try FragmentRunner(fragment, in: room, isCancelled: isOver), 0)
                continue
            }
            beforePart()
            for batch in part.rows {
                try runner.push([batch])
                guard room.set(runner.byteCount) else { throw room.queryError }
            }
            if part.isLast { return try runner.finish() }
            (start, layout) = (start + Self.slotsPerPart, part.layout)
            guard !Task.isCancelled else { throw .cancelled }
            await Task.yield()
        }
        return nil
    }
}

/// A thread of low priority for one query that takes long over a shard's rows.
private actor SlowScan {
    /// How many may read one shard at once.
    static let most = 16
    private static let niceness: Int32 = 5

    private nonisolated let executor: WorkerExecutor

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(worker: Int) { executor = WorkerExecutor(index: worker) }

    deinit { executor.stop() }

    func rows(
        of shard: ViewShard, asOf epoch: Epoch, _ fragment: QueryFragment, in room: MemoryBudget.Share
    ) async throws(QueryError) -> [Delta]? {
        // This affects only the calling thread.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
        return try await shard.scan(asOf: epoch, fragment, in: room, beforePart: {}, isOver: { Task.isCancelled })
    }
}

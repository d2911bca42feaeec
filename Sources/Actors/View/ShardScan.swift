package import Dataflow
internal import Glibc
package import Log
internal import Synchronization

// Runs a fragment of a query, such as a filter or a partial aggregate, over a shard (one worker's rows of a view). The
// shard shares its thread with the worker, so the scan goes in small parts, and a slow scan moves to its own thread. A
// slot is the position of a row in the shard's store.

extension ViewShard {
    /// How many slots are read before the worker checks for other work. Their columns fit into the CPU's cache.
    private static let slotsPerPart: Int32 = 1 << 13
    /// Wide rows are read in parts of about this size.
    private static let bytesPerPart: Int = 4 << 20
    /// Nanoseconds after which a part that takes longer gives the dataflows a time slice.
    private static let timeSliceLength: Int64 = 4_000_000
    /// Nanoseconds after which work that was waiting before the scan gets the thread.
    private static let yieldInterval: Int64 = 1_000_000
    /// A query moves to its own thread if one part takes more than this many time slices. Time slices are counted
    /// instead of time, so that a wait for the CPU does not make a query count as slow.
    private static let timeSlicesMax = 4

    /// The result of a query's fragment on the shard's rows at a finished epoch. nil if that epoch was forgotten. What
    /// has been found so far is held in `reservation`.
    ///
    /// The worker does other work between two parts of the rows. If a part takes long, the query begins again on a
    /// thread of its own, because all other reads would wait for it.
    package func rows(
        asOf epoch: Epoch, _ fragment: QueryFragment, in reservation: MemoryBudget.Share
    ) async throws(QueryError) -> [Delta]? {
        pin(epoch)
        defer { unpin(epoch) }
        if fragment.isSample == true { return await sample(asOf: epoch) }
        let access = RowAccess(
            fragment, key: source.findsByKey ? source.key : [], keyOrder: keyOrderIndex)
        var began = Int64(0)
        var timeSlices = 0
        do throws(QueryError) {
            return try await scan(asOf: epoch, fragment, access, in: reservation) {
                began = MonotonicClock.nanoseconds
                timeSlices = 0
            } isOver: { [executor] in
                let spent = MonotonicClock.nanoseconds - began
                // Some functions check for cancellation so rarely that a few time slices would take seconds.
                if spent >= 50 * Self.timeSliceLength { return true }
                if spent >= Self.timeSliceLength {
                    executor.yieldTimeSlice()
                    began = MonotonicClock.nanoseconds
                    timeSlices = timeSlices + 1
                }
                return timeSlices > Self.timeSlicesMax || Task.isCancelled
            }
        } catch {
            guard error == .cancelled, !Task.isCancelled else { throw error }
        }
        let running: Int = executor.slowScans.add(1, ordering: .relaxed).newValue
        defer { executor.slowScans.subtract(1, ordering: .relaxed) }
        guard running <= SlowScan.most else {
            throw QueryError(
                code: .tooManyConnections, message: "too many long queries are reading \"\(id.label)\"; try again soon")
        }
        return try await SlowScan(worker: worker).rows(of: self, asOf: epoch, fragment, access, in: reservation)
    }

    /// Samples rows from pseudo-random slots, which are the same each time. The weights add up to the shard's row
    /// count.
    private func sample(asOf epoch: Epoch) async -> [Delta]? {
        let end: Int32 = source.slotEnd
        var picked: [Delta] = []
        var seen: Set<Int32> = []
        var random: UInt64 = 1
        var count: Int = 0
        var bytes: Int = 0
        while seen.count < min(Int(end), 8 * RowStatistics.sampleRows), count < RowStatistics.sampleRows,
            bytes < 1 << 20
        {
            random = random &* 6_364_136_223_846_793_005 &+ 1
            guard case let slot = Int32((random >> 32) % UInt64(end)), seen.insert(slot).inserted else { continue }
            guard let rows: [Delta] = part(slot..<slot + 1, asOf: epoch, needed: nil, prefilter: RowPrefilter())?.rows
            else {
                return nil
            }
            picked += rows
            count += rows.reduce(0) { $0 + $1.count }
            bytes += rows.reduce(0) { $0 + $1.byteCount }
            if executor.isWanted { await Task.yield() }
        }
        guard var rows: Delta = RowStatistics.sample(of: picked) else { return [] }
        let total: Int = max(size.rows, rows.count)
        rows.weights = Column.bigints((0..<rows.count).map { Int64((total + $0) / rows.count) })
        return [rows]
    }

    private func slots(of wanted: VNodeRows) -> Range<Int32>? { source.cold?.slots(of: wanted) }

    /// Takes the rows from the shard part by part, and runs the fragment over them on the caller's thread.
    fileprivate nonisolated func scan(
        asOf epoch: Epoch, _ fragment: QueryFragment, _ access: RowAccess, in reservation: MemoryBudget.Share,
        beforePart: () -> Void, isOver: @escaping () -> Bool
    ) async throws(QueryError) -> [Delta]? {
        let needed: Set<Int>? = fragment.needed
        var runner = try FragmentRunner(fragment, in: reservation, isCancelled: isOver)
        func push(_ rows: [Delta]) throws(QueryError) {
            beforePart()
            for batch in rows {
                try runner.push([batch])
                guard reservation.set(runner.byteCount) else { throw reservation.queryError }
            }
        }
        switch access.path {
        case .all: break
        case .nothing:
            beforePart()
            return try runner.finish()
        case .keys(let keys):
            guard let rows: [Delta] = await rows(asOf: epoch, key: keys) else { return nil }
            try push(rows)
            return try runner.finish()
        case .index(let best):
            for scan in [best, access.orderedScan].compactMap(\.self) {
                // If the conditions leave too few of the first rows, the scan begins again with more.
                var count: Int = access.limit ?? .max
                while let (found, others, isAll) = await rows(
                    asOf: epoch, scan, for: access, first: count, needed: needed)
                {
                    try push(found)
                    if isAll || runner.passed >= access.limit ?? .max {
                        try push(others)
                        return try runner.finish()
                    }
                    runner = try FragmentRunner(fragment, in: reservation, isCancelled: isOver)
                    count = 8 * count
                }
            }
        }
        let (slotEnd, layout, bytes): (Int32, Int, Int) = await extent
        let fitting: Int = bytes > Self.bytesPerPart ? Self.bytesPerPart * Int(slotEnd) / bytes : .max
        let step: Int32 = max(min(Int32(clamping: fitting), Self.slotsPerPart), 1)
        var all: Range<Int32> = 0..<max(slotEnd, 1)
        if let wanted: VNodeRows = fragment.vnodes, let own: Range<Int32> = await slots(of: wanted) { all = own }
        var starts: [Int32] = Array(stride(from: all.lowerBound, to: all.upperBound, by: Int(step)))
        // Later rows tend to have greater values. The sooner the first rows are found, the more the prefilter leaves
        // out.
        if access.order.first?.descending == true { starts.reverse() }
        var yielded: Int64 = MonotonicClock.nanoseconds
        for start in starts {
            guard !Task.isCancelled else { throw .cancelled }
            let slots: Range<Int32> = start..<start + step
            let began: Int64 = MonotonicClock.nanoseconds
            guard let part = await part(slots, asOf: epoch, needed: needed, prefilter: runner.prefilter(access)) else {
                return nil
            }
            guard part.layout == layout else {
                return try await scan(
                    asOf: epoch, fragment, access, in: reservation, beforePart: beforePart, isOver: isOver)
            }
            try push(part.rows)
            await fragment.shares?.rest(after: MonotonicClock.nanoseconds - began)
            // A yield goes through another thread and costs more than a part, so it is not done after every part.
            if start != starts.last, executor.isWanted || MonotonicClock.nanoseconds - yielded > Self.yieldInterval {
                await Task.yield()
                yielded = MonotonicClock.nanoseconds
            }
        }
        return try runner.finish()
    }
}

/// A thread of low priority for one query that takes long over a shard's rows.
private actor SlowScan {
    /// How many slow scans may read one worker's shards at once.
    static let most = 16
    private static let niceness: Int32 = 5

    private nonisolated let executor: WorkerExecutor

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(worker: Int) { executor = WorkerExecutor(index: worker, name: "view scan") }

    deinit { executor.stop() }

    func rows(
        of shard: ViewShard, asOf epoch: Epoch, _ fragment: QueryFragment, _ access: RowAccess,
        in reservation: MemoryBudget.Share
    ) async throws(QueryError) -> [Delta]? {
        // This affects only the calling thread.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
        return try await shard.scan(
            asOf: epoch, fragment, access, in: reservation, beforePart: {}, isOver: { Task.isCancelled })
    }
}

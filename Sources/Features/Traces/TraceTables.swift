internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session
internal import Synchronization

// `TRACE` explains rows of a view by finding the input records that have made them, for which it may have to read much
// of the log. These types do that reading for one trace. They read all tables and views as of the same moment (one
// epoch), and keep the trace within the time and the memory that a query may use.

/// Holds a trace to the limits of time and memory that a query has.
final class TraceBudget: Sendable {
    private let query: RunningQuery
    private let memory: MemoryBudget.Share
    private let ofRoles: RoleUse.Share?
    private let held: Mutex<Int> = Mutex(0)

    init(_ query: RunningQuery, _ memory: MemoryBudget.Share, _ ofRoles: RoleUse.Share?) {
        self.query = query
        self.memory = memory
        self.ofRoles = ofRoles
    }

    deinit { memory.set(0) }

    func take(_ bytes: Int) throws(QueryError) {
        do throws(SessionError) { try query.check() } catch { throw .cancelled }
        guard !Task.isCancelled else { throw .cancelled }
        guard bytes != 0 else { return }
        let reason: String? = held.withLock { held in
            held += bytes
            // The bytes count twice, because looking rows up by their values takes as much memory again.
            return ofRoles?.set(2 * held) ?? (memory.set(2 * held) ? nil : memory.refusal("the trace"))
        }
        guard let reason else { return }
        throw QueryError(
            code: .outOfMemory,
            message:
                "too many records lead to these rows: name a key in WHERE, or trace a view that this one reads (\(reason))"
        )
    }
}

/// Runs the queries of one trace.
struct TraceReads: Sendable {
    let backend: SessionBackend
    let scheduler: QueryScheduler
    let text: String
    let deadline: ContinuousClock.Instant
    let waitLimit: Duration
    let after: Frontier
    let budget: TraceBudget
    var point: ReadPoint?

    var timeout: Duration { min(waitLimit, deadline - .now) }

    func rows(of plan: QueryPlan, _ relations: [RelationID]) async throws -> ([Delta], ViewRead) {
        let query: RunningQuery = scheduler.enter(text, before: deadline)
        defer { scheduler.leave(query) }
        var asked: QueryPlan = plan
        asked.scansLogs = true
        var read: ViewRead = try await backend.read(
            relations, for: asked, after: after, needsClock: plan.readsClock, timeout: timeout, watched: query,
            at: point)
        if let failure: QueryError = read.failure { throw failure }
        let rest: QueryPlan = read.query ?? plan.at(clock: read.clock)
        let rows: [Delta] = try await scheduler.run(query, rest, read.rows, pages: read.scans).rows.all()
        (read.rows, read.scans) = ([:], [:])
        try budget.take(rows.reduce(0) { $0 + $1.byteCount })
        return (rows, read)
    }
}

/// Reads tables for a trace. It also remembers what the scans have found besides rows: watermarks, refused records, and
/// whether old records were deleted.
final class TraceTables: TraceInput {
    struct Seen {
        let watermarks: [[(time: Int64, value: Int64)]]
        let letters: [Delta]
        let lettersLeftOut: Int
        let isTrimmed: Bool
    }

    let reads: TraceReads
    private let catalog: Catalog
    private let frontier: Frontier
    private(set) var seen: [RelationID: Seen] = [:]

    init(_ reads: TraceReads, _ catalog: Catalog, below frontier: Frontier) {
        self.reads = reads
        self.catalog = catalog
        self.frontier = frontier
    }

    func take(_ bytes: Int) throws(QueryError) { try reads.budget.take(bytes) }

    func records(of table: RelationID, in slice: TraceSlice, needed: Set<Int>, addsWatermarks: Bool) async throws
        -> [[Delta]]
    {
        let (slices, trimmed) = try await scan(table, needed: needed, addsWatermarks: addsWatermarks, slice)
        guard !trimmed.isEmpty, let schema: TableSchema = catalog[table]?.schema, !schema.primaryKey.isEmpty else {
            return slices.map(\.rows)
        }
        // A table with a key keeps the rows of its deleted records.
        let prefilter: TraceSlice.Prefilter = try slice.prefilter()
        let rows: [Delta] = try await reads.rows(of: slice.query(of: table, schema.sourceColumns), [table]).0
        let kept: [Delta] = rows.map(prefilter).map { batch in
            let places: [RecordPosition] = RecordPosition.all(in: batch, from: schema.columns.count)
            var old: Delta = batch.kept { places[$0].offset < trimmed[places[$0].partition] ?? 0 }
            if addsWatermarks { old.columns.append(.bigints(Array(repeating: .min, count: old.count))) }
            return old
        }
        return [kept.filter { $0.count > 0 }] + slices.map(\.rows)
    }

    func watermarks(of table: RelationID) async throws -> [[(time: Int64, value: Int64)]] {
        if seen[table] == nil { _ = try await scan(table, needed: [], addsWatermarks: false, nil) }
        return seen[table]?.watermarks ?? []
    }

    func rows(of view: RelationID, in slice: TraceSlice) async throws -> [Delta] {
        try await reads.rows(of: slice.query(of: view, catalog[view]?.columns ?? []), [view]).0
    }

    /// Returns the rows of these records with all their values, even if an amendment has made the records void.
    func rows(of table: RelationID, at offsets: OffsetSet, through prefilters: [TraceSlice.Prefilter]) async throws
        -> [Delta]
    {
        var found: [Delta] = []
        var failure: QueryError?
        do {
            try await reads.backend.sessions.services.forEachRow(of: table, at: offsets) { rows throws(QueryError) in
                let kept: [Delta] = prefilters.map { $0(rows) }.filter { $0.count > 0 }
                found += kept
                do throws(QueryError) { try take(kept.reduce(0) { $0 + $1.byteCount }) } catch {
                    failure = error
                    throw error
                }
            }
        } catch {
            if let failure { throw failure }
            throw error
        }
        return found
    }

    /// - Parameter slice: nil for no rows.
    private func scan(_ table: RelationID, needed: Set<Int>, addsWatermarks: Bool, _ slice: TraceSlice?) async throws
        -> ([PartitionSlice], trimmed: [Int: Int64])
    {
        let request: PartitionSlice.Request = PartitionSlice.Request(
            needed: needed, addsWatermarks: addsWatermarks,
            makePrefilter: { () throws(QueryError) in
                guard let slice else { return { _ in Delta(columns: [], count: 0) } }
                return try slice.prefilter()
            }, take: reads.budget.take)
        let (slices, trimmed) = try await reads.backend.sessions.services.slices(of: table, below: frontier, request)
        // The first scan's result is kept, because all operators that wait for a watermark must get the same ones.
        seen[table] =
            seen[table]
            ?? Seen(
                watermarks: slices.map(\.watermarks), letters: slices.flatMap(\.letters),
                lettersLeftOut: slices.reduce(0) { $0 + $1.lettersLeftOut }, isTrimmed: !trimmed.isEmpty)
        return (slices, trimmed)
    }
}

/// A record's position in its topic. Positions are ordered by their append times.
struct RecordPosition: Hashable, Comparable {
    let time: Int64
    let partition: Int
    let offset: Int64

    static func < (a: RecordPosition, b: RecordPosition) -> Bool {
        (a.time, a.partition, a.offset) < (b.time, b.partition, b.offset)
    }

    /// - Parameter first: the first of the ``TableSchema/metadataColumns``.
    static func all(in rows: Delta, from first: Int) -> [RecordPosition] {
        let partitions: [Int32] = rows.columns[first].withValues(as: Int32.self) { Array($0) }
        let offsets: [Int64] = rows.columns[first + 1].withValues(as: Int64.self) { Array($0) }
        let times: [Int64] = rows.columns[first + 2].withValues(as: Int64.self) { Array($0) }
        return (0..<rows.count).map {
            RecordPosition(time: times[$0], partition: Int(partitions[$0]), offset: offsets[$0])
        }
    }
}

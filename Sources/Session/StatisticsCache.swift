package import SQL
internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import Synchronization

/// To choose a good plan for a query, the planner needs statistics about tables and views: a row count and a sample of
/// the rows. This class takes such samples when a plan needs them, so that ingestion pays nothing for statistics, and
/// caches them for all sessions of the node.
///
/// The planner cannot wait for a sample. So a statement looks statistics up through a ``Use``, which notes the missing
/// ones and can sample them afterwards.
package final class StatisticsCache: Sendable {
    private struct Entry {
        /// The statistics, or nil if the relation could not be read.
        let statistics: RowStatistics?
        let time: ContinuousClock.Instant = .now
    }

    /// One statement's access to the cache. It records the relations whose statistics were missing.
    package final class Use: Sendable {
        private let cache: StatisticsCache
        private let since: ContinuousClock.Instant
        private let missed = Mutex<Set<RelationID>>([])

        package init(_ cache: StatisticsCache, ageMax: Duration) {
            self.cache = cache
            since = .now - ageMax
        }

        package func statistics(of id: RelationID) -> RowStatistics? {
            if let entry: Entry = cache.entries.withLock({ $0[id] }), entry.time >= since { return entry.statistics }
            missed.withLock { _ = $0.insert(id) }
            return nil
        }

        /// Samples the relations whose statistics were missing. Returns whether any statistics were gained.
        package func sampleMissed(_ catalog: Catalog, _ sessions: Sessions) async -> Bool {
            var found: Bool = false
            for relation in catalog.relations(among: missed.withLock { exchange(&$0, with: []) })
            where await cache.refresh(relation, sessions.runtime) != nil { found = true }
            return found
        }
    }

    private let entries = Mutex<[RelationID: Entry]>([:])

    /// The greatest age of the statistics that a query is planned with.
    package static let ageMax: Duration = .seconds(30)
    private static let bytesMax: Int = 32 << 20

    package func forget(_ isStale: (RelationID) -> Bool) { entries.withLock { $0 = $0.filter { !isStale($0.key) } } }

    func refresh(_ relation: Relation, _ runtime: NodeRuntime) async -> RowStatistics? {
        var found: RowStatistics?
        // A failure is ignored, because a query can be planned without statistics.
        do { found = try await Self.sample(relation, runtime) } catch { found = nil }
        entries.withLock { entries in
            entries = entries.filter { $0.value.time >= .now - Self.ageMax }
            if entries.values.reduce(0, { $0 + ($1.statistics?.sample.byteCount ?? 0) }) > Self.bytesMax {
                entries = [:]
            }
            entries[relation.id] = Entry(statistics: found)
        }
        return found
    }

    /// Computes statistics from a sample of the relation. For a table without a key, the sample is the first records of
    /// each partition.
    package static func sample(_ relation: Relation, _ services: any CatalogService & RowService) async throws
        -> RowStatistics
    {
        let columns: [ColumnSchema] = relation.schema?.sourceColumns ?? relation.columns
        let node = GraphNode(
            id: OperatorID(1), kind: .scan(relation: relation.id), inputs: [], types: columns.map(\.type), owner: "")
        var plan = QueryPlan(graph: Graph(nodes: [node]), output: node.id, columns: columns)
        plan.isSample = true
        plan.scansLogs = true
        let read: ViewRead = try await services.read(
            [relation.id], for: plan, after: Frontier(), needsClock: false, timeout: .milliseconds(50))
        if let failure: QueryError = read.failure { throw failure }
        var parts: [Delta] = read.rows[relation.id] ?? []
        var count: Int = parts.reduce(0) { sum, rows in (0..<rows.count).reduce(sum) { $0 + Int(rows.weight(at: $1)) } }
        if let scan = read.scans[relation.id] as? TableScan {
            count = scan.recordCount
            while parts.reduce(0, { $0 + $1.byteCount }) < 1 << 20, let more: [Delta] = try await scan.next() {
                parts += more
            }
        }
        let none = Delta(columns: node.types.map { Column(nulls: 0, of: $0) }, count: 0)
        return RowStatistics(rows: Double(count), sample: RowStatistics.sample(of: parts) ?? none)
    }
}

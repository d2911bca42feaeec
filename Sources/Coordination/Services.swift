// The protocols in this file divide the interface of `NodeRuntime` by subject, so that each feature can name just the
// services that it needs. The requirements are documented on the members of `NodeRuntime` that implement them.
package import Actors
package import Dataflow
package import Log

/// Reads and changes the catalog.
package protocol CatalogService: Sendable {
    var connectors: ConnectorRegistry { get }
    @NodeActor var isLogInKafka: Bool { get }
    func watch(of kind: NodeEvent) -> EventWatch
    func currentCatalog() async -> CatalogState
    @NodeActor var catalogState: (state: CatalogState, version: Int64) { get }
    @NodeActor var servedState: CatalogState { get }
    @NodeActor var findsRows: Bool { get }
    @NodeActor var keepsHistory: Bool { get }
    @NodeActor var historyEnd: (link: HistoryLink?, catalog: CatalogState) { get }
    func historyRecords(endingAt link: HistoryLink) async throws(CoordinationError) -> [HistoryRecord]
    @NodeActor func isBeingBuilt(_ id: RelationID) throws(CoordinationError) -> Bool
    @NodeActor func isSuspended(_ id: RelationID) -> Bool
    @NodeActor func sourceGroup(of table: RelationID) -> SourceGroup?
    @NodeActor func readControlLog() async throws(CoordinationError)
    @discardableResult
    @NodeActor func change(_ operations: [CatalogOperation], access: [AccessOperation], after version: Int64)
        async throws(CoordinationError) -> Int64
    @discardableResult
    func store(_ make: (Releases) throws -> JobRecord?) async throws -> JobRecord?
}

/// Builds new versions of relations, and runs trial builds before a change is made.
package protocol BuildService: Sendable {
    var memory: MemoryBudget { get }
    @NodeActor var isSwitching: Bool { get }
    @NodeActor var pluginPause: String? { get }
    @NodeActor func buildProgress(of id: RelationID) -> Progress?
    @NodeActor func troubles(of ids: [RelationID]) -> [String]
    @NodeActor func operators(of views: [RelationID]) async -> OperatorFacts
    @NodeActor func spread(_ frontier: Frontier, created: [RelationID], until end: ContinuousClock.Instant) async
        -> Bool
    @NodeActor func giveUp(withoutPlugins replaced: Set<RelationID>) async throws(CoordinationError) -> Bool
    @NodeActor func tryBuilding(_ graph: [GraphNode], tables: [OperatorID: (schema: TableSchema, like: RelationID)])
        async throws(CoordinationError) -> BuildTrial
    @NodeActor func tryReading(_ id: RelationID, as schemas: [TableSchema], atMost most: Int64, findsReplaced: Bool)
        async throws(CoordinationError) -> (trials: [TableTrial], records: Int64)?
}

/// Reads the rows of relations, and the records of tables.
package protocol RowService: Sendable {
    @NodeActor func read(
        _ relations: [RelationID], for query: QueryPlan?, after: Frontier, needsClock: Bool, timeout: Duration
    ) async throws(CoordinationError) -> ViewRead
    @NodeActor func pin(for relations: [RelationID], after: Frontier, needsClock: Bool, timeout: Duration)
        async throws(CoordinationError) -> PinnedEpoch
    @NodeActor func topic(of table: TableSchema) -> ControlState.Topic?
    @NodeActor func tables(of topic: String) -> [TableSchema]
    @NodeActor func end(of table: TableSchema) async throws(CoordinationError) -> Frontier
    @NodeActor func catchUp(with table: TableSchema) async throws(CoordinationError)
    func slices(of table: RelationID, below end: Frontier, _ request: PartitionSlice.Request) async throws
        -> (slices: [PartitionSlice], trimmed: [Int: Int64])
    func forEachRow(of table: RelationID, at offsets: OffsetSet, _ body: (Delta) throws(QueryError) -> Void)
        async throws(CoordinationError)
    func forEachBatch(of table: TableSchema, _ body: (RecordBatch, _ partition: Int) throws -> Void) async throws
    func forEachBatch(ofUnread name: String, _ body: (RecordBatch, _ partition: Int) throws -> Void) async throws
    func forEachBatch(
        of topic: String, at records: OffsetSet, _ body: (RecordBatch, _ partition: Int) async throws -> Void
    ) async throws
}

/// Appends to tables.
package protocol AppendService: Sendable {
    func makeLock() -> TableLock
    func append(topic: String, records: RecordSet, requests: [AppendRequest], idempotency: AppendKey?)
        async throws(CoordinationError) -> AppendReceipt
    @NodeActor func append(replacements rows: [Int: [[UInt8]]], to table: TableSchema) async throws(CoordinationError)
        -> OffsetSet
}

/// Runs parts of the log through views again.
package protocol ReplayService: Sendable {
    @NodeActor var mayReplay: Bool { get }
    @NodeActor func replay(_ partialBackfill: PartialBackfill, after version: Int64) async throws(CoordinationError)
        -> PartialBackfillReport
    @NodeActor func replayProgress(of view: RelationID) -> Progress?
    @NodeActor func journal(_ work: SliceWork, of record: ReplayRecord) async throws(CoordinationError)
    @NodeActor func noteFailure(of record: ReplayRecord, _ message: String)
    @NodeActor func questions(of graph: [GraphNode], in catalog: CatalogState) async throws(CoordinationError)
        -> [String]
    func journaledWork(of record: ReplayRecord) async throws -> SliceWork?
    func discardReplay(_ number: Int, note: String?) async throws
}

/// Makes and lists snapshots, and reports the steps of the last recovery.
package protocol SnapshotService: Sendable {
    @NodeActor var keepsSnapshots: Bool { get }
    @NodeActor func makeSnapshot() async throws(CoordinationError) -> Epoch
    @NodeActor func snapshotLines() -> [SnapshotLine]
    @NodeActor func recovery() async throws(CoordinationError) -> [RecoveryStep]
}

/// Erases records and dead letters, together with the data that was derived from them.
package protocol ErasureService: Sendable {
    @NodeActor var canOverwrite: Bool { get }
    @NodeActor func checkErasable(_ table: Relation, rebuilds: Bool) throws(CoordinationError)
    @NodeActor func erasesByArchiving(_ topic: String) async -> Bool
    @NodeActor func archiveLines() async throws(CoordinationError) -> [ArchiveLine]
    @NodeActor func reasonToKeep(topic: String) async -> String?
    @NodeActor func unreadTopicsWithRecords() async throws -> [String]
    @NodeActor func tombstones(named name: String, in topic: String) async throws -> OffsetSet?
    @NodeActor func append(tombstones: [Int: RecordSet], named name: String, to topic: String) async throws -> OffsetSet
    @NodeActor func dismiss(_ amendment: Amendment, of table: Relation) async throws(CoordinationError)
    @NodeActor func order(_ order: SinkLetter.Order, for letters: [SinkLetter], of sink: SinkDefinition)
        async throws(CoordinationError)
    @NodeActor func settleChanges() async throws(CoordinationError)
    @NodeActor func replaceSnapshots() async throws(CoordinationError) -> Bool
    @NodeActor func emptyJournal(sparesReplays: Bool) async throws(CoordinationError) -> Bool
    func letters(of sink: SinkDefinition) async throws(CoordinationError) -> [SinkLetter]
    func eraseDeadLetters(of sink: SinkDefinition, where isErased: (String) -> Bool) async throws -> Bool
    func editHistory(_ edit: (inout HistoryRecord) -> Void) async throws
    func overwrite(_ erased: OffsetSet, of topic: String, readBy table: TableSchema?) async throws
    func scrubLog() async throws
}

/// Reports the status and the measurements of the pipeline.
package protocol StatusService: Sendable {
    @NodeActor var isDrill: Bool { get }
    @NodeActor func status(isBrief: Bool) async -> PipelineStatus
    @NodeActor func statusWatch() -> EventWatch
    @NodeActor func measures(_ wanted: Measures.Wanted) async -> Measures
    @NodeActor func writtenEpochs() async -> [String: Epoch]
    @NodeActor func report(_ calls: Measures.Calls?, by caller: ObjectIdentifier)
}

/// Reports how far sources have read, and what has changed in their schemas.
package protocol SourceService: Sendable {
    @NodeActor var followsTables: Bool { get }
    @NodeActor var correctsResults: Bool { get }
    @NodeActor var sinksThatFollowColumns: Set<RelationID> { get }
    @NodeActor func hold(of source: SourceGroup) -> String?
    @NodeActor func positions(of table: RelationID) async -> [String: [UInt8]]?
    @NodeActor func offsets(of table: TableSchema) async throws -> [Int64]?
    @NodeActor func copyStates(of tables: [RelationID]) async -> [RelationID: CopyState]
    @NodeActor func schemaChanges() async -> [String: [SchemaChange]]
    @NodeActor func awaitRecords(of tables: [RelationID]) async throws(CoordinationError)
    @NodeActor func show(newTables problems: [String])
}

/// The maintenance commands for views and topics: resuming and verifying views, and adopting and dropping topics.
package protocol UpkeepService: Sendable {
    @NodeActor func resume(_ view: RelationID) async throws(CoordinationError) -> Int64
    @NodeActor func verifiable() -> [Relation]
    @NodeActor func verify(_ id: RelationID, repairs: Bool) async throws(CoordinationError) -> Verification
    @NodeActor func lastVerifications() -> [RelationID: Verification]
    @NodeActor func adopt(topic: String) async throws(CoordinationError)
    @NodeActor func dropTopics(_ names: [String]?, ifExists: Bool) async throws(CoordinationError) -> [String]
}

package typealias NodeServices = AccessService & AppendService & BuildService & CatalogService & ErasureService
    & ReplayService & RowService & SnapshotService & SourceService & StatusService & UpkeepService

extension NodeRuntime: AppendService, BuildService, CatalogService, ErasureService, ReplayService, RowService,
    SnapshotService, SourceService, StatusService, UpkeepService
{}

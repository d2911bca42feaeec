internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// A client can subscribe to a query, and is then sent the changes of its result. This file has the state that the actor
// `LiveQueries` keeps for that.
//
// A `Subscriber` is one subscription, and belongs to its client's `SubscriberGroup`. A `Listener` connects it to a
// `SharedQuery`, which runs once for all subscribers with the same plan. A `LiveStep` is an epoch, one numbered step of
// the pipeline, that the actor has reached, and a `QueryUpdate` is the change of a query's result between two epochs. A
// `LiveBaseline` remembers a result while a subscriber changes to another query, and a `FollowedRelation` routes a
// relation's changes to the queries that read it.

/// A committed epoch that ``LiveQueries`` has reached. The shards keep the epoch while anything refers to this object.
final class LiveStep {
    let pin: PinnedEpoch
    let catalog: CatalogState
    /// ``catalog`` in the form that queries need. All queries share this value.
    let catalogOfQueries: Catalog
    /// The first part of the tokens of this epoch, by the relation and the epoch of its rows.
    var places: [RelationID: (epoch: Epoch, text: String)] = [:]
    var positions: [[RelationID]: CoveredPositions] = [:]
    /// Maps the relations that a group reads to those among them that are stale at this step.
    var stale: [[RelationID]: Set<RelationID>] = [:]

    init(_ changes: EpochChanges) {
        pin = changes.pin
        catalog = changes.catalog
        catalogOfQueries = Catalog(changes.catalog)
    }

    var epoch: Epoch { pin.logPosition.epoch }
}

/// A query that one or more subscriptions follow. It runs once for all of them. It is not thread-safe, so only the
/// actor ``LiveQueries`` may use it.
final class SharedQuery {
    /// Subscriptions with equal keys have equal rows.
    struct QueryKey: Hashable {
        let identity: PreparedQuery.Identity
        let isOrdered: Bool
        /// Whether a policy hides rows from the clients, so that no error may quote a row.
        let hidesRows: Bool
        /// The relation that was subscribed to, or nil if the client has subscribed to a query.
        let subject: RelationID?
        /// The limits of time and memory under which it runs. One client's limit must not end another's subscription.
        let limits: String
        /// The serial number of the one subscription that may use the query, if its rows depend on more of that session
        /// than the plan shows.
        let owner: Int?
    }

    /// What the node keeps to find the changes of the rows.
    enum QueryContent: Sendable {
        /// The query runs again, and its rows are compared with these.
        case rows(ResultRows)
        /// The query is applied to the changes of its relation.
        case rowByRow(RowByRowQuery)

        var byteCount: Int {
            switch self {
            case .rows(let rows): rows.memory.bytes
            case .rowByRow(let query): query.knownBytes
            }
        }
    }

    /// What has happened since the subscribers were last up to date.
    struct Backlog {
        let since: LiveStep
        /// The pending changes of the query's relation that concern the query, if it is applied row by row.
        var changes: [Delta] = []
        /// Whether anything else that it has read may have changed.
        var needsRun: Bool = false
    }

    let key: QueryKey
    let prepared: PreparedQuery
    /// The plain views and functions that the query names. An expectation can hold their rows back.
    let inlined: [RelationID]
    /// The materialized views whose failed rows could make the query's rows wrong. The query fails while any of them
    /// has failed rows.
    let completeViews: [RelationID]
    /// The query's present content, or nil until its first run has ended.
    var content: QueryContent?
    var backlog: Backlog?
    var entries: [ProbeIndex<SharedQuery>.ListedProbe] = []
    /// Whether the query's run is scheduled or under way. Changes that come meanwhile are looked at afterwards.
    var isRunning: Bool = false
    /// How long the query's last run took.
    var cost: Duration = .zero
    /// Set once the query is no longer kept up to date. Its subscribers then move to another shared query.
    var isRetired: Bool = false
    var failure: SessionError?
    var listeners: [ObjectIdentifier: Listener] = [:]
    /// The signals of the tasks that wait for the query to begin or to catch up.
    var waiting: [AsyncSignal] = []
    /// How many subscriptions are about to listen.
    var joiners: Int = 0
    /// Set during a run. It is cancelled when nobody needs the query any more.
    var runningTask: Task<Void, Never>?
    /// How often its rows have changed.
    var version: Int = 0
    /// All rows of the query, kept for the next subscriber that begins before they change.
    weak var allRows: LiveChanges?
    var readingAllRows: Task<Result<LiveChanges, SessionError>, Never>?

    init(_ key: QueryKey, _ prepared: PreparedQuery, _ catalog: CatalogState) {
        let effects = MissingRowEffects(of: prepared.plan)
        completeViews = effects.negated.union(prepared.plan.inlined == nil ? [] : effects.counted).filter {
            !catalog.sourcesOfMissingRows(in: $0).isEmpty
        }
        self.key = key
        self.prepared = prepared
        inlined = prepared.plan.inlined?.views ?? []
    }

    var rowByRow: RowByRowQuery? { if case .rowByRow(let query)? = content { query } else { nil } }

    /// Returns the hold, such as that of an expectation, which keeps the query's rows at an earlier epoch, if there is
    /// one.
    func hold(at step: LiveStep) -> ViewHold? {
        guard !step.pin.holds.isEmpty else { return nil }
        return step.pin.holds.oldest(over: (rowByRow.map { [$0.relation] } ?? prepared.relations) + inlined)
    }

    /// Returns, for each relation and plain view that the query reads, the epoch at which that relation is held.
    func heldEpochs(at step: LiveStep) -> [Epoch?] {
        (prepared.relations + inlined).map { step.pin.holds.oldest(over: [$0])?.since.epoch }
    }

    func logPosition(at step: LiveStep) -> LogPosition { hold(at: step)?.logPosition ?? step.pin.logPosition }

    func wakeWaiting() { for signal in exchange(&waiting, with: []) { signal.notify() } }
}

/// The changes of a query between two epochs.
struct QueryUpdate {
    /// The query's rows are not known between these two epochs.
    let after: Epoch
    let epoch: Epoch
    var changes: LiveChanges
    var isFirst: Bool = false
    var isReset: Bool = false
    /// The checksum of the new rows, if this update moves the subscriber to the rows of other rights or definitions.
    var checksumAfterMove: UInt64?

    var isMove: Bool { checksumAfterMove != nil }
}

/// The rows that some subscribers had when they stopped following a query.
final class LiveBaseline {
    let query: SharedQuery
    let content: SharedQuery.QueryContent
    let step: LiveStep
    /// See ``SharedQuery/version``.
    let version: Int

    init(_ query: SharedQuery, _ content: SharedQuery.QueryContent, at step: LiveStep) {
        self.query = query
        self.content = content
        self.step = step
        version = query.version
    }
}

/// Connects one subscription with a query.
final class Listener {
    let query: SharedQuery
    weak var subscriber: Subscriber?
    /// The updates that wait until the other subscriptions of the group are as far.
    var pending: [QueryUpdate] = []
    /// Set while the listener is frozen, because it is not known whether the client may get the query's later updates.
    var baseline: LiveBaseline?
    /// The updates after the baseline, which the client does not get while the listener is frozen.
    var withheld: [QueryUpdate] = []

    init(_ query: SharedQuery, _ subscriber: Subscriber) {
        self.query = query
        self.subscriber = subscriber
    }

    /// The bytes of the changes that wait here, apart from all rows for a start.
    var waitingBytes: Int {
        [pending, withheld].joined().reduce(0) { $0 + ($1.isFirst || $1.isMove ? 0 : $1.changes.byteCount) }
    }

    /// Whether the client can be given its rows of this epoch.
    func isKnown(at epoch: Epoch) -> Bool {
        (baseline?.step ?? query.backlog?.since)?.epoch ?? .max >= epoch
            && !pending.contains { $0.after < epoch && epoch < $0.epoch || $0.isMove && epoch < $0.epoch }
    }
}

/// One subscription, as ``LiveQueries`` sees it.
final class Subscriber {
    let id: Int
    let serial: Int
    weak var group: SubscriberGroup?
    var request: LiveRequest
    /// The columns that the client was told. Empty until the query is first bound.
    var columns: [ColumnSchema] = [] { didSet { columnsHash = LiveToken.hash(of: columns) } }
    private(set) var columnsHash: UInt64 = 0
    /// The subscriber's link to its query, or nil until the subscription has begun.
    var listener: Listener?
    /// The listener that the subscriber will have once its first rows, or the difference to them, are known.
    var joining: Listener?
    /// Whether rights or definitions have changed since its query was bound.
    var isOutdated: Bool = false
    /// Whether a task is finding its query.
    var isBusy: Bool = true
    var isOver: Bool = false
    /// The checksum of the rows that the client has after all batches so far, or nil if the node has not read those
    /// rows.
    var checksum: UInt64?
    /// When its last update was handed over. nil before the first.
    var lastSent: ContinuousClock.Instant?
    /// Whether the last update has marked the rows as stale.
    var isStale: Bool = false

    init(id: Int, serial: Int, _ request: LiveRequest, in group: SubscriberGroup) {
        self.id = id
        self.serial = serial
        self.request = request
        self.group = group
    }
}

/// A ``LiveGroup``, as ``LiveQueries`` sees it.
final class SubscriberGroup {
    let outbox: LiveOutbox
    var client: Client
    /// The client's rights, or nil if nothing restricts the client.
    var rights: Rights?
    var signer: TokenSigner?
    /// The second of each heartbeat period in which the group gets its heartbeat.
    let slot: Int
    /// The group's subscribers, in the order in which they joined.
    var subscribers: [Subscriber] = []
    /// The epoch of the group's last batch.
    var epoch: Epoch = .min
    /// If set, each subscription whose last update is older than this gets one with the next batch, even without
    /// changes.
    var wantsTokensSince: ContinuousClock.Instant?
    /// The signals of the tasks that wait for the group's next batch.
    var waiting: [AsyncSignal] = []

    init(_ outbox: LiveOutbox, _ client: Client, slot: Int) {
        self.outbox = outbox
        self.client = client
        self.slot = slot
    }

    /// Whether some subscriptions have their rows under new rights or definitions, and others do not yet.
    var hasMovedInPart: Bool {
        subscribers.contains { $0.listener?.pending.contains(where: \.isMove) == true }
            && subscribers.contains { $0.listener?.baseline != nil }
    }

    /// All relations that the group's subscriptions read.
    var relations: [RelationID] {
        let lists: [[RelationID]] = subscribers.compactMap { $0.listener?.query.prepared.relations }
        return lists.count == 1 ? lists[0] : Set(lists.joined()).sorted()
    }
}

/// A relation whose changes the node fetches.
final class FollowedRelation {
    let tokens: ResumeTokens
    let index: ProbeIndex<SharedQuery> = ProbeIndex()
    var recent: RecentChanges
    var readers: [ObjectIdentifier: SharedQuery] = [:]
    /// The readers that have it among their ``SharedQuery/completeViews``.
    var readersOfAllRows: [ObjectIdentifier: SharedQuery] = [:]
    /// When a query last read the relation.
    var wanted: ContinuousClock.Instant = .now

    init(_ tokens: ResumeTokens, after epoch: Epoch, in budget: MemoryBudget) {
        self.tokens = tokens
        recent = RecentChanges(after: epoch, in: budget)
    }
}

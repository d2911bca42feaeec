internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// An accepted control record that has not changed the graph yet.
package struct Activation: Sendable {
    enum Change: Sendable {
        case deploy([RelationID], [GraphNode])
        case drop([RelationID])
        /// These relations existed before but have no operators. They are to be installed.
        case build([RelationID], [GraphNode])
    }

    package internal(set) var version: Int64
    var change: Change
    /// The nodes that a drop removes.
    var removed: [GraphNode] = []
    /// For a change that creates relations and also drops or renames others: those that it drops. They go on until the
    /// new ones have their rows.
    var replaced: [RelationID]?
    /// See ``NameSwitch/versions``. nil unless it is a switch or a rollback.
    var versions: [RelationID: RelationID]?
    /// Whether an epoch has told the workers which versions it supersedes.
    var isTold: Bool = false
    /// The catalog right after the record.
    let catalog: Catalog
    /// For a sink, what its last lane has left.
    var handover: Course.Handover?
    /// See ``Deployment/splice``.
    var splice: Splice?

    /// nil for a record that does not change the graph.
    package init?(version: Int64, record: ControlRecord, before: ControlState, after: ControlState) {
        self.version = version
        catalog = after.catalog
        switch record {
        case .change(let made):
            // What it creates and drops again never runs.
            let created: [RelationID] = made.operations.deployments.map(\.relation.id).filter {
                after.catalog[$0] != nil
            }
            let dropped: [RelationID] = made.operations.dropped.filter { before.catalog[$0] != nil }
            versions = made.operations.versions
            let waits: Bool = !created.isEmpty || versions != nil
            guard waits || !dropped.isEmpty else { return nil }
            // Nodes that other relations share stay.
            removed = before.catalog.nodes(ownedBy: Set(dropped)).filter { after.catalog.node($0.id) == nil }
            let new: Set<OperatorID> = Set(made.operations.deployments.flatMap(\.graph.nodes).map(\.id))
            change = waits ? .deploy(created, after.catalog.nodes(among: new)) : .drop(dropped)
            if waits, !made.operations.onlyCreate { replaced = dropped }
        case .resume:
            let ids = before.idle.subtracting(after.idle)
            guard !ids.isEmpty else { return nil }
            change = .build(ids.sorted(), after.missing(ids, beside: after.idle))
        case .cluster, .state, .suspend, .snapshot, .trim, .trap, .access:
            return nil
        }
    }

    /// Relations to build that no record asks for.
    init(building ids: Set<RelationID>, _ nodes: [GraphNode], version: Int64, fold: ControlState) {
        self.version = version
        catalog = fold.catalog
        change = .build(ids.sorted(), nodes)
    }

    /// The relations of a build that has ended without them.
    init(again build: Build, _ fold: ControlState) {
        self.init(
            building: build.ids, fold.missing(again: build.ids, beside: fold.idle), version: build.version, fold: fold)
    }

    /// Whether it installs the operator.
    func brings(_ id: OperatorID) -> Bool {
        switch change {
        case .deploy(_, let nodes), .build(_, let nodes): nodes.contains { $0.id == id }
        case .drop: false
        }
    }

    var ids: [RelationID] {
        switch change {
        case .deploy(let ids, _), .drop(let ids), .build(let ids, _): ids
        }
    }

    /// See ``LaneSetup/inherited``.
    var inherited: [RelationID: LaneID]? { handover.map { [ids[0]: $0.lane] } }

    /// The tables that it creates.
    var tables: Set<RelationID> {
        if case .drop = change { return [] }
        return Set(ids.filter { if case .table = catalog[$0]?.kind { true } else { false } })
    }

    /// Tables keep no rows, so they are correct at once.
    var holdsTablesOnly: Bool { tables == Set(ids) }
}

/// Relations that are built aside. A lane of their own replays their sources at its own pace, while the main lane goes
/// on. Between two epochs, the main lane takes over their operators.
struct Build: Sendable {
    /// A view whose rows are fed in when the main lane takes over.
    struct Seed: Sendable {
        let output: OperatorID
        var consumers: Set<OperatorID> = []
    }

    let version: Int64
    let ids: Set<RelationID>
    /// The relations' own operators and tables. The main lane takes them over.
    let nodes: Set<OperatorID>
    /// Operators of other relations that they will read in the main lane.
    let shared: Set<OperatorID>
    let tables: Set<RelationID>
    /// The frontier names of the topics that it reads.
    let topics: [String]
    let seeds: [RelationID: Seed]
    /// Where each partition is read from.
    let start: [TopicPartition: Int64]
    var position: [TopicPartition: Int64]
    /// The position before its running step.
    var finished: [TopicPartition: Int64] = [:]
    var step: Int64 = 0
    var reports = SourceReports()
    /// When its last step began, and the most records that it took from one partition.
    var began = Instant(microseconds: 0)
    var stepRecords: Int64 = 0
    /// When its progress was last told.
    var told: Instant?
    var isCancelled = false
    /// Some of the relations have outgrown their memory, or what they read is built again: so are they, but for what is suspended.
    var isOvergrown = false
    var failure: CoordinationError?
    /// Its lane has stopped working by itself. Between the next two epochs, it is taken over or given up.
    var isEnding = false
    /// nil if the relations are built as if they were new.
    var course: Course?
    /// nil unless it builds only a slice.
    var splice: Splice?
    /// For a partial replay, which builds no relation: the views whose slice it replaces.
    var replayed: [RelationID]?
    /// The last tick that its lane was told.
    var clock: Int64?
    /// nil unless it is built from state.
    var taps: Taps?

    init(
        version: Int64, ids: Set<RelationID>, nodes: Set<OperatorID>, shared: Set<OperatorID>,
        tables: Set<RelationID>,
        topics: [String], seeds: [RelationID: Seed], start: [TopicPartition: Int64]
    ) {
        self.version = version
        self.ids = ids
        self.nodes = nodes
        self.shared = shared
        self.tables = tables
        self.topics = topics
        self.seeds = seeds
        self.start = start
        position = start
    }

    func progress(to frontier: Frontier) -> Progress {
        var progress = Progress(done: 0, total: 0)
        for (partition, position) in position {
            let from = start[partition] ?? 0
            progress.done += (finished[partition] ?? from) - from
            progress.total += max(frontier[partition], position) - from
        }
        return progress
    }

    /// How many records it is behind, in the partition where that is most.
    func lag(to frontier: Frontier) -> Int64 {
        position.reduce(0) { max($0, frontier[$1.key] - $1.value) }
    }
}

extension ControlState {
    /// The operators to install for `ids`, if `others` have none either.
    func missing(_ ids: Set<RelationID>, beside others: Set<RelationID>) -> [GraphNode] {
        let absent = Set(nodes(onlyFor: others).map(\.id))
        return nodes(onlyFor: ids.union(others)).filter { !absent.contains($0.id) }
    }

    /// The same for relations that are built again. Their readers have no operators, also those created meanwhile.
    func missing(again ids: Set<RelationID>, beside others: Set<RelationID>) -> [GraphNode] {
        missing(ids, beside: others.union(dependents(of: ids).subtracting(ids)))
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// An accepted control record that has not changed the graph yet.
package struct Activation: Sendable {
    enum Change: Sendable {
        case deploy(ControlRecord.Deploy)
        case drop(ControlRecord.Drop)
        /// These relations existed before but have no operators. They are to be installed.
        case build([String], [GraphNode])
    }

    package let version: Int64
    let change: Change
    /// The nodes that a drop removes.
    let removed: Set<OperatorID>
    /// The catalog right after the record.
    let catalog: Catalog

    /// nil for a record that does not change the graph.
    package init?(version: Int64, record: ControlRecord, before: ControlState, after: ControlState) {
        self.version = version
        catalog = after.catalog
        switch record {
        case .deploy(let deploy):
            change = .deploy(deploy)
            removed = []
        case .drop(let drop):
            change = .drop(drop)
            // Nodes that other relations share stay.
            removed = Set(before.nodes.map(\.id)).subtracting(after.nodes.map(\.id))
        case .resume:
            let names = before.idle.subtracting(after.idle)
            guard !names.isEmpty else { return nil }
            change = .build(names.sorted(), after.missing(names, beside: after.idle))
            removed = []
        case .cluster, .state, .suspend, .snapshot, .trim, .trap:
            return nil
        }
    }

    /// Relations to build that no record asks for.
    init(building names: Set<String>, _ nodes: [GraphNode], version: Int64, fold: ControlState) {
        self.version = version
        catalog = fold.catalog
        change = .build(names.sorted(), nodes)
        removed = []
    }

    /// Whether it installs the operator.
    func brings(_ id: OperatorID) -> Bool {
        switch change {
        case .deploy(let deploy): deploy.deployments.contains { $0.graph.nodes.contains { $0.id == id } }
        case .build(_, let nodes): nodes.contains { $0.id == id }
        case .drop: false
        }
    }

    var names: [String] {
        switch change {
        case .deploy(let deploy): deploy.deployments.map(\.relation.name)
        case .drop(let drop): drop.names
        case .build(let names, _): names
        }
    }

    /// The tables that it creates.
    var tables: Set<String> {
        if case .drop = change { return [] }
        return Set(names.filter { if case .table = catalog[$0]?.kind { true } else { false } })
    }

    /// Tables keep no rows, so they are correct at once.
    var holdsTablesOnly: Bool { tables == Set(names) }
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
    let names: Set<String>
    /// The relations' own operators and tables. The main lane takes them over.
    let nodes: Set<OperatorID>
    /// Operators of other relations that they will read in the main lane.
    let shared: Set<OperatorID>
    let tables: Set<String>
    /// The frontier names of the topics that it reads.
    let topics: [String]
    let seeds: [String: Seed]
    /// Where each partition is read from.
    let start: [TopicPartition: Int64]
    var position: [TopicPartition: Int64]
    var step: Int64 = 0
    var reports = SourceReports()
    /// When its last step began, and the most records that it took from one partition.
    var began = Instant(microseconds: 0)
    var stepRecords: Int64 = 0
    var isCancelled = false
    /// Some of the relations have outgrown their memory, or what they read is built again: so are they, but for what is suspended.
    var isOvergrown = false
    var failure: CoordinationError?
    /// Its lane has stopped working by itself. Between the next two epochs, it is taken over or given up.
    var isEnding = false

    init(
        version: Int64, names: Set<String>, nodes: Set<OperatorID>, shared: Set<OperatorID>, tables: Set<String>,
        topics: [String], seeds: [String: Seed], start: [TopicPartition: Int64]
    ) {
        self.version = version
        self.names = names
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
            progress.done += position - from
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
    /// The operators to install for `names`, if `others` have none either.
    func missing(_ names: Set<String>, beside others: Set<String>) -> [GraphNode] {
        let absent = Set(nodes(onlyFor: others).map(\.id))
        return nodes(onlyFor: names.union(others)).filter { !absent.contains($0.id) }
    }
}

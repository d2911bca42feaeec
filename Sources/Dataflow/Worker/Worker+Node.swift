internal import CXXHash

// The nodes and edges of a worker's running graph of operators. A `Node` here is not a machine. It wraps one operator,
// such as a filter or a join, with all that the worker tracks for it: its consumers, its counters, and its progress in
// the current *epoch*, the step in which a batch of new records passes through the graph.

extension Worker {
    /// The way from a node to one of its consumers.
    struct Edge {
        let node: Node
        let port: Int
        /// The columns that are read downstream of the edge. They are fewer than all only if the node has a ``Demand``.
        var reads: ColumnSet = .all

        func prefetch() { prefetchObject(node) }
    }

    /// An installed node: its operator, and its progress in the current epoch.
    final class Node {
        let id: OperatorID
        var operation: Operator
        /// The last clock time that the operator was told.
        var clock: Int64?
        var consumers: [Edge] = []
        /// The greatest number of exchanges on any path to the node's output.
        var depth: Int = 0
        /// Whether its rows can reach another worker.
        var feedsExchange: Bool = false
        /// One bit for each source upstream of the node. Sources share bits if there are many.
        var origins: UInt64 = 0
        /// Whether its rows may come as updates: see ``Delta/withoutEmptyUpdates()``.
        var hasUpdates: Bool = false
        /// The node's index in ``Schedule/active``. nil while the epoch has not reached the node.
        var place: Int32?
        /// Whether it has still to flush.
        var isWaiting: Bool = false
        /// For the operator of a table with a key, whether it had emitted no rows before this epoch.
        var wasEmpty: Bool = false
        /// The index that a lookup reads.
        var index: Node?
        /// Whether the node has received retractions in this epoch.
        var hasRetractions: Bool = false
        /// If this is set, the operator moves to disk before its next batch, if it can.
        var spill: (() -> Void)?
        /// Whether downstream operators are processing this node's rows right now.
        var isEmitting: Bool = false
        /// The node's position in topological order, which is greater than that of its inputs.
        var rank: Int = 0
        var rowsIn: Int64 = 0
        var rowsOut: Int64 = 0
        /// The time spent in the operator itself, without its consumers. `nanosecondsBefore` is the value when the
        /// epoch began.
        var nanoseconds: Int64 = 0
        var nanosecondsBefore: Int64 = 0
        /// nil if the worker has no clock.
        var meter: Meter?

        /// Set when the views that need the node have been given up, so that the node does no more work.
        let stop: StopFlag
        /// While the node builds only a slice of its state, the filter for each input. Otherwise the list is empty.
        var prefilters: [SlicePrefilter] = []
        /// The imports that receive this node's rows for operators of other dataflows.
        var imports: [ImportedRows] = []
        let role: Role
        private let schedule: Schedule

        // Epochs rarely read the fields from here on, so they come last and stay out of the cache.
        var spec: GraphNode
        /// Caches which parts of the node's rows are read.
        var demand: Demand?
        /// The types of the operator's inputs.
        let inputs: [[DataType]]
        /// The relations that need its rows, as ``Worker/route(errors:)`` last found them.
        var readers: Set<RelationID> = []

        /// The kinds of operators that an epoch treats apart. It is cheaper to read than the kind itself.
        enum Role {
            case exchange, expand, index, upsert, other
            /// The node only passes columns on. It has no state, cannot fail, and takes no time worth measuring.
            case relay
        }

        init(_ spec: GraphNode, _ operation: Operator, inputs: [[DataType]], in worker: Worker) {
            role =
                switch spec.kind {
                case .exchange, .broadcast: .exchange
                case .expand: .expand
                case .index: .index
                case .upsert: .upsert
                case .unionAll, .paths: .relay
                case .project(let values) where values.allSatisfy({ if case .column = $0 { true } else { false } }):
                    .relay
                default: .other
                }
            id = spec.id
            schedule = worker.schedule
            self.spec = spec
            self.operation = operation
            self.inputs = inputs
            stop = StopFlag(common: worker.stop)
            operation.stop = stop
        }

        func prefetchParts() {
            prefetchObject(operation)
            if let meter { prefetchObject(meter) }
            consumers.withUnsafeBytes { cache_prefetch($0.baseAddress) }
        }

        /// See ``Schedule``.
        var stage: Int { feedsExchange ? depth : ExchangeMessage.lastStage }
        var position: Int64 { Schedule.position(stage: stage, rank: rank) }

        /// Whether the node receives and emits no more rows in this epoch.
        var isDone: Bool { origins & schedule.origins == 0 || position < schedule.position }
    }
}

/// Between small epochs, the graph leaves the CPU's cache. This asks for an object's first lines all at once.
@inline(__always)
private func prefetchObject(_ object: some AnyObject) {
    let start = Unmanaged.passUnretained(object).toOpaque()
    for line in 0..<4 { cache_prefetch(start + 64 * line) }
}

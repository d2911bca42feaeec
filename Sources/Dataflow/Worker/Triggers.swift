/// In each epoch (a step of the pipeline), a worker normally runs only the operators that new rows reach. But some
/// operators have work without any rows: when the clock moves, or when a table's *watermark*, the event time that its
/// records have reached, passes the end of a window. This type lists the nodes of the worker's graph that have such
/// operators, and the nodes that were just installed or woken, so that the worker can start them when an epoch begins.
struct Triggers {
    /// The nodes that take part in the next epoch, even if no row reaches them.
    var due: [Worker.Node] = []
    /// By table, the nodes that drop state when its watermark moves.
    private(set) var expiring: [RelationID: [Worker.Node]] = [:]
    /// The nodes that emit watermarks.
    private(set) var watchers: [Worker.Node] = []
    /// For each watcher, the ``Worker/Node/origins`` of its tables and of its readers. nil after a change of the graph.
    private var watchedOrigins: [UInt64]?
    private var temporals: [Worker.Node] = []

    mutating func add(_ node: Worker.Node) {
        due.append(node)
        watchedOrigins = nil
        if case .temporal = node.spec.kind { temporals.append(node) }
        if case .watermark = node.spec.kind { watchers.append(node) }
        for table in node.spec.kind.expiryTables { expiring[table, default: []].append(node) }
    }

    mutating func remove(_ ids: Set<OperatorID>) {
        func isGone(_ node: Worker.Node) -> Bool { ids.contains(node.spec.id) }
        due.removeAll(where: isGone)
        temporals.removeAll(where: isGone)
        watchers.removeAll(where: isGone)
        watchedOrigins = nil
        expiring = expiring.mapValues { $0.filter { !isGone($0) } }.filter { !$0.value.isEmpty }
    }

    /// Returns the nodes that are due, and forgets them. The result also has the time-dependent nodes whose clock has
    /// moved.
    mutating func take(clock: Int64?) -> [Worker.Node] {
        exchange(&due, with: []) + temporals.filter { clock != nil && $0.clock != clock }
    }

    /// The watchers whose watermarks may move, or whose readers may get rows.
    mutating func watchers(reachedFrom origins: UInt64, source: (RelationID) -> Worker.Node?) -> [Worker.Node] {
        func readers(of node: Worker.Node) -> UInt64 {
            node.consumers.reduce(0) { $0 | ($1.node.spec.inputs.count == 1 ? readers(of: $1.node) : $1.node.origins) }
        }
        func watched(by node: Worker.Node) -> UInt64 {
            guard case .watermark(let tables) = node.spec.kind else { return 0 }
            return tables.reduce(readers(of: node)) { $0 | (source($1)?.origins ?? 0) }
        }
        let all: [UInt64] = watchedOrigins ?? watchers.map(watched)
        watchedOrigins = all
        return all.indices.compactMap { all[$0] & origins == 0 ? nil : watchers[$0] }
    }
}

extension OperatorKind {
    /// The tables whose watermarks let the operator drop state.
    package var expiryTables: Set<RelationID> {
        let expiries: [Expiry?] =
            switch self {
            case .join(let join): [join.leftExpiry, join.rightExpiry]
            case .asOf(let join): [join.leftExpiry, join.rightExpiry]
            case .aggregate(let aggregate): [aggregate.expiry, aggregate.resultExpiry]
            case .topN(let topN): [topN.expiry]
            case .session(let session): [session.expiry]
            case .over(let over): [over.anyExpiry]
            default: []
            }
        return Set(expiries.flatMap { $0?.sources ?? [] })
    }
}

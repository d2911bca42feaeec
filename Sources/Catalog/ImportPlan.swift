/// A new view must also reflect the rows that arrived before it existed. Reading them from the log again is slow, and
/// impossible once old records are deleted. But running operators often hold those rows already: a join, for example,
/// keeps both of its inputs.
///
/// This plan decides where the operators of a new view or version get the earlier rows. It walks upstream from the new
/// operators through the operators that they share with other relations. Where an operator's state has all the rows,
/// that state is *imported*. Any other shared operator is *copied*, which means that it runs a second time for the
/// build. A table that the walk reaches is read from the log. In this file, a "node" is an operator.
package struct ImportPlan: Sendable {
    /// A place in the graph of operators whose state supplies all rows that have passed it, and then their changes.
    package struct StateImport: Hashable, Sendable, Codable {
        package var node: OperatorID
        /// The input whose rows the node keeps. nil for its output.
        package var port: Int?
        /// The view that has the same rows. nil if the node itself has them.
        package var view: RelationID?
        package var types: [DataType]

        /// The id under which the ``ImportPlan/copies`` read the imported rows.
        package var standIn: OperatorID { port.map { OperatorID(1 << 40 + 2 * node.rawValue + $0) } ?? node }
    }

    /// Whose state may be imported, besides that of the views that are read.
    package enum Reach: Sendable {
        case tables, tablesAndIndexes, all
    }

    package private(set) var imports: [StateImport] = []
    /// Shared operators that run once more while the new ones are built, in order.
    package private(set) var copies: [GraphNode] = []
    /// The tables whose records are read.
    package private(set) var tables: Set<RelationID> = []
    /// The copies whose original's state comes from deleted records. These copies would not give the same rows again.
    package private(set) var lost: Set<OperatorID> = []
    /// The operators that do not run again, and that may have met row errors (rows whose computation failed).
    package private(set) var fallible: Set<OperatorID> = []

    private let catalog: CatalogState
    /// For the nodes that feed the new nodes, the first view that has their rows.
    private var views: [OperatorID: RelationID] = [:]
    /// See ``CatalogState/joinInputs(lentTo:)``.
    private var lent: [StateImport] = []
    private let repeatsErrors: Bool
    private let reach: Reach

    /// - Parameters:
    ///   - repeatsErrors: whether all operators that may have met row errors must run again.
    ///   - hasRows: whether a view has the rows of its input, on the workers that gave them.
    package init(
        for new: [GraphNode], _ catalog: CatalogState, reach: Reach = .all, repeatsErrors: Bool = false,
        hasRows: (GraphNode) -> Bool = { _ in true }
    ) {
        (self.catalog, self.repeatsErrors) = (catalog, repeatsErrors)
        self.reach = reach
        let own: Set<OperatorID> = Set(new.map(\.id))
        var wanted: Set<OperatorID> = Set(new.flatMap(\.inputs)).subtracting(own)
        let feeders: [GraphNode] = catalog.nodes(upTo: wanted)
        // The nodes of a table have many readers, and no view stands for them.
        for feeder in feeders where catalog[feeder.owner]?.schema == nil {
            for node in catalog.nodes(with: .reads(feeder.id)).reversed() where !own.contains(node.id) {
                if case .view(let view) = node.kind, hasRows(node) { views[feeder.id] = view.id }
            }
        }
        for stateImport in catalog.joinInputs(lentTo: new) {
            guard let join: GraphNode = catalog.node(stateImport.node), let port: Int = stateImport.port,
                keepsInput(port, of: join)
            else {
                continue
            }
            if allows(stateImport) { lent.append(stateImport) } else { lost.insert(stateImport.node) }
        }
        imports = lent
        for node in feeders.reversed() where wanted.contains(node.id) { plan(node, &wanted) }
        // A table that is read anyway has its own operators in the dataflow.
        imports.removeAll { [tables, catalog] in catalog.node($0.node).map { tables.contains($0.owner) } == true }
        copies.reverse()
        findLost()
        for stateImport in imports { fallible.formUnion(fallible(upTo: stateImport)) }
        fallible.subtract(copies.map(\.id))
    }

    private mutating func plan(_ node: GraphNode, _ wanted: inout Set<OperatorID>) {
        var whole = StateImport(node: node.id, types: node.types)
        if case .view(let view) = node.kind {
            whole.view = view.id
            return imports.append(whole)
        }
        if node.kind.keepsOutput, allows(whole) { return imports.append(whole) }
        guard catalog[node.owner]?.schema == nil else {
            tables.insert(node.owner)
            return
        }
        whole.view = views[node.id]
        if whole.view != nil, allows(whole) { return imports.append(whole) }
        var copy: GraphNode = node
        if let stateImport: StateImport = imports.first(where: { indexed(by: $0).contains(node.id) }),
            isUnplaced(node.id)
        {
            copy.kind = .project(node.types.enumerated().map { .column($0, type: $1) })
            copy.inputs = [stateImport.standIn]
            return copies.append(copy)
        }
        for (port, input) in node.inputs.enumerated() {
            let stateImport = StateImport(node: node.id, port: port, types: catalog.node(input)?.types ?? [])
            if keepsInput(port, of: node), allows(stateImport) {
                imports.append(stateImport)
                copy.inputs[port] = stateImport.standIn
            } else {
                wanted.insert(input)
            }
        }
        copies.append(copy)
    }

    /// The nodes whose rows an index has in its first columns, the nearest first. For the input of a join that lends its rows,
    /// it is the node before the exchange. Empty for other imports.
    private func indexed(by stateImport: StateImport) -> [OperatorID] {
        if lent.contains(stateImport) { return [catalog.origin(ofLent: stateImport)].compactMap(\.self) }
        guard let index: GraphNode = catalog.node(stateImport.node), case .index = index.kind else { return [] }
        var found: [OperatorID] = index.inputs
        while let node: GraphNode = catalog.node(found[found.count - 1]),
            let input: GraphNode = node.inputs.first.flatMap({ catalog.node($0) })
        {
            switch node.kind {
            case .exchange: break
            case .project(let values) where values.starts(with: input.types.enumerated().map { .column($0, type: $1) }):
                break
            default: return found
            }
            found.append(input.id)
        }
        return found
    }

    /// Whether the node's rows come from the log, and may be on any worker.
    private func isUnplaced(_ id: OperatorID) -> Bool {
        guard let node: GraphNode = catalog.node(id) else { return false }
        switch node.kind {
        case .source: return true
        case .filter, .project, .expand: return isUnplaced(node.inputs[0])
        default: return false
        }
    }

    private func allows(_ stateImport: StateImport) -> Bool {
        switch (catalog.node(stateImport.node)?.kind, reach) {
        case (_, .all), (.upsert, _), (.index, .tablesAndIndexes): !repeatsErrors || fallible(upTo: stateImport).isEmpty
        default: false
        }
    }

    /// Returns the operators up to an import that may have met row errors. The search stops at views, because views and
    /// tables report their own errors.
    private func fallible(upTo stateImport: StateImport) -> Set<OperatorID> {
        var open: [OperatorID] =
            stateImport.port.flatMap { catalog.node(stateImport.node)?.inputs[$0] }.map { [$0] } ?? [stateImport.node]
        var (seen, found): (Set<OperatorID>, Set<OperatorID>) = ([], [])
        while let id: OperatorID = open.popLast() {
            guard seen.insert(id).inserted, let node: GraphNode = catalog.node(id) else { continue }
            if case .view = node.kind { continue }
            if node.mayFail { found.insert(id) }
            open += node.inputs
        }
        return found
    }

    private mutating func findLost() {
        var cuts: [OperatorID: [Relation.TrimPoint]] = [:]
        for table in tables.compactMap({ catalog[$0] }) {
            if let node: OperatorID = table.node, let cut: Relation.TrimPoint = table.lostRows { cuts[node] = [cut] }
        }
        guard !cuts.isEmpty else { return }
        for copy in copies {
            let own: Set<Relation.TrimPoint> = Set(copy.inputs.flatMap { cuts[$0] ?? [] })
            cuts[copy.id] = Array(own)
            if copy.kind.keepsState, own.contains(where: { $0.wasSeen(by: copy.id) }) { lost.insert(copy.id) }
        }
        // An index must have the same rows as the path of its input.
        for stateImport in imports
        where indexed(by: stateImport).contains(where: {
            cuts[$0]?.contains { $0.wasSeen(by: stateImport.node) } == true
        }) {
            lost.insert(stateImport.node)
        }
    }

    /// Whether the node's state has all rows of an input that count.
    private func keepsInput(_ port: Int, of node: GraphNode) -> Bool {
        switch node.kind {
        case .over(let over): return over.anyExpiry == nil
        case .session(let session): return session.expiry == nil
        case .index: return true
        case .join(let join):
            guard join.constant == nil, (port == 0 ? join.leftExpiry : join.rightExpiry) == nil else { return false }
            guard port == 0 ? join.kind.tracksLeft && join.kind != .semi : join.kind.tracksRight else { return true }
            // Rows with a NULL key are shown, but not kept.
            return (port == 0 ? join.leftKeys : join.rightKeys).enumerated().allSatisfy {
                join.nullSafe.contains($0.offset) || isNeverNull($0.element, of: node.inputs[port])
            }
        default: return false
        }
    }

    private func isNeverNull(_ column: Int, of id: OperatorID) -> Bool {
        guard let node: GraphNode = catalog.node(id) else { return false }
        switch node.kind {
        case .source(let table): return catalog[table]?.schema?.sourceColumns[column].isNullable == false
        case .view(let view):
            return catalog[view.id]?.columns.dropFirst(column).first?.isNullable == false
        case .filter, .exchange, .broadcast, .upsert: return isNeverNull(column, of: node.inputs[0])
        case .project(let expressions):
            guard case .column(let source, _) = expressions[column] else { return false }
            return isNeverNull(source, of: node.inputs[0])
        case .aggregate(let aggregate):
            return column < aggregate.groupBy.count && isNeverNull(aggregate.groupBy[column], of: node.inputs[0])
        case .join(let join):
            let width: Int = catalog.node(node.inputs[0])?.types.count ?? 0
            return column < width
                ? join.kind != .full && isNeverNull(column, of: node.inputs[0])
                : join.kind == .inner && isNeverNull(column - width, of: node.inputs[1])
        default: return false
        }
    }
}

extension CatalogState {
    /// Returns the inputs of other relations' joins that hold the rows which the `new` operators read. Such a join
    /// *lends* its rows. A view reads the filters and projections before another view's join only if the table's
    /// records are deleted, so that the join alone still has the rows.
    package func joinInputs(lentTo new: [GraphNode]) -> [ImportPlan.StateImport] {
        let own = Set(new.map(\.id))
        var read: [OperatorID: OperatorKind] = [:]
        for reader in new {
            guard case .exchange = reader.kind, !own.contains(reader.inputs[0]), let input = node(reader.inputs[0]),
                self[input.owner]?.schema == nil, isPlainPathOfCutTable(input.id)
            else { continue }
            read[input.id] = reader.kind
        }
        guard !read.isEmpty else { return [] }
        let owners = Set(new.map(\.owner))
        var imports: [ImportPlan.StateImport] = []
        for join in nodes where !owners.contains(join.owner) {
            guard case .join = join.kind else { continue }
            for (port, input) in join.inputs.enumerated() {
                guard let exchange: GraphNode = node(input), case .exchange = exchange.kind,
                    read[exchange.inputs[0]] == exchange.kind
                else { continue }
                read[exchange.inputs[0]] = nil
                imports.append(ImportPlan.StateImport(node: join.id, port: port, types: exchange.types))
            }
        }
        return imports
    }

    /// Returns the operator whose output is held by `stateImport`, which is one of the ``joinInputs(lentTo:)``.
    package func origin(ofLent stateImport: ImportPlan.StateImport) -> OperatorID? {
        stateImport.port.flatMap { node(node(stateImport.node)?.inputs[$0]) }?.inputs.first
    }

    /// Whether only filters and projections lie between the node and a table that has lost rows.
    private func isPlainPathOfCutTable(_ id: OperatorID) -> Bool {
        guard let node: GraphNode = node(id) else { return false }
        switch node.kind {
        case .source: return self[node.owner]?.lostRows != nil
        case .filter, .project: return isPlainPathOfCutTable(node.inputs[0])
        default: return false
        }
    }
}

extension OperatorKind {
    package var keepsState: Bool {
        switch self {
        case .aggregate, .join, .topN, .session, .over, .temporal, .asOf, .upsert, .versions, .gate, .process, .index,
            .recursion:
            true
        case .source, .scan, .values, .filter, .project, .unionAll, .lookup, .paths, .expand, .records, .watermark,
            .exchange, .broadcast, .repeated, .view, .sink:
            false
        }
    }

    /// Whether the operator's present output can be rebuilt from its state.
    fileprivate var keepsOutput: Bool {
        switch self {
        case .upsert: true
        case .aggregate(let aggregate): aggregate.expiry == nil && aggregate.resultExpiry == nil
        case .topN(let topN): topN.expiry == nil
        default: false
        }
    }
}

extension GraphNode {
    fileprivate var mayFail: Bool {
        switch kind {
        case .aggregate(let aggregate): aggregate.calls.contains(where: \.mayFail)
        case .over, .expand, .session, .process, .recursion: true
        default: !kind.expressions.allSatisfy(\.onlyCompares)
        }
    }
}

extension AggregateCall {
    /// Whether the call may fail for a row. This is a cautious guess from the function and the type alone.
    package var mayFail: Bool {
        ![.count, .min, .max, .boolAnd, .boolOr].contains(function)
            && !([.sum, .avg].contains(function) && [.bigint, .numeric].contains(type))
    }
}

extension ImportPlan.StateImport {
    package init(outputOf node: GraphNode) { self.init(node: node.id, types: node.types) }
}

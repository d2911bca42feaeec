package import Dataflow

/// The statement TRACE tells a user which records in the log have produced certain rows of a view. This file binds that
/// statement. The resulting plan has the query that selects the rows, and the operators between the tables and the
/// view, which a ``Tracer`` then runs again.
///
/// The plan covers only what the client is allowed to see: it stops at a view whose inputs the client may not read. See
/// `docs/decisions/0068-trace.md`.
package struct TracePlan: Sendable {
    package let relation: Relation
    /// The query that gives the rows which meet the condition, with the client's rights.
    package let query: QueryPlan
    package let scanned: [RelationID]
    package let catalog: Catalog
    /// The relation's last operator. nil if the client may not read the relation's inputs.
    fileprivate(set) var root: OperatorID?
    /// The operators to trace. A view whose inputs the client may not read has no inputs here.
    fileprivate(set) var nodes: [OperatorID: GraphNode] = [:]
    fileprivate(set) var terms: [SliceNeeds.Term] = []

    /// Whether the trace also reads rows from the shards after its query has run.
    package var readsShards: Bool {
        nodes.values.contains { node in
            switch node.kind {
            case .view: node.inputs.isEmpty
            case .upsert: catalog[node.owner]?.cut != nil
            default: false
            }
        }
    }

    /// Adds the operators of a relation, and those of its inputs. Returns false, and adds nothing, unless the client
    /// may read everything that these operators read. Otherwise, seeing which records reach a row would reveal
    /// something about the forbidden inputs.
    fileprivate mutating func add(_ last: GraphNode, of view: Relation, unstored: [GraphNode] = []) -> Bool {
        var read: Set<RelationID> = [view.id]
        var names: [RelationID] = catalog.state.inputs(of: view)
        while let id: RelationID = names.popLast() {
            guard read.insert(id).inserted, let input: Relation = catalog[id], input.isInlined else { continue }
            names += catalog.state.inputs(of: input)
        }
        var own: [OperatorID: GraphNode] = [last.id: last]
        var below: [(node: GraphNode, view: RelationID)] = []
        var open: [OperatorID] = last.inputs
        while let id: OperatorID = open.popLast() {
            guard own[id] == nil,
                let node: GraphNode = (unstored.first { $0.id == id } ?? catalog.state.node(id))?.withPlainJoins
            else { continue }
            if case .view(let input) = node.kind {
                read.insert(input.id)
                below.append((node, input.id))
                continue
            }
            if case .source(let table) = node.kind { read.insert(table) }
            own[id] = node
            open += node.inputs
        }
        guard read.allSatisfy({ catalog.refusal?(.read, $0) == nil }) else { return false }
        // The records of a table with a key include the rows that were replaced or deleted.
        for case .source(let table) in own.values.map(\.kind) where catalog[table]?.schema?.primaryKey.isEmpty == false
        {
            guard catalog.refusal?(.history, table) == nil else { return false }
        }
        nodes.merge(own) { $1 }
        for (node, id) in below where nodes[node.id] == nil {
            if let input: Relation = catalog[id], add(node, of: input) { continue }
            nodes[node.id] = node
            nodes[node.id]?.inputs = []
        }
        return true
    }
}

extension StatementBinder {
    package func trace(_ name: NameSyntax, where condition: ExpressionSyntax?) throws(Failure) -> TracePlan {
        let relation: Relation = try relation(name, "view or table") { $0.kind != .sink && !$0.isDefinition }
        guard !relation.isTemporary else { throw .unsupported("TRACE of a temporary relation", at: name.location) }
        let (query, scanned, _) = try ViewBinder.bind(QuerySyntax(name, where: condition), catalog: catalog)
        guard query.readsSystem != true else {
            throw .unsupported("a system relation or function in a trace", at: name.location)
        }
        var plan: TracePlan = TracePlan(relation: relation, query: query, scanned: scanned, catalog: catalog)
        plan.terms = try (namedTerms(for: relation, where: condition, from: nil, to: nil, in: "a trace") ?? [])
            .enumerated().map { SliceNeeds.Term(term: $1.term, root: $0) }
        guard catalog.refusal?(.read, relation.id) == nil else { return plan }
        let unstored: [GraphNode] = relation.isInlined ? try operators(ofPlainView: name) : []
        if let last: GraphNode = unstored.last ?? catalog.state.node(relation.node),
            plan.add(last, of: relation, unstored: unstored)
        {
            plan.root = last.id
        }
        return plan
    }

    private func operators(ofPlainView name: NameSyntax) throws(Failure) -> [GraphNode] {
        let view: CreateViewSyntax = CreateViewSyntax(
            name: NameSyntax(name: "_dataprism_trace", location: name.location), ifNotExists: false, columns: [],
            query: QuerySyntax(name, where: nil), isMaterialized: true)
        var alone: Catalog = catalog
        alone.sharing = .nothing
        do throws(Failure) { return try ViewBinder.bind(view, "", catalog: alone).0.graph.nodes } catch {
            throw .unsupported(
                "TRACE of a view that cannot be materialized", at: name.location, hint: "Trace what it reads.")
        }
    }
}

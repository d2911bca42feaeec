internal import Actors
package import Coordination
package import Dataflow
package import SQL
internal import Session

/// The facts from which `EXPLAIN WHY` (why does a view lag?) and `EXPLAIN STOP` (what would an outage do?) work out
/// their answers: the cluster's measurements and the catalog at one moment. Its methods look up an operator's load and
/// the tables whose progress it waits for, and format names and errors, hiding those that the client has no right to
/// see.
package struct Survey {
    let measures: Measures
    let catalog: Catalog
    let dependencies: RelationDependencies
    let connectors: ConnectorRegistry
    let rights: Rights?

    package init(_ services: QualityServices, _ catalog: Catalog, _ rights: Rights?) async {
        measures = await services.measures(Measures.Wanted(operators: true))
        self.catalog = catalog
        self.rights = rights
        dependencies = RelationDependencies(catalog.state)
        connectors = services.connectors
    }

    func allows(_ demand: Demand) -> Bool { rights?.allows(demand, in: catalog) ?? true }

    func flow(_ id: RelationID) -> Measures.Flow { measures.flows[id] ?? Measures.Flow() }

    func name(_ id: RelationID) -> String { allows(.see(id)) ? catalog.name(of: id) : "(hidden)" }

    /// Returns the relation's quoted name for use in a sentence.
    func quoted(_ id: RelationID) -> String { allows(.see(id)) ? "\"\(catalog.name(of: id))\"" : "another relation" }

    func quoted(_ ids: some Sequence<RelationID>) -> String { Set(ids.map(quoted)).sorted().joined(separator: ", ") }

    /// Returns an error's text after a colon, or nothing if the client may not see it. An error may reveal hidden data.
    func error(_ text: String?, of id: RelationID) -> String {
        guard let text, allows(.steer(id)), let relation: Relation = catalog[id] else { return "" }
        return ": " + (rights?.shown(error: text, of: relation) ?? text)
    }

    func node(_ place: Int) -> String {
        measures.nodes[place].name.map { allows(.right(.operate)) ? "node \($0)" : "a node" } ?? "the node"
    }

    func worker(_ index: Int) -> String {
        let worker: Measures.Worker = measures.workers[index]
        return "worker \(worker.number)" + (measures.nodes[worker.node].name == nil ? "" : " of \(node(worker.node))")
    }

    /// The CPUs that these operators keep busy in the main dataflow.
    func work(of ids: some Sequence<OperatorID>) -> Double {
        ids.reduce(0) { sum, id in sum + (measures.operators[id].map { $0.place == .main ? $0.busy : 0 } ?? 0) }
    }

    /// The tables whose watermarks let an operator drop its state.
    func expirySources(of node: GraphNode) -> Set<RelationID> {
        let expiries: [Expiry?] =
            switch node.kind {
            case .join(let join): [join.leftExpiry, join.rightExpiry]
            case .asOf(let join): [join.leftExpiry, join.rightExpiry]
            case .aggregate(let aggregate): [aggregate.expiry, aggregate.resultExpiry]
            case .topN(let top): [top.expiry]
            case .over(let over): [over.anyExpiry]
            case .session(let session): [session.expiry]
            default: []
            }
        return Set(expiries.flatMap { $0?.sources ?? [] }).union(watched(by: node))
    }

    /// The tables whose watermarks a gate follows. Empty for other operators.
    func watched(by node: GraphNode) -> [RelationID] {
        guard case .gate = node.kind else { return [] }
        var next: GraphNode? = node
        while let input: GraphNode = next?.inputs.last.flatMap({ dependencies.nodes[$0] }) {
            if case .watermark(let tables) = input.kind { return tables }
            next = input
        }
        return []
    }
}

extension String {
    /// The string with a capital first letter, for the beginning of a sentence.
    var capitalised: String { prefix(1).uppercased() + dropFirst() }
}

extension Relation {
    package var hasFreshness: Bool { isQueryable || kind == .sink }
}

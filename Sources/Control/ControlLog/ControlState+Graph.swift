internal import Actors
package import Dataflow
package import Log

// All tables, views and sinks (relations) run as one graph of operators, which reads the topics of the log. Many
// decisions depend on who reads whom in that graph: whether a new view fits into it, which readers stop when a view is
// suspended (no longer kept up to date), and whether old records may be deleted. These queries of the control state,
// the cluster's agreed catalog, give the answers. In this file, a node is an operator of the graph.

extension ControlState {
    /// Returns the operators that a relation owns.
    package func nodes(of id: RelationID) -> [GraphNode] { catalog.nodes(ownedBy: [id]) }

    /// Relations without operators: suspended views and everything that reads them.
    package var idle: Set<RelationID> { suspended.isEmpty ? [] : dependents(of: Set(suspended.keys)) }

    /// These relations and everything that reads them, directly or indirectly.
    package func dependents(of ids: Set<RelationID>) -> Set<RelationID> { catalog.dependents(of: ids) }

    /// The operators that only these relations need, in order.
    package func nodes(onlyFor ids: Set<RelationID>) -> [GraphNode] { catalog.nodes(onlyFor: ids) }

    /// The topics that these tables read, in order of name.
    package func topics(of tables: some Sequence<RelationID>) -> [Topic] {
        Set(tables.compactMap { catalog[$0]?.schema?.topic }).sorted().compactMap { topics[$0] }
    }

    /// Why the deployment's nodes do not fit the deployed graph. nil if they do.
    func unfit(_ deployment: Deployment) -> String? {
        let name = deployment.relation.name
        var own: Set<OperatorID> = []
        let known: KnownNodes =
            deployment.relation.sharesState == true
            ? KnownNodes(withState: catalog.nodes(upTo: Set(deployment.graph.nodes.flatMap(\.inputs)))) : catalog.known
        let lent: [OperatorID] = catalog.joinInputs(lentTo: deployment.graph.nodes).compactMap(catalog.origin(ofLent:))
        func isOffered(_ id: OperatorID) -> Bool {
            guard let owner: Relation = catalog.node(id).flatMap({ catalog[$0.owner] }) else { return false }
            let tables: [Topic.Table] = owner.schema.flatMap { topics[$0.topic]?.tables } ?? []
            return known.isShareable(id) || owner.node == id || lent.contains(id)
                || deployment.readsSources && tables.contains { $0.node == id }
        }
        for node in deployment.graph.nodes {
            guard node.id.rawValue >= catalog.nextOperator, own.insert(node.id).inserted else {
                return "operator \(node.id.rawValue) of \"\(name)\" was used before"
            }
            guard node.owner == deployment.relation.id else {
                return "operator \(node.id.rawValue) of \"\(name)\" is owned by \(node.owner.label)"
            }
            for input in node.inputs where !own.contains(input) && !isOffered(input) {
                return "operator \(node.id.rawValue) of \"\(name)\" reads \(input.rawValue), which no relation offers"
            }
        }
        if let node = deployment.relation.node, !own.contains(node) {
            return "\"\(name)\" has no operator \(node.rawValue)"
        }
        return nil
    }

    /// Returns the operators that `isWanted` accepts and all operators that feed them, in order.
    package func feeders(of isWanted: (GraphNode) -> Bool) -> [GraphNode] {
        var needed: Set<OperatorID> = []
        for node in nodes.reversed() where isWanted(node) || needed.contains(node.id) {
            needed.formUnion(node.inputs + [node.id])
        }
        return nodes.filter { needed.contains($0.id) }
    }

    /// Relations whose rows depend on the time.
    package var clockReaders: Set<RelationID> { readers { if case .temporal = $0.kind { true } else { false } } }

    /// Returns the views and sinks that get rows through an operator that `isWanted` accepts, and everything that reads
    /// them.
    package func readers(of isWanted: (GraphNode) -> Bool) -> Set<RelationID> {
        var readers: Set<RelationID> = []
        var feeding: Set<OperatorID> = []
        for node in nodes {
            guard isWanted(node) || node.inputs.contains(where: feeding.contains) else { continue }
            feeding.insert(node.id)
            switch node.kind {
            case .view, .sink: readers.insert(node.owner)
            default: break
            }
        }
        return dependents(of: readers)
    }

    /// Why a relation is not kept up to date. nil unless it is suspended or reads a suspended view.
    package func suspension(of id: RelationID) -> String? {
        guard !suspended.isEmpty, idle.contains(id) else { return nil }
        let source = suspended.keys.sorted().first { $0 == id || dependents(of: [$0]).contains(id) } ?? id
        let reason = suspended[source]?.reason ?? ""
        let (own, other): (String, String) = (catalog.name(of: id), catalog.name(of: source))
        let subject = source == id ? "\"\(own)\" is suspended" : "\"\(own)\" reads \"\(other)\", which is suspended"
        // A version in an open release is not kept, so it cannot be resumed.
        if catalog.isInOpenRelease(source) {
            return "\(subject): \(reason). That ends its release: fix the cause, and release it again"
        }
        let kind: String = catalog[source]?.kind == .sink ? "SINK" : "MATERIALIZED VIEW"
        return "\(subject): \(reason). ALTER \(kind) \(other) RESUME lets it go on"
    }

    /// The tables that a relation reads, directly or indirectly, in order of name.
    package func tables(under id: RelationID) -> [TableSchema] {
        var found: [TableSchema] = []
        var seen: Set<RelationID> = [id]
        var open = [id]
        while let next = open.popLast() {
            guard let relation = catalog[next] else { continue }
            if let schema: TableSchema = relation.schema { found.append(schema) }
            for dependency in relation.dependencies where seen.insert(dependency).inserted { open.append(dependency) }
        }
        return found.sorted { $0.name < $1.name }
    }

    /// Whether any relation reads a table of this topic. A generator's virtual topic is read only then.
    package func hasConsumers(_ topic: Topic) -> Bool { catalog.hasConsumers(Set(topic.tables.map(\.schema.id))) }

    /// Whether the pipeline reads the topic. A topic of generated records is read only while a view or sink needs it.
    package func isRead(_ topic: Topic) -> Bool {
        if topic.plan.origin.computed != nil { return hasConsumers(topic) }
        return true
    }

    /// The maintained views and sinks that read a table of the topic, directly or indirectly, in order of creation.
    package func readers(ofTopic name: String) -> [RelationID] {
        let direct: [RelationID] = (topics[name]?.tables ?? []).flatMap { catalog.readers(of: $0.schema.id) }
        return catalog.relations(among: dependents(of: Set(direct))).map(\.id).filter { !nodes(of: $0).isEmpty }
    }
}

extension Deployment {
    /// Whether the relation may read the source of an upsert table, and not only the table's rows.
    var readsSources: Bool {
        takesDeadLetters || graph.nodes.contains { if case .records = $0.kind { true } else { false } }
    }
}

extension ControlState {
    /// Returns why `readers` still need the partition's records below `offset`, or nil if they do not.
    package func need(of partition: TopicPartition, below offset: Int64, by readers: [RelationID]) -> String? {
        guard !readers.isEmpty else { return nil }
        let names = readers.map { "\"\(catalog.name(of: $0))\"" }.joined(separator: ", ")
        guard let oldest = snapshots.first else {
            return "\(names) would need its records for a replay, because there is no snapshot"
        }
        for snapshot in snapshots {
            for name in readers {
                if let relation = catalog[name], !snapshot.keeps(relation) {
                    return
                        "\"\(relation.name)\" would need its records: the snapshot of epoch \(snapshot.epoch) does not have it; make snapshots until that one is no longer kept"
                }
            }
        }
        let covered = Frontier(token: oldest.frontier)?[partition] ?? 0
        guard offset > covered else { return nil }
        return "the oldest snapshot, of epoch \(oldest.epoch), has only the records of \(partition) below \(covered)"
    }
}

extension Deployment {
    fileprivate var takesDeadLetters: Bool {
        graph.nodes.contains { if case .sink(let sink) = $0.kind { sink.deadLetters != nil } else { false } }
    }
}

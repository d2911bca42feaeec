package import Dataflow

/// What the new version of a view or a sink takes from the former one.
extension Deployment {
    /// Whether it has the same plan as the former version, over versions of the same tables.
    package func hasPlan(of old: Relation, _ catalog: Catalog) -> Bool {
        guard let own: OperatorID = relation.node, let former: OperatorID = old.node else { return false }
        return OperatorTwins(of: own, after: former, added: graph.nodes, catalog).isSamePlan(own, as: former)
    }

    /// For a view: the state of all operators that have twins, as far as its build can use that. nil if there is none.
    func inheritance(from given: Relation, _ catalog: Catalog) -> Inheritance? {
        // A version of the same transaction never runs.
        guard let old: Relation = given.sequence == 0 ? given.inheritance.flatMap({ catalog[$0.from] }) : given,
            old.isQueryable, let own: OperatorID = relation.node, let former: OperatorID = old.node
        else { return nil }
        let twins = OperatorTwins(of: own, after: former, added: graph.nodes, catalog)
        var heirs: [GraphNode] = graph.nodes.filter { twins.twins[$0.id] != nil }
        // An operator can only go on from a snapshot if all operators before it can.
        heirs = without(graph.nodes.filter { $0.kind.inheritable != .nothing && twins.twins[$0.id] == nil }, heirs)
        while !heirs.isEmpty {
            var heir: Inheritance = inheritance(from: old, for: heirs, twins)
            // This state is taken only for want of records, so nothing may stand in the way.
            if !catalog.keepsState { heir.terms?.needsNoRowErrors = false }
            let useful: [GraphNode] = heirs.last?.id == own ? heirs : useful(heirs, heir, catalog.state)
            if useful.count == heirs.count { return heir }
            heirs = useful
        }
        return nil
    }

    /// For a sink that follows another one: all of its state, if both get the same rows. Otherwise nil.
    package func inheritance(fromSink old: Relation, _ catalog: Catalog) -> Inheritance? {
        guard let input: SinkInput = relation.history?.inputs.last, input.sequence == old.sequence,
            let own: OperatorID = relation.node, let former: OperatorID = old.node,
            case .sink(let sink)? = graph.nodes.last?.kind, sink.deadLetters == nil
        else { return nil }
        let twins = OperatorTwins(of: own, after: former, added: input.nodes + graph.nodes, catalog, needsProof: true)
        let heirs: [GraphNode] = graph.nodes.filter { $0.kind.inheritable != .nothing }
        return heirs.allSatisfy { twins.twins[$0.id] != nil } ? inheritance(from: old, for: heirs, twins) : nil
    }

    private func inheritance(from old: Relation, for heirs: [GraphNode], _ twins: OperatorTwins) -> Inheritance {
        var heir = Inheritance(from: old.id, sequence: old.sequence)
        for node in heirs { heir.operators[node.id.rawValue] = twins.twins[node.id]?.id.rawValue }
        heir.terms = twins.terms(for: heirs)
        return heir
    }

    /// Some operators of the view have no twins. These are built from the rows of the heirs, as if the view shared them
    /// (``Supply``). Returns the heirs whose state is of use for that.
    private func useful(_ heirs: [GraphNode], _ heir: Inheritance, _ catalog: CatalogState) -> [GraphNode] {
        var deployment: Deployment = self
        deployment.relation.inheritance = heir
        var after: CatalogState = catalog
        after.apply(deployment)
        let rest: [GraphNode] = after.nodes(of: deployment, builtAfter: heir)
        let supply = Supply(for: rest, after)
        // No new operator may read what only records bring, or what a copy would not give again.
        let unfit: [GraphNode] = supply.copies.filter { supply.lost.contains($0.id) || $0.kind.needsRecords }
        // A lookup must get its rows in the order of their records.
        let looked: Set<OperatorID> = Set(after.nodes(upTo: Set(rest.filter(\.kind.isLookup).map(\.id))).map(\.id))
        let tapped: Set<OperatorID> = Set(after.nodes(upTo: Set(supply.taps.map(\.node))).map(\.id))
        return without(unfit + heirs.filter { looked.contains($0.id) }, heirs).filter { tapped.contains($0.id) }
    }

    /// The heirs that are neither among the `others` nor behind them.
    private func without(_ others: [GraphNode], _ heirs: [GraphNode]) -> [GraphNode] {
        var behind: Set<OperatorID> = Set(others.map(\.id))
        for node in graph.nodes where node.inputs.contains(where: behind.contains) { behind.insert(node.id) }
        return heirs.filter { !behind.contains($0.id) }
    }
}

extension OperatorKind {
    /// Whether it gives rows only while a table's records are read.
    fileprivate var needsRecords: Bool {
        switch self {
        case .records, .watermark: true
        default: false
        }
    }
}

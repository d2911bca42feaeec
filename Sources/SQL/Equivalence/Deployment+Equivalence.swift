package import Dataflow

/// When a user replaces a view or a sink, computing the new version from all logged records is slow, and impossible if
/// old records were deleted. Often, though, a join or an aggregate is the same in both versions, and can simply keep
/// its state. This extension decides which operators of the new version (the ``Deployment``) do so, and returns that
/// choice as an ``Inheritance``.
///
/// A new operator can take the state of its *equivalent*, a former operator that gives the same rows and keeps the same
/// state. Such a new operator is called a *successor*.
extension Deployment {
    /// Whether the deployment has the same plan as the former version, over versions of the same tables.
    package func hasPlan(of old: Relation, _ catalog: Catalog) -> Bool {
        guard let own: OperatorID = relation.node, let former: OperatorID = old.node else { return false }
        return OperatorEquivalence(of: own, after: former, added: graph.nodes, catalog).isSamePlan(own, as: former)
    }

    /// Returns the state that a view takes over: that of all operators which have equivalents, as far as the view's
    /// build can use it. nil if there is none.
    func inheritance(from given: Relation, _ catalog: Catalog) -> Inheritance? {
        // A version that was created in the same transaction has never run, so the version before it gives the state.
        guard let old: Relation = given.sequence == 0 ? given.inheritance.flatMap({ catalog[$0.from] }) : given,
            old.isQueryable, let own: OperatorID = relation.node, let former: OperatorID = old.node
        else { return nil }
        let equivalents = OperatorEquivalence(of: own, after: former, added: graph.nodes, catalog)
        var successors: [GraphNode] = graph.nodes.filter { equivalents.equivalents[$0.id] != nil }
        // An operator can only go on from a snapshot if all operators before it can.
        successors = without(
            graph.nodes.filter { $0.kind.inheritable != .nothing && equivalents.equivalents[$0.id] == nil }, successors)
        while !successors.isEmpty {
            var successor: Inheritance = inheritance(from: old, for: successors, equivalents)
            // Here the state is taken only because a replay lacks records, so failed rows must not prevent that.
            if !catalog.keepsState { successor.terms?.needsNoRowErrors = false }
            let useful: [GraphNode] =
                successors.last?.id == own ? successors : useful(successors, successor, catalog.state)
            if useful.count == successors.count { return successor }
            successors = useful
        }
        return nil
    }

    /// Returns the state that a sink takes over from the sink that it follows: all of it if both get the same rows, and
    /// otherwise nil.
    package func inheritance(fromSink old: Relation, _ catalog: Catalog) -> Inheritance? {
        guard let input: SinkInput = relation.history?.inputs.last, input.sequence == old.sequence,
            let own: OperatorID = relation.node, let former: OperatorID = old.node,
            case .sink(let sink)? = graph.nodes.last?.kind, sink.deadLetters == nil
        else { return nil }
        let equivalents = OperatorEquivalence(
            of: own, after: former, added: input.nodes + graph.nodes, catalog, needsProof: true)
        let successors: [GraphNode] = graph.nodes.filter { $0.kind.inheritable != .nothing }
        return successors.allSatisfy { equivalents.equivalents[$0.id] != nil }
            ? inheritance(from: old, for: successors, equivalents) : nil
    }

    private func inheritance(from old: Relation, for successors: [GraphNode], _ equivalents: OperatorEquivalence)
        -> Inheritance
    {
        var successor = Inheritance(from: old.id, sequence: old.sequence)
        for node in successors { successor.operators[node.id.rawValue] = equivalents.equivalents[node.id]?.id.rawValue }
        successor.terms = equivalents.terms(for: successors)
        return successor
    }

    /// Returns the successors whose state is of use when other operators of the view have no equivalents. Those other
    /// operators are built from the successors' rows, as if the view shared the successors (``ImportPlan``).
    private func useful(_ successors: [GraphNode], _ successor: Inheritance, _ catalog: CatalogState) -> [GraphNode] {
        var deployment: Deployment = self
        deployment.relation.inheritance = successor
        var after: CatalogState = catalog
        after.apply(deployment)
        let rest: [GraphNode] = after.nodes(of: deployment, builtAfter: successor)
        let importPlan = ImportPlan(for: rest, after)
        // No new operator may need rows that only a table's records bring, or that running an operator again would not
        // reproduce.
        let unfit: [GraphNode] = importPlan.copies.filter { importPlan.lost.contains($0.id) || $0.kind.needsRecords }
        // A lookup must get its rows in the order of their records.
        let looked: Set<OperatorID> = Set(after.nodes(upTo: Set(rest.filter(\.kind.isLookup).map(\.id))).map(\.id))
        let imported: Set<OperatorID> = Set(after.nodes(upTo: Set(importPlan.imports.map(\.node))).map(\.id))
        return without(unfit + successors.filter { looked.contains($0.id) }, successors).filter {
            imported.contains($0.id)
        }
    }

    /// Returns the successors that are neither among `others` nor downstream of them.
    private func without(_ others: [GraphNode], _ successors: [GraphNode]) -> [GraphNode] {
        var behind: Set<OperatorID> = Set(others.map(\.id))
        for node in graph.nodes where node.inputs.contains(where: behind.contains) { behind.insert(node.id) }
        return successors.filter { !behind.contains($0.id) }
    }
}

extension OperatorKind {
    /// Whether the operator gives rows only while a table's records are read.
    fileprivate var needsRecords: Bool {
        switch self {
        case .records, .watermark: true
        default: false
        }
    }
}

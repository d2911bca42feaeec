// Answers questions about the catalog's dependency graph, such as which relations read a table, or which operators
// (nodes) feed a view. Relations and nodes are indexed by *traits*, so that an answer needs no scan of the whole
// catalog.

extension Relation: Listed {
    /// A property by which the catalog finds relations without visiting the others.
    package enum Trait: Comparable, Sendable {
        /// The relation reads this relation directly.
        case reads(RelationID)
        /// The relation has a foreign key to this table.
        case refers(RelationID)
        /// The relation is a table of this topic.
        case topic(String)
        /// The relation has an index of this name.
        case index(String)
        /// The relation has indexes or constraints.
        case indexes
        /// The relation is a table whose records are not pushed over HTTP.
        case connector
        /// The relation is a table with amendments.
        case amended
        /// The relation has a memory limit of its own.
        case memory
        /// The relation's plan was not yet checked for the bugs that this version of Dataprism has fixed.
        case unreviewed
        case sink, function, expectation, alert, plugins, inactive, type, recorded
    }

    package var traits: [Trait] {
        // A table's former version has its own copy of its enums' labels. It must not be dropped with those enums,
        // because its successor may still need its rows. So it lists no dependencies.
        var traits: [Trait] = schema != nil && inactive?.role == .previous ? [] : dependencies.map(Trait.reads)
        traits += (constraints ?? []).compactMap(\.target).map(Trait.refers)
        traits += (indexes ?? []).map { Trait.index($0.name) }
        if let table: TableSchema = schema {
            traits.append(.topic(table.topic))
            if table.connector != "http" { traits.append(.connector) }
            if table.amendments != nil { traits.append(.amended) }
        }
        switch kind {
        case .sink: traits.append(.sink)
        case .function: traits.append(.function)
        case .type: traits.append(.type)
        case .expectation: traits.append(.expectation)
        case .alert: traits.append(.alert)
        case .recordedFunction: traits.append(.recorded)
        case .table, .view, .materializedView, .sequence: break
        }
        if indexes != nil || constraints != nil { traits.append(.indexes) }
        if memory != nil { traits.append(.memory) }
        if isReviewable, review?.revision ?? 0 < FaultReview.passed.revision { traits.append(.unreviewed) }
        if plugins != nil { traits.append(.plugins) }
        if inactive != nil { traits.append(.inactive) }
        return traits
    }
}

extension GraphNode: Listed {
    package enum Trait: Comparable, Sendable {
        case reads(OperatorID)
        case owner(RelationID)
        /// The node is a view or a sink with a ``FailureHold``.
        case failureHold
        /// The node keeps the versions of a table's rows.
        case versions
    }

    package var traits: [Trait] {
        var all: [Trait] = inputs.map(Trait.reads) + [.owner(owner)]
        if kind.failureHold != nil { all.append(.failureHold) }
        if case .versions = kind { all.append(.versions) }
        return all
    }
}

/// Queries of the dependency graph. The cost of an answer depends only on the items that it visits, however large the
/// catalog is. Lists are in order of creation.
extension CatalogState {
    package func relations(with trait: Relation.Trait) -> [Relation] { relations.all(with: trait) }

    package func relations(among ids: Set<RelationID>) -> [Relation] { relations.all(of: ids) }

    /// The relations that read this one directly.
    package func readers(of id: RelationID) -> [RelationID] { relations.all(with: .reads(id)).map(\.id) }

    /// Returns the given relations and everything that reads them, directly or indirectly.
    package func dependents(of ids: Set<RelationID>) -> Set<RelationID> {
        var found: Set<RelationID> = ids
        var open: [RelationID] = Array(ids)
        while let id: RelationID = open.popLast() { open += readers(of: id).filter { found.insert($0).inserted } }
        return found
    }

    /// See ``Swift/Sequence/lookedUpTables``.
    package var lookedUpTables: Set<RelationID> { nodes(upTo: Set(nodes(with: .versions).map(\.id))).lookedUpTables }

    package func node(_ id: OperatorID?) -> GraphNode? { id.flatMap { graph[$0] } }

    package func nodes(with trait: GraphNode.Trait) -> [GraphNode] { graph.all(with: trait) }

    package func nodes(among ids: Set<OperatorID>) -> [GraphNode] { graph.all(of: ids) }

    package func nodes(ownedBy ids: Set<RelationID>) -> [GraphNode] {
        graph.all(of: ids.flatMap { graph.all(with: .owner($0)).map(\.id) })
    }

    /// Whether a node of another relation reads a node of these relations.
    package func hasConsumers(_ ids: Set<RelationID>) -> Bool {
        nodes(ownedBy: ids).contains { node in
            graph.first(with: .reads(node.id), where: { !ids.contains($0.owner) }) != nil
        }
    }

    /// The nodes that only these relations need.
    package func nodes(onlyFor ids: Set<RelationID>) -> [GraphNode] {
        let own: [GraphNode] = nodes(ownedBy: ids)
        var unused: Set<OperatorID> = []
        // Goes backwards, so that a node's consumers come before it.
        for node in own.reversed() {
            if graph.first(with: .reads(node.id), where: { !unused.contains($0.id) }) == nil { unused.insert(node.id) }
        }
        return own.filter { unused.contains($0.id) }
    }

    /// Returns the given nodes and all nodes that feed them.
    package func nodes(upTo wanted: Set<OperatorID>) -> [GraphNode] {
        nodes(reachedFrom: wanted) { graph[$0]?.inputs ?? [] }
    }

    /// Returns the given nodes and all nodes that they feed.
    package func nodes(from sources: Set<OperatorID>) -> [GraphNode] {
        nodes(reachedFrom: sources) { graph.all(with: .reads($0)).map(\.id) }
    }

    private func nodes(reachedFrom ids: Set<OperatorID>, by step: (OperatorID) -> [OperatorID]) -> [GraphNode] {
        var found: Set<OperatorID> = ids
        var open: [OperatorID] = Array(ids)
        while let id: OperatorID = open.popLast() { open += step(id).filter { found.insert($0).inserted } }
        return graph.all(of: found)
    }
}

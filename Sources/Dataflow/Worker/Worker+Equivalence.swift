// When a user changes a view, the view gets a new version with new operators, which would normally replay the log to
// build their state. But a new operator often has an *equivalent*: a running operator of the old version that computes
// the same rows. This file moves the equivalents, with their state, into the new version's graph.

extension Worker {
    /// Gives newly installed nodes the operators of their equivalents, whose nodes must be removed next. Call it
    /// between two epochs (steps of the pipeline).
    ///
    /// - Parameters:
    ///   - equivalents: for each new operator with state, the running one that does the same. Pairs of views are left
    ///     to their shards.
    ///   - reshapings: see ``EquivalenceTerms/Reshaping/columns``, by new operator.
    ///   - tables: for each table that only the equivalents read, the version that the new operators read.
    ///   - owners: the relations of all new operators.
    package func moveState(
        from equivalents: [OperatorID: OperatorID], reshapings: [OperatorID: [Int?]], tables: [RelationID: RelationID],
        into owners: Set<RelationID>
    ) throws(GraphError) {
        for node in owners.flatMap({ owned[$0] ?? [] }).sorted(by: { $0.rank < $1.rank }) {
            // The constant rows are discarded, because the moved state already includes them.
            if case .values = node.spec.kind { node.operation.flush { _ in } }
            guard node.spec.kind.keepsState, let id: OperatorID = equivalents[node.id] else { continue }
            guard let equivalent: Node = nodes[id], !equivalent.stop.isSet else {
                throw GraphError("operator \(id.rawValue), whose state was to move, has stopped")
            }
            var operation: Operator = exchange(&equivalent.operation, with: PassOperator())
            if let columns: [Int?] = reshapings[node.id] {
                guard case .versions(let spec) = node.spec.kind, let versions = operation as? VersionsOperator else {
                    throw GraphError("the state of operator \(id.rawValue) cannot get other columns")
                }
                operation = versions.handOver(to: spec, as: ColumnOrigins(columns, types: node.spec.types))
            }
            let known: [RelationID: RelationID] =
                operation.presentTables
                ?? Dictionary(uniqueKeysWithValues: equivalent.spec.kind.expiryTables.map { ($0, $0) })
            if !known.isEmpty { operation.presentTables = known.mapValues { tables[$0] ?? $0 } }
            replace(node.id, by: operation)
            node.clock = equivalent.clock
        }
    }
}

extension Operator {
    /// Begins an epoch. A moved operator still knows its tables by the ids of their former versions, so the watermarks
    /// (the event times that the tables have reached) are translated to these ids.
    @inline(__always)
    final func beginEpoch(ofTables watermarks: [RelationID: Int64]) {
        beginEpoch(watermarks: presentTables?.compactMapValues { watermarks[$0] } ?? watermarks)
    }
}

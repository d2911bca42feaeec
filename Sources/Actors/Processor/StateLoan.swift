package import Dataflow

/// Two versions of a view that have the same rows need only one set of operators. The version that serves has them, and is the
/// *lender*. The other one *borrows* its rows: it has no operators, and its shards show those of the lender.
package struct StateLoan: Hashable, Sendable, Codable {
    package var lender: RelationID
    /// For each operator with state that the borrower lacks, the running one that does the same. Its view is among them.
    package var twins: [OperatorID: OperatorID]
    /// For each version of a table that only the lender reads, the version that the borrower reads.
    package var tables: [RelationID: RelationID]

    package init(lender: RelationID, twins: [OperatorID: OperatorID], tables: [RelationID: RelationID]) {
        self.lender = lender
        self.twins = twins
        self.tables = tables
    }
}

/// What the main lane does with loans between two epochs.
package struct Lending: Hashable, Sendable, Codable {
    package enum Step: Hashable, Sendable, Codable {
        /// The views of these nodes begin to borrow.
        case borrow([GraphNode])
        /// The borrowers get operators, which take the state of their twins. These operators of the lenders go, and the lenders
        /// borrow from then on.
        case reverse(removing: Set<OperatorID>)
    }

    package var step: Step
    /// By borrower.
    package var loans: [RelationID: StateLoan]

    package init(_ step: Step, loans: [RelationID: StateLoan]) {
        self.step = step
        self.loans = loans
    }
}

extension Lane {
    /// Carries the step out. No state is copied, so the time does not depend on its size.
    ///
    /// - Parameter install: installs the borrowers' operators with `outlets`. Afterwards, these have only the new shards.
    func lend(_ lending: Lending, _ outlets: LaneOutlets, _ install: () throws(GraphError) -> Void) throws(GraphError) {
        switch lending.step {
        case .borrow(let nodes):
            for node in nodes {
                guard case .view(let view) = node.kind else { continue }
                _ = outlets.outlet(view: view, types: node.types)
                _ = outlets.errorOutlet(owner: view.id)
            }
            for (borrower, lender) in try pairs(of: lending, outlets.shards) {
                borrower.assumeIsolated { $0.borrow(from: lender) }
            }
        case .reverse(let removed):
            let pairs: [(ViewShard, ViewShard)] = try pairs(of: lending, shards)
            outlets.paused = shards
            try install()
            _ = outlets.take()
            let loans: [StateLoan] = Array(lending.loans.values)
            let twins: [OperatorID: OperatorID] = loans.reduce(into: [:]) { $0.merge($1.twins) { own, _ in own } }
            let tables: [RelationID: RelationID] = loans.reduce(into: [:]) { $0.merge($1.tables) { own, _ in own } }
            try worker.moveState(from: twins, tables: tables, into: Set(lending.loans.keys))
            for (borrower, lender) in pairs { borrower.assumeIsolated { $0.takeRows(of: lender) } }
            remove([], nodes: removed)
            renamedState.formUnion(twins.keys.map { "\($0.rawValue)" })
            for id in lending.loans.keys {
                renamedState.formUnion([ShardSet.Kind.views, .errors].map { "\($0.rawValue)/\(id.rawValue)" })
            }
        }
    }

    /// The shards of rows and of row errors of each borrower, with those of its lender.
    private func pairs(of lending: Lending, _ borrowers: ShardSet) throws(GraphError) -> [(ViewShard, ViewShard)] {
        var pairs: [(ViewShard, ViewShard)] = []
        for (id, loan) in lending.loans {
            for kind in [ShardSet.Kind.views, .errors] {
                guard let own: ViewShard = borrowers.shard(kind, of: id),
                    let other = shards.shard(kind, of: loan.lender)
                else { throw GraphError("\"\(loan.lender.label)\" has no rows to lend") }
                pairs.append((own, other))
            }
        }
        return pairs
    }

    /// Before a snapshot. The earlier ones have state that has moved under its former name, so this one must have all of it.
    func forgetSnapshots(ofRenamed tables: [StateTable]) {
        let names: Set<String> = exchange(&renamedState, with: [])
        for table in names.isEmpty ? [] : tables
        where names.contains(table.name) || names.contains(String(table.name.prefix { $0 != "." })) {
            table.forgetSnapshots()
        }
    }
}

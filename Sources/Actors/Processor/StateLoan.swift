package import Dataflow

/// Two versions of a view that have the same rows need only one set of operators. The version that serves has them, and is the
/// *lender*. The other one *borrows* its rows: it has no operators, and its shards show those of the lender.
package struct StateLoan: Hashable, Sendable, Codable {
    package var lender: RelationID
    /// For each operator with state that the borrower lacks, the running one that does the same. Its view is among them.
    package var twins: [OperatorID: OperatorID]
    /// For each version of a table that only the lender reads, the version that the borrower reads.
    package var tables: [RelationID: RelationID]
    /// For those of the borrower's operators whose twins keep rows with other columns: see ``TwinTerms/Reshaping/columns``.
    package var reshapings: [OperatorID: [Int?]] = [:]
    /// nil unless both are versions of a table with a key.
    package var rows: TableLoan?
    /// See ``TwinTerms/needsNoRowErrors``. It matters when the state moves.
    package var needsNoRowErrors: Bool = false

    package init(lender: RelationID, twins: [OperatorID: OperatorID], tables: [RelationID: RelationID]) {
        self.lender = lender
        self.twins = twins
        self.tables = tables
    }
}

/// How a version of a table with a key shows the rows of another version. It reads and judges its records itself.
package struct TableLoan: Hashable, Sendable, Codable {
    /// The borrower's columns over the lender's. nil if the borrower has had the rows, and the lender has dropped some of their
    /// columns. Such a loan lasts only until the names have switched.
    package var columns: ColumnOrigins?
    /// Whether some rows may have other values than the constants. See ``BorrowedRows``.
    package var hasOwnValues: Bool = false

    package init(columns: ColumnOrigins?) { self.columns = columns }
}

extension Sequence<StateLoan> {
    /// The ``StateLoan/twins`` of all.
    package var twins: [OperatorID: OperatorID] { merged(\.twins) }

    /// The ``StateLoan/reshapings`` of all.
    package var reshapings: [OperatorID: [Int?]] { merged(\.reshapings) }

    fileprivate func merged<Key, Value>(_ pairs: (StateLoan) -> [Key: Value]) -> [Key: Value] {
        reduce(into: [:]) { $0.merge(pairs($1)) { own, _ in own } }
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
            watchedLenders.formUnion(lending.loans.values.filter(\.needsNoRowErrors).map(\.lender))
        case .reverse(let removed):
            let pairs: [(ViewShard, ViewShard)] = try pairs(of: lending, shards)
            for (id, loan) in lending.loans { try takeRows(for: id, by: loan) }
            outlets.paused = shards
            try install()
            _ = outlets.take()
            let views: [RelationID: StateLoan] = lending.loans.filter { $0.value.rows == nil }
            try worker.moveState(
                from: views.values.twins, reshapings: views.values.reshapings, tables: views.values.merged(\.tables),
                into: Set(views.keys))
            for (borrower, lender) in pairs { borrower.assumeIsolated { $0.takeRows(of: lender) } }
            remove([], nodes: removed)
            // The ways back to snapshots know the state by its former names.
            undos = []
            renamedState.formUnion(lending.loans.values.twins.keys.map { "\($0.rawValue)" })
            watchedLenders.subtract(views.values.map(\.lender))
            watchedLenders.formUnion(views.filter(\.value.needsNoRowErrors).keys)
            for id in views.keys {
                renamedState.formUnion([ShardSet.Kind.views, .errors].map { "\($0.rawValue)/\(id.rawValue)" })
            }
        }
    }

    /// The shards of rows and of row errors of each borrower, with those of its lender.
    private func pairs(of lending: Lending, _ borrowers: ShardSet) throws(GraphError) -> [(ViewShard, ViewShard)] {
        var pairs: [(ViewShard, ViewShard)] = []
        for (id, loan) in lending.loans where loan.rows == nil {
            for kind in [ShardSet.Kind.views, .errors] {
                guard let own: ViewShard = borrowers.shard(kind, of: id),
                    let other = shards.shard(kind, of: loan.lender)
                else { throw GraphError("\"\(loan.lender.label)\" has no rows to lend") }
                pairs.append((own, other))
            }
        }
        return pairs
    }

    /// See ``StepReport/lendersWithErrors``.
    func findLendersWithErrors() -> Set<RelationID>? {
        var found: Set<RelationID>?
        for id in watchedLenders {
            guard let errors: ViewShard = shards.errors[id] else {
                watchedLenders.remove(id)
                continue
            }
            if errors.assumeIsolated({ $0.distinctSize.rows > 0 }) { found = (found ?? []).union([id]) }
        }
        return found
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

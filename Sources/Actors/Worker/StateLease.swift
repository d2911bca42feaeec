package import Dataflow

// When a user deploys changed SQL, the new version of a view is set up beside the old one, which stays for a rollback.
// Often both have the same rows, and computing and storing them twice would be a waste. A *lease* lets one version show
// the rows of the other. This file describes leases of views and of keyed tables, and has the worker's code that begins
// a lease, and that reverses it when the other version starts to serve. A *shard* is one worker's store of a view's
// rows.

/// Two versions of a view that have the same rows need only one set of operators. The version that serves has them, and
/// is the *lender*. The other one *borrows* its rows: it has no operators, and its shards show those of the lender.
package struct StateLease: Hashable, Sendable, Codable {
    package var lender: RelationID
    /// Maps each stateful operator that the borrower lacks, including its view, to the lender's equivalent operator.
    package var equivalents: [OperatorID: OperatorID]
    /// For each version of a table that only the lender reads, the version that the borrower reads.
    package var tables: [RelationID: RelationID]
    /// For those of the borrower's operators whose equivalents keep rows with other columns: see
    /// ``EquivalenceTerms/Reshaping/columns``.
    package var reshapings: [OperatorID: [Int?]] = [:]
    /// How a keyed table shows its lender's rows. nil for the lease of a view.
    package var rows: TableLease?
    /// See ``EquivalenceTerms/needsNoRowErrors``. It is checked when the state moves to the borrower.
    package var needsNoRowErrors: Bool = false

    private enum CodingKeys: String, CodingKey {
        case lender
        case equivalents = "twins"
        case tables, reshapings, rows, needsNoRowErrors
    }

    package init(lender: RelationID, equivalents: [OperatorID: OperatorID], tables: [RelationID: RelationID]) {
        self.lender = lender
        self.equivalents = equivalents
        self.tables = tables
    }
}

/// How a version of a table with a key shows the rows of another version. The borrower still reads its records, and
/// decides itself which of them it accepts.
package struct TableLease: Hashable, Sendable, Codable {
    /// How the borrower's columns follow from the lender's. nil if the borrower used to own the rows, and the lender
    /// has dropped some of their columns. Such a lease lasts only until the table's name has switched to the other
    /// version.
    package var columns: ColumnOrigins?
    /// Whether some rows may have other values in the added columns than their constant defaults. See ``BorrowedRows``.
    package var hasOwnValues: Bool = false

    package init(columns: ColumnOrigins?) { self.columns = columns }
}

extension Sequence<StateLease> {
    /// The ``StateLease/equivalents`` of all leases, merged.
    package var equivalents: [OperatorID: OperatorID] { merged(\.equivalents) }

    /// The ``StateLease/reshapings`` of all leases, merged.
    package var reshapings: [OperatorID: [Int?]] { merged(\.reshapings) }

    fileprivate func merged<Key, Value>(_ pairs: (StateLease) -> [Key: Value]) -> [Key: Value] {
        reduce(into: [:]) { $0.merge(pairs($1)) { own, _ in own } }
    }
}

/// An order to the main dataflow to begin or to reverse leases. It is carried out between two epochs.
package struct LeaseChange: Hashable, Sendable, Codable {
    package enum Step: Hashable, Sendable, Codable {
        /// The views of these nodes begin to borrow.
        case borrow([GraphNode])
        /// The borrowers get operators, which take over the state of their equivalents. The lenders lose the operators
        /// in `removing`, and borrow from then on.
        case reverse(removing: Set<OperatorID>)
    }

    package var step: Step
    /// The leases, by the id of the borrower.
    package var leases: [RelationID: StateLease]

    private enum CodingKeys: String, CodingKey {
        case step
        case leases = "loans"
    }

    package init(_ step: Step, leases: [RelationID: StateLease]) {
        self.step = step
        self.leases = leases
    }
}

extension WorkerDataflow {
    /// Begins or reverses leases. No state is copied, so the time does not depend on the size of the state.
    ///
    /// - Parameter install: installs the borrowers' operators with `rowOutputs`, which afterwards hold only new shards.
    func lend(_ leaseChange: LeaseChange, _ rowOutputs: DataflowOutputs, _ install: () throws(GraphError) -> Void)
        throws(GraphError)
    {
        switch leaseChange.step {
        case .borrow(let nodes):
            for node in nodes {
                guard case .view(let view) = node.kind else { continue }
                _ = rowOutputs.rowOutput(view: view, types: node.types)
                _ = rowOutputs.errorOutput(owner: view.id)
            }
            for (borrower, lender) in try pairs(of: leaseChange, rowOutputs.shards) {
                borrower.assumeIsolated { $0.borrow(from: lender) }
            }
            watchedLenders.formUnion(leaseChange.leases.values.filter(\.needsNoRowErrors).map(\.lender))
        case .reverse(let removed):
            let pairs: [(ViewShard, ViewShard)] = try pairs(of: leaseChange, shards)
            for (id, lease) in leaseChange.leases { try takeRows(for: id, by: lease) }
            rowOutputs.paused = shards
            try install()
            _ = rowOutputs.take()
            let views: [RelationID: StateLease] = leaseChange.leases.filter { $0.value.rows == nil }
            try worker.moveState(
                from: views.values.equivalents, reshapings: views.values.reshapings,
                tables: views.values.merged(\.tables),
                into: Set(views.keys))
            for (borrower, lender) in pairs { borrower.assumeIsolated { $0.takeRows(of: lender) } }
            remove([], nodes: removed)
            // The undo logs know the state by its previous names, so they no longer apply.
            undos = []
            renamedState.formUnion(leaseChange.leases.values.equivalents.keys.map { "\($0.rawValue)" })
            watchedLenders.subtract(views.values.map(\.lender))
            watchedLenders.formUnion(views.filter(\.value.needsNoRowErrors).keys)
            for id in views.keys {
                renamedState.formUnion([ShardSet.Kind.views, .errors].map { "\($0.rawValue)/\(id.rawValue)" })
            }
        }
    }

    /// The shards of rows and of row errors of each borrower, with those of its lender.
    private func pairs(of leaseChange: LeaseChange, _ borrowers: ShardSet) throws(GraphError) -> [(
        ViewShard, ViewShard
    )] {
        var pairs: [(ViewShard, ViewShard)] = []
        for (id, lease) in leaseChange.leases where lease.rows == nil {
            for kind in [ShardSet.Kind.views, .errors] {
                guard let own: ViewShard = borrowers.shard(kind, of: id),
                    let other = shards.shard(kind, of: lease.lender)
                else { throw GraphError("\"\(lease.lender.label)\" has no rows to share") }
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

    /// Makes the next snapshot save renamed state in full, because earlier snapshots have it under its previous name.
    func forgetSnapshots(ofRenamed tables: [StateTable]) {
        let names: Set<String> = exchange(&renamedState, with: [])
        for table in names.isEmpty ? [] : tables
        where names.contains(table.name) || names.contains(String(table.name.prefix { $0 != "." })) {
            table.forgetSnapshots()
        }
    }
}

/// A table, view or sink whose rows may be wrong, because they were computed by an earlier *release* (version) of
/// Dataprism with a bug that has since been fixed.
///
/// After an upgrade, the node looks for the signs of each ``KnownFault`` in the stored plans, marks the answers of
/// affected relations as *stale*, and computes them again. A relation's *review* records how far it was checked. This
/// file finds the affected relations, explains their state to the user, and gives a new relation its first review.
package struct OutdatedRelation: Sendable {
    package let relation: Relation
    package let faults: [KnownFault]

    /// Whether the rows may be wrong now, so that answers must be marked as stale. The fault `returnedRows` needs a
    /// change of the primary key, which few tables have had. So a table with only this fault is not marked until the
    /// cluster's leading node has examined the table's records and stored a review.
    package var isStale: Bool { relation.review.map { $0.isDormant != true } ?? (faults != [.returnedRows]) }

    /// Whether the rows may be wrong, and only a decision of the user who owns the relation can change that.
    package var waitsForOwner: Bool { isStale && relation.review?.obstacle != nil && relation.inactive == nil }

    /// What is wrong, and what happens next or what the owner can do.
    package var explanation: String {
        let cause: String = "it comes from an earlier release, and " + faults.map(\.effect).joined(separator: ", and ")
        guard let obstacle: FaultReview.Obstacle = relation.review?.obstacle else {
            return "\(cause). The node is computing it again"
        }
        if faults == [.returnedRows] {
            return "\(cause). Delete the rows that should not be there, and then run CORRECT \(relation.name) KEEP ROWS"
        }
        guard relation.isMaintained else {
            return
                "\(cause). Load its records into a new table, or run CORRECT \(relation.name) KEEP ROWS to leave it as it is"
        }
        return
            "\(cause). The node cannot compute it again: \(obstacle). Run CORRECT \(relation.name) to try once more. "
            + "Add KEEP ROWS to leave it as it is. As a last choice, ACCEPT LOSS computes it from the records that are left"
    }
}

extension KnownFault {
    /// Whether it is in the rows of tables, and not in views or sinks.
    fileprivate var isOfTables: Bool { self == .undecodedDebezium || self == .returnedRows }
}

extension CatalogState {
    /// The corrected faults whose signs the stored plan of a relation shows.
    package func faults(of relation: Relation) -> [KnownFault] {
        let open: [KnownFault] = KnownFault.allCases.filter { $0.revision > relation.review?.revision ?? 0 }
        guard !open.isEmpty, relation.isReviewable else { return [] }
        let plan = StoredOperators(of: relation, self)
        return open.filter { $0.isOfTables != relation.isMaintained && $0.shows(in: plan) }
    }

    /// The relations that show the signs of a corrected fault, in order of creation. Some may be versions that are
    /// inactive.
    package var outdated: [OutdatedRelation] {
        relations(with: .unreviewed).map { OutdatedRelation(relation: $0, faults: faults(of: $0)) }
            .filter { !$0.faults.isEmpty }
    }

    /// Returns the initial review of a relation that this release has planned. The catalog must not have the relation
    /// yet.
    ///
    /// A relation that takes over the state of an earlier relation, or shares operators whose state may be wrong, is
    /// suspected of the same faults.
    package func review(ofNew deployment: Deployment) -> FaultReview? {
        guard deployment.relation.isMaintained else {
            let former: Relation? = (deployment.relation.inheritance?.from ?? deployment.succeeds).flatMap { self[$0] }
            return former?.isReviewable == true || deployment.relation.hasMisreadDebezium ? former?.review : .passed
        }
        let inputs: Set<OperatorID> = Set(deployment.graph.nodes.flatMap(\.inputs))
        let lenders: [Relation] = relations(among: Set(operators(upTo: inputs).map(\.owner))).filter {
            faults(of: $0).contains(where: \.isInState)
        }
        let former: [Relation] = [deployment.relation.inheritance.flatMap { self[$0.from] }].compactMap(\.self)
        let revision: Int = (lenders + former).map { $0.review?.revision ?? 0 }.min() ?? FaultReview.passed.revision
        return former.first?.review.flatMap { $0.isKept && $0.revision == revision ? $0 : nil }
            ?? FaultReview(revision: revision)
    }
}

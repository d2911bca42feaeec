/// How far a materialized view or a sink has been checked for the faults that releases have corrected.
///
/// A stored plan outlives the release that has made it. So after an upgrade, the node looks for the ``KnownFault``s of all
/// later revisions in each plan, and computes the affected relations again. See `docs/decisions/0121-upgrades-correct.md`.
package struct FaultReview: Hashable, Sendable, Codable {
    /// The relation has no fault of this or an earlier ``KnownFault/revision``, or its owner has chosen to keep its rows.
    package var revision: Int
    /// Set while the plan's faults would only show in a row that fails, and no row has failed. The rows are right meanwhile.
    package var isDormant: Bool?
    /// Why the node cannot compute the relation again by itself. nil unless it waits for the owner's decision.
    package var obstacle: Obstacle?

    package struct Obstacle: Hashable, Sendable, Codable, CustomStringConvertible {
        package var description: String
        /// When the node has met it, in microseconds since 1970.
        package var time: Int64

        package init(_ description: String, time: Int64) {
            self.description = description
            self.time = time
        }
    }

    package init(revision: Int) { self.revision = revision }

    /// The review of a relation that has none of the faults that this release knows.
    package static let passed = FaultReview(revision: KnownFault.revision)
}

/// A relation whose rows a corrected fault may have made wrong.
package struct OutdatedRelation: Sendable {
    package let relation: Relation
    package let faults: [KnownFault]

    /// Whether its rows may be wrong now, so that answers must be marked as stale.
    package var isStale: Bool { relation.review?.isDormant != true }

    /// Whether the rows may be wrong, and only a decision of the owner can change that.
    package var waitsForOwner: Bool { isStale && relation.review?.obstacle != nil && relation.standby == nil }

    /// What is wrong, and what happens next or what the owner can do.
    package var explanation: String {
        let cause: String = "an earlier release has planned it, and " + faults.map(\.effect).joined(separator: ", and ")
        guard let obstacle: FaultReview.Obstacle = relation.review?.obstacle else {
            return "\(cause). The node is computing it again"
        }
        return "\(cause). The node cannot compute it again: \(obstacle). Run CORRECT \(relation.name) to try once more. "
            + "Add ACCEPT LOSS to compute it from the records that are left, or KEEP ROWS to leave it as it is"
    }
}

extension CatalogState {
    /// The corrected faults whose signs the stored plan of a relation shows.
    package func faults(of relation: Relation) -> [KnownFault] {
        let open: [KnownFault] = KnownFault.allCases.filter { $0.revision > relation.review?.revision ?? 0 }
        guard !open.isEmpty, relation.isMaintained else { return [] }
        let plan = StoredOperators(of: relation, self)
        return open.filter { $0.shows(in: plan) }
    }

    /// The relations that show the signs of a corrected fault, in order of creation. Some may be versions that stand by.
    package var outdated: [OutdatedRelation] {
        relations(with: .unreviewed).map { OutdatedRelation(relation: $0, faults: faults(of: $0)) }
            .filter { !$0.faults.isEmpty }
    }

    /// The review with which a relation begins that this release has planned. The catalog must not have it yet.
    ///
    /// A relation that takes over the state of an earlier one, or shares operators whose state may be wrong, also takes over
    /// the doubt.
    package func review(ofNew deployment: Deployment) -> FaultReview? {
        guard deployment.relation.isMaintained else { return nil }
        let inputs: Set<OperatorID> = Set(deployment.graph.nodes.flatMap(\.inputs))
        let lenders: [Relation] = relations(among: Set(operators(upTo: inputs).map(\.owner))).filter {
            faults(of: $0).contains(where: \.isInState)
        }
        let former: [Relation] = [deployment.relation.inheritance.flatMap { self[$0.from] }].compactMap(\.self)
        return FaultReview(revision: (lenders + former).map { $0.review?.revision ?? 0 }.min() ?? KnownFault.revision)
    }
}

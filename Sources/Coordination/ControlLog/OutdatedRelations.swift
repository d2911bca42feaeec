internal import Cluster
package import Dataflow

/// A new version of Dataprism may fix a bug that gave views wrong rows. Views and sinks that were planned before the
/// fix may still have such rows, so they count as stale until they are computed again. This type caches which relations
/// these are. The extensions below mark new views as unaffected, and answer related questions for the code that
/// corrects them.
///
/// Every query asks for the stale relations, so they are looked for only once for each version of the control state.
/// Every node finds them by itself, so answers are marked as stale from the first query after an upgrade on.
struct OutdatedRelations {
    private(set) var stale: [RelationID: OutdatedRelation] = [:]
    private var version: Int64?

    /// The stale relations that cannot be computed again without their owner's decision, in order of creation.
    var waiting: [OutdatedRelation] {
        stale.values.filter(\.waitsForOwner).sorted { $0.relation.sequence < $1.relation.sequence }
    }

    /// Returns the relations that have become stale, or have begun to wait for their owners, since the last call.
    mutating func follow(_ state: ControlState) -> [OutdatedRelation] {
        guard version != state.version else { return [] }
        version = state.version
        let before: [RelationID: OutdatedRelation] = exchange(&stale, with: [:])
        let found: [OutdatedRelation] = state.reviewsRelations ? state.catalog.outdated.filter(\.isStale) : []
        for own in found { stale[own.relation.id] = own }
        return found.filter { $0.relation.inactive == nil && before[$0.relation.id]?.waitsForOwner != $0.waitsForOwner }
    }

    /// Returns the stale relations among this relation and all that it reads.
    func ids(under id: RelationID, _ catalog: CatalogState) -> [RelationID] {
        guard !stale.isEmpty else { return [] }
        var seen: Set<RelationID> = [id]
        var open: [RelationID] = [id]
        while let next: RelationID = open.popLast() {
            open += (catalog[next]?.dependencies ?? []).filter { seen.insert($0).inserted }
        }
        return seen.filter { stale[$0] != nil }
    }
}

extension ControlState {
    /// Whether all members know ``FaultReview``s. Until then, a node with an earlier version of Dataprism may still
    /// make faulty plans.
    var reviewsRelations: Bool { member(below: WireVersions.safeDefaults) == nil }
}

extension ControlRecord.Change {
    /// Notes in each new view and sink that this version of Dataprism has planned it, so that no later start takes it
    /// for outdated.
    mutating func addReviews(_ state: ControlState) {
        guard state.reviewsRelations else { return }
        for (place, operation) in operations.enumerated() {
            switch operation {
            case .create(var deployment) where deployment.relation.isReviewable:
                deployment.relation.review = state.catalog.review(ofNew: deployment)
                operations[place] = .create(deployment)
            case .review: break
            default: continue
            }
            wire = max(wire, WireVersions.safeDefaults)
        }
    }
}

extension NodeRuntime {
    /// Whether this node computes the outdated views and sinks again.
    package var correctsResults: Bool { followsTables && control.state.reviewsRelations }
}

extension CatalogState {
    /// Whether `CORRECT … KEEP ROWS` has kept the plan of the relation, or of one that it reads.
    package func readsCachedPlan(_ relation: Relation) -> Bool {
        let owners = Set(feeders(of: Set([relation.node].compactMap(\.self))).map(\.owner))
        return relations(among: owners).contains { $0.review?.isKept == true }
    }
}

internal import Cluster
package import Dataflow

/// The views and sinks whose rows a corrected fault may have made wrong, for one version of the catalog.
///
/// Every query asks for them, so they are looked for only once for each version. Every node finds them by itself, which
/// marks answers as stale from the first query after an upgrade on.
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

    /// The stale ones among a relation and all that it reads.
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
    /// Whether all members know ``FaultReview``s. Until then, a node of an earlier release may still make faulty plans.
    var reviewsRelations: Bool { member(below: WireVersions.safeDefaults) == nil }
}

extension ControlRecord.Change {
    /// Notes in each new view and sink that this release has planned it, so that no later start takes it for outdated.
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

package import Dataflow
package import SQL

// When an upgrade of Dataprism fixes a bug (a "fault") that gave a view or a sink wrong rows, that relation must be
// computed again. This file makes the request for the rebuild (a `ReleaseDraft`), which the job `UpgradeCorrections`
// and the statement `CORRECT` run. It also tells whether the rebuild can be skipped, because the new software would
// compute the relation in the same way.

extension ReleaseDraft {
    /// Makes a draft that rebuilds a relation, and its readers, with the plan that this version of Dataprism gives it.
    package init(correcting outdated: OutdatedRelation) {
        let id: RelationID = outdated.relation.id
        let trustsState: Bool = !outdated.faults.contains(where: \.isInState)
        self.init(source: "CORRECT \(outdated.relation.name)", tag: "CORRECT")
        rebuilt = [id]
        keep = 0
        prepare = { old, catalog in
            if !trustsState { catalog.sharing = .nothing }
            // Without the former catalog, the new version cannot take over the stored plan, which is what is wrong.
            if old?.id == id { catalog.beforeRelease = nil }
        }
    }
}

extension OutdatedRelation {
    /// Whether this version of Dataprism would compute the relation in the same way. If so, the faults do not affect
    /// it.
    package func isRight(_ catalog: Catalog, _ connectors: [ConnectorDescription]) throws(SQLError) -> Bool {
        guard relation.isMaintained, !faults.contains(where: { $0.isInState || $0.isInTarget }) else { return false }
        let plan = try ReleasePlan(
            ReleaseDraft(correcting: self), catalog, connectors, by: Release.Act(user: "", time: 0))
        guard let new: Deployment = plan.versions.first(where: { $0.old?.id == relation.id })?.new,
            let own: GraphNode = new.graph.nodes.first(where: { $0.id == new.relation.node }),
            let stored: GraphNode = catalog.state.node(relation.node), own.inputs.count == stored.inputs.count,
            own.kind.failureHold == stored.kind.failureHold
        else { return false }
        return zip(own.inputs, stored.inputs).allSatisfy {
            OperatorEquivalence(of: $0, after: $1, added: new.graph.nodes, catalog).isSamePlan($0, as: $1)
        }
    }
}

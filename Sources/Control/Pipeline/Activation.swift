internal import Actors
package import Dataflow

/// A `CREATE` or `DROP` is in the catalog as soon as its record in the control log is accepted, but the workers'
/// running graph of operators (the dataflow) follows later. This value is such an outstanding change: the relations to
/// add, to drop or to build again, with their operators.
///
/// The change comes from an accepted record, or from ``EpochDriver`` itself when existing relations must be computed
/// again from past records (a backfill). It waits in the ``ChangeQueue`` until ``GraphChanges`` carries it out.
package struct Activation: Sendable {
    enum Change: Sendable {
        case deploy([RelationID], [GraphNode])
        case drop([RelationID])
        /// These relations existed before but have no operators. They are to be installed.
        case build([RelationID], [GraphNode])
    }

    package internal(set) var version: Int64
    var change: Change
    /// The nodes that a drop removes.
    var removed: [GraphNode] = []
    /// The relations that are dropped by a change that also creates relations. They keep running until the new
    /// relations have their rows. It is nil if no names switch.
    var replaced: [RelationID]?
    /// See ``NameSwitch/versions``. It is nil unless the change switches or rolls back a release.
    var versions: [RelationID: RelationID]?
    /// The catalog right after the record.
    let catalog: CatalogState
    /// For a sink: the dataflow that has left changes for it, and how far these reach. Without a dataflow, a checkpoint
    /// has them.
    var departed: (dataflow: DataflowID?, progress: Resumption.Progress)?
    /// See ``Deployment/partialBackfill``.
    var slice: PartialBackfill?
    /// Whether shared operators must run again, to find their row errors.
    var repeatsErrors: Bool = false

    /// Fails for a record that does not change the graph.
    package init?(version: Int64, record: ControlRecord, before: ControlState, after: ControlState) {
        self.version = version
        catalog = after.catalog
        switch record {
        case .change(let made):
            // A relation that the same change creates and drops again never runs.
            let created: [RelationID] = made.operations.deployments.map(\.relation.id).filter {
                after.catalog[$0] != nil
            }
            let dropped: [RelationID] = made.operations.dropped.filter { before.catalog[$0] != nil }
            versions = made.operations.versions
            slice = made.operations.deployments.lazy.compactMap(\.partialBackfill).first
            let waits: Bool = !created.isEmpty || versions != nil
            guard waits || !dropped.isEmpty else { return nil }
            // Nodes that other relations share stay.
            removed = before.catalog.nodes(ownedBy: Set(dropped)).filter { after.catalog.node($0.id) == nil }
            let new: Set<OperatorID> = Set(made.operations.deployments.flatMap(\.graph.nodes).map(\.id))
            change = waits ? .deploy(created, after.catalog.nodes(among: new)) : .drop(dropped)
            if waits, !made.operations.onlyCreate { replaced = dropped }
        case .resume:
            let ids = before.idle.subtracting(after.idle)
            guard !ids.isEmpty else { return nil }
            change = .build(ids.sorted(), after.missing(ids, beside: after.idle))
        case .cluster, .state, .suspend, .snapshot, .trim, .crash, .access, .phases:
            return nil
        }
    }

    /// Makes a change that builds existing relations that have no operators. The `others` have none either, and neither
    /// have the readers of `ids`, including readers that were created meanwhile.
    init(backfilling ids: Set<RelationID>, beside others: Set<RelationID>, version: Int64, _ controlState: ControlState)
    {
        self.version = version
        catalog = controlState.catalog
        change = .build(
            ids.sorted(),
            controlState.missing(ids, beside: others.union(controlState.dependents(of: ids).subtracting(ids))))
    }

    /// Makes a change that tries again to build the relations of a backfill that has not completed.
    init(again backfill: Backfill, _ controlState: ControlState) {
        self.init(backfilling: backfill.ids, beside: controlState.idle, version: backfill.version, controlState)
        repeatsErrors = backfill.hasMetErrors
    }

    var isDrop: Bool { if case .drop = change { true } else { false } }

    /// Whether the change installs the operator.
    func brings(_ id: OperatorID) -> Bool {
        switch change {
        case .deploy(_, let nodes), .build(_, let nodes): nodes.contains { $0.id == id }
        case .drop: false
        }
    }

    var ids: [RelationID] {
        switch change {
        case .deploy(let ids, _), .drop(let ids), .build(let ids, _): ids
        }
    }

    /// The tables among the change's relations.
    package var tables: Set<RelationID> { Set(ids.filter { catalog[$0]?.schema != nil }) }
}

extension ControlState {
    /// Returns the operators to install for `ids`, given that the relations `others` have no operators either.
    func missing(_ ids: Set<RelationID>, beside others: Set<RelationID>) -> [GraphNode] {
        let absent = Set(nodes(onlyFor: others).map(\.id))
        return nodes(onlyFor: ids.union(others)).filter { !absent.contains($0.id) }
    }
}

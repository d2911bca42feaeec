internal import Dataflow

/// Changes that create relations and also drop or rename others (``NameSwitch``).
///
/// The dropped relations stay in the main lane while the new ones are built, and queries read them. One notice says that
/// the names have switched. Only then do they go.
extension EpochDriver {
    /// The new relations of a change have their rows, or never will.
    mutating func endSwitch(_ version: Int64, _ turn: inout Turn) {
        guard switching[version] != nil else { return }
        dropReplaced(of: version)
        switching[version] = nil
        publish(&turn)
    }

    /// An epoch is committed. Its notice says that these names have gone to other versions.
    mutating func endSwitchesOfVersions(_ turn: inout Turn) {
        for version in switches(dueAt: committed.epoch, turn.fold) where switching[version]?.isTold == true {
            dropReplaced(of: version)
            switching[version] = nil
        }
        if switching.values.contains(where: { $0.versions != nil && !$0.isTold }) { isForced = true }
    }

    /// Has the relations removed that a change has dropped.
    private mutating func dropReplaced(of version: Int64) {
        guard var drop: Activation = switching[version], let ids = drop.replaced, !ids.isEmpty else { return }
        switching[version]?.replaced = []
        lastRebuild -= 1
        (drop.version, drop.change, drop.replaced) = (lastRebuild, .drop(ids), nil)
        changes.insert(drop, at: 0)
        dropReplaced(reading: drop.removed)
    }

    /// These operators are about to go. Replaced relations that read them go first.
    mutating func dropReplaced(reading gone: [GraphNode]) {
        let gone: Set<OperatorID> = Set(gone.map(\.id))
        for (version, change) in switching.sorted(by: { $0.key < $1.key })
        where change.removed.contains(where: { !gone.isDisjoint(with: $0.inputs) }) {
            dropReplaced(of: version)
        }
    }

    /// The replaced views that would lose an input with these operators, and the operators that only they need.
    func replaced(behind gone: Set<OperatorID>) -> (views: Set<RelationID>, nodes: Set<OperatorID>) {
        var (views, nodes): (Set<RelationID>, Set<OperatorID>) = ([], [])
        for node in switching.values.flatMap(\.removed).sorted(by: { $0.id < $1.id })
        where self.nodes.contains(node.id) && node.inputs.contains(where: { gone.contains($0) || nodes.contains($0) }) {
            views.insert(node.owner)
            nodes.insert(node.id)
        }
        return (views, nodes)
    }
}

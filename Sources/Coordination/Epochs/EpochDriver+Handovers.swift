internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The switch and the rollback of a release: names, sinks and subscribers go to other versions at one epoch.
///
/// While the main lane has both inputs of a sink, their difference comes from the shards (``SinkHandover``). Otherwise,
/// and after a crash, a ``Course`` computes it.
extension EpochDriver {
    /// How a sink that is not installed yet would get the changes of the one that it follows. nil if it needs a course.
    private func handover(to id: RelationID, _ fold: ControlState) -> SinkHandover? {
        guard fold.cluster.speaks(WireVersions.releases, in: generation), let sink: Relation = fold.catalog[id],
            let history: SinkHistory = sink.history, let input: SinkInput = history.inputs.last,
            let last: GraphNode = input.nodes.last, last.owner != id, activeSince[last.owner] != nil,
            !roster.unreadable.contains(last.owner), fold.suspension(of: id) == nil
        else { return nil }
        if case .failed(_, nil) = roster.states[history.id] { return nil }
        func find(_ id: OperatorID) -> GraphNode? { fold.nodes.last { $0.id == id } }
        guard let next: SinkHandover.Path = sink.node.flatMap(find).flatMap({ .init(to: $0, find: find) }),
            let former: SinkHandover.Path = .init(
                to: last, find: { id in input.nodes.last { $0.id == id } ?? find(id) }),
            (former.nodes + former.inputs).allSatisfy({ nodes.contains($0.id) }),
            former.inputs.allSatisfy({ activeSince[$0.owner] != nil }), former.nodes.allSatisfy({ find($0.id) == nil })
        else { return nil }
        let coming: Set<RelationID> = coming
        guard next.inputs.allSatisfy({ activeSince[$0.owner] != nil || coming.contains($0.owner) }) else { return nil }
        return SinkHandover(from: former, to: next, after: clock.epoch)
    }

    /// Lets a sink go on with the changes of the one that it follows. nil if it needs a course.
    mutating func handOver(_ activation: Activation, _ turn: inout Turn) -> Outcome? {
        guard activation.ids.count == 1, activation.handover == nil,
            let handover: SinkHandover = handover(to: activation.ids[0], turn.fold)
        else { return nil }
        // A sink that has only just come gets its input's rows with the next epoch.
        guard activeSince[handover.former.sink] ?? .max <= committed.epoch,
            handover.next.inputs.allSatisfy({ activeSince[$0.owner] != nil })
        else { return .waits }
        activeSince[handover.former.sink] = nil
        start?.relations.removeAll { $0 == handover.former.sink }
        nodes.subtract(handover.former.nodes.map(\.id))
        if let id: Int64 = turn.fold.catalog[handover.next.sink]?.history?.id { roster.keptUp.insert(id) }
        var setup: LaneSetup = LaneSetup(nodes: handover.next.nodes, sources: [])
        setup.handover = handover
        phase = .changing(.deploying(activation, Inputs()))
        install(setup, isNew: false, &turn)
        return .begun
    }

    /// The workers may have given up a view within a step, while a change dropped it. No record can suspend it then. The
    /// changes of the sinks behind it lack some, so they are neither written nor handed over.
    mutating func giveUpDroppedSinks(_ stepReports: [StepReport], _ fold: ControlState) {
        var lost: Set<RelationID> = []
        for report in stepReports where report.slow != nil || report.overgrown != nil {
            lost.formUnion(report.slow ?? [])
            lost.formUnion((report.overgrown ?? [:]).keys)
        }
        guard lost.contains(where: { fold.catalog[$0] == nil }) else { return }
        var behind: Set<OperatorID> = []
        for node in (Array(switching.values) + changes).flatMap(\.removed).sorted(by: { $0.id < $1.id })
        where lost.contains(node.owner) || !behind.isDisjoint(with: node.inputs) {
            behind.insert(node.id)
            guard case .sink = node.kind else { continue }
            activeSince[node.owner] = nil
            start?.relations.removeAll { $0 == node.owner }
        }
    }

    /// The switches whose names go to the new versions with this epoch. Sinks that need a course follow later.
    func switches(dueAt epoch: Epoch, _ fold: ControlState) -> [Int64] {
        guard switching.values.contains(where: { $0.versions != nil }) else { return [] }
        let coming: Set<RelationID> = coming
        return switching.keys.sorted().filter { version in
            guard let change: Activation = switching[version], let versions = change.versions else { return false }
            return (change.ids + versions.values).allSatisfy { id in
                if slices.partial?.views[id] != nil { return false }
                if let since: Epoch = activeSince[id] { return since <= epoch }
                return !coming.contains(id) || fold.catalog[id]?.kind == .sink && handover(to: id, fold) == nil
            }
        }
    }

    /// See ``StepPlan/superseded``.
    mutating func takeSuperseded() -> Set<RelationID>? {
        guard !switching.isEmpty else { return nil }
        for version in switching.keys { switching[version]?.isTold = true }
        let ids: Set<RelationID> = Set(switching.values.compactMap(\.versions).flatMap(\.keys))
        return ids.isEmpty ? nil : ids
    }
}

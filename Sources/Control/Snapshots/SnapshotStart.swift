package import Actors
package import Dataflow
package import Log

/// After a restart or a node's failure, the workers restore a snapshot instead of replaying the whole log. But the
/// catalog and the nodes may have changed since the snapshot was made. This type checks that a snapshot can still be
/// used, and works out which relations it restores and what the workers must read. The other relations are computed
/// from their sources.
///
/// A generation is one assignment of work to nodes. After a planned change of the nodes, the next generation starts in
/// the same way from a ``Handover``, whose state is still in the workers' memory.
package struct SnapshotStart: Sendable {
    package let manifest: SnapshotManifest
    package let frontier: Frontier
    package let relations: Set<RelationID>
    package let reports: [SourceReport]
    package private(set) var spread: Set<OperatorID>
    package private(set) var source: SnapshotSource
    /// Whether each worker has the same vnodes as the worker with its number had in the snapshot.
    let hasSameWorkers: Bool
    /// The handover that the generation continues from. It is nil unless the state is in the memory of workers that
    /// have paused.
    package private(set) var handover: Handover?

    /// Checks that a generation can begin with a snapshot, and works out which relations it restores.
    /// - Parameters:
    ///   - owners: per vnode, the number of the worker that has it now.
    ///   - clock: the last tick below the last recorded epoch's frontier.
    ///   - sinks: for each sink, the last batch that it wrote.
    ///   - isComplete: false if relations may be missing that cannot be built any more, or sinks that then do not go
    ///     on.
    /// - Throws: ``CoordinationError`` with the reason if everything must be replayed instead, or an older snapshot
    ///   taken.
    package init(
        _ manifest: SnapshotManifest, _ content: SnapshotContent, _ controlState: ControlState, owners: [Int32],
        clock: Int64?,
        sinks: [RelationID: SinkRecord] = [:], isComplete: Bool = true
    ) throws(CoordinationError) {
        guard let frontier = controlState.frontier(of: manifest), content.owners.count == owners.count else {
            throw CoordinationError(.log, "it names no frontier, or no owners")
        }
        let idle = controlState.idle
        var sinks = sinks
        for sink in controlState.sinks where sink.forgetsUpTo != nil {
            sinks[sink.relation] = sink.written(sinks[sink.relation])
        }
        var missing = Set(controlState.catalog.ordered.filter { !manifest.has($0) }.map(\.id))
        var spread = Set(content.spread)
        // The owners do not show whether the last workers are still there, if these had no vnodes.
        let hadIdleWorkers: Bool = manifest.workers > Int(content.owners.max() ?? 0) + 1
        hasSameWorkers = content.owners == owners && !hadIdleWorkers
        if !hasSameWorkers {
            let move = StateMove(controlState.nodes)
            spread.formUnion(move.spread)
            if !move.bound.isEmpty { missing.formUnion(controlState.readers { move.bound.contains($0.id) }) }
        }
        // The clock was ahead when the snapshot was made, so views that depend on the time have lost rows too early.
        // They are computed again.
        if let clock, let before = manifest.clock, clock < before { missing.formUnion(controlState.clockReaders) }
        missing = controlState.dependents(of: missing)
        let older = controlState.resumable(missing.filter { controlState.catalog[$0].map(manifest.has) == false })
        if isComplete,
            let table = controlState.cutTable(neededFor: missing.subtracting(controlState.dependents(of: older)))
        {
            throw CoordinationError(
                .refused,
                "it lacks relations that read \"\(controlState.catalog.name(of: table))\", whose first records were deleted"
            )
        }
        relations = Set(controlState.catalog.relations.keys).subtracting(missing).subtracting(idle)
        (self.manifest, self.frontier, self.spread) = (manifest, frontier, spread)
        reports = content.reports.filter { [relations] in relations.contains($0.table) }
        var cuts: [RelationID: [Epoch]] = [:]
        for stop in SinkStop.all(sinks) where stop.epoch <= manifest.epoch {
            for sink in stop.sinks { cuts[sink, default: []].append(stop.epoch) }
        }
        var source = SnapshotSource(
            epoch: manifest.epoch, clock: manifest.clock, owners: content.owners, files: manifest.stateFiles,
            cold: manifest.cold, cuts: cuts
        )
        if !content.spread.isEmpty { source.spread = content.spread }
        if hadIdleWorkers { source.isSpreadFurther = true }
        self.source = source
    }

    package init(_ handover: Handover, _ controlState: ControlState, sinks: [RelationID: SinkRecord])
        throws(CoordinationError)
    {
        try self.init(
            handover.manifest, handover.content, controlState, owners: handover.content.owners, clock: nil,
            sinks: sinks,
            isComplete: false)
        self.handover = handover
        source.isInMemory = true
        guard let target: Assignment = controlState.cluster.move?.target,
            controlState.cluster.assignment?.hasSameOwners(as: target) == false
        else { return }
        spread.formUnion(StateMove(controlState.nodes).spread)
        if spread.count > handover.content.spread.count { source.isSpreadFurther = true }
    }
}

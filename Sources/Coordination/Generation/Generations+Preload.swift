internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

extension Generations {
    /// On a node that joins: reads its share of the newest snapshot, while the others still do the work.
    ///
    /// Workers of their own do that, and leave the state to the next generation as former workers would. It is used
    /// only if that generation begins from the same snapshot.
    func preload(_ next: Assignment, for caller: NodeID?) async throws(CoordinationError) {
        try await control.readOn()
        // The gate knows only generations that began in this life.
        guard let caller, caller == state.cluster.driver, state.cluster.generation == next.generation - 1 else {
            throw CoordinationError(.superseded, "another generation has begun")
        }
        if let flaw = next.flaw { throw CoordinationError(.refused, flaw) }
        let placement = Placement(next)
        guard let newest = state.snapshots.last else { throw CoordinationError(.refused, "there is no snapshot") }
        let held = try await snapshots.hold(newest.epoch, for: "a node that joins")
        defer { held.release() }
        let (start, store) = try await snapshots.start(from: newest, owners: placement.owners)
        guard let own = seat.own, let index = next.nodes.firstIndex(of: own),
            seat.adopted?.contains(own) != true, !context.configuration.isSafe
        else { return }
        let pool = WorkerPool(
            placement, member: index, log: context.log, connectors: context.connectors,
            edgeBytesMax: context.configuration.edgeBytesMax, former: formerWorkers, answers: false)
        var setup = LaneSetup(nodes: state.feeders { start.relations.contains($0.owner) }, sources: [])
        if !start.spread.isEmpty { setup.spread = start.spread }
        let earlier = preloading
        preloading = pool
        await earlier?.close("another move is planned")
        var failure: CoordinationError?
        do {
            await pool.openLane(.main)
            _ = try await pool.install(setup, into: .main)
            try await pool.restore(start.source, from: store)
        } catch {
            failure = CoordinationError(.sourceFailed, "\(error)")
        }
        await pool.close("the snapshot is read")
        if preloading === pool { preloading = nil }
        if let failure { throw failure }
    }
}

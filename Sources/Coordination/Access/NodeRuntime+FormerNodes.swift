internal import Cluster
internal import Dataflow

// A sink must stop writing when its owner loses the rights that it needs. During a rolling upgrade, the sink may run on
// a node with the previous version of Dataprism, which does not check these rights. So after each change of rights, the
// sinks that may no longer write are paused explicitly.

extension NodeRuntime {
    /// Pauses the sinks that a change of rights has just stopped, while the cluster has nodes that do not check the
    /// rights of a sink's owner. Such nodes obey an order to pause.
    func pauseSinksOnFormerNodes(since before: Policy?) async throws(CoordinationError) {
        guard let before, control.state.member(below: WireVersions.safeDefaults) != nil else { return }
        while let policy: Policy = lastPolicy {
            let version: Int64 = control.state.catalogVersion
            var operations: [CatalogOperation] = []
            for sink in control.state.catalog.relations(with: .sink) where sink.owner != nil {
                var orders: SinkOrders = sink.orders ?? SinkOrders()
                guard !orders.isPaused, policy.authorization(ofSink: sink) != .allowed,
                    before.authorization(ofSink: sink) == .allowed
                else { continue }
                orders.isPaused = true
                operations.append(.order(sink.id, orders))
            }
            guard !operations.isEmpty else { return }
            do throws(CoordinationError) {
                _ = try await change(operations, after: version)
                return
            } catch {
                await readAccessUpdates()
                guard control.state.catalogVersion != version else { throw error }
            }
        }
    }
}

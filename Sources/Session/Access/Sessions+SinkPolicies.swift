internal import Actors
package import Coordination
internal import Dataflow
internal import SQL

// A sink must export only the rows that its owner, the user who has created it, may read under row-level security. The
// policies' conditions are compiled into the sink's plan, so that plan is out of date when a policy or the owner's
// roles change. This file is the background job that then plans the sink again and replaces it. The job runs on one
// node of the cluster, the driver.

extension Sessions {
    /// Plans a sink anew if other row policies hold for its owner than those that it was planned with. The sink pauses
    /// until then, and for as long as it cannot follow them.
    ///
    /// - Parameter id: the ``SinkDefinition/id``, which stays when the sink is planned anew.
    package func followPolicies(ofSink id: Int64) async throws(SessionError) -> Wake {
        let backend = SessionBackend(self, for: .node)
        let (catalog, version): (Catalog, Int64) = await backend.catalog()
        guard let policy: Policy = runtime.lastPolicy,
            let sink: Relation = catalog.relations(with: .sink).first(where: { $0.history?.id ?? $0.sequence == id }),
            SinkDefinition(sink, catalog.state) != nil, policy.catalog[sink.id] != nil,
            policy.authorization(ofSink: sink) == .outdated
        else {
            await runtime.note(obstacle: nil, toPoliciesOfSink: id)
            return .on(.catalog)
        }
        let owners: Catalog = catalog.limited(to: policy.rights(ofOwnerOf: sink)).with(system.objects)
        let connectors: [ConnectorDescription] = runtime.connectors.descriptions
        let operations: [CatalogOperation]
        do throws(SQLError) {
            operations = try await SQLCompiler.binding { () throws(Failure) in
                try owners.followingPolicies(sink, connectors)
            }
        } catch {
            await runtime.note(obstacle: error.message, toPoliciesOfSink: id)
            return .on(.catalog)
        }
        await runtime.note(obstacle: nil, toPoliciesOfSink: id)
        do throws(SessionError) {
            try await backend.change(operations, after: version)
        } catch {
            guard error.origin != .node(.conflict) else { return .now }
            await runtime.note(obstacle: error.message, toPoliciesOfSink: id)
            throw error
        }
        return .on(.catalog)
    }
}

internal import Cluster
package import Dataflow

// A view may call a user's function from a plug-in. Each node loads its own plug-ins, so a node may have been started
// without that function, and must then get no work. These queries find which plug-in functions the views call and which
// nodes lack them. They serve to choose the nodes that work, to refuse a view that cannot run, and to word warnings and
// crash hints for the user.

extension ControlState {
    /// The keys of the plug-in items that running operators call.
    var calledPlugins: Set<String> {
        let callers: Set<RelationID> = dependents(of: Set(catalog.relations(with: .plugins).map(\.id)))
        guard !callers.isEmpty else { return [] }
        let resting: Set<OperatorID> = Set(nodes(onlyFor: idle).map(\.id))
        return Set(catalog.nodes(ownedBy: callers).filter { !resting.contains($0.id) }.flatMap(\.pluginKeys))
    }

    /// Returns the plug-in items that a node lacks and would need in order to get work.
    package func pluginsLacked(by registration: ClusterState.Registration) -> Set<String> {
        neededPlugins.isEmpty ? [] : neededPlugins.subtracting(registration.description.plugins ?? [])
    }

    /// The materialized views that call one of these items themselves, and are not suspended.
    package func callers(of keys: Set<String>) -> [Relation] {
        let readers: Set<RelationID> = readers { !keys.isDisjoint(with: $0.pluginKeys) }.subtracting(idle)
        let outputs: Set<OperatorID?> = Set(catalog.ordered.filter(\.hasShards).map(\.node))
        var marked: Set<OperatorID> = []
        for node in nodes
        where !keys.isDisjoint(with: node.pluginKeys)
            || node.inputs.contains(where: { marked.contains($0) && !outputs.contains($0) })
        {
            marked.insert(node.id)
        }
        return catalog.ordered.filter { readers.contains($0.id) && $0.node.map(marked.contains) == true }
    }

    /// Names plug-in items and their callers for a message, such as `score(bigint) version 2, which "scored" needs`.
    package func need(of keys: Set<String>) -> String {
        let views: [String] = callers(of: keys).map { "\"\($0.name)\"" }
        let shown: String = views.prefix(10).joined(separator: ", ") + (views.count > 10 ? " and others" : "")
        return "\(PluginSignature.titles(keys)), which \(shown) \(views.count == 1 ? "needs" : "need")"
    }

    /// Why these new operators cannot run on the nodes that have work. nil if they can.
    func lackOfPlugins(for new: [GraphNode]) -> String? {
        let keys: Set<String> = Set(new.flatMap(\.pluginKeys))
        for registration in cluster.registrations
        where !keys.isEmpty && cluster.assignment?.contains(registration.node) == true {
            let lacking: Set<String> = keys.subtracting(registration.description.plugins ?? [])
            guard !lacking.isEmpty else { continue }
            return
                "node \(registration.node.name) lacks \(PluginSignature.titles(lacking)): start it with the plug-in, or drain it"
        }
        return nil
    }

    /// One warning for each node that gets no work because it lacks a plug-in.
    package var pluginWarnings: [String] {
        cluster.registrations.compactMap { registration in
            let lacking: Set<String> = pluginsLacked(by: registration)
            return lacking.isEmpty
                ? nil : "node \(registration.node.name) gets no work, because it lacks \(need(of: lacking))"
        }
    }

    /// Chooses the nodes that should work: those that have all plug-ins and are not draining. A condition that no node
    /// meets is ignored.
    package func preferred(of registrations: [ClusterState.Registration]) -> [ClusterState.Registration] {
        let able: [ClusterState.Registration] = registrations.filter { pluginsLacked(by: $0).isEmpty }
        let staying: [ClusterState.Registration] = (able.isEmpty ? registrations : able).filter { !$0.isDraining }
        return !staying.isEmpty ? staying : able.isEmpty ? registrations : able
    }

    /// Returns a hint for the message about a crash in these relations, or nil if they call no plug-in.
    package func blame(forCrashIn ids: some Sequence<RelationID>) -> String? {
        let outputs: Set<OperatorID?> = Set(ids.map { catalog[$0]?.node })
        let keys: Set<String> = Set(feeders { outputs.contains($0.id) }.flatMap(\.pluginKeys))
        return keys.isEmpty
            ? nil : "It calls \(PluginSignature.titles(keys)); a plug-in must throw an error, and not crash"
    }
}

internal import Actors
internal import Cluster
package import Dataflow
internal import Log
internal import Logging

// Views can call functions from plug-ins, which each node loads at its start, so a node may lack a function that a view
// needs. Such a node gets no work. If no node has the function, the pipeline is paused, so that no state is lost.
//
// This file decides on that pause, and lets a deployment end it by suspending the views that it replaces anyway. It
// also lists which nodes have which plug-ins, and which plug-in functions under a view were found to be impure.

/// A plug-in item is one thing that a plug-in provides, such as a function.
extension NodeMembership {
    /// The keys of the plug-in items that views need and that a node with work lacks.
    var lackedPlugins: Set<String> {
        let state: ControlState = control.state
        guard membershipState != nil else { return state.neededPlugins.filter { PluginRegistry.entry(key: $0) == nil } }
        return Set(
            state.cluster.registrations.filter { adopted?.contains($0.node) == true }.flatMap(state.pluginsLacked))
    }

    /// Decides whether the generation that begins is paused. The decision holds until the next generation.
    func notePlugins() {
        let keys: Set<String> = lackedPlugins
        pluginPause =
            keys.isEmpty
            ? nil
            : "the pipeline is paused, because \(membershipState == nil ? "the node lacks" : "no node with work has") "
                + "\(control.state.need(of: keys)). Start a node with --plugins, or drop or replace these views"
    }
}

extension NodeRuntime {
    /// Returns the names of the nodes that have each plug-in item, by the item's key. Without a cluster, the lists are
    /// empty.
    package func pluginsOfNodes() -> [String: [String]] {
        guard membership.membershipState != nil else {
            return Dictionary(uniqueKeysWithValues: PluginRegistry.all.map { ($0.signature.key, []) })
        }
        var found: [String: [String]] = [:]
        for registration in control.state.cluster.registrations {
            for key in registration.description.plugins ?? [] {
                found[key, default: []].append(registration.node.name.text)
            }
        }
        return found
    }

    /// The reason why the pipeline is paused, if a missing plug-in has paused it.
    package var pluginPause: String? { membership.pluginPause }

    /// If the pipeline is paused only for views that are about to be replaced, suspends these views and waits until the
    /// other views run. Returns false if no plug-in has paused the pipeline.
    package func giveUp(withoutPlugins replaced: Set<RelationID>) async throws(CoordinationError) -> Bool {
        guard let pause: String = membership.pluginPause else { return false }
        let keys: Set<String> = membership.lackedPlugins
        let views: [Relation] = control.state.callers(of: keys)
        guard views.allSatisfy({ replaced.contains($0.id) || $0.inactive != nil }) else {
            throw CoordinationError(.refused, pause)
        }
        if !views.isEmpty {
            let suspend: ControlRecord.Suspend = ControlRecord.Suspend(
                views: Dictionary(uniqueKeysWithValues: views.map { ($0.id, $0.sequence) }), epoch: nil,
                reason: "no node had \(PluginSignature.titles(keys))", author: membership.own?.incarnation)
            _ = try await control.decide(.suspend(suspend))
        }
        while !served.isReady {
            guard served.phase != .stopped, !Task.isCancelled else {
                throw CoordinationError(.stopped, "the node is stopping")
            }
            await AsyncSignal().wait(atMost: .milliseconds(50))
        }
        return true
    }
}

extension ControlState {
    /// Returns a message for each plug-in function under this relation that a check on this node has found to be
    /// impure.
    func impurities(below id: RelationID) -> [String] {
        pluginKeys(below: id).sorted().compactMap { key in
            PluginPurity.finding(of: key).map { "the function \(PluginSignature.titles([key])) is not pure: \($0)" }
        }
    }

    func pluginKeys(below id: RelationID) -> Set<String> {
        let output: OperatorID? = catalog[id]?.node
        return Set(feeders { $0.id == output }.flatMap(\.pluginKeys))
    }
}

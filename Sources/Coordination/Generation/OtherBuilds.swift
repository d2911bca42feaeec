internal import Cluster
internal import Dataflow
internal import Log

// Makes sure that all nodes can read a change of the catalog before the change is made. During an upgrade, nodes of
// several builds are members together, and a build skips the parts of a message or a record that it does not know.

/// Before a node decides a change, it asks all members whether they can read the change in full. Before a node forwards
/// a change, it asks the node that will decide it.
extension CatalogChanges {
    private static let askLimit = Duration.seconds(5)
    /// How long to keep asking a member that does not answer. A member that is gone is removed before this time is
    /// over.
    private static let timeout = Duration.seconds(15)

    /// Checks that all other members can read the change.
    ///
    /// - Throws: `refused` with the name of a member that cannot read the change, or `notReady` if a member of another
    ///   build does not answer.
    func checkMembersRead(_ change: ControlRecord.Change) async throws(CoordinationError) {
        let own = context.cluster?.description
        for registration in state.cluster.registrations where registration.node != membership.own {
            let isOwnBuild = registration.description.build == own?.build && registration.description.wire == own?.wire
            do throws(CoordinationError) {
                try await checkReads(registration.node, change, timeout: isOwnBuild ? .zero : Self.timeout)
            } catch {
                // A node of this build can read the change, even if that node is out of reach.
                guard isOwnBuild, error.code == .notReady else { throw error }
            }
        }
    }

    /// Checks that one member can read the change.
    ///
    /// - Throws: `refused` if the member's build cannot read the change, or `notReady` if it does not answer.
    func checkReads(
        _ member: NodeID, _ change: ControlRecord.Change, timeout: Duration = .zero
    ) async throws(CoordinationError) {
        guard let cluster = context.cluster else { return }
        let text = String(decoding: try ControlCodec.encode(.change(change)), as: UTF8.self)
        let end = ContinuousClock.now + timeout
        // A node that has left need not read the change.
        while let registration = state.cluster.registration(member.incarnation) {
            do throws(CoordinationError) {
                var reads = registration.description.wire.highest >= change.wire
                if reads {
                    reads = try await cluster.actors.callPort(of: member, within: Self.askLimit) {
                        try await $0.understands(text)
                    }
                }
                if reads { return }
            } catch {
                guard ContinuousClock.now < end, !Task.isCancelled else {
                    throw CoordinationError(
                        .notReady, "\(member) does not answer (\(error.message)). Nothing has changed; try again")
                }
                try await pause()
                continue
            }
            let addsConnectors: Bool = PluginRegistry.all.contains { [.source, .sink].contains($0.signature.kind) }
            if addsConnectors, registration.description.build == cluster.description.build {
                throw CoordinationError(
                    .refused, "\(member) lacks a connector of this statement: start it with the plug-in (--plugins)")
            }
            throw CoordinationError(
                .refused, "\(member) runs a build that cannot read this statement: upgrade that node first")
        }
    }

    private func pause() async throws(CoordinationError) {
        do {
            try await Task.sleep(for: .milliseconds(200))
        } catch {
            throw CoordinationError(.stopped, "the node is stopping")
        }
    }
}

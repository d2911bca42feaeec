internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Sinks and external tables keep their bookkeeping in internal topics of the log, and the log remembers each writer.
/// Nothing needs these once the sink or table is dropped, or once the writer's node has left.
///
/// This background job deletes such topics and makes the log forget such writers. It runs on the driver (the node that
/// commits the pipeline's steps), once after each change of the catalog.
@NodeActor struct OrphanedTopics: Job {
    let context: NodeContext
    let control: ControlLog
    let generation: CurrentGeneration
    /// The catalog version at the last clean-up.
    var version: Int64?

    private static let prefixes: [String] = [SinkLog.topicPrefix, ExternalTopics.memoPrefix]

    @NodeActor mutating func step() async throws -> Wake {
        let state: ControlState = control.state
        guard state.catalogVersion != version else { return .on(.catalog, after: .seconds(1)) }
        // The driver stops using a sink a moment after the control log has dropped it.
        if Set(generation.progress.sinks.sinks.map(\.id)).isSubset(of: state.sinks.map(\.id)) {
            do { try await delete() } catch { throw CoordinationError(error) }
            version = state.catalogVersion
        }
        return .after(.seconds(1))
    }

    private func delete() async throws(LogError) {
        let found: [String] = try await context.log.topics().map(\.name).filter { name in
            Self.prefixes.contains { name.hasPrefix($0) }
        }
        let writers: [String] = try await context.stored?.writers() ?? []
        guard !needed.isSuperset(of: found) || !gone(among: writers).isEmpty else { return }
        // A topic is created after its relation. So if the control log is read after the topics were listed, it has the
        // relation of every listed topic that is still needed.
        try await context.log.confirmEnd(of: SystemTopic.control)
        do throws(CoordinationError) {
            try await control.readOn()
        } catch {
            throw LogError(.busy, error.message)
        }
        let needed: Set<String> = needed
        for name in found where !needed.contains(name) {
            try await context.log.release(writers: name, except: needed)
            try await context.log.deleteTopic(name)
        }
        try await context.stored?.forget(writers: gone(among: writers))
    }

    /// The writers of dropped sinks and of former nodes.
    private func gone(among writers: [String]) -> [String] {
        let needed: Set<String> = needed
        let living: Set<Substring> = Set(control.state.cluster.registrations.map { Substring($0.directory) })
        // A node of an earlier build opens its writers before it joins, and cannot go on once they are forgotten.
        let forgetsNodes: Bool = context.cluster != nil && control.state.wire >= WireVersions.unreadTopics
        let ofNodes: [String] = forgetsNodes ? ["ingest.", "control."].map { SystemTopic.prefix + $0 } : []
        return writers.filter { id in
            if let prefix: String = ofNodes.first(where: id.hasPrefix) {
                return !living.contains(id.dropFirst(prefix.count))
            }
            return id.hasPrefix(SinkLog.topicPrefix) && !needed.contains(id)
        }
    }

    private var needed: Set<String> {
        let state: ControlState = control.state
        var names = Set(state.orderedTopics.map { ExternalTopics.memoTopic(of: $0, in: context.log) })
        // A rollback may bring stopped sinks back, so their topics stay.
        let stopped: [SinkDefinition] = state.catalog.releases.kept.flatMap(\.stoppedSinks).compactMap { sink in
            state.catalog.with(stopped: sink).flatMap { SinkDefinition(sink.relation, $0) }
        }
        for sink in state.sinks + generation.progress.sinks.sinks + stopped {
            let topics = SinkLog.topics(of: sink, in: context.log)
            names.formUnion([topics.batches, topics.deadLetters])
        }
        return names
    }
}

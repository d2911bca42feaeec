internal import Actors
package import Dataflow
internal import Log

/// To compute views or keyed tables again from past records (a replay), a caller must choose where to begin. The log's
/// beginning works only if no records were deleted. A snapshot works only if it has these relations, and if the log
/// still has all later records. This type finds the operators that such a replay runs, and answers which starting
/// points are possible.
package struct ReplayStarts: Sendable {
    package let nodes: [GraphNode]
    private let relations: [RelationID]
    private let topics: [ControlState.Topic]
    private let state: ControlState

    package init(of relations: some Sequence<RelationID>, _ state: ControlState) {
        let outputs: Set<OperatorID> = Set(relations.compactMap { state.catalog[$0]?.node })
        self.relations = Array(relations)
        self.state = state
        nodes = state.feeders { outputs.contains($0.id) }
        topics = state.topics(readBy: nodes)
    }

    /// A table whose first records were deleted. nil if the replay can begin with the log.
    package var cutTable: RelationID? { topics.flatMap(\.tables).map(\.schema.id).first(where: state.isCut) }

    /// Whether the replay can go from a snapshot to a log position, if the records between them are there.
    package func leads(from snapshot: SnapshotManifest, to logPosition: LogPosition) -> Bool {
        guard let frontier: Frontier = state.frontier(of: snapshot),
            relations.allSatisfy({ state.catalog[$0].map(snapshot.has) == true })
        else { return false }
        // Rows that have expired cannot come back.
        if let clock: Int64 = logPosition.clock, snapshot.clock ?? .min > clock { return false }
        return topics.flatMap(\.partitions).allSatisfy { frontier[$0] <= logPosition.frontier[$0] }
    }

    /// The kept snapshots after which the log still has all records, the oldest first.
    package var snapshots: [SnapshotManifest] {
        state.snapshots.filter { snapshot in
            guard let frontier: Frontier = state.frontier(of: snapshot) else { return false }
            return topics.allSatisfy { topic in
                topic.trimmed.allSatisfy { frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value }
            }
        }
    }
}

extension ControlState {
    /// Returns the topics that these operators read. Each topic has only the tables whose sources are among the
    /// operators.
    package func topics(readBy nodes: [GraphNode]) -> [Topic] {
        let sources: [GraphNode] = nodes.filter { if case .source = $0.kind { true } else { false } }
        let ids: Set<OperatorID> = Set(sources.map(\.id))
        return topics(of: sources.map(\.owner)).compactMap { whole in
            var topic: Topic = whole
            topic.tables.removeAll { !ids.contains($0.node) }
            return topic.tables.isEmpty ? nil : topic
        }
    }
}

internal import Actors
internal import Dataflow
internal import Log

/// A job that checks whether the settings of the log's topics in Kafka endanger their records. While they do, the job
/// fails, and so appears as held up among the status's warnings.
@NodeActor struct TopicCheck: Job {
    nonisolated static let job: String = "topic check"

    let context: NodeContext
    let control: ControlLog

    nonisolated var pauseMax: Duration { .seconds(60) }

    @NodeActor func step() async throws -> Wake {
        var read: [String: Int] = [:]
        for topic in control.state.orderedTopics where topic.plan.origin.isStored {
            read[topic.plan.name] = topic.partitionCount
        }
        let found: [String]
        do { found = try await context.stored?.dangers(to: read) ?? [] } catch {
            // The status already reports an outage of the log.
            return .after(.seconds(10))
        }
        guard found.isEmpty else { throw CoordinationError(.refused, found.joined(separator: ". Also ")) }
        return .after(pauseMax)
    }
}

extension NodeRuntime {
    package var topicsAreUnsafe: Bool { context.jobs.problem(of: TopicCheck.job, "") != nil }

    /// Why Dataprism must not delete the topic's records, or nil if the log has created or adopted the topic.
    package func reasonToKeep(topic: String) async -> String? {
        do { try await context.checkOwnership(of: topic) } catch { return error.code == .refused ? error.message : nil }
        return nil
    }

    package func adopt(topic: String) async throws(CoordinationError) {
        do throws(LogError) {
            // Reading the bounds fails if the topic is no longer the one that the tables have read. Adopting must not
            // hide that.
            if control.state.topics[topic] != nil { _ = try await context.log.bounds([TopicPartition(topic, 0)]) }
            try await context.stored?.adopt(topic: topic)
        } catch {
            throw error.code == .topicUnknown
                ? CoordinationError(.topicUnknown, error.message) : CoordinationError(error)
        }
    }
}

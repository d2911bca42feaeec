internal import Actors
internal import Dataflow
internal import Log

/// When Dataprism's log is in Kafka, the settings of a topic there can endanger its records. This background job checks
/// the settings once a minute. While they are dangerous, the job fails, and so appears among the status's warnings.
///
/// The extension below guards against the opposite danger, that Dataprism deletes another system's records. It deletes
/// only from topics that it has created, or that an administrator has told it to adopt.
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

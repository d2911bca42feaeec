internal import Actors
internal import Dataflow
internal import Log

/// Is held up for as long as the settings of a topic in Kafka endanger its records.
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
            // The status tells of an outage anyway.
            return .after(.seconds(10))
        }
        guard found.isEmpty else { throw CoordinationError(.refused, found.joined(separator: ". Also ")) }
        return .after(pauseMax)
    }
}

extension NodeRuntime {
    package var topicsAreUnsafe: Bool { context.jobs.problem(of: TopicCheck.job, "") != nil }

    /// nil if the log has made the topic, or adopted it.
    package func reasonToKeep(topic: String) async -> String? {
        do { try await context.checkOwnership(of: topic) } catch { return error.code == .refused ? error.message : nil }
        return nil
    }

    package func adopt(topic: String) async throws(CoordinationError) {
        do throws(LogError) {
            // Adopting must not hide that the topic is another one than the tables have read.
            if control.state.topics[topic] != nil { _ = try await context.log.bounds([TopicPartition(topic, 0)]) }
            try await context.stored?.adopt(topic: topic)
        } catch {
            throw error.code == .topicUnknown
                ? CoordinationError(.topicUnknown, error.message) : CoordinationError(error)
        }
    }
}

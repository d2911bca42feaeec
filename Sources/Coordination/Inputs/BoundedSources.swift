internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// Waits for the sources that have an end: generators with a count, and files that are read once.
/// ``NodeRuntime/waitUntilDrained()`` uses it to tell when a pipeline has processed all its input.
@NodeActor struct BoundedSources {
    let context: NodeContext
    let control: ControlLog
    let generation: CurrentGeneration
    let served: Served
    let outside: ExternalTopics
    let connectors: SourceTasks

    private var state: ControlState { control.state }
    private var epochs: EpochProgress { generation.progress }

    /// Waits until the committed epoch covers all records of these sources. Returns false if the node stops first.
    ///
    /// Sources without an end do not count: pushed records, followed files, and rates without a count.
    /// - Throws: `sourceFailed` if one of the sources has stopped or is missing.
    func waitUntilDrained() async throws(CoordinationError) -> Bool {
        while served.phase != .stopped, !Task.isCancelled {
            if let end = try await boundedEnd() {
                return await served.gate.wait(for: end, atMost: .seconds(Int64.max / 1_000_000_000))
            }
            // A connector is still appending. Look again after each commit.
            _ = await served.gate.wait(for: Frontier(epoch: epochs.committed.epoch + 1), atMost: .milliseconds(50))
        }
        return false
    }

    /// The end of all these sources. nil while a connector has not finished.
    private func boundedEnd() async throws(CoordinationError) -> Frontier? {
        var end = Frontier()
        for topic in state.orderedTopics where epochs.readTopics.contains(topic.frontierName) {
            if let computed = topic.plan.origin.computed {
                for partition in topic.partitions {
                    if let last = computed.lastEnd(of: partition.partition) { end[partition] = last }
                }
            } else if let source = topic.plan.origin.outside {
                guard source.isBounded, epochs.stoppedSources[topic.frontierName] == nil else { continue }
                guard let look = outside.lastLook(at: topic), look.isComplete else { return nil }
                for (partition, count) in zip(topic.partitions, look.ends) { end[partition] = count }
            } else {
                for connector in connectors.connectors(of: topic.plan.name) {
                    if let failure = await connector.failure {
                        throw CoordinationError(
                            .sourceFailed,
                            "source \"\(topic.tables.last?.schema.name ?? "")\" cannot be read: \(failure.message)")
                    }
                    guard await connector.status.state == .finished else { return nil }
                }
                do throws(LogError) {
                    for (partition, bounds) in try await context.log.bounds(topic.partitions) {
                        end[partition] = bounds.end
                    }
                } catch {
                    context.logger.debug("the log failed, trying again", metadata: ["error": "\(error.description)"])
                    return nil
                }
            }
        }
        return end
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// Sources that end: generators with a count, and files that are read once.
@NodeActor struct BoundedSources {
    let context: NodeContext
    let control: ControlLog
    let generation: CurrentGeneration
    let served: Served
    let files: FileTopics
    let connectors: Connectors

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
            var next = epochs.committed.frontier
            if let partition = epochs.ends.keys.sorted().first { next[partition] += 1 }
            _ = await served.gate.wait(for: next, atMost: .milliseconds(50))
        }
        return false
    }

    /// The end of all these sources. nil while a connector has not finished.
    private func boundedEnd() async throws(CoordinationError) -> Frontier? {
        var end = Frontier()
        for topic in state.orderedTopics where epochs.readTopics.contains(topic.frontierName) {
            switch topic.plan.origin {
            case .generator(let options):
                guard let count = options.count else { continue }
                for partition in topic.partitions {
                    end[partition] = options.end(partition: partition.partition, events: count)
                }
            case .files(let options):
                guard !options.isFollowed, epochs.stoppedSources[topic.frontierName] == nil else { continue }
                guard let files = self.files.read(topic.frontierName), files.isComplete else { return nil }
                for (partition, count) in zip(topic.partitions, files.ends) { end[partition] = count }
            case .kafka: continue
            case .stored:
                for table in topic.tables where ConnectorRegistry.hasTask(table.schema) {
                    guard let connector = connectors.running[table.schema.id] else { continue }
                    if let failure = await connector.failure {
                        throw CoordinationError(
                            .sourceFailed, "source \"\(table.schema.name)\" cannot be read: \(failure.message)")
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

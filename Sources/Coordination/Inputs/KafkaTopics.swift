internal import Actors
internal import Log
internal import Logging

/// Virtual Kafka topics. While this node drives, it asks their clusters how many records there are.
///
/// An epoch's record fixes how far the epoch reads. Kafka keeps the records, so nothing else needs to be recorded.
@NodeActor final class KafkaTopics {
    let context: NodeContext
    private let generation: CurrentGeneration
    /// By frontier name.
    private var topics: [String: Topic] = [:]
    /// Rings when there are other topics to follow.
    private nonisolated let bell = Doorbell()

    private struct Topic {
        let ends: KafkaTopicEnds
        /// How many records each partition has.
        var counts: [Int64]
        /// Why its cluster does not answer.
        var failure: String?
    }

    /// How often to ask for new records.
    private static let interval = Duration.milliseconds(50)
    /// How long a topic that must be read again may be out of reach.
    private static let patience = Duration.seconds(60)

    nonisolated init(_ context: NodeContext, generation: CurrentGeneration) {
        self.context = context
        self.generation = generation
    }

    private var epochs: EpochProgress { generation.progress }

    func reset() { topics = [:] }

    /// Opens the topics that the setup reads, unless they are open. A topic stops if it cannot be read.
    func open(_ setup: LaneSetup) async throws(CoordinationError) {
        for source in setup.sources {
            guard case .kafka(let options) = source.topic.origin else { continue }
            let ends = KafkaTopicEnds(options, Secrets(folders: context.configuration.fileFolders))
            var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
            let deadline = ContinuousClock.now + Self.patience
            while topics[source.name] == nil, epochs.stoppedSources[source.name] == nil {
                do throws(ConnectorError) {
                    topics[source.name] = Topic(ends: ends, counts: try await ends.counts())
                } catch {
                    if error.isFinal || .now >= deadline {
                        stop(
                            source.name, error.message, isLost: covered.partitions.contains { $0.topic == source.name })
                    } else {
                        try await pause(backoff.next())
                    }
                }
            }
            check(source.name)
        }
        bell.ring()
    }

    private func pause(_ duration: Duration) async throws(CoordinationError) {
        do {
            try await Task.sleep(for: duration)
        } catch {
            throw CoordinationError(.stopped, "the node is stopping")
        }
    }

    /// What epochs have covered, also those of earlier generations.
    private var covered: Frontier {
        epochs.inherited.map { epochs.begun.frontier.merging($0.frontier) } ?? epochs.begun.frontier
    }

    private func stop(_ name: String, _ message: String, isLost: Bool) {
        generation.stop(topic: name, StoppedSource(message: message, isLost: isLost))
    }

    /// A topic that was deleted and made again has fewer records than before.
    private func check(_ name: String) {
        guard let counts = topics[name]?.counts else { return }
        let covered = covered
        for (partition, count) in counts.enumerated() {
            let read = covered[TopicPartition(name, partition)]
            guard count < read else { continue }
            return stop(
                name,
                "partition \(partition) has \(count) records, but \(read) were read before: the topic was made anew",
                isLost: true)
        }
    }

    /// Forgets a topic that no table reads any more.
    func close(_ name: String) { topics[name] = nil }

    /// Why the cluster of a topic does not answer. nil if it does.
    func failure(of name: String) -> String? { topics[name]?.failure }

    /// Where the partitions ended at the last look. A stopped topic ends at its frontier.
    func ends(_ topic: ControlState.Topic) -> [TopicPartition: Int64] {
        let isStopped = epochs.stoppedSources[topic.frontierName] != nil
        let counts = isStopped ? [] : topics[topic.frontierName]?.counts ?? []
        let covered = covered
        var ends: [TopicPartition: Int64] = [:]
        for partition in topic.partitions {
            let count = counts.indices.contains(partition.partition) ? counts[partition.partition] : 0
            ends[partition] = max(count, covered[partition])
        }
        return ends
    }

    /// The ends of partitions of the log, as one cut. In Kafka, others can delete a table's topic or make it anew. Only
    /// that source stops then, so that the other views go on and its tables can be dropped.
    func ends(stored partitions: [TopicPartition]) async throws(CoordinationError) -> [TopicPartition: Int64] {
        while true {
            let read = partitions.filter { epochs.stoppedSources[$0.topic] == nil }
            do throws(CoordinationError) {
                let bounds = try await context.bounds(read)
                return partitions.reduce(into: [:]) { $0[$1] = bounds[$1]?.end ?? covered[$1] }
            } catch {
                guard await stopMissing(read) else { throw error }
            }
        }
    }

    /// Stops the sources whose topics have lost their records. Returns false if there are none.
    private func stopMissing(_ partitions: [TopicPartition]) async -> Bool {
        var hasStopped = false
        for (name, own) in Dictionary(grouping: partitions, by: \.topic) where !name.hasPrefix(PlatformTopic.prefix) {
            do throws(LogError) {
                _ = try await context.log.bounds(own)
            } catch {
                guard [.topicUnknown, .partitionUnknown, .offsetOutOfRange].contains(error.code) else { continue }
                stop(name, "\(error.message). Drop its tables, and create them with another topic name", isLost: true)
                hasStopped = hasStopped || epochs.stoppedSources[name] != nil
            }
        }
        return hasStopped
    }

    /// Follows all open topics until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            var followed: Set<String> = []
            while !Task.isCancelled {
                for name in topics.keys.sorted() where followed.insert(name).inserted {
                    group.addTask { await self.follow(name) }
                }
                await bell.wait()
            }
        }
    }

    /// Names are never used again, so this ends with the topic.
    private func follow(_ name: String) async {
        guard let ends = topics[name]?.ends else { return }
        var backoff = Backoff(first: .milliseconds(100), most: .seconds(5))
        while !Task.isCancelled, topics[name] != nil, epochs.stoppedSources[name] == nil {
            var wait = Self.interval
            do throws(ConnectorError) {
                let counts = try await ends.counts()
                if topics[name]?.failure != nil { backoff.reset() }
                topics[name]?.failure = nil
                if topics[name]?.counts != counts {
                    topics[name]?.counts = counts
                    check(name)
                    generation.bell.ring()
                }
            } catch {
                // What was read is right, and stays.
                if error.isFinal { stop(name, error.message, isLost: false) }
                if topics[name]?.failure == nil {
                    context.logger.warning(
                        "a Kafka topic cannot be read", metadata: ["topic": "\(name)", "error": "\(error.message)"])
                }
                topics[name]?.failure = error.message
                wait = backoff.next()
            }
            do {
                try await Task.sleep(for: wait)
            } catch {
                // Cancelled. The loop will notice.
            }
        }
        await ends.close()
    }
}

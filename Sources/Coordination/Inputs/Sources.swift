internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The topics that epochs read, of all kinds. The node that drives the epochs opens them and finds their ends.
@NodeActor final class Sources {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let ticks: Ticks
    let outside: OutsideTopics

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, ticks: Ticks) {
        self.context = context
        self.control = control
        self.generation = generation
        self.ticks = ticks
        outside = OutsideTopics(context, control: control, generation: generation)
    }

    private var state: ControlState { control.state }
    private var epochs: EpochProgress { generation.progress }

    /// A generation begins, and has nothing open.
    func reset() { outside.reset() }

    /// Opens the topics that the setup reads, unless they are open.
    func open(_ setup: LaneSetup, _ group: WorkerGroup) async throws(CoordinationError) {
        try await outside.open(setup, group)
    }

    func close(_ topics: Set<String>, _ group: WorkerGroup) async throws(CoordinationError) {
        try await outside.close(topics, group)
    }

    /// Waits until there may be more to read.
    func wait(_ wait: EpochDriver.Wait) async throws(CoordinationError) {
        let bell = generation.bell
        if generation.epochWriter != nil { try await outside.recordMemos() }
        switch wait {
        case .none: break
        case .news:
            if let wait = outside.wait { await bell.wait(atMost: wait) } else { await bell.wait() }
        case .until(let time):
            let limit = Duration.microseconds(max(1, time - context.now))
            await bell.wait(atMost: min(outside.wait ?? limit, limit))
        }
    }

    /// The ends of all partitions that epochs read, as one cut, and the partitions that grow by the clock alone.
    func ends() async throws(CoordinationError) -> ([TopicPartition: Int64], paced: Set<TopicPartition>) {
        var ends: [TopicPartition: Int64] = [:]
        var paced: Set<TopicPartition> = []
        var stored: [TopicPartition] = ticks.hasTopic ? [PlatformTopic.clock] : []
        let now = WallClock.microseconds
        let read = epochs.readTopics
        for topic in state.orderedTopics where read.contains(topic.frontierName) && state.isRead(topic) {
            if let computed = topic.plan.origin.computed {
                for partition in topic.partitions {
                    ends[partition] = computed.end(of: partition.partition, after: now - topic.createdTime)
                    if computed.rate > 0 { paced.insert(partition) }
                }
            } else if topic.plan.origin.isStored {
                stored += topic.partitions
            } else {
                ends.merge(await outside.ends(of: topic)) { $1 }
            }
        }
        guard !stored.isEmpty else { return (ends, paced) }
        ends.merge(try await self.ends(stored: stored)) { $1 }
        return (ends, paced)
    }

    /// The ends of partitions of the log, as one cut. In Kafka, others can delete a table's topic or make it anew. Only
    /// that source stops then, so that the other views go on and its tables can be dropped.
    private func ends(stored partitions: [TopicPartition]) async throws(CoordinationError) -> [TopicPartition: Int64] {
        while true {
            let read = partitions.filter { epochs.stoppedSources[$0.topic] == nil }
            do throws(CoordinationError) {
                let bounds = try await context.bounds(read)
                return partitions.reduce(into: [:]) { $0[$1] = bounds[$1]?.end ?? epochs.covered[$1] }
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
                let message = "\(error.message). Drop its tables, and create them with another topic name"
                generation.stop(topic: name, StoppedSource(message: message, isLost: true))
                hasStopped = hasStopped || epochs.stoppedSources[name] != nil
            }
        }
        return hasStopped
    }

    /// The frontier, moved so that it cuts no atomic append. The `limited` partitions have more input than it takes.
    func aligned(
        _ frontier: Frontier, limited: Set<TopicPartition>
    ) async throws(CoordinationError) -> Frontier {
        let stored = Set(state.orderedTopics.filter { $0.plan.origin.isStored }.flatMap(\.partitions))
        let limited = limited.intersection(stored)
        guard !limited.isEmpty else { return frontier }
        do throws(LogError) {
            let ends = epochs.ends.filter { stored.contains($0.key) }
            let cut = try await context.log.cut(
                frontier.offsets.filter { ends[$0.key] != nil }, after: epochs.committed.frontier.offsets, ends: ends,
                limited: limited)
            return Frontier(frontier.offsets.merging(cut) { $1 })
        } catch {
            throw CoordinationError(.log, error.description)
        }
    }
}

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
    let files: FileTopics
    let kafka: KafkaTopics

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, ticks: Ticks) {
        self.context = context
        self.control = control
        self.generation = generation
        self.ticks = ticks
        files = FileTopics(context, control: control, generation: generation)
        kafka = KafkaTopics(context, generation: generation)
    }

    private var state: ControlState { control.state }
    private var epochs: EpochProgress { generation.progress }

    /// A generation begins, and has nothing open.
    func reset() {
        files.reset()
        kafka.reset()
    }

    /// Opens the topics that the setup reads, unless they are open.
    func open(_ setup: LaneSetup, _ group: WorkerGroup) async throws(CoordinationError) {
        try await files.open(setup, group)
        try await kafka.open(setup)
    }

    func close(_ topics: Set<String>, _ group: WorkerGroup) async throws(CoordinationError) {
        for topic in topics { kafka.close(topic) }
        for topic in topics.sorted() where files.close(topic) {
            try await group.perform(CloseFiles(topic: topic))
        }
    }

    /// Waits until there may be more to read.
    func wait(_ wait: EpochDriver.Wait) async throws(CoordinationError) {
        let bell = generation.bell
        if generation.epochWriter != nil { try await files.recordMarks() }
        switch wait {
        case .none: break
        case .news:
            if let wait = files.wait { await bell.wait(atMost: wait) } else { await bell.wait() }
        case .until(let time):
            let limit = Duration.microseconds(max(1, time - context.now))
            await bell.wait(atMost: min(files.wait ?? limit, limit))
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
            switch topic.plan.origin {
            case .stored:
                stored += topic.partitions
            case .generator(let options):
                let events = options.events(created: topic.createdTime, now: now)
                for partition in topic.partitions {
                    ends[partition] = options.end(partition: partition.partition, events: events)
                    if options.rate > 0 { paced.insert(partition) }
                }
            case .files: ends.merge(await files.scan(topic)) { $1 }
            case .kafka: ends.merge(kafka.ends(topic)) { $1 }
            }
        }
        guard !stored.isEmpty else { return (ends, paced) }
        ends.merge(try await kafka.ends(stored: stored)) { $1 }
        return (ends, paced)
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

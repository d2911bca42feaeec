internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// An external table is read in place, from files or a Kafka topic, and its records are not copied into Dataprism's
/// log. So somebody must ask the other system whether there are new records. This type does that on the driver, the
/// node that begins each epoch (numbered step of the pipeline). It opens a `TopicWatcher` for each such table's topic,
/// and ``Sources`` asks here where the topic ends. A topic that cannot be opened or read stops alone, and the other
/// views go on.
///
/// A watcher can save a memo, which is state that it needs again after a restart or on another node. The memo is the
/// last record of the log's topic `_dataprism.files.<topic>.<version>`.
@NodeActor final class ExternalTopics {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    /// The open topics, by their names in frontiers.
    private var watched: [String: Watched] = [:]
    /// The options with which each topic was opened, even if that failed, by its name in frontiers.
    private var origins: [String: TopicPlan.Origin] = [:]
    /// Whether an epoch was committed since memos were last recorded.
    private var isMemoDue = false
    /// The memo topics that this generation has written to.
    private var memoTopics: Set<String> = []
    /// Notified when there are other topics to follow.
    private nonisolated let signal = AsyncSignal()
    /// Notified when a watcher has updates, or a source has stopped.
    nonisolated let updates = AsyncSignal()

    private struct Watched {
        let watcher: any TopicWatcher
        let memos: TopicPartition
        /// The result of the last poll, or nil before the first.
        var look: TopicPoll?
    }

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration) {
        self.context = context
        self.control = control
        self.generation = generation
    }

    private var epochs: EpochProgress { generation.progress }

    /// Forgets all topics, because a new generation begins with none open.
    func reset() {
        watched = [:]
        origins = [:]
        isMemoDue = false
        memoTopics = []
    }

    /// Whether a topic has other options than when it was opened.
    var isOutdated: Bool {
        origins.contains { name, origin in control.state.topic(inFrontiers: name)?.plan.origin ?? origin != origin }
    }

    /// Returns the result of the topic's last poll, or nil if the topic is not open.
    func lastLook(at topic: ControlState.Topic) -> TopicPoll? { watched[topic.frontierName]?.look }

    /// The time until a topic must next be polled, or nil if no topic needs that.
    var wait: Duration? {
        watched.lazy.filter { self.epochs.stoppedSources[$0.key] == nil }.compactMap(\.value.look?.nextLook).min()
    }

    // MARK: Opening and closing

    /// Opens the topics that the setup reads, unless they are open. A topic that cannot be opened stops alone.
    func open(_ setup: DataflowSetup, _ group: WorkerGroup) async throws(CoordinationError) {
        for source in setup.sources where watched[source.name] == nil && epochs.stoppedSources[source.name] == nil {
            guard let topic = control.state.topics[source.topic.name], let outside = topic.plan.origin.outside else {
                continue
            }
            origins[source.name] = source.topic.origin
            if isOutdated { context.eventBus.announce(.catalog) }
            do throws(CoordinationError) {
                try await open(topic, outside.watcher(name: source.name, created: topic.createdTime), group)
            } catch {
                // Only this topic stops if a node cannot open it, or if its memo cannot be read or written.
                guard [.sourceFailed, .log, .refused].contains(error.code), !Task.isCancelled else { throw error }
                stop(topic, TopicStop(error.message, isLost: true))
            }
        }
        signal.notify()
    }

    private func open(
        _ topic: ControlState.Topic, _ watcher: any TopicWatcher, _ group: WorkerGroup
    ) async throws(CoordinationError) {
        let name = topic.frontierName
        let memos = TopicPartition(Self.memoTopic(of: topic, in: context.log), 0)
        let memo = watcher.keepsMemo ? try await lastMemo(in: memos) : nil
        let opening: TopicOpening?
        do throws(TopicStop) {
            opening = try await watcher.prepare(
                memo: memo, wasRead: epochs.covered.partitions.contains { $0.topic == name })
        } catch {
            guard !Task.isCancelled else { throw CoordinationError(.stopped, "the node is stopping") }
            return stop(topic, error)
        }
        try await recordMemo(of: watcher, in: memos)
        if let opening { try await group.perform(OpenTopic(topic: name, opening: opening)) }
        watched[name] = Watched(watcher: watcher, memos: memos)
        await look(at: topic)
    }

    /// Closes topics that no table reads any more.
    func close(_ names: Set<String>, _ group: WorkerGroup) async throws(CoordinationError) {
        for name in names.sorted() {
            origins[name] = nil
            guard let topic = watched.removeValue(forKey: name) else { continue }
            memoTopics.remove(topic.memos.topic)
            await topic.watcher.close()
            try await group.perform(CloseTopic(topic: name))
        }
    }

    private func stop(_ topic: ControlState.Topic, _ reason: TopicStop) {
        generation.stop(topic: topic.frontierName, StoppedSource(message: reason.message, isLost: reason.isLost))
    }

    // MARK: Looks

    /// Lets the watchers of all open topics follow them, until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            // A name in frontiers is never reused, so names need not be removed from this set.
            var followed: Set<String> = []
            while !Task.isCancelled {
                for (name, topic) in watched where followed.insert(name).inserted {
                    group.addTask { [signals = [generation.signal, updates], pace = context.pace] in
                        await topic.watcher.follow(pace) { for signal in signals { signal.notify() } }
                    }
                }
                await signal.wait()
            }
        }
    }

    /// Waits until a topic is back that has stopped after an outage, and returns its name. nil if the task is
    /// cancelled.
    func untilBack() async -> String? {
        while !Task.isCancelled {
            for topic in control.state.orderedTopics where epochs.stoppedSources[topic.frontierName] != nil {
                let covered = topic.partitions.map { epochs.covered[$0] }
                let look = await watched[topic.frontierName]?.watcher.look(covered: covered)
                if let look, look.hadOutage, look.outage == nil, look.stop == nil { return topic.plan.name }
            }
            await updates.wait()
        }
        return nil
    }

    /// Where a topic's partitions end now. A stopped topic ends with what epochs have covered.
    func ends(of topic: ControlState.Topic) async -> [TopicPartition: Int64] {
        await look(at: topic)
        if epochs.stoppedSources[topic.frontierName] == nil, let look = lastLook(at: topic) {
            return Dictionary(uniqueKeysWithValues: zip(topic.partitions, look.ends))
        }
        let covered = epochs.covered
        return Dictionary(uniqueKeysWithValues: topic.partitions.map { ($0, covered[$0]) })
    }

    private func look(at topic: ControlState.Topic) async {
        let name = topic.frontierName
        guard let before = watched[name], epochs.stoppedSources[name] == nil else { return }
        let covered = epochs.covered
        let look = await before.watcher.look(covered: topic.partitions.map { covered[$0] })
        watched[name]?.look = look
        if let outage = look.outage, before.look?.outage == nil {
            context.logger.warning(
                "an external table cannot be read", metadata: ["topic": "\(name)", "error": "\(outage)"])
        }
        if let reason = look.stop { stop(topic, reason) }
    }

    // MARK: Memos

    nonisolated static let memoPrefix: String = SystemTopic.prefix + "files."

    static func memoTopic(of topic: ControlState.Topic, in log: any EventLog) -> String {
        log.ownTopic("\(memoPrefix)\(topic.plan.name).\(topic.createdVersion)")
    }

    func noteCommit() { isMemoDue = true }

    /// Records what watchers want to keep, if an epoch was committed since the last time.
    func recordMemos() async throws(CoordinationError) {
        guard isMemoDue else { return }
        isMemoDue = false
        for topic in watched.values { try await recordMemo(of: topic.watcher, in: topic.memos) }
    }

    private func recordMemo(of watcher: any TopicWatcher, in partition: TopicPartition) async throws(CoordinationError)
    {
        guard watcher.keepsMemo, let writer = generation.epochWriter, let memo = await watcher.memo() else { return }
        let isFirst: Bool = memoTopics.insert(partition.topic).inserted
        var records = RecordSet()
        records.append(value: memo)
        let append = PartitionAppend(partition: partition, records: records, neededFrom: .max)
        try await context.retrying { () async throws(LogError) in
            if isFirst { try await context.log.createTopic(partition.topic, TopicConfiguration(partitions: 1)) }
            _ = try await writer.append([append], idempotency: nil)
        }
    }

    private func lastMemo(in partition: TopicPartition) async throws(CoordinationError) -> [UInt8]? {
        let known = try await context.retrying { () async throws(LogError) in try await context.log.topics() }
        guard known.contains(where: { $0.name == partition.topic }) else { return nil }
        let batches = try await context.retrying { () async throws(LogError) -> [RecordBatch] in
            try await context.log.last(1, of: partition)
        }
        return batches.last?.records.records.last?.value
    }
}

extension EpochProgress {
    /// The input that epochs have covered, including the epochs of earlier generations.
    var covered: Frontier { inherited.map { begun.frontier.merging($0.frontier) } ?? begun.frontier }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Finds the input for the next epoch. The pipeline advances in numbered steps called epochs, and each epoch reads
/// every partition up to a chosen offset. These offsets together are the epoch's frontier.
///
/// On the node that begins the epochs, the ``EpochDriver`` asks through ``look(after:demand:)`` how far each topic can
/// be read. Topics are of three kinds: stored in the log, computed by a generator, or kept by another system
/// (``ExternalTopics``). If an epoch takes only a part of the input, ``aligned(_:limited:)`` moves its frontier so that
/// it splits no atomic append.
///
/// The state here belongs to one generation (one assignment of work to the nodes), and ``reset()`` clears it. The
/// connectors that write to the log are run by ``SourceTasks``.
@NodeActor final class Sources {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let ticks: Ticks
    let outside: ExternalTopics
    private var followed = Followed()
    /// The log's cursor at the last poll. The next poll asks only for the appends since then.
    private var mark = AppendCursor()
    /// The ends of stored partitions, as far as no committed epoch is known to cover them.
    private var ahead: [TopicPartition: Int64] = [:]

    /// The topics that epochs read.
    private struct Followed {
        /// The catalog version from which this value was computed.
        var catalogVersion: Int64?
        var names: Set<String> = []
        var hasClock: Bool = false
        var stored: [String: Stored] = [:]
        var virtual: [ControlState.Topic] = []
        /// The stored topics whose ends are not known yet.
        var new: Set<String> = []

        /// What identifies a stored topic's contents. When this changes, the topic's ends are fetched again, because
        /// the log's updates do not report deleted records.
        struct Stored: Equatable {
            var partitionCount: Int = 1
            var createdVersion: Int64 = 0
            var trimmed: [Int: Int64] = [:]
        }

        mutating func follow(_ read: Set<String>, hasClock: Bool, _ state: ControlState) {
            guard catalogVersion != state.catalogVersion || names != read || self.hasClock != hasClock else { return }
            (catalogVersion, names, self.hasClock) = (state.catalogVersion, read, hasClock)
            let before: [String: Stored] = exchange(&stored, with: [:])
            stored.reserveCapacity(read.count + 1)
            if hasClock { stored[SystemTopic.clock.topic] = Stored() }
            virtual = []
            for topic in state.orderedTopics where read.contains(topic.frontierName) {
                if topic.plan.origin.isStored {
                    stored[topic.frontierName] = Stored(
                        partitionCount: topic.partitionCount, createdVersion: topic.createdVersion,
                        trimmed: topic.trimmed)
                } else if state.isRead(topic) {
                    virtual.append(topic)
                }
            }
            for (name, topic) in stored where before[name] != topic { new.insert(name) }
        }

        func partitions(of topics: some Sequence<String>) -> [TopicPartition] {
            topics.flatMap { name in (0..<(stored[name]?.partitionCount ?? 0)).map { TopicPartition(name, $0) } }
        }
    }

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, ticks: Ticks) {
        self.context = context
        self.control = control
        self.generation = generation
        self.ticks = ticks
        outside = ExternalTopics(context, control: control, generation: generation)
    }

    private var state: ControlState { control.state }
    private var epochs: EpochProgress { generation.progress }

    /// Forgets all topics, because a new generation begins with none open.
    func reset() {
        outside.reset()
        followed = Followed()
        mark = AppendCursor()
        ahead = [:]
    }

    /// Opens the topics that the setup reads, unless they are open.
    func open(_ setup: DataflowSetup, _ group: WorkerGroup) async throws(CoordinationError) {
        try await outside.open(setup, group)
    }

    func close(_ topics: Set<String>, _ group: WorkerGroup) async throws(CoordinationError) {
        try await outside.close(topics, group)
    }

    /// Waits until there may be more to read, and finds it. `demand` is notified when a reader waits for an epoch.
    ///
    /// - Throws: `indefinite` if it is unknown whether the log has a record of the next epoch.
    func look(after wait: EpochDriver.Wait, demand: AsyncSignal) async throws(CoordinationError)
        -> EpochDriver.InputPoll
    {
        if generation.epochWriter != nil { try await outside.recordMemos() }
        var offered: OfferedEpoch?
        switch wait {
        case .none: break
        case .rest(let time): await demand.wait(atMost: .microseconds(max(1, time - context.now)))
        case .updates:
            offered = offerEpoch()
            // While input is held, the wait is limited, so that a hold whose holder has gone is seen to expire.
            if let wait = outside.wait ?? (generation.inputHolds.isEmpty ? nil : .seconds(1)) {
                await generation.signal.wait(atMost: wait)
            } else {
                await generation.signal.wait()
            }
        case .until(let time):
            offered = offerEpoch()
            let limit = Duration.microseconds(max(1, time - context.now))
            await generation.signal.wait(atMost: min(outside.wait ?? limit, limit))
        }
        guard let recorded = try await offered?.withdraw() else {
            let newHolds: [UInt64] = generation.inputHolds.unfixed
            var (ends, paced) = try await ends()
            if !generation.inputHolds.isEmpty {
                if epochs.isLive, !epochs.isSwitching {
                    generation.inputHolds.endSwitches(before: state.catalogVersion)
                }
                let covered: Frontier = epochs.begun.frontier
                generation.inputHolds.apply(to: &ends, covered: covered, fixing: newHolds)
            }
            return EpochDriver.InputPoll(ends: ends, paced: paced)
        }
        mark = recorded.mark
        generation.epochLog = recorded.log
        var look = EpochDriver.InputPoll(ends: recorded.ends)
        look.isRecorded = true
        return look
    }

    /// Offers the next epoch's record to the log's writer in advance, so that it can be stored together with the next
    /// append of input. Returns nil unless the pipeline is idle and nothing can limit that epoch.
    private func offerEpoch() -> OfferedEpoch? {
        guard let writer = generation.epochWriter, let (record, due) = generation.nextRecord,
            followed.catalogVersion == state.catalogVersion, epochs.stoppedSources.isEmpty,
            generation.inputHolds.isEmpty, ahead.allSatisfy({ $0.value <= record.frontier[$0.key] })
        else { return nil }
        return OfferedEpoch(record, due: due, after: generation.epochLog, since: mark, by: writer) {
            [topics = followed.stored] in topics[$0] != nil
        }
    }

    /// The ends of the partitions that epochs read, as one cut, and the partitions that grow by the clock alone. Stored
    /// partitions are left out once an epoch has covered them, until they get more records.
    func ends() async throws(CoordinationError) -> ([TopicPartition: Int64], paced: Set<TopicPartition>) {
        var ends: [TopicPartition: Int64] = [:]
        var paced: Set<TopicPartition> = []
        let now = WallClock.microseconds
        followed.follow(epochs.readTopics, hasClock: ticks.hasTopic, state)
        for topic in followed.virtual {
            if let computed = topic.plan.origin.computed {
                for partition in topic.partitions {
                    ends[partition] = computed.end(of: partition.partition, after: now - topic.createdTime)
                    if computed.rate > 0 { paced.insert(partition) }
                }
            } else {
                ends.merge(await outside.ends(of: topic)) { $1 }
            }
        }
        try await lookAtLog()
        return (ends.merging(ahead) { $1 }, paced)
    }

    /// Brings `ahead` up to date.
    private func lookAtLog() async throws(CoordinationError) {
        let covered: Frontier = generation.committed.frontier
        let stopped: [String: StoppedSource] = epochs.stoppedSources
        let new: Set<String> = exchange(&followed.new, with: [])
        ahead = ahead.filter { partition, end in
            end > covered[partition] && followed.stored[partition.topic] != nil && !new.contains(partition.topic)
                && stopped[partition.topic] == nil
        }
        guard !followed.stored.isEmpty else { return }
        // The log's updates are fetched after the ends of new topics, so that both together form one consistent cut.
        if !new.isEmpty, new.count < followed.stored.count {
            ahead.merge(try await ends(stored: followed.partitions(of: new))) { $1 }
        }
        let endOffsets = try await context.retrying { [mark] () async throws(LogError) in
            try await context.log.ends(since: mark)
        }
        mark = endOffsets.mark
        guard let ends: [TopicPartition: Int64] = endOffsets.ends, new.count < followed.stored.count else {
            return ahead = try await ends(stored: followed.partitions(of: followed.stored.keys))
        }
        for (partition, end) in ends where followed.stored[partition.topic] != nil && stopped[partition.topic] == nil {
            ahead[partition] = end
        }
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
        for (name, own) in Dictionary(grouping: partitions, by: \.topic) where !name.hasPrefix(SystemTopic.prefix) {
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
        func isStored(_ partition: TopicPartition) -> Bool {
            state.topic(inFrontiers: partition.topic)?.plan.origin.isStored == true
        }
        let limited = limited.filter(isStored)
        guard !limited.isEmpty else { return frontier }
        do throws(LogError) {
            let (ends, before) = (epochs.ends.filter { isStored($0.key) }, epochs.committed.frontier)
            let cut = try await context.log.cut(
                ends.keys.reduce(into: [:]) { $0[$1] = frontier[$1] },
                after: ends.keys.reduce(into: [:]) { $0[$1] = before[$1] }, ends: ends, limited: limited)
            var aligned: Frontier = frontier
            aligned.apply(cut)
            return aligned
        } catch {
            throw CoordinationError(.log, error.description)
        }
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

/// Virtual file topics. They are opened when a lane first reads them, and their progress is recorded.
///
/// The last record of the topic `_dataprism.files.<topic>.<version>` has a line `bytes records hash layout` for every
/// partition. Tables with the first reading rules have no layout there. After a restart, each file must begin with what
/// was read before.
@NodeActor final class FileTopics {
    let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    /// How far the files are read, by frontier name.
    private var states: [String: FileTopicState] = [:]
    /// The recorded part of that.
    private var marks: [String: [FileMark]] = [:]
    /// How the files are read. nil for tables with the first reading rules.
    private var layouts: [String: [InputLayout]] = [:]
    /// Whether an epoch was committed since the last record.
    var isRead = false

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration) {
        self.context = context
        self.control = control
        self.generation = generation
    }

    private var state: ControlState { control.state }

    func reset() { (states, marks, layouts, isRead) = ([:], [:], [:], false) }

    /// How far the files of a topic are read. nil if they are not open.
    func read(_ name: String) -> FileTopicState? { states[name] }

    /// What was found at the beginning of a topic's files, for the user.
    func notes(of topic: ControlState.Topic) -> [String] {
        zip(topic.files, layouts[topic.frontierName] ?? []).flatMap { file, layout in
            layout.notes.map { "\(file): \($0)" }
        }
    }

    /// Closes the files of a topic. Returns false if they were not open.
    func close(_ name: String) -> Bool { states.removeValue(forKey: name) != nil }

    /// How often a followed file is checked while nothing else happens.
    private static let filePoll: Duration = .milliseconds(100)

    private func marksTopic(_ topic: ControlState.Topic) -> String {
        PlatformTopic.prefix + "files.\(topic.plan.name).\(topic.createdVersion)"
    }

    /// Opens the file topics that the setup reads, unless they are open. A topic stops if its files are not the ones
    /// read before.
    func open(_ setup: LaneSetup, _ group: WorkerGroup) async throws(CoordinationError) {
        for source in setup.sources {
            guard case .files(let options) = source.topic.origin, states[source.name] == nil,
                let topic = state.topics[source.topic.name]
            else { continue }
            do throws(CoordinationError) {
                try await open(source, options, topic, group)
            } catch {
                // Its own record in the log cannot be read or made.
                guard [.log, .refused].contains(error.code), !Task.isCancelled else { throw error }
                generation.stop(topic: source.name, StoppedSource(message: error.message, isLost: true))
            }
        }
    }

    private func open(
        _ source: LaneSetup.Source, _ options: FileOptions, _ topic: ControlState.Topic, _ group: WorkerGroup
    ) async throws(CoordinationError) {
        let (known, recorded) = try await readMarks(topic)
        var opened = FileTopicOptions(
            files: topic.files, isCSV: options.isCSV, hasHeader: options.hasHeader, isFollowed: options.isFollowed,
            appendTime: topic.createdTime)
        if let schema = topic.tables.first?.schema, schema.rules >= ReadingRules.lenient {
            opened.encoding = schema.options["encoding"]
            if schema.options["format"] != nil { opened.schema = schema }
            do throws(ConnectorError) {
                opened.layouts = try await layouts(of: topic, schema, recorded)
            } catch {
                generation.stop(topic: source.name, StoppedSource(message: error.message, isLost: !known.isEmpty))
                return
            }
            if recorded == nil { try await record(known, opened.layouts, of: topic) }
        }
        layouts[source.name] = opened.layouts
        var expected: [Int: FileMark] = [:]
        for (partition, mark) in known.enumerated() where mark.records > 0 { expected[partition] = mark }
        do throws(CoordinationError) {
            try await group.perform(OpenFiles(topic: source.name, options: opened, expected: expected))
        } catch {
            guard error.code == .sourceFailed else { throw error }
            generation.stop(topic: source.name, StoppedSource(message: error.message, isLost: true))
            return
        }
        marks[source.name] = known
        states[source.name] = FileTopicState()
        // What was read before is checked and counted first.
        var scanned = await context.files.scan(source.name)
        while !expected.isEmpty && scanned.failure == nil && !scanned.isComplete
            && expected.contains(where: { scanned.marks[$0.key].records < $0.value.records })
        {
            scanned = await context.files.scan(source.name)
        }
        if let failure = scanned.failure {
            generation.stop(topic: source.name, StoppedSource(message: failure, isLost: true))
        }
        states[source.name] = scanned
    }

    /// Finds the ends of the files. A stopped topic ends at its frontier.
    func scan(_ topic: ControlState.Topic) async -> [TopicPartition: Int64] {
        let name = topic.frontierName
        if generation.progress.stoppedSources[name] == nil {
            let scanned = await context.files.scan(name)
            states[name] = scanned
            if let failure = scanned.failure {
                generation.stop(topic: name, StoppedSource(message: failure, isLost: false))
            }
        }
        let isStopped = generation.progress.stoppedSources[name] != nil
        let counted = states[name]?.ends ?? []
        var ends: [TopicPartition: Int64] = [:]
        for partition in topic.partitions {
            let end = counted.indices.contains(partition.partition) ? counted[partition.partition] : nil
            ends[partition] = isStopped ? generation.progress.begun.frontier[partition] : end
        }
        return ends
    }

    /// The longest time to wait for files if there is no other input. nil if no file needs checking.
    var wait: Duration? {
        var found: Duration?
        for topic in state.orderedTopics {
            guard case .files(let options) = topic.plan.origin, let state = states[topic.frontierName],
                state.failure == nil
            else { continue }
            if !state.isComplete { return .microseconds(1) }
            if options.isFollowed { found = Self.filePoll }
        }
        return found
    }

    /// Records the progress of files whose counting has paused.
    func recordMarks() async throws(CoordinationError) {
        guard isRead else { return }
        isRead = false
        for topic in state.orderedTopics {
            guard let state = states[topic.frontierName], state.isComplete, state.failure == nil,
                marks[topic.frontierName] != state.marks
            else { continue }
            try await record(state.marks, layouts[topic.frontierName], of: topic)
            marks[topic.frontierName] = state.marks
        }
    }

    private func layouts(
        of topic: ControlState.Topic, _ schema: TableSchema, _ recorded: [InputLayout]?
    ) async throws(ConnectorError) -> [InputLayout] {
        if let recorded { return recorded }
        return try await context.files.layouts(topic.files, for: schema)
    }

    private func record(
        _ marks: [FileMark], _ layouts: [InputLayout]?, of topic: ControlState.Topic
    ) async throws(CoordinationError) {
        guard let writer = generation.epochWriter else { return }
        let marks = marks.isEmpty ? topic.files.map { _ in FileMark() } : marks
        let name = marksTopic(topic)
        let lines = try marks.enumerated().map { number, mark throws(CoordinationError) -> String in
            let line = "\(mark.bytes) \(mark.records) \(mark.hash)"
            guard let layouts else { return line }
            return line + " " + String(decoding: try ControlCodec.encodeValue(layouts[number]), as: UTF8.self)
        }
        var records = RecordSet()
        records.append(value: Array(lines.joined(separator: "\n").utf8))
        let append = PartitionAppend(partition: TopicPartition(name, 0), records: records, neededFrom: .max)
        try await context.retrying { () async throws(LogError) in
            try await context.log.createTopic(name, TopicConfiguration(partitions: 1))
            _ = try await writer.append([append], idempotency: nil)
        }
    }

    /// What was read of the files, and how. nil if that must still be found.
    private func readMarks(
        _ topic: ControlState.Topic
    ) async throws(CoordinationError) -> (marks: [FileMark], layouts: [InputLayout]?) {
        let partition = TopicPartition(marksTopic(topic), 0)
        let known = try await context.retrying { () async throws(LogError) in try await context.log.topics() }
        guard known.contains(where: { $0.name == partition.topic }) else { return ([], nil) }
        let batches = try await context.retrying { () async throws(LogError) -> [RecordBatch] in
            try await context.log.last(1, of: partition)
        }
        guard let last = batches.last?.records.records.last?.value else { return ([], nil) }
        var marks: [FileMark] = []
        var layouts: [InputLayout] = []
        for line in String(decoding: last, as: UTF8.self).split(separator: "\n") {
            let fields = line.split(separator: " ", maxSplits: 3)
            guard fields.count >= 3, let bytes = Int64(fields[0]), let records = Int64(fields[1]),
                let hash = UInt64(fields[2])
            else {
                marks.append(FileMark())
                continue
            }
            marks.append(FileMark(bytes: bytes, records: records, hash: hash))
            guard fields.count == 4 else { continue }
            layouts.append(try ControlCodec.decodeValue(Array(fields[3].utf8)))
        }
        return (marks, layouts.count == marks.count ? layouts : nil)
    }
}

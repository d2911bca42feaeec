internal import Actors
internal import Dataflow
internal import FoundationEssentials
internal import Log
internal import Reading

/// Lets a table with `storage = 'virtual'` read files in place, so that Dataprism's log stores no copy of their
/// records. To the rest of Dataprism the files look like a topic of the log, with one partition for each file. The
/// files must only grow, so that computing a view again gets the same records.
struct FileTopic: ExternalTopic {
    let files: TableFiles
    let options: FileOptions
    let paths: [String]
    let thread: FileThread

    var settings: AnyHashable? { options }
    var isBounded: Bool { !options.isFollowed }

    func findPartitions() async throws(ConnectorError) -> [String] {
        let paths = try await thread.files(matching: options.path)
        guard (1...ConnectorOption.partitionsMax).contains(paths.count) else {
            throw ConnectorError(
                "\"\(options.path)\" names \(paths.count) files, not 1 to \(ConnectorOption.partitionsMax)")
        }
        try await thread.check(paths)
        return paths
    }

    func watcher(name: String, created: Int64) -> any TopicWatcher { FileWatcher(self, name: name, created: created) }

    func reader(name: String) -> any TopicReader { Reader(name: name, thread: thread) }

    private struct Reader: TopicReader {
        let name: String
        let thread: FileThread

        func read(
            partition: Int, from offset: Int64, bytesMax: Int, dataflow: DataflowID
        ) async throws(ConnectorError) -> [RecordBatch] {
            do throws(ConnectorError) {
                return try await thread.read(
                    name, partition: partition, dataflow: dataflow, from: offset, bytesMax: bytesMax)
            } catch {
                throw ConnectorError(error.message, isFinal: true)
            }
        }
    }
}

/// Counts the records of a topic's files. After a restart, each file must begin with what was read before.
///
/// The *memo*, which is the watcher's stored state, has a line `bytes records hash layout` for every file. Tables of
/// Dataprism's earliest versions have no layout there.
private actor FileWatcher: TopicWatcher {
    private let topic: FileTopic
    private let name: String
    private let created: Int64
    /// The text of each file's layout, with a blank before it. Empty without layouts.
    private var layoutTexts: [String] = []
    private var notes: [String] = []
    /// The fingerprints that the files must match before any record is counted. The value is nil once they have
    /// matched.
    private var expected: [FileFingerprint]?
    /// The fingerprints for the next memo, or nil if the last memo already has them.
    private var unrecorded: [FileFingerprint]?
    private var marks: [FileFingerprint] = []
    /// A note that names a file which matches a followed pattern and is no partition, and when that was looked for.
    private var laterFile: (note: String?, checked: ContinuousClock.Instant)?

    /// How often a followed file is checked while nothing else happens.
    private static let poll: Duration = .milliseconds(100)

    init(_ topic: FileTopic, name: String, created: Int64) {
        (self.topic, self.name, self.created) = (topic, name, created)
    }

    nonisolated var keepsMemo: Bool { true }

    func prepare(memo: [UInt8]?, wasRead: Bool) async throws(TopicStop) -> TopicOpening? {
        var layouts: [InputLayout]?
        (marks, layouts) = try decode(memo)
        expected = marks
        if layouts == nil, topic.files.firstLayout == nil {
            do throws(ConnectorError) {
                layouts = try await topic.thread.layouts(
                    topic.paths, of: topic.files, isFollowed: topic.options.isFollowed)
            } catch {
                throw TopicStop(error.message, isLost: memo != nil)
            }
            unrecorded = marks
        }
        layoutTexts = try (layouts ?? []).map(Self.text)
        notes = zip(topic.paths, layouts ?? []).flatMap { path, layout in layout.notes.map { "\(path): \($0)" } }
        return TopicOpening(table: topic.files.schema, partitions: topic.paths, created: created, layouts: layouts)
    }

    func look(covered: [Int64]) async -> TopicPoll {
        let expected = expected
        self.expected = nil
        let state = if let expected { await topic.thread.verify(name, expected) } else { await topic.thread.scan(name) }
        var look = TopicPoll(ends: state.ends)
        look.isComplete = state.isComplete
        look.notes = notes + [await noteOnLaterFile()].compactMap(\.self)
        if let failure = state.failure {
            look.stop = TopicStop(failure, isLost: expected != nil)
            return look
        }
        look.nextLook = !state.isComplete ? .microseconds(1) : topic.options.isFollowed ? Self.poll : nil
        // Progress is recorded when the counting has paused.
        if state.isComplete, state.marks != marks { (marks, unrecorded) = (state.marks, state.marks) }
        return look
    }

    /// Returns a note if a new file matches the pattern, because such a file is not read. Only tables from before
    /// Dataprism 0.7.0 can follow a pattern in place.
    private func noteOnLaterFile() async -> String? {
        guard topic.options.isFollowed, FilePattern.isPattern(topic.options.path) else { return nil }
        if let laterFile, .now - laterFile.checked < .seconds(10) { return laterFile.note }
        var note: String?
        do throws(ConnectorError) {
            note = Set(try await topic.thread.files(matching: topic.options.path)).subtracting(topic.paths).min().map {
                "\($0): it is not read, because it came later: create the table without storage = 'virtual'"
            }
        } catch {
            note = error.message
        }
        laterFile = (note, .now)
        return note
    }

    func memo() -> [UInt8]? {
        guard let marks = unrecorded else { return nil }
        unrecorded = nil
        let lines = marks.enumerated().map { number, mark in
            "\(mark.bytes) \(mark.records) \(mark.hash)" + (layoutTexts.isEmpty ? "" : layoutTexts[number])
        }
        return Array(lines.joined(separator: "\n").utf8)
    }

    private static func text(_ layout: InputLayout) throws(TopicStop) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            return " " + String(decoding: try encoder.encode(layout), as: UTF8.self)
        } catch {
            throw TopicStop("the layout of a file cannot be recorded: \(error)", isLost: false)
        }
    }

    /// What was read of each file, and how. The layouts are nil if they must still be found.
    private func decode(_ memo: [UInt8]?) throws(TopicStop) -> ([FileFingerprint], [InputLayout]?) {
        var marks = topic.paths.map { _ in FileFingerprint() }
        var layouts: [InputLayout] = []
        for (number, line) in zip(marks.indices, (memo ?? []).split(separator: 0x0A)) {
            let fields = String(decoding: line, as: UTF8.self).split(separator: " ", maxSplits: 3)
            guard fields.count >= 3, let bytes = Int64(fields[0]), let records = Int64(fields[1]),
                let hash = UInt64(fields[2])
            else { continue }
            marks[number] = FileFingerprint(bytes: bytes, records: records, hash: hash)
            guard fields.count == 4 else { continue }
            do {
                layouts.append(try JSONDecoder().decode(InputLayout.self, from: Data(fields[3].utf8)))
            } catch {
                throw TopicStop(
                    "the recorded layout of \"\(topic.paths[number])\" cannot be read: \(error)", isLost: true)
            }
        }
        return (marks, layouts.count == marks.count ? layouts : nil)
    }
}

internal import Cluster
internal import Dataflow

/// The control log records every decision of the cluster. To keep it short, a node now and then appends the whole
/// resulting state (a ``CompactedState``), and deletes the earlier records. With a large catalog, that state would
/// exceed the size limit of one record. So this type writes the state as several records, finds and reassembles it when
/// a node starts, and tells when the next state is due. This is a stored format.
///
/// First comes a small ``Marker``, which ``ControlState`` judges like a whole state. If the marker is accepted, its
/// author appends the chunks, and other records may come between them. Together the chunks are lines of JSON: first the
/// state without its relations, operators and topics, and then these in parts. Only a starting node decodes the chunks.
/// It continues with the record after the marker.
package enum StateChunks {
    package static let chunkKind: String = "piece"
    /// The most bytes of the state in one chunk. Kafka's usual limit for a record is twice as much.
    package static let bytesMax: Int = 512 << 10
    /// The most relations, nodes or topics in one line.
    private static let partMax: Int = 256

    package struct Marker: Hashable, Sendable, Codable {
        /// The version of the control state just before the marker.
        package var version: Int64
        package var hash: UInt64
    }

    /// One part of a state's text. Its record consists of ``start``, a line with the header, and the bytes.
    package struct Chunk: Hashable, Sendable {
        struct Header: Hashable, Sendable, Codable {
            /// The offset of the marker that the chunk belongs to.
            var mark: Int64
            /// The chunk's position among the state's chunks, counted from 0.
            var number: Int
            var count: Int
        }

        fileprivate static let start: [UInt8] = Array("\(StateChunks.chunkKind) ".utf8)

        let header: Header
        let bytes: ArraySlice<UInt8>

        var isLast: Bool { header.number == header.count - 1 }

        /// Parses a record, and fails if it is not a chunk.
        init?(record: [UInt8]) {
            guard record.starts(with: Self.start), let end: Int = record.firstIndex(of: StateChunks.newline) else {
                return nil
            }
            do throws(CoordinationError) {
                header = try ControlCodec.decodeValue(Array(record[Self.start.count..<end]))
            } catch {
                return nil
            }
            bytes = record[(end + 1)...]
        }
    }

    /// A marker has the envelope of other control records, so that an earlier build can tell that a later release wrote
    /// it.
    private struct MarkerRecord: Codable {
        var version: Int = WireVersions.stateChunks
        var kind: String = "mark"
        var body: Marker
    }

    /// The last bytes of every marker's record. They are fixed because keys are sorted.
    private static let markEnd: [UInt8] = Array(#""kind":"mark","version":\#(WireVersions.stateChunks)}"#.utf8)

    private struct Part: Codable {
        var relations: [Relation]?
        var nodes: [GraphNode]?
        var topics: [CompactedState.Topic]?
    }

    private static let newline: UInt8 = UInt8(ascii: "\n")

    // MARK: Writing

    /// Encodes a state as lines of JSON. Each line is decoded again as a check, because the records that the state
    /// replaces will be deleted.
    @concurrent package static func text(of state: ControlState) async throws(CoordinationError) -> [UInt8] {
        let (head, parts): (CompactedState, [Part]) = split(state.folded)
        var text: [UInt8] = try line(head)
        for part in parts {
            guard !Task.isCancelled else { throw CoordinationError(.stopped, "the node is stopping") }
            await Task.yield()
            text += try line(part)
        }
        return text
    }

    /// The mark and the chunks with which a new log begins at this offset.
    package static func records(of folded: CompactedState, at offset: Int64) throws(CoordinationError) -> [[UInt8]] {
        let (head, parts): (CompactedState, [Part]) = split(folded)
        var text: [UInt8] = try line(head)
        for part in parts { text += try line(part) }
        let mark: [UInt8] = try record(of: Marker(version: folded.version, hash: folded.hash))
        return try [mark] + records(of: text, mark: offset)
    }

    private static func split(_ folded: CompactedState) -> (head: CompactedState, parts: [Part]) {
        var head: CompactedState = folded
        head.catalog = folded.catalog.bare
        head.nodes = []
        head.topics = []
        // Accepting the marker raises the state's wire version in the same way.
        head.wire = max(folded.wire ?? 1, WireVersions.stateChunks)
        var parts: [Part] = cut(folded.catalog.ordered, partMax).map { Part(relations: Array($0)) }
        parts += cut(folded.nodes, partMax).map { Part(nodes: Array($0)) }
        parts += cut(folded.topics, partMax).map { Part(topics: Array($0)) }
        return (head, parts)
    }

    private static func cut<Item>(_ items: [Item], _ most: Int) -> [ArraySlice<Item>] {
        stride(from: 0, to: items.count, by: most).map { items[$0...].prefix(most) }
    }

    private static func line<Value: Codable>(_ value: Value) throws(CoordinationError) -> [UInt8] {
        let bytes: [UInt8] = try ControlCodec.encodeValue(value)
        let _: Value = try read(bytes)
        return bytes + [newline]
    }

    package static func record(of mark: Marker) throws(CoordinationError) -> [UInt8] {
        try ControlCodec.encodeValue(MarkerRecord(body: mark))
    }

    /// The records that follow the mark at this offset.
    package static func records(of text: [UInt8], mark: Int64) throws(CoordinationError) -> [[UInt8]] {
        let slices: [ArraySlice<UInt8>] = cut(text, bytesMax)
        var records: [[UInt8]] = []
        for (number, slice) in slices.enumerated() {
            var record: [UInt8] = Chunk.start
            record += try ControlCodec.encodeValue(Chunk.Header(mark: mark, number: number, count: slices.count))
            record.append(newline)
            record += slice
            records.append(record)
        }
        return records
    }

    // MARK: Reading

    /// Decodes a marker or a chunk. Returns nil for any other record.
    static func entry(_ record: [UInt8]) -> ControlEntry? {
        if let chunk = Chunk(record: record) { return .chunk(chunk) }
        guard record.suffix(markEnd.count) == markEnd[...] else { return nil }
        do throws(CoordinationError) {
            let mark: MarkerRecord = try read(record)
            return .mark(mark.body)
        } catch {
            return nil
        }
    }

    /// - Throws: if this build does not understand the line in full.
    private static func read<Value: Codable>(_ bytes: [UInt8]) throws(CoordinationError) -> Value {
        let value: Value = try ControlCodec.decodeValue(bytes)
        let again: [UInt8] = try ControlCodec.encodeValue(value)
        guard again == bytes || JSONKeys(bytes).isCovered(by: JSONKeys(again)) else {
            throw CoordinationError(
                .log, "the control log's compacted state has fields that this build does not know: upgrade this node")
        }
        return value
    }

    /// A state that was assembled from chunks, with the offset and append time of its marker.
    package struct Found: Sendable {
        package let state: CompactedState
        package let offset: Int64
        package let time: Int64
    }

    /// Finds the newest state that has all its chunks. It decodes no other record.
    package struct Search: Sendable {
        private struct Text: Sendable {
            let offset: Int64
            let time: Int64
            var bytes: [UInt8] = []
            var count: Int = 0
        }

        private var open: [Int64: Text] = [:]
        private var whole: Text?

        package init() {}

        /// The offset of the marker of the newest complete state.
        package var offset: Int64? { whole?.offset }

        package mutating func add(_ record: [UInt8], offset: Int64, time: Int64) {
            let entry: ControlEntry? = StateChunks.entry(record)
            if case .mark? = entry { open[offset] = Text(offset: offset, time: time) }
            guard case .chunk(let chunk)? = entry else { return }
            let mark: Int64 = chunk.header.mark
            guard open[mark]?.count == chunk.header.number else { return }
            open[mark]?.bytes += chunk.bytes
            open[mark]?.count += 1
            guard chunk.isLast else { return }
            whole = open[mark]
            open = open.filter { $0.key > mark }
        }

        /// Decodes the newest complete state. Returns nil if there is none, or if this build cannot read it.
        package func found() -> Found? {
            guard let whole else { return nil }
            let lines: [ArraySlice<UInt8>] = whole.bytes.split(separator: StateChunks.newline)
            do throws(CoordinationError) {
                var state: CompactedState = try StateChunks.read(Array(lines.first ?? []))
                guard state.wire ?? 1 <= WireVersions.current.highest else { return nil }
                for line in lines.dropFirst() {
                    let part: Part = try StateChunks.read(Array(line))
                    state.catalog.restore(relations: part.relations ?? [])
                    state.nodes += part.nodes ?? []
                    state.topics += part.topics ?? []
                }
                return Found(state: state, offset: whole.offset, time: whole.time)
            } catch {
                return nil
            }
        }
    }

    // MARK: When the next compacted state is due

    /// Counts the bytes of the control log and of its compacted states, to tell when another state is worth writing. It
    /// has no influence on which records are accepted.
    package struct Tally: Sendable {
        package struct State: Sendable {
            /// The offset of the state's marker.
            package let offset: Int64
            package let time: Int64
            let relations: Int
            /// The bytes of all records before it, without chunks.
            fileprivate let before: Int
            fileprivate var bytes: Int = 0
        }

        /// The newest state that has all its chunks. The records before it are no longer needed.
        package private(set) var whole: State?
        private var open: State?
        private var bytes: Int = 0

        mutating func begin(at offset: Int64, time: Int64, relations: Int) {
            open = State(offset: offset, time: time, relations: relations, before: bytes)
        }

        mutating func count(_ entry: ControlEntry, size: Int) {
            guard case .chunk(let chunk) = entry, chunk.header.mark == open?.offset else {
                bytes += size
                return
            }
            open?.bytes += size
            if chunk.isLast { whole = open.take() }
        }

        /// Returns the log's bytes from the newest state on, minus one and a half times the estimated size of a new
        /// state. That is a cautious estimate of what a new state would save.
        func excess(relations: Int) -> Int {
            guard let whole else { return bytes }
            let next: Int = relations < whole.relations ? whole.bytes * relations / whole.relations : whole.bytes
            return whole.bytes + bytes - whole.before - next * 3 / 2
        }
    }
}

extension ControlState {
    /// Whether a compacted state in chunks would save the log at least `bytes`.
    package func isFoldDue(after bytes: Int) -> Bool {
        isComplete && chunks.excess(relations: catalog.relations.count) >= bytes
    }
}

extension StateChunks.Marker {
    package init(_ state: ControlState) { self.init(version: state.version, hash: state.hash) }
}

package import Log

/// Tells a source's tasks how far each part of the input has been read, so that they continue there after a restart.
/// Each part, such as a file, is a *split*, and its progress is a named value called its *position*. All tasks of the
/// source append changed positions to the log's topic `_dataprism.splits.<source>`, atomically with the records that
/// the positions cover. This actor reads that topic in order, keeps the newest value of each position, and makes the
/// summaries that keep the topic short.
///
/// A record with the key `=name` sets a position, or removes it if it has no value. From time to time, a task appends a
/// *summary* of all records below an offset X: a record `SX name` for each position, and then `EX`. The records below X
/// can then go. This is a stored format.
package actor PositionLog {
    package static let topicPrefix: String = "_dataprism.splits."
    /// Entries whose names begin with this prefix belong to Dataprism, and not to the connector.
    static let ownPrefix: String = "\0"

    nonisolated let partition: TopicPartition
    private let log: any EventLog
    private var fold = Accumulated()
    /// The offset of the next record to read. nil before the first read.
    private var next: Int64?
    private var isReading: Bool = false

    private struct Accumulated {
        var own: [String: [UInt8]] = [:]
        var positions: [String: [UInt8]] = [:]
        /// The bytes that were read since the last summary (`added`), and the size of that summary (`summed`).
        var (added, summed): (Int, Int) = (0, 0)

        mutating func set(_ name: ArraySlice<UInt8>, _ value: [UInt8]?) {
            let text: String = String(decoding: name, as: UTF8.self)
            if name.first == 0 { own[text] = value } else { positions[text] = value }
        }
    }

    private struct Record {
        let offset: Int64
        let key: [UInt8]
        let value: [UInt8]?

        var cost: Int { key.count + (value?.count ?? 0) + PositionLog.recordCost }
    }

    /// The bytes that each record counts as, in addition to its key and value.
    static let recordCost: Int = 256
    /// A summary is due when this many bytes were appended since the last one, and more than twice that one's size.
    static let summaryBytes: Int = 256 << 10

    package init(topic: String, log: any EventLog) { (partition, self.log) = (TopicPartition(topic, 0), log) }

    package static func topic(of source: String, in log: any EventLog) -> String { log.ownTopic(topicPrefix + source) }

    var positions: [String: [UInt8]] { fold.positions }

    /// The positions as the log has them now. The topic must exist.
    package func newest() async throws(ConnectorError) -> [String: [UInt8]] {
        try await read()
        return positions
    }

    func own(_ name: String) -> [UInt8]? { fold.own[Self.ownPrefix + name] }

    /// The names of Dataprism's own entries.
    var ownNames: [String] { fold.own.keys.map { String($0.dropFirst()) } }

    /// A record that changes no position. A task appends it and reads up to it, to be sure that it has seen all earlier
    /// appends.
    static func barrier() -> RecordSet { RecordSet(bytes: [UInt8(ascii: "-")], lengths: [.init(key: 1, value: -1)]) }

    static func records(_ positions: [String: [UInt8]?]) -> RecordSet {
        var records: RecordSet = RecordSet()
        for (name, value) in positions { records.append(key: [UInt8(ascii: "=")] + name.utf8, value: value) }
        return records
    }

    /// The append that writes a summary. nil if none is due.
    func summary() -> PartitionAppend? {
        guard let next, fold.added > max(Self.summaryBytes, 2 * fold.summed) else { return nil }
        var records: RecordSet = RecordSet()
        for (name, value) in [fold.own, fold.positions].joined() {
            records.append(key: Array("S\(next) ".utf8) + name.utf8, value: value)
        }
        records.append(key: Array("E\(next)".utf8), value: nil)
        return PartitionAppend(partition: partition, records: records, neededFrom: next)
    }

    /// Reads to the end, and at least beyond `offset`. In Kafka, another task's open append hides later ones.
    func read(beyond offset: Int64 = -1) async throws(ConnectorError) {
        while isReading { try await ConnectorError.sleep(for: .milliseconds(1)) }
        isReading = true
        defer { isReading = false }
        while true {
            do throws(LogError) {
                try await readOn()
            } catch {
                // Another task has written a summary and deleted the records that were still to be read.
                guard error.code == .offsetOutOfRange else { throw ConnectorError(error) }
                next = nil
            }
            if let next, next > offset { return }
            try await ConnectorError.sleep(for: .milliseconds(10))
        }
    }

    private func readOn() async throws(LogError) {
        try await log.confirmEnd(of: partition)
        guard let bounds: PartitionBounds = try await log.bounds([partition])[partition] else { return }
        var (offset, records): (Int64, [Record]) = (next ?? bounds.earliest, [])
        while offset < bounds.end {
            let batches: [RecordBatch] = try await log.read(partition, from: offset, bytesMax: 1 << 20)
            guard let last: RecordBatch = batches.last else { break }
            for batch in batches {
                for (place, record) in zip(batch.firstOffset..., batch.records.records) where place >= offset {
                    records.append(Record(offset: place, key: record.key ?? [], value: record.value))
                }
            }
            offset = last.end
        }
        var start: Int64 = 0
        if next == nil {
            start = records.compactMap(Self.summedOffset).max() ?? 0
            // The summary that replaces the deleted records cannot be read yet.
            guard start >= bounds.earliest else { return }
            fold = Accumulated()
            let prefix: [UInt8] = Array("S\(start) ".utf8)
            for record in records where record.key.starts(with: prefix) {
                fold.set(record.key.dropFirst(prefix.count), record.value)
            }
        }
        var summed: Int = 0
        for record in records where record.offset >= start {
            switch record.key.first {
            case UInt8(ascii: "S"): summed += record.cost
            case UInt8(ascii: "E"): (fold.added, fold.summed, summed) = (0, summed, 0)
            default: fold.added += record.cost
            }
            if record.key.first == UInt8(ascii: "=") { fold.set(record.key.dropFirst(), record.value) }
        }
        next = offset
    }

    private static func summedOffset(_ record: Record) -> Int64? {
        record.key.first == UInt8(ascii: "E") ? Int64(String(decoding: record.key.dropFirst(), as: UTF8.self)) : nil
    }
}

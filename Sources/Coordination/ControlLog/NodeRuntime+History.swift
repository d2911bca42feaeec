internal import Actors
internal import Cluster
package import Dataflow
internal import Log

// Users can look up who changed the SQL definition of a table, view or other object, and when. These functions append
// to that history before a change of the catalog is made, and read it backwards from its newest record. `HistoryRecord`
// explains how the history comes to hold only the changes that were accepted.

extension NodeRuntime {
    /// The most bytes of SQL in one record, unless a single definition has more.
    private static let historyBytesMax: Int = 256 << 10
    /// How many offsets one read goes back.
    private static let historyWindow: Int64 = 128

    /// Whether changes are recorded in the history. They are not while a node runs Dataprism 0.6.0, which could not
    /// read a change with a link to the history.
    package var keepsHistory: Bool { control.state.member(below: WireVersions.safeDefaults) == nil }

    /// The link to the newest record of the history, and the catalog at that moment.
    package var historyEnd: (link: HistoryLink?, catalog: CatalogState) {
        (control.state.history, control.state.catalog)
    }

    /// Appends a record to the history, and returns the link that the change of the catalog must carry. The record has
    /// no effect until that change is accepted.
    package func append(history whole: HistoryRecord) async throws(CoordinationError) -> HistoryLink? {
        var record: HistoryRecord = whole
        var rest: ArraySlice<DefinitionChange> = whole.definitions[...]
        while !rest.isEmpty {
            record.definitions = []
            var bytes: Int = 0
            while bytes < Self.historyBytesMax, let next: DefinitionChange = rest.popFirst() {
                record.definitions.append(next)
                bytes += 200 + (next.before?.sql.utf8.count ?? 0) + (next.after?.sql.utf8.count ?? 0)
            }
            do throws(CoordinationError) {
                let offset: Int64 = try await control.append(
                    try ControlCodec.encodeValue(record), to: SystemTopic.history)
                record.previous = HistoryLink(offset: offset, change: whole.change)
            } catch {
                // The catalog has not changed yet, whether or not this record was stored. So the caller can safely
                // retry.
                throw error.code == .indefinite ? CoordinationError(.notReady, error.message) : error
            }
        }
        return whole.definitions.isEmpty ? nil : record.previous
    }

    /// Returns the record of this link and some of the records before it, the newest first. The result is empty if the
    /// log lacks that record, as a log does that was created from a snapshot.
    package nonisolated func historyRecords(endingAt link: HistoryLink) async throws(CoordinationError)
        -> [HistoryRecord]
    {
        let values: [Int64: [UInt8]] = try await historyValues(upTo: link.offset)
        var records: [HistoryRecord] = []
        var next: HistoryLink? = link
        while let wanted: HistoryLink = next, let bytes: [UInt8] = values[wanted.offset] {
            let record: HistoryRecord = try ControlCodec.decodeValue(bytes)
            guard record.change == wanted.change else { break }
            records.append(record)
            next = record.previous
        }
        return records
    }

    private func historyValues(upTo last: Int64) async throws(CoordinationError) -> [Int64: [UInt8]] {
        let partition: TopicPartition = SystemTopic.history
        try await context.retrying { () async throws(LogError) in try await context.log.confirmEnd(of: partition) }
        guard let bounds: PartitionBounds = try await context.bounds([partition])[partition], last < bounds.end else {
            return [:]
        }
        var values: [Int64: [UInt8]] = [:]
        var next: Int64 = max(bounds.earliest, last - Self.historyWindow + 1)
        while next <= last {
            let from: Int64 = next
            let batches: [RecordBatch] = try await context.retrying { () async throws(LogError) in
                try await context.log.read(partition, from: from, bytesMax: 1 << 18)
            }
            for batch in batches {
                for (offset, record) in zip(batch.firstOffset..., batch.records.records) where offset <= last {
                    values[offset] = record.value
                }
            }
            guard let end: Int64 = batches.last?.end, end > from else { break }
            next = end
        }
        return values
    }
}

package import Log

/// The log's record of a sink: the last batch that was written. Only its newest writer can add to it.
///
/// The topic `_dataprism.sink.<name>.<id>` holds one record, the last ``SinkRecord``.
package struct SinkLog: Sendable {
    private let writer: any LogWriter
    private let partition: TopicPartition
    /// The last batch when this was opened.
    package let last: SinkRecord?

    /// Fences earlier writers of the sink.
    package init(_ sink: SinkDefinition, _ log: any EventLog) async throws(LogError) {
        let name = log.ownTopic("_dataprism.sink.\(sink.plainName).\(sink.id)")
        partition = TopicPartition(name, 0)
        try await log.createTopic(name, TopicConfiguration(partitions: 1))
        writer = try await log.openWriter(name)
        guard let bytes = try await log.last(1, of: partition).last?.records.records.last?.value else {
            last = nil
            return
        }
        guard let record = SinkRecord(bytes) else {
            throw LogError(.formatUnknown, "the record of sink \"\(sink.name)\" is of a later release")
        }
        last = record
    }

    /// The number of this writer.
    var number: Int64 { writer.epoch }

    func append(_ record: SinkRecord) async throws(LogError) {
        var records = RecordSet()
        records.append(value: record.encoded)
        _ = try await writer.append(
            [PartitionAppend(partition: partition, records: records, neededFrom: .max)], idempotency: nil)
    }
}

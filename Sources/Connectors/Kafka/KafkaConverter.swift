internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Converts Kafka records to the records that Dataprism stores, for a source that copies a topic (``KafkaCopy``).
/// ``KafkaMessages`` converts each single record, and this type adds two steps that may need a sample of the topic.
///
/// If the source's definition has no key format, the converter chooses the format when the first key arrives. And if a
/// table with a primary key will refuse a record (say, for a malformed value), the row that the record was meant to
/// replace would stay out of date. So the converter puts a tombstone, which deletes that row, before the record.
final class KafkaConverter {
    private var table: TableSchema
    private let format: any RecordFormat
    private let access: KafkaAccess
    private var messages: KafkaMessages
    private let refusals: KafkaRefusals?
    /// The formats among which the keys must still decide. Empty if nothing is left to decide.
    private var candidates: [String] = []
    /// Whether the keys in Kafka equal the primary keys in the values. nil until a refused record makes that matter.
    private var keysNameRows: Bool?
    private var hasUnknownRows: Bool = false
    /// The format that the keys have decided. nil if they have not, or need not.
    private(set) var foundKeyFormat: String?

    init(_ table: TableSchema, _ format: any RecordFormat, _ access: KafkaAccess) {
        self.table = table
        self.format = format
        self.access = access
        messages = KafkaMessages(table, format)
        refusals = KafkaRefusals(table)
        let possible: [String] = KafkaKeySurvey(table, format).candidates
        if table.options["key_format"] == nil, possible.count > 1 { candidates = possible }
    }

    var hasHeaders: Bool { messages.hasHeaders }

    /// What the user should know about the records so far.
    var notes: [String] {
        let keys: String? = foundKeyFormat.map {
            "it reads the keys of its topic with key_format = '\($0)'. If they are written otherwise, set that option"
        }
        let rows: String =
            "a refused record does not tell which row it changes, so that row may be out of date. "
            + "See the dead letters, and check the option key_format"
        return [messages.note, keys, hasUnknownRows ? rows : nil].compactMap(\.self)
    }

    /// Reads keys in a format that was found before, unless the definition has one or the table can no longer read it.
    func adopt(keyFormat: String?) {
        guard let keyFormat, candidates.contains(keyFormat) else { return }
        candidates = []
        foundKeyFormat = keyFormat
        table.options["key_format"] = keyFormat
        messages = KafkaMessages(table, format)
    }

    /// Returns the records as the log stores them, with their offsets and times. An added tombstone gets the offset and
    /// time of its record.
    ///
    /// - Parameter isOnly: whether the topic has no other partition.
    func convert(_ found: KafkaRecords, partition: Int, isOnly: Bool) async throws(ConnectorError) -> KafkaRecords {
        if !candidates.isEmpty, found.records.lengths.contains(where: { $0.key >= 0 }) {
            let sample = RecordSet(joining: [try await access.sample(of: table.kafkaTopic), found.records])
            adopt(keyFormat: try await KafkaKeySurvey(table, format).choose(from: sample))
        }
        try await messages.prepare(for: found)
        var converted: KafkaRecords = found
        converted.records = messages.records(found, partition: partition, isOnly: isOnly)
        var tombstones: [Int: [UInt8]] = [:]
        for refusal in refusals?.find(in: converted.records, of: found, messages) ?? [] {
            if refusal.isByMessageKey, keysNameRows == nil { keysNameRows = try await askWhetherKeysNameRows() }
            if let tombstone: [UInt8] = refusal.tombstone, !refusal.isByMessageKey || keysNameRows == true {
                tombstones[refusal.index] = tombstone
            } else {
                hasUnknownRows = true
            }
        }
        return tombstones.isEmpty ? converted : Self.inserting(tombstones, into: converted)
    }

    private func askWhetherKeysNameRows() async throws(ConnectorError) -> Bool {
        if let column: String = table.options[KafkaPart.key.name] {
            return table.primaryKey.map { table.columns[$0].name } == [column]
        }
        return try await KafkaKeySurvey(table, format).keysNameRows(in: try await access.sample(of: table.kafkaTopic))
    }

    /// A tombstone comes before its record, because a later version of the table may accept that record.
    private static func inserting(_ tombstones: [Int: [UInt8]], into batch: KafkaRecords) -> KafkaRecords {
        var result = KafkaRecords()
        for (index, record) in batch.records.records.enumerated() {
            if let tombstone: [UInt8] = tombstones[index] { result.records.append(key: tombstone, value: nil) }
            result.records.append(key: record.key, value: record.value)
            let added: Int = result.records.count - result.offsets.count
            result.offsets += repeatElement(batch.offsets[index], count: added)
            result.times += repeatElement(batch.times[index], count: added)
        }
        return result
    }
}

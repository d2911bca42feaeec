internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Keeps a bad Kafka record from leaving an outdated row in a table with a primary key.
///
/// Suppose that the update of order 7 has text in a numeric column. The table refuses the record and keeps it as a
/// *dead letter*, so the old row of order 7 would stay as if it were current. This type finds such records by decoding
/// a batch in advance, and makes a tombstone (a key without a value) that deletes the old row. The record still becomes
/// a dead letter. ``KafkaConverter`` and ``KafkaReader`` use the tombstones.
final class KafkaRefusals {
    struct Refusal {
        /// The record's index in its batch.
        let index: Int
        /// The tombstone for its row, as the log holds it. nil if the record does not tell which row that is.
        var tombstone: [UInt8]?
        /// Whether only the key in Kafka names the row, because the value cannot be read that far.
        var isByMessageKey: Bool = false
    }

    private let table: TableSchema
    private let decoder: SourceDecoder
    private let placement: KeyPlacement

    /// Returns nil for a table without a primary key.
    init?(_ table: TableSchema) {
        guard !table.primaryKey.isEmpty else { return nil }
        self.table = table
        decoder = SourceDecoder(schema: table.present.withoutLateness, partition: 0)
        decoder.needs = decoder.schema.sourceColumns.map { _ in .nothing }
        placement = KeyPlacement(table, partitionCount: 1)
    }

    /// Returns the records that the table will refuse, each with its tombstone if its key can be read.
    ///
    /// - Parameter records: the result of converting `found` with `messages`.
    func find(in records: RecordSet, of found: KafkaRecords, _ messages: KafkaMessages) -> [Refusal] {
        var refusals: [Refusal] = refused(among: records)
        guard !refusals.isEmpty else { return [] }
        let converted: [(key: [UInt8]?, value: [UInt8]?)] = records.records
        let sent: [(key: [UInt8]?, value: [UInt8]?)] = found.records.records
        var keys = RecordSet()
        for refusal in refusals { keys.append(key: sent[refusal.index].key, value: nil) }
        let messageKeys: [[UInt8]?] = messages.records(KafkaRecords(keys), partition: 0).records.map(\.key)
        for (place, index) in refusals.map(\.index).enumerated() {
            // Only the key's columns of a tombstone are read, so a row with a bad value elsewhere can serve as one.
            let choices: [[UInt8]?] = [
                converted[index].value, sent[index].value.flatMap(keyFields), messageKeys[place],
            ]
            var tombstones = RecordSet()
            for choice in choices { tombstones.append(key: choice, value: nil) }
            guard let readable: Int = placement.hashes(of: tombstones).firstIndex(where: { $0 != 0 }) else { continue }
            refusals[place].tombstone = choices[readable]
            refusals[place].isByMessageKey = readable == choices.count - 1
        }
        return refusals
    }

    private func refused(among records: RecordSet) -> [Refusal] {
        let letters: Delta? = records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard records.count > 0, let sizes: UnsafeRawPointer = lengths.baseAddress else { return nil }
                let raw = RawRecords(
                    bytes: bytes.baseAddress ?? sizes, lengths: sizes, count: records.count, firstOffset: 0,
                    appendTime: WallClock.microseconds)
                return decoder.decode(raw).dead
            }
        }
        guard let letters, letters.count > 0 else { return [] }
        return letters.columns[1].withValues(as: Int64.self) { offsets in offsets.map { Refusal(index: Int($0)) } }
    }

    /// The primary key's fields of a JSON value. A value that is too large for the log still has them.
    private func keyFields(of value: [UInt8]) -> [UInt8]? {
        guard table.formatName == "json", table.options[KafkaPart.key.name] == nil else { return nil }
        let names: [String] = table.primaryKey.map { table.columns[$0].name.lowercased() }
        let aliases: [String: String] = table.lineage?.fields.aliases ?? [:]
        return value.withUnsafeBytes { value in
            IcebergProjection.rewriting(RegistryPrefix.json(in: value)) { _, field in
                let name = String(decoding: field.name, as: UTF8.self)
                return names.contains((aliases[name] ?? name).lowercased()) ? Array(field.value) : nil
            }
        }
    }

    /// Gives each refused record its tombstone as its key. This is for a topic that is read in place, where no record
    /// can be inserted between two offsets. ``SourceDecoder`` turns such a record into both a dead letter and a
    /// deletion.
    func withTombstonesAsKeys(_ records: RecordSet, of found: KafkaRecords, _ messages: KafkaMessages) -> RecordSet {
        var tombstones: [Int: [UInt8]] = [:]
        for refusal in find(in: records, of: found, messages) { tombstones[refusal.index] = refusal.tombstone }
        guard !tombstones.isEmpty else { return records }
        var changed = RecordSet()
        for (index, record) in records.records.enumerated() {
            changed.append(key: record.key ?? tombstones[index], value: record.value)
        }
        return changed
    }
}

package import Dataflow
package import Log
internal import Reading

/// Chooses the partition of an upsert table's record by its key. So the offsets give the order of a key's records.
///
/// The key is decoded in the same way as the table does it, for a tombstone from its key bytes. So keys that are equal
/// in SQL share a partition. Records without a readable key will become dead letters, and go to partition 0. The hash
/// is a stored format: XXH3 of the encoded key, modulo the number of partitions.
package final class KeyPlacement {
    private let schema: TableSchema
    private var partitionCount: Int
    /// It passes over the other fields, so a record that is bad elsewhere still has its key.
    private let keyDecoder: SourceDecoder
    /// A key that has changed its type stays in its partition if the first type can hold it.
    private let firstKeyDecoder: SourceDecoder?
    /// Columns take values that are too deep to pass over. So the table's own reading has the last word.
    private lazy var tableDecoder: SourceDecoder = Self.decoder(ofKey: schema)

    package init(_ schema: TableSchema, partitionCount: Int) {
        precondition(!schema.primaryKey.isEmpty, "table \(schema.name) has no key")
        self.schema = schema.present
        self.partitionCount = partitionCount
        keyDecoder = Self.decoder(ofKey: schema.logForm.keyTable(of: schema.present))
        firstKeyDecoder = schema.lineage?.keyTypes.map { types in
            var first: TableSchema = schema.present
            for (column, type) in zip(schema.primaryKey, types) where type != schema.columns[column].type {
                first.columns[column] = ColumnSchema(name: schema.columns[column].name, type: type)
            }
            return Self.decoder(ofKey: first.logForm.keyTable(of: first))
        }
    }

    private static let kept = TableTools<KeyPlacement>()

    /// ``place(_:from:)`` for callers that keep no placement.
    package static func place(_ records: RecordSet, from first: Int = 0, of schema: TableSchema, partitionCount: Int)
        -> PlacedRecords
    {
        kept.use(for: records, of: schema) {
            KeyPlacement(schema, partitionCount: partitionCount)
        } _: { placement in
            placement.partitionCount = partitionCount
            return placement.place(records, from: first)
        }
    }

    private static func decoder(ofKey schema: TableSchema) -> SourceDecoder {
        var timeless: TableSchema = schema
        timeless.eventTime = nil
        let decoder: SourceDecoder = SourceDecoder(schema: timeless, partition: 0)
        decoder.needs = timeless.sourceColumns.indices.map { schema.primaryKey.contains($0) ? .whole : .nothing }
        return decoder
    }

    /// The partition of each record.
    package func partitions(of records: RecordSet) -> [Int] {
        guard partitionCount > 1 else { return Array(repeating: 0, count: records.count) }
        return hashes(of: records).map { Int($0 % UInt64(partitionCount)) }
    }

    /// The hash of each record's key. 0 if that cannot be read.
    package func hashes(of records: RecordSet) -> [UInt64] {
        var hashes: [UInt64] = Array(repeating: 0, count: records.count)
        guard records.count > 0 else { return hashes }
        if hash(records, by: keyDecoder, in: &hashes) < records.count {
            _ = hash(records, by: tableDecoder, in: &hashes)
        }
        if let firstKeyDecoder { _ = hash(records, by: firstKeyDecoder, in: &hashes) }
        return hashes
    }

    /// Sets the hashes of the records that the decoder accepts. Returns their number.
    private func hash(_ records: RecordSet, by decoder: SourceDecoder, in hashes: inout [UInt64]) -> Int {
        let batch = records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes -> SourceBatch? in
                guard let lengthBase = lengths.baseAddress else { return nil }
                return decoder.decode(
                    RawRecords(
                        bytes: bytes.baseAddress ?? lengthBase, lengths: lengthBase, count: records.count,
                        firstOffset: 0,
                        appendTime: 0))
            }
        }
        guard let rows = batch?.rows, rows.count > 0 else { return 0 }
        let key: [Column] = decoder.schema.primaryKey.map { rows.columns[$0] }
        let encoded = KeyEncoder(types: key.map(\.type), equality: .sql).encode(key, count: rows.count)
        // The offset, which is the record's number, follows the partition.
        rows.columns[decoder.schema.columns.count + 1].withValues(as: Int64.self) { numbers in
            for row in 0..<rows.count {
                hashes[Int(numbers[row])] = encoded.hash(at: row)
            }
        }
        return rows.count
    }

    /// The records of each partition, in order, and the index of each record's set. `first` is the place of the first
    /// record in its append, if that is made of several parts. Every partition gets a copy of a truncation.
    package func place(_ records: RecordSet, from first: Int = 0) -> PlacedRecords {
        var (records, partitions): (RecordSet, [Int]) = (records, partitions(of: records))
        if records.hasTruncation {
            var own: IndexingIterator<[Int]> = exchange(&partitions, with: []).makeIterator()
            exchange(&records, with: RecordSet()).forEachRecord { key, value in
                let one: Int = own.next() ?? 0
                for partition in RecordSet.isTruncation(key, value) ? 0..<partitionCount : one..<one + 1 {
                    records.append(key: key, value: value)
                    partitions.append(partition)
                }
            }
        }
        // With only one partition, the offsets show the order already.
        let hasPlaces: Bool = partitions.contains { $0 != partitions[0] } || first > 0 && partitionCount > 1
        return PlacedRecords(records, partitions: partitions, placesFrom: hasPlaces ? first : nil)
    }
}

/// Records sorted by partition.
package struct PlacedRecords: Sendable {
    package private(set) var partitions: [Int] = []
    package private(set) var sets: [RecordSet] = []
    /// For each record, the index of its partition and set above.
    package private(set) var slots: [UInt16] = []

    /// Puts all records into one partition.
    package init(_ records: RecordSet, partition: Int) {
        partitions = [partition]
        sets = [records]
        slots = Array(repeating: 0, count: records.count)
    }

    /// With `first`, the sets know their records' places, which begin there.
    package init(_ records: RecordSet, partitions: [Int], placesFrom first: Int? = nil) {
        var slotOf: [UInt16?] = Array(repeating: nil, count: (partitions.max() ?? 0) + 1)
        slots = partitions.map { partition in
            if let slot: UInt16 = slotOf[partition] { return slot }
            slotOf[partition] = UInt16(self.partitions.count)
            self.partitions.append(partition)
            return UInt16(self.partitions.count - 1)
        }
        sets = records.split(by: slots, into: self.partitions.count, placesFrom: first)
    }

    package func appends(to topic: String) -> [PartitionAppend] {
        zip(partitions, sets).map { PartitionAppend(partition: TopicPartition(topic, $0), records: $1) }
    }
}

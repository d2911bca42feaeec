package import Dataflow
package import Log
internal import Reading

/// Chooses the log partition for each record of a table with a primary key. In such a table a record replaces the
/// earlier row with the same key, so the order of a key's records matters, and the log keeps order only within a
/// partition. Everything that appends to such a table therefore places its records with this class, by the hash of
/// their key.
///
/// The key is decoded in the same way as the table does it, and for a deletion from the record's key bytes. So keys
/// that are equal in SQL share a partition. Records without a readable key go to partition 0, where the table will
/// refuse them. The hash is a stored format: XXH3 of the encoded key, modulo the number of partitions.
package final class KeyPlacement {
    private let schema: TableSchema
    private var partitionCount: Int
    /// Decodes only the key. It skips the other fields, so a record that is invalid elsewhere still has its key.
    private let keyDecoder: SourceDecoder
    /// Decodes the key with its original types. A key whose type has changed stays in its partition if these can hold
    /// it.
    private let firstKeyDecoder: SourceDecoder?
    /// The fallback for records that `keyDecoder` refuses. A column can hold a value that is nested too deeply to skip.
    private lazy var tableDecoder: SourceDecoder = Self.decoder(ofKey: schema)

    package init(_ schema: TableSchema, partitionCount: Int) {
        precondition(!schema.primaryKey.isEmpty, "table \(schema.name) has no key")
        self.schema = schema.present
        self.partitionCount = partitionCount
        let received: TableSchema = schema.present.received
        keyDecoder = Self.decoder(ofKey: schema.hasGeneratedKey ? schema : schema.logForm.keyTable(of: received))
        firstKeyDecoder = schema.lineage?.keyTypes.map { types in
            var first: TableSchema = received
            for (column, type) in zip(received.primaryKey, types) where type != received.columns[column].type {
                first.columns[column] = ColumnSchema(name: received.columns[column].name, type: type)
            }
            return Self.decoder(ofKey: first.logForm.keyTable(of: first))
        }
    }

    private static let kept = TableTools<KeyPlacement>()

    /// Runs ``place(_:from:parsed:)`` with a cached placement, for callers that keep none.
    package static func place(
        _ records: RecordSet, from first: Int = 0, parsed: ParsedPush? = nil, of schema: TableSchema,
        partitionCount: Int
    )
        -> PlacedRecords
    {
        kept.use(for: records, of: schema) {
            KeyPlacement(schema, partitionCount: partitionCount)
        } _: { placement in
            placement.partitionCount = partitionCount
            return placement.place(records, from: first, parsed: parsed)
        }
    }

    private static func decoder(ofKey schema: TableSchema) -> SourceDecoder {
        let decoder = SourceDecoder(timeless: schema)
        decoder.needs = decoder.schema.sourceColumns.indices.map { schema.primaryKey.contains($0) ? .whole : .nothing }
        return decoder
    }

    /// The partition of each record.
    package func partitions(of records: RecordSet, parsed: ParsedPush? = nil) -> [Int] {
        guard partitionCount > 1 else { return Array(repeating: 0, count: records.count) }
        return hashes(of: records, parsed: parsed).map { Int($0 % UInt64(partitionCount)) }
    }

    /// The hash of each record's key. 0 if that cannot be read.
    package func hashes(of records: RecordSet, parsed: ParsedPush? = nil) -> [UInt64] {
        var hashes: [UInt64] = Array(repeating: 0, count: records.count)
        guard records.count > 0 else { return hashes }
        if let parsed {
            let keys: EncodedKeys = Self.keys(schema.primaryKey, of: parsed.values.columns)
            for row in hashes.indices { hashes[row] = keys.hash(at: row) }
        } else if hash(records, by: keyDecoder, in: &hashes) < records.count {
            _ = hash(records, by: tableDecoder, in: &hashes)
        }
        if let firstKeyDecoder { _ = hash(records, by: firstKeyDecoder, in: &hashes) }
        return hashes
    }

    private static func keys(_ primaryKey: [Int], of columns: [Column]) -> EncodedKeys {
        let key: [Column] = primaryKey.map { columns[$0] }
        return KeyEncoder(types: key.map(\.type), equality: .sql).encode(key, count: key[0].count)
    }

    /// Sets the hashes of the records that the decoder accepts. Returns their number.
    private func hash(_ records: RecordSet, by decoder: SourceDecoder, in hashes: inout [UInt64]) -> Int {
        guard let rows: Delta = decoder.decode(records)?.rows, rows.count > 0 else { return 0 }
        let encoded: EncodedKeys = Self.keys(decoder.schema.primaryKey, of: rows.columns)
        // The decoder adds columns for the partition and then the offset. Here the offset is the record's index.
        rows.columns[decoder.schema.columns.count + 1].withValues(as: Int64.self) { numbers in
            for row in 0..<rows.count {
                hashes[Int(numbers[row])] = encoded.hash(at: row)
            }
        }
        return rows.count
    }

    /// Groups the records by partition, keeping their order. `first` is the position of the first record in its append,
    /// if that is made of several parts. A record that truncates the table goes to every partition.
    package func place(_ records: RecordSet, from first: Int = 0, parsed: ParsedPush? = nil) -> PlacedRecords {
        var records: RecordSet = records
        var partitions: [Int] = partitions(of: records, parsed: parsed)
        if records.hasTruncation {
            var own: IndexingIterator<[Int]> = exchange(&partitions, with: []).makeIterator()
            var given: IndexingIterator<[Int32]> = records.places.makeIterator()
            var places: [Int32] = []
            exchange(&records, with: RecordSet()).forEachRecord { key, value in
                let one: Int = own.next() ?? 0
                let place: Int32? = given.next()
                for partition in RecordSet.isTruncation(key, value) ? 0..<partitionCount : one..<one + 1 {
                    records.append(key: key, value: value)
                    partitions.append(partition)
                    if let place { places.append(place) }
                }
            }
            records = records.with(places: places)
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
    /// The values of all records, if they were parsed.
    package var parsed: ParsedPush?

    /// Puts all records into one partition.
    package init(_ records: RecordSet, partition: Int) {
        partitions = [partition]
        sets = [records]
        slots = Array(repeating: 0, count: records.count)
    }

    /// Groups the records by `partitions`. With `first`, each record also keeps its position in the append, from there
    /// on.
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
        let parts: [ParsedPush]? = parsed?.split(by: slots, into: sets.count)
        return sets.indices.map { slot in
            var append = PartitionAppend(partition: TopicPartition(topic, partitions[slot]), records: sets[slot])
            append.parsed = parts?[slot]
            return append
        }
    }
}

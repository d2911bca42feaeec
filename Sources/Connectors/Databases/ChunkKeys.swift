internal import Actors
internal import Dataflow
internal import Log

/// Speeds up the copy of a database table's existing rows. A hash of each row's primary key decides its partition in
/// Dataprism's log. This class collects the keys while a chunk (a range of rows) is encoded, so that ``KeyPlacement``
/// need not parse them from the records again.
final class ChunkKeys {
    private let columns: [(field: Int, builder: ColumnBuilder)]

    /// Returns nil if the key has an unsupported type, or if the table converts its key or has done so before.
    init?(_ fields: [TableBinding.Field], of table: TableSchema) {
        columns = table.primaryKey.compactMap { place in
            fields.firstIndex {
                $0.place == place && $0.own.type == $0.remote.type && $0.own.valueModifier == $0.remote.modifier
            }
            .map { ($0, ColumnBuilder(type: fields[$0].own.type)) }
        }
        guard columns.count == table.primaryKey.count, table.lineage?.keyTypes == nil,
            columns.allSatisfy({ [.smallint, .integer, .bigint, .text, .uuid, .date].contains($0.builder.type) })
        else { return nil }
    }

    func add(_ cells: UnsafeMutablePointer<RowEncoder.Cell>) {
        for (field, builder) in columns {
            let text: UnsafeBufferPointer<UInt8> = cells[field].bytes
            guard cells[field].count >= 0 else {
                builder.appendNull()
                continue
            }
            switch builder.type {
            case .text: builder.append(utf8: text)
            case .bigint: builder.append(Self.number(text))
            case .integer: builder.append(Int32(truncatingIfNeeded: Self.number(text)))
            default:
                // Such a row becomes a dead letter, in any partition.
                do { builder.append(try TextFormat.parse(text, as: builder.type)) } catch { builder.appendNull() }
            }
        }
    }

    private static func number(_ text: UnsafeBufferPointer<UInt8>) -> Int64 {
        var number: Int64 = 0
        for byte in text where byte >= 0x30 { number = number &* 10 &+ Int64(byte & 15) }
        return text.first == UInt8(ascii: "-") ? 0 &- number : number
    }

    /// Each row's partition, by the rule of ``KeyPlacement``.
    func partitions(among count: Int) -> [UInt16] {
        let (rows, key): (Int, [Column]) = (columns[0].builder.count, columns.map { $0.builder.finish() })
        let encoded: EncodedKeys = KeyEncoder(types: key.map(\.type), equality: .sql).encode(key, count: rows)
        return (0..<rows).map { UInt16(encoded.hash(at: $0) % UInt64(count)) }
    }
}

extension TaskBatch {
    /// Moves the rows of a chunk into the batch, divided by partition. Their keys all differ, so their order does not
    /// matter.
    mutating func add(chunk rows: RowEncoder, to table: FedTable) {
        guard let keys: ChunkKeys = rows.keys.take(), rows.size > 0 else { return place(rows.take(), in: table) }
        let sets: [RecordSet] = rows.take().split(
            by: keys.partitions(among: table.partitionCount), into: table.partitionCount, placesFrom: nil)
        for (partition, set) in sets.enumerated() { add(placed: set, to: table.schema.topic, partition: partition) }
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
package import Reading

/// A transaction keeps its writes as encoded records until COMMIT, but its later statements must see them: a SELECT
/// needs the written rows, and an INSERT must know whether a primary key is taken. This class caches both for one
/// table. It decodes the transaction's records into rows, and keeps a hash table with the status of each key that the
/// transaction has met. The work is done only when a statement asks, and only for records that are new since the last
/// time.
final class TransactionTable {
    /// What is known of a key. A positive value is the number of the statement that has written its row.
    enum KeyStatus {
        static let unknown: Int32 = 0
        static let absent: Int32 = -1
        static let committed: Int32 = -2
        static let written: Int32 = .max
    }

    private let schema: TableSchema
    private var own: UncommittedRows
    private var ownBytes: Int = 0
    /// How many of the transaction's records have been decoded into ``own``. ``indexedCount`` says how many have been
    /// entered into ``keys``.
    private var decodedCount: Int = 0
    var indexedCount: Int = 0
    private var keys: KeyTable?
    /// The ``KeyStatus`` of each key, indexed by the key's slot.
    var marks: [Int32] = []
    /// Whether no committed row counts, so that an unknown key is absent. nil if that has not been checked yet.
    var isEmptied: Bool?

    /// Uncommitted rows have no offsets yet. They get offsets from this value on, so that they come after all committed
    /// rows.
    static let firstOffset: Int64 = 1 << 62

    init(_ schema: TableSchema, isNew: Bool) {
        // The labels of enum columns are not checked again. Statements have checked them, and the enum of a temporary
        // table may get more labels later.
        var unchecked: TableSchema = schema
        for (place, column) in schema.columns.enumerated() where isNew && column.modifier?.enumType != nil {
            unchecked.columns[place].modifier = nil
        }
        self.schema = unchecked
        own = UncommittedRows(schema, replacesAll: isNew)
        isEmptied = isNew ? true : nil
    }

    var byteCount: Int { ownBytes + (keys?.byteCount ?? 0) + 4 * marks.count }

    /// The changes that the records make.
    func rows(_ records: TopicRecords) throws(SessionError) -> UncommittedRows {
        try decode(records, from: decodedCount) { change in
            guard let change else { return (own.changes, own.replacesAll, ownBytes) = ([], true, 0) }
            ownBytes += change.byteCount
            var last: Delta = change
            // Many small statements must not leave as many batches.
            while let before: Delta = own.changes.last, before.count <= last.count,
                before.count + last.count <= Delta.rowsMax
            {
                last = Delta(joining: [own.changes.removeLast(), last])
            }
            own.changes.append(last)
        }
        decodedCount = records.count
        return own
    }

    /// Sets the status of the keys in those records whose statements have not set it themselves.
    func index(_ records: TopicRecords) throws(SessionError) {
        try decode(records, from: indexedCount) { change in
            guard let change else { return (keys, marks, isEmptied) = (nil, [], true) }
            for (row, slot) in slots(of: change).enumerated() {
                marks[Int(slot)] = change.weight(at: row) > 0 ? KeyStatus.written : KeyStatus.absent
            }
        }
        indexedCount = records.count
    }

    /// Forgets which statement has written each key, because the next transaction numbers its statements anew.
    func forgetStatements() { for slot in marks.indices where marks[slot] > 0 { marks[slot] = KeyStatus.written } }

    /// The slots of the keys of rows that begin with the table's columns.
    func slots(of rows: Delta) -> [Int32] {
        slots(ofKeys: schema.primaryKey.map { rows.columns[$0] }, count: rows.count)
    }

    func slots(ofKeys columns: [Column], count: Int) -> [Int32] {
        let table: KeyTable =
            keys
            ?? KeyTable(encoder: KeyEncoder(types: schema.primaryKey.map { schema.columns[$0].type }, equality: .sql))
        keys = table
        var slots: [Int32] = Array(repeating: 0, count: count)
        table.findOrInsert(table.encoder.encode(columns, count: count), &slots)
        marks.append(contentsOf: repeatElement(KeyStatus.unknown, count: Int(table.slotEnd) - marks.count))
        return slots
    }

    /// Reads records just as the table will. `body` gets nil for a truncation.
    private func decode(_ records: TopicRecords, from first: Int, _ body: (Delta?) -> Void) throws(SessionError) {
        guard first < records.count else { return }
        let (decoder, now): (SourceDecoder, Int64) = (
            SourceDecoder(schema: schema.withoutLateness.present, partition: 0), WallClock.microseconds
        )
        var offset: Int64 = Self.firstOffset + Int64(first)
        do throws(CoordinationError) {
            try records.forEachPart(from: first) { part in
                part.forEachBatch(from: offset, appendTime: now) { raw in
                    let batch: SourceBatch = decoder.decode(raw)
                    for change in batch.parts ?? [batch.rows] where change.count > 0 {
                        body(change.weight(at: 0) == UpsertWeight.truncation ? nil : change)
                    }
                }
                offset += Int64(part.count)
            }
        } catch { throw SessionError(error) }
    }
}

extension RecordSet {
    /// Lends the records to `body`, in batches of the size that decoders like.
    package func forEachBatch(from offset: Int64, appendTime: Int64, _ body: (RawRecords) -> Void) {
        lengths.withUnsafeBytes { sizes in
            bytes.withUnsafeBytes { content in
                guard let sizeBase: UnsafeRawPointer = sizes.baseAddress else { return }
                var position: Int = 0
                for first in stride(from: 0, to: count, by: Delta.rowsMax) {
                    let next: Int = min(first + Delta.rowsMax, count)
                    body(
                        RawRecords(
                            bytes: (content.baseAddress ?? sizeBase) + position, lengths: sizeBase + first * 8,
                            count: next - first, firstOffset: offset + Int64(first), appendTime: appendTime))
                    for length in lengths[first..<next] {
                        position += Int(max(length.key, 0)) + Int(max(length.value, 0))
                    }
                }
            }
        }
    }
}

extension Delta {
    func gather(_ rows: [Int32]) -> Delta { rows.withUnsafeBufferPointer { gather($0) } }
}

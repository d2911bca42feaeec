internal import Actors
internal import CXXHash
internal import Dataflow
internal import Log
internal import Reading

/// Gives a synthetic key, `_row`, to the rows of a database table that has no key, so that its captured updates and
/// deletions can be applied. The key is a hash of the row's values plus the row's number among equal rows: three equal
/// rows get the numbers 0, 1 and 2, and a deletion takes the highest number. This is a stored format.
///
/// The counts of equal rows live in memory. After a restart they are rebuilt from the log, or from a new *copy*, which
/// reads all rows of the database's table again.
final class RowNumbers {
    /// Where the last copy began in the log. It is stored so that the counts can be rebuilt from there.
    struct Start: Sendable, Equatable, Codable {
        /// The end offsets of the table's partitions before the copy.
        var ends: [Int64]
        var rows: Int64
        /// See ``RowNumbers/signature(of:)``.
        var columns: [String]
    }

    /// How many rows have each hash, whose lowest 32 bits are 0.
    private var counts: [UInt128: Int32] = [:]
    /// While a new copy is numbered: the counts of the rows that the log has already, and that are not appended again.
    private var former: [UInt128: Int32] = [:]
    /// Whether the database has deleted a row that was never counted, so that the counts are wrong.
    private(set) var isAstray: Bool = false

    private static let head: [UInt8] = Array("{\"\(TableSchema.numberColumn)\":\"".utf8)
    private static let digits: [UInt8] = Array("0123456789abcdef".utf8)

    /// An estimate of the memory in use, including the free slots of the dictionaries.
    var byteCount: Int { (counts.count + former.count) * 40 }

    /// Call it before the rows of a new copy are numbered, and ``endCopy()`` after them.
    func beginCopy() {
        former = exchange(&counts, with: [:])
        isAstray = false
    }

    /// Returns the deletions of the rows that the copy lacks.
    func endCopy() -> RecordSet {
        var deletions = RecordSet()
        var text: [UInt8] = []
        for (hash, count) in exchange(&former, with: [:]) {
            for number in min(counts[hash, default: 0], count)..<count {
                Self.write(key: hash | UInt128(number), to: &text)
                deletions.append(key: text + "\"}".utf8, value: nil)
            }
        }
        return deletions
    }

    /// Replaces `text` by the beginning of a record, up to the last digit of its key.
    private static func write(key: UInt128, to text: inout [UInt8]) {
        text.removeAll(keepingCapacity: true)
        text += head
        for shift in stride(from: 124, through: 0, by: -4) { text.append(digits[Int(key >> shift & 15)]) }
    }

    /// Returns a signature of the fields. If the signature changes, all rows get other keys.
    static func signature(of fields: [TableBinding.Field]) -> [String] {
        fields.map { "\($0.own.name) \($0.own.typeName)" }
    }

    /// Rebuilds the counts from the records in the log. Returns nil if the log lacks records, or if a new copy is
    /// quicker.
    static func read(_ table: FedTable, from start: Start, _ task: SourceTask) async throws(ConnectorError)
        -> RowNumbers?
    {
        let ends: [Int64] = try await task.ends(of: table)
        guard ends.reduce(0, +) - start.ends.reduce(0, +) < 10 * start.rows + 1_000_000 else { return nil }
        let numbers: RowNumbers = RowNumbers()
        for (partition, (first, end)) in zip(start.ends, ends).enumerated() {
            var (offset, counts): (Int64, [UInt128: Int32]) = (first, [:])
            while offset < end {
                guard let batches: [RecordBatch] = try await task.read(table, partition: partition, from: offset) else {
                    return nil
                }
                for batch in batches { batch.slice(offset..<end)?.records.forEachRecord { count($0, $1, in: &counts) } }
                offset = batches.last?.end ?? end
            }
            numbers.counts.merge(counts, uniquingKeysWith: +)
        }
        return numbers
    }

    private static func count(
        _ key: UnsafeRawBufferPointer?, _ value: UnsafeRawBufferPointer?, in counts: inout [UInt128: Int32]
    ) {
        if isTruncation(key) { return counts = [:] }
        guard let text: UnsafeRawBufferPointer = value ?? key, text.starts(with: head) else { return }
        let hash: UInt128 =
            text.dropFirst(head.count).prefix(24).reduce(0) { $0 << 4 | UInt128(($1 & 15) + ($1 > 0x39 ? 9 : 0)) } << 32
        let count: Int32 = counts[hash, default: 0] + (value == nil ? -1 : 1)
        counts[hash] = count > 0 ? count : nil
    }

    private static func isTruncation(_ key: UnsafeRawBufferPointer?) -> Bool {
        key.map { RecordMarker.isMarked($0) && $0.elementsEqual(RecordMarker.key([.truncate])) } == true
    }

    /// Returns the records with their keys added. A deletion must come with its whole row. Rows that do not fit become
    /// dead letters.
    func number(_ records: RecordSet, _ fields: [TableBinding.Field]) -> RecordSet {
        var (numbered, text): (RecordSet, [UInt8]) = (RecordSet(), [])
        var hashes: IndexingIterator<[UInt128?]> = Self.hashes(of: records, fields).makeIterator()
        records.forEachRecord { key, value in
            guard case let hash?? = hashes.next() else {
                if Self.isTruncation(key) { counts = [:] }
                return numbered.append(key: key, value: value)
            }
            let number: Int32 = counts[hash, default: 0] - (value == nil ? 1 : 0)
            guard number >= 0 else { return isAstray = true }
            counts[hash] = value != nil ? number + 1 : number > 0 ? number : nil
            guard former.isEmpty || number >= former[hash, default: 0] else { return }
            Self.write(key: hash | UInt128(number), to: &text)
            text += (value == nil ? "\"}" : "\",").utf8
            guard let value else { return numbered.append(key: text, value: nil) }
            text += value.dropFirst()
            numbered.append(value: text)
        }
        return numbered
    }

    /// Hashes the rows' typed values instead of their texts, because a query and a database's log may spell a value
    /// differently.
    private static func hashes(of records: RecordSet, _ fields: [TableBinding.Field]) -> [UInt128?] {
        var (hashes, text): ([UInt128?], [UInt8]) = (Array(repeating: nil, count: records.count), [])
        let values: RecordSet = RecordSet(
            bytes: records.bytes, lengths: records.lengths.map { .init(key: -1, value: max($0.key, $0.value)) })
        guard let rows: Delta = SourceDecoder(ofJSON: fields.map(\.own)).decode(values)?.rows, rows.count > 0 else {
            return hashes
        }
        rows.columns[fields.count + 1].withValues(as: Int64.self) { places in
            for row in 0..<rows.count {
                text.removeAll(keepingCapacity: true)
                for column in rows.columns.prefix(fields.count) {
                    if column.isNull(row) { text.append(0xFE) } else { TextFormat.append(column, row: row, to: &text) }
                    text.append(0xFF)
                }
                let hash: XXH128_hash_t = XXH3_128bits(text, text.count)
                hashes[Int(places[row])] = UInt128(hash.high64) << 64 | UInt128(hash.low64 << 32)
            }
        }
        return hashes
    }
}

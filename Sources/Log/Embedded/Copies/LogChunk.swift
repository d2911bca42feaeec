import Binary
internal import CXXHash

// A backup of the embedded log (the SQLite database that stores all records) is taken piece by piece while the log is
// in use. This file defines the pieces. A `LogChunk` holds encoded rows of the log's SQLite tables, and can check them
// for damage. A `LogSpan` says which records such a chunk covers. Besides records, the log keeps *answers*: the
// responses to requests with an idempotency key, which a client gets again if it repeats its request.

/// A range of consecutive records of one partition, or of the stored answers to idempotent appends. This is a stored
/// format.
package struct LogSpan: Sendable, Hashable, Codable {
    /// The topic's id in the log. 0 stands for the answers, whose ids are the offsets.
    var topic: Int64
    var partition: Int64
    var first: Int64
    var end: Int64
    /// A fingerprint of the span's last row. It tells that row from a different one that a restored log has at the same
    /// offset.
    var seal: Int64 = 0

    package var isEmpty: Bool { first >= end }
    var isAnswers: Bool { topic == 0 }
    var key: [Int64] { [topic, partition] }
}

/// Some rows of an embedded log's SQLite tables, encoded for a backup or a copy. This is a stored format.
///
/// A row is the number of its table and its values. A value is a byte for its kind, then an integer or a length in 8
/// bytes (little-endian), then the bytes of a text or a blob.
package struct LogChunk: Sendable {
    enum Table: UInt8 {
        /// The log's identity, the first answer's id and the id after the last.
        case head
        case topics, partitions, writers, sequence, batches, answers

        var columns: Int {
            switch self {
            case .writers, .sequence: 2
            case .head: 3
            case .topics, .partitions: 5
            case .batches, .answers: 6
            }
        }
    }

    package private(set) var bytes: [UInt8]

    package init(bytes: [UInt8] = []) { self.bytes = bytes }

    /// Returns a hash of the bytes, as 32 hexadecimal digits.
    package static func hash(_ bytes: [UInt8]) -> String {
        let hash = XXH3_128bits(bytes, bytes.count)
        return Hex.padded(UInt128(hash.high64) << 64 | UInt128(hash.low64), digits: 32)
    }

    mutating func add(_ table: Table, _ values: [SQLiteValue]) {
        bytes.append(table.rawValue)
        for value in values {
            switch value {
            case .null: add(0, 0)
            case .integer(let number): add(1, number)
            case .text(let text):
                add(2, Int64(text.utf8.count))
                bytes += text.utf8
            case .blob(let blob):
                add(3, Int64(blob.count))
                bytes += blob
            }
        }
    }

    mutating func add(_ batch: LogScan.Batch) {
        let place = batch.place
        let numbers = [place.topic, place.partition, place.firstOffset, place.count, place.appendTime]
        add(.batches, numbers.map(SQLiteValue.integer) + [.blob(batch.content)])
    }

    private mutating func add(_ kind: UInt8, _ number: Int64) {
        bytes.append(kind)
        withUnsafeBytes(of: number.littleEndian) { bytes += $0 }
    }

    /// Calls `body` with each row, and throws `corrupt` if the bytes are not valid rows.
    func forEachRow(_ body: (Table, [SQLiteValue]) throws(LogError) -> Void) throws(LogError) {
        let damage = LogError(.corrupt, "it is damaged")
        var rest = bytes[...]
        while let number = rest.popFirst() {
            guard let table = Table(rawValue: number) else { throw damage }
            var values: [SQLiteValue] = []
            for _ in 0..<table.columns {
                guard let kind = rest.popFirst(), kind <= 3, rest.count >= 8 else { throw damage }
                let number = rest.withUnsafeBytes { Int64(littleEndian: $0.loadUnaligned(as: Int64.self)) }
                rest = rest.dropFirst(8)
                guard kind >= 2 else {
                    values.append(kind == 0 ? .null : .integer(number))
                    continue
                }
                guard number >= 0, number <= rest.count else { throw damage }
                let content = rest.prefix(Int(number))
                values.append(kind == 2 ? .text(String(decoding: content, as: UTF8.self)) : .blob(Array(content)))
                rest = rest.dropFirst(content.count)
            }
            try body(table, values)
        }
    }

    /// Checks that the chunk has all records of the span, and that each batch matches its checksum.
    package func check(_ span: LogSpan) throws(LogError) {
        guard !span.isAnswers else { return try forEachRow { _, _ in } }
        var next = span.first
        try forEachRow { _, values throws(LogError) in
            guard let batch = LogScan.Batch(values), [batch.place.topic, batch.place.partition] == span.key,
                batch.place.firstOffset == next, batch.isIntact
            else { throw LogError(.corrupt, "its records from offset \(next) on are damaged") }
            next = batch.end
        }
        guard next == span.end else { throw LogError(.corrupt, "its records from offset \(next) on are missing") }
    }
}

extension SQLiteValue {
    /// The integer, or 0 for a value of another kind.
    var integer: Int64 { if case .integer(let number) = self { number } else { 0 } }
}

extension LogScan.Batch {
    /// Makes a batch of a row's values. Returns nil if the row is from another table.
    init?(_ values: [SQLiteValue]) {
        guard values.count == 6, case .blob(let content) = values[5] else { return nil }
        let place = BatchCodec.Location(
            topic: values[0].integer, partition: values[1].integer, firstOffset: values[2].integer,
            count: values[3].integer, appendTime: values[4].integer)
        self.init(place: place, content: content)
    }
}

/// Consecutive batches of one partition, with their offsets and times, encoded as one value. Kafka assigns offsets and
/// times itself, so backups of a log in Kafka and a ``MovedLog`` keep the original ones in bundles. This is a stored
/// format.
///
/// A bundle begins with its first offset and its end. Then each batch has its offset, count, time and size, and its
/// ``BatchCodec`` bytes. Numbers have 8 bytes, and are little-endian.
package struct RecordBundle: Sendable {
    package let bytes: [UInt8]
    package let offsets: Range<Int64>

    private static let contentBytes: Int = 1 << 20
    private static var damage: LogError { LogError(.corrupt, "a bundle of records is damaged") }

    package init(bytes: [UInt8]) throws(LogError) {
        guard let head: [Int64] = Self.numbers(2, in: bytes[...]), head[0] <= head[1] else { throw Self.damage }
        self.bytes = bytes
        offsets = head[0]..<head[1]
    }

    private static func numbers(_ count: Int, in bytes: ArraySlice<UInt8>) -> [Int64]? {
        guard bytes.count >= 8 * count else { return nil }
        return bytes.withUnsafeBytes { all in
            (0..<count).map { Int64(littleEndian: all.loadUnaligned(fromByteOffset: 8 * $0, as: Int64.self)) }
        }
    }

    private static func bytes(of numbers: Int64...) -> [UInt8] {
        numbers.map(\.littleEndian).withUnsafeBytes { Array($0) }
    }

    package func batches() throws(LogError) -> [RecordBatch] {
        var rest: ArraySlice<UInt8> = bytes.dropFirst(16)
        var all: [RecordBatch] = []
        while !rest.isEmpty {
            guard let head: [Int64] = Self.numbers(4, in: rest), (0...Int64(rest.count - 32)).contains(head[3]) else {
                throw Self.damage
            }
            let place = BatchCodec.Location(
                topic: 0, partition: 0, firstOffset: head[0], count: head[1], appendTime: head[2])
            guard
                let records: RecordSet = rest.dropFirst(32).prefix(Int(head[3])).withUnsafeBytes({
                    BatchCodec.decode($0, place)
                })
            else { throw Self.damage }
            all.append(RecordBatch(firstOffset: head[0], appendTime: head[2], records: records))
            rest = rest.dropFirst(32 + Int(head[3]))
        }
        return all
    }

    /// Reads these offsets of a log as bundles, each of which begins where the last one ends.
    package static func read(
        _ offsets: Range<Int64>, of partition: TopicPartition, in log: any EventLog,
        _ take: (RecordBundle) async throws -> Void
    ) async throws {
        var first: Int64 = offsets.lowerBound
        var next: Int64 = first
        var body: [UInt8] = []
        var size: Int = 0
        func close(at end: Int64) async throws {
            try await take(
                try RecordBundle(bytes: bytes(of: exchange(&first, with: end), end) + exchange(&body, with: [])))
            size = 0
        }
        while next < offsets.upperBound {
            let found: [RecordBatch] = try await log.read(partition, from: next, bytesMax: contentBytes)
            guard let end: Int64 = found.last?.end else {
                throw LogError(.offsetOutOfRange, "\(partition) ends at offset \(next)")
            }
            for batch in found.compactMap({ $0.slice(next..<offsets.upperBound) }).flatMap(chunks) {
                let count = Int64(batch.records.count)
                var content: [UInt8] = BatchCodec.encode(batch.records)
                BatchCodec.seal(
                    &content,
                    BatchCodec.Location(
                        topic: 0, partition: 0, firstOffset: batch.firstOffset, count: count,
                        appendTime: batch.appendTime))
                body += bytes(of: batch.firstOffset, count, batch.appendTime, Int64(content.count)) + content
                size += max(batch.records.bytes.count, content.count + 32)
                if size >= contentBytes { try await close(at: batch.end) }
            }
            next = end
        }
        if first < offsets.upperBound { try await close(at: offsets.upperBound) }
    }

    /// Splits a large batch, because a bundle must fit into one Kafka record.
    private static func chunks(of batch: RecordBatch) -> [RecordBatch] {
        guard batch.records.count > 1, batch.records.bytes.count + 12 * batch.records.count > contentBytes else {
            return [batch]
        }
        let middle: Int64 = (batch.firstOffset + batch.end) / 2
        return [batch.firstOffset..<middle, middle..<batch.end].compactMap(batch.slice).flatMap(chunks)
    }
}

/// Records in compressed form. A very large append must be written all at once, but its records might not fit into
/// memory while they arrive. So the append keeps its parts in this form, in memory or elsewhere, until it is complete.
/// The compression is the one that the embedded (SQLite) log stores, and the parts can also be sent to another node.
package struct PackedRecords: Sendable, Equatable, Codable {
    package typealias Load = @Sendable () throws(LogError) -> [UInt8]

    package let count: Int
    private let content: Content

    private final class Content: Sendable {
        let byteCount: Int
        let unpackedBytes: Int
        let load: Load

        init(_ blob: [UInt8], load: Load? = nil) {
            (byteCount, unpackedBytes) = (blob.count, blob.withUnsafeBytes { BatchCodec.contentBytes($0) })
            if let load { self.load = load } else { self.load = { blob } }
        }
    }

    package init(_ records: RecordSet) {
        // The encoder's array has room for records that do not compress.
        (count, content) = (records.count, Content(Self.pack(records).withUnsafeBytes { Array($0) }))
    }

    /// Packs records that are to wait outside memory. `keep` stores their bytes, and returns a function that loads them
    /// again.
    package init<Failure>(_ records: RecordSet, keep: ([UInt8]) throws(Failure) -> Load) throws(Failure) {
        let blob: [UInt8] = Self.pack(records)
        (count, content) = (records.count, Content(blob, load: try keep(blob)))
    }

    /// The size of the compressed records.
    package var byteCount: Int { content.byteCount }
    var unpackedBytes: Int { content.unpackedBytes }

    func blob() throws(LogError) -> [UInt8] { try content.load() }

    /// Decompresses the records, and throws `corrupt` if they were damaged on their way from another node.
    package func unpacked() throws(LogError) -> RecordSet {
        guard (0...BatchCodec.contentBytesMax).contains(count),
            let records: RecordSet = try blob().withUnsafeBytes({ BatchCodec.decode($0, Self.place(count)) })
        else { throw LogError(.corrupt, "\(count) packed records cannot be read") }
        return records
    }

    private static func pack(_ records: RecordSet) -> [UInt8] {
        var blob: [UInt8] = BatchCodec.encode(records)
        BatchCodec.seal(&blob, place(records.count))
        return blob
    }

    private static func place(_ count: Int) -> BatchCodec.Location {
        BatchCodec.Location(topic: 0, partition: 0, firstOffset: 0, count: Int64(count), appendTime: 0)
    }

    // MARK: Between nodes

    private struct Sent: Codable {
        let count: Int
        let blob: [UInt8]
    }

    package init(from decoder: any Decoder) throws {
        let sent: Sent = try Sent(from: decoder)
        (count, content) = (sent.count, Content(sent.blob))
    }

    package func encode(to encoder: any Encoder) throws { try Sent(count: count, blob: blob()).encode(to: encoder) }

    package static func == (first: PackedRecords, second: PackedRecords) -> Bool {
        do { return try first.count == second.count && first.blob() == second.blob() } catch { return false }
    }
}

/// Compressed records, in the form that the embedded log stores. A large append waits like this until it is whole.
package struct PackedRecords: Sendable, Equatable, Codable {
    package let count: Int
    let blob: [UInt8]

    package init(_ records: RecordSet) {
        var blob: [UInt8] = BatchCodec.encode(records)
        BatchCodec.seal(&blob, Self.place(records.count))
        // The encoder's array has room for records that do not compress.
        (count, self.blob) = (records.count, blob.withUnsafeBytes { Array($0) })
    }

    /// How many bytes of memory they take now.
    package var byteCount: Int { blob.count }

    /// - Throws: `corrupt`, if they were damaged on their way from another node.
    package func unpacked() throws(LogError) -> RecordSet {
        guard (0...BatchCodec.contentBytesMax).contains(count),
            let records: RecordSet = blob.withUnsafeBytes({ BatchCodec.decode($0, Self.place(count)) })
        else { throw LogError(.corrupt, "\(count) packed records cannot be read") }
        return records
    }

    private static func place(_ count: Int) -> BatchCodec.Place {
        BatchCodec.Place(topic: 0, partition: 0, firstOffset: 0, count: Int64(count), appendTime: 0)
    }
}

/// Dataprism keeps immutable files, such as Iceberg tables and its archive of old records, either in a local folder or
/// in a bucket of an object store. This protocol hides the difference. Names may have slashes, and calls throw
/// ``LakeError``. The rest of the file fetches several byte ranges of a file with few requests (``FileChunk``).
package protocol FileStore: Sendable {
    /// The URL or path that, followed by a file's name, tells other programs where the file is. It ends with a slash.
    var address: String { get }

    /// Returns exactly the bytes of `range`, or the whole file if `range` is nil.
    func read(_ name: String, _ range: Range<Int>?) async throws -> [UInt8]

    /// The file is durable when this returns, and nobody sees a part of it.
    ///
    /// - Parameter isNew: whether it is a `conflict` if the file exists.
    func write(_ bytes: [UInt8], as name: String, isNew: Bool) async throws

    /// Returns the size of each file whose name begins with `prefix` and has no further slash.
    func list(_ prefix: String) async throws -> [String: Int]

    /// Deletes a file. It is no error if the file does not exist.
    func delete(_ name: String) async throws
}

/// The bytes of a file from an offset on.
package struct FileChunk: Sendable {
    package let offset: Int
    package let bytes: [UInt8]

    package init(offset: Int, bytes: [UInt8]) { (self.offset, self.bytes) = (offset, bytes) }

    /// Ranges with a gap of up to this many bytes are joined, because another request to a bucket would cost more.
    private static let gapMax: Int = 32 << 10

    /// Merges ranges that overlap or lie close together, so that fewer requests cover them all.
    package static func joined(_ ranges: [Range<Int>]) -> [Range<Int>] {
        var all: [Range<Int>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last: Range<Int> = all.last, range.lowerBound - last.upperBound <= gapMax {
                all[all.count - 1] = last.lowerBound..<max(last.upperBound, range.upperBound)
            } else {
                all.append(range)
            }
        }
        return all
    }
}

extension [FileChunk] {
    /// Returns the bytes in this range, which must lie within one of the chunks.
    func bytes(_ range: Range<Int>) -> ArraySlice<UInt8> {
        for chunk in self where chunk.offset <= range.lowerBound && range.upperBound <= chunk.offset + chunk.bytes.count
        {
            return chunk.bytes[(range.lowerBound - chunk.offset)..<(range.upperBound - chunk.offset)]
        }
        preconditionFailure("the bytes \(range) were not fetched")
    }
}

extension FileStore {
    /// Fetches all ranges at once.
    package func chunks(of name: String, _ ranges: [Range<Int>]) async throws -> [FileChunk] {
        try await withThrowingTaskGroup(of: FileChunk.self) { group in
            for range in FileChunk.joined(ranges) {
                group.addTask { FileChunk(offset: range.lowerBound, bytes: try await read(name, range)) }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
    }
}

internal import CXXHash
import Glibc

/// Dataprism 0.5.0 stored large batches of records uncompressed, each in a file of its own beside the embedded log's
/// SQLite database. The present version writes no such *raw* batches, but must still open those logs. This type finds
/// and reads the files, so that each can be *folded*: compressed into its row of the database.
///
/// Its row has a stub in place of the blob: the header of ``BatchCodec`` with the compression 2, the file's XXH3 hash in
/// 8 bytes, and the number of places in 4. The file has the uncompressed content, the places in 4 bytes each, and zeros
/// up to a whole block.
struct RawBatch {
    static let folderEnding: String = "-raw"
    static let stubBytes: Int = 26

    let stub: [UInt8]
    let place: BatchCodec.Location

    /// Reads a row's stub. Returns nil if the blob is not a stub, or is damaged.
    init?(_ blob: UnsafeRawBufferPointer, _ place: BatchCodec.Location) {
        guard blob.count == Self.stubBytes, blob[0] == 1, blob[1] == 2,
            blob.loadUnaligned(fromByteOffset: 2, as: UInt64.self) == BatchCodec.hash(blob, place)
        else { return nil }
        stub = Array(blob)
        self.place = place
    }

    private func number<Value: BitwiseCopyable>(at offset: Int) -> Value {
        stub.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: Value.self) }
    }

    private var contentBytes: Int { Int(number(at: 10) as UInt32) }
    var bytes: Int { contentBytes + 4 * Int(number(at: 22) as UInt32) }

    /// The name of the batch's file. It includes the stub's hash, so a batch never gets the name of a batch that was
    /// rolled back.
    var name: String { "\(place.topic)-\(place.partition)-\(place.firstOffset)-\((number(at: 2) as UInt64) >> 1)" }

    /// The blob that takes the stub's place. nil if the file is missing or damaged.
    func folded(beside database: String) throws(LogError) -> [UInt8]? {
        let path = "\(database)\(Self.folderEnding)/\(name)"
        var content = [UInt8](repeating: 0, count: bytes)
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
        defer { if file >= 0 { close(file) } }
        let count = file < 0 ? -1 : read(file, &content, bytes)
        if count < 0, errno != ENOENT {
            throw LogError(.storage, "cannot read \(path): \(String(cString: strerror(errno)))")
        }
        if count < 0, try Self.owner(of: name, SQLiteConnection(path: database, isReader: true)) == nil {
            throw LogError(.busy, "a batch of \(database) was compressed while it was read: read it again")
        }
        guard count == bytes, xxh3_inline(content, bytes) == number(at: 14) as UInt64 else { return nil }
        return content.withUnsafeBytes { content in
            let places: [Int32] = stride(from: contentBytes, to: bytes, by: 4).map {
                content.loadUnaligned(fromByteOffset: $0, as: Int32.self)
            }
            let middle = 8 * Int(place.count)
            var blob: [UInt8] = BatchCodec.encode(
                .init(rebasing: content[..<middle]), .init(rebasing: content[middle..<contentBytes]), places)
            BatchCodec.seal(&blob, place)
            return blob
        }
    }
}

extension RawBatch {
    /// Returns the batch whose row refers to the file `name`. nil if the batch was folded, deleted, overwritten, or
    /// never committed.
    static func owner(of name: String, _ connection: SQLiteConnection) throws(LogError) -> RawBatch? {
        let key: [Int64] = name.split(separator: "-").compactMap { Int64($0) }
        var found: RawBatch?
        try connection.run(
            """
            SELECT count, append_time, content FROM batches
            WHERE topic = ? AND partition = ? AND first = ? AND length(content) = \(stubBytes)
            """, key.prefix(3).map(SQLiteValue.integer)
        ) { row throws(LogError) in
            let place = BatchCodec.Location(
                topic: key[0], partition: key[1], firstOffset: key[2], count: row.integer(0), appendTime: row.integer(1)
            )
            found = row.withBlob(2) { RawBatch($0, place) }
        }
        return found?.name == name ? found : nil
    }

    /// The files of raw batches, also those that no row has any more.
    static func names(beside database: String) throws(LogError) -> [String] {
        guard let names: [String] = LogAccess.readableNames(database + folderEnding) else {
            if errno == ENOENT { return [] }
            throw LogError(.storage, "cannot list \(database)\(folderEnding): \(String(cString: strerror(errno)))")
        }
        return names.filter { $0.split(separator: "-").count { Int64($0) != nil } == 4 }
    }
}

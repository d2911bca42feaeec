internal import CFutex
internal import CXXHash
import Glibc

/// A large batch that waits in a file of its own until it is compressed. See docs/decisions/0059-log-costs.md.
///
/// Its row has a stub in place of the blob: the header of ``BatchCodec`` with the compression 2, the file's XXH3 hash in
/// 8 bytes, and the number of places in 4. The file has the uncompressed content, the places in 4 bytes each, and zeros
/// up to a whole block.
struct RawBatch {
    static let folderEnding: String = "-raw"
    /// For smaller ones, a file and its syncs cost more than compressing.
    static let bytesMin: Int = 256 << 10
    static let stubBytes: Int = 26
    private static let blockBytes: Int = 4096

    let stub: [UInt8]
    let place: BatchCodec.Place

    /// nil if the blob is no stub, or a damaged one.
    init?(_ blob: UnsafeRawBufferPointer, _ place: BatchCodec.Place) {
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

    /// With the stub's hash, a batch never gets the name of one that was rolled back.
    var name: String { "\(place.topic)-\(place.partition)-\(place.firstOffset)-\((number(at: 2) as UInt64) >> 1)" }

    /// Aligned blocks within a plain allocation. The allocator does not use its own aligned ones again, so each would get new pages.
    private static func blocks(for bytes: Int) -> (UnsafeMutableRawBufferPointer, within: UnsafeMutableRawPointer) {
        let count: Int = (bytes + blockBytes - 1) / blockBytes * blockBytes
        let memory: UnsafeMutableRawPointer = .allocate(byteCount: count + blockBytes, alignment: 1)
        return (.init(start: memory + (-Int(bitPattern: memory) & (blockBytes - 1)), count: count), memory)
    }

    /// Goes past the kernel's cache, if the file system can.
    private func open(beside database: String, _ flags: Int32) -> Int32 {
        let file: Int32 = Glibc.open("\(database)\(Self.folderEnding)/\(name)", flags | O_CLOEXEC | O_NOFOLLOW, 0o600)
        if file >= 0 { _ = fcntl(file, F_SETFL, open_direct) }
        return file
    }

    /// Writes and syncs the file, but not its folder. nil if that fails.
    init?(writing records: RecordSet, at place: BatchCodec.Place, beside database: String) {
        let contentBytes: Int = 8 * records.count + records.bytes.count
        let (blocks, memory) = Self.blocks(for: contentBytes + 4 * records.places.count)
        defer { memory.deallocate() }
        var end: Int = 0
        func add(_ part: UnsafeRawBufferPointer) {
            UnsafeMutableRawBufferPointer(rebasing: blocks[end...]).copyMemory(from: part)
            end += part.count
        }
        records.lengths.withUnsafeBytes(add)
        records.bytes.withUnsafeBytes(add)
        records.places.withUnsafeBytes(add)
        blocks[end...].initializeMemory(as: UInt8.self, repeating: 0)

        var stub: [UInt8] = [1, 2] + repeatElement(0, count: Self.stubBytes - 2)
        stub.withUnsafeMutableBytes {
            $0.storeBytes(of: UInt32(contentBytes), toByteOffset: 10, as: UInt32.self)
            $0.storeBytes(of: xxh3_inline(blocks.baseAddress, end), toByteOffset: 14, as: UInt64.self)
            $0.storeBytes(of: UInt32(records.places.count), toByteOffset: 22, as: UInt32.self)
        }
        BatchCodec.seal(&stub, place)
        self.stub = stub
        self.place = place

        let file: Int32 = open(beside: database, O_WRONLY | O_CREAT | O_EXCL)
        guard file >= 0 else { return nil }
        defer { close(file) }
        guard write(file, blocks.baseAddress, blocks.count) == blocks.count, fdatasync(file) == 0 else {
            unlink("\(database)\(Self.folderEnding)/\(name)")
            return nil
        }
    }

    /// Call this within the transaction that has read the stub. nil if the file is missing or damaged.
    func records(beside database: String) throws(LogError) -> RecordSet? {
        try withContent(beside: database) { BatchCodec.split($0, 8 * Int(place.count), $1) }
    }

    private func withContent<Value>(
        beside database: String, _ body: (UnsafeRawBufferPointer, _ places: [Int32]) -> Value?
    ) throws(LogError) -> Value? {
        let (blocks, memory) = Self.blocks(for: bytes)
        defer { memory.deallocate() }
        let file: Int32 = open(beside: database, O_RDONLY)
        defer { if file >= 0 { close(file) } }
        let count: Int = file < 0 ? -1 : read(file, blocks.baseAddress, blocks.count)
        if count < 0, case let code = errno, code != ENOENT {
            throw LogError(
                code == EMFILE || code == ENFILE ? .busy : .storage,
                "cannot read \(database)\(Self.folderEnding)/\(name): \(String(cString: strerror(code)))")
        }
        if count < 0, try Self.owner(of: name, SQLiteConnection(path: database, isReader: true)) == nil {
            throw LogError(.busy, "a batch of \(database) was compressed while it was read: read it again")
        }
        guard count >= bytes, xxh3_inline(blocks.baseAddress, bytes) == number(at: 14) as UInt64 else { return nil }
        let places: [Int32] = stride(from: contentBytes, to: bytes, by: 4).map {
            blocks.loadUnaligned(fromByteOffset: $0, as: Int32.self)
        }
        return body(UnsafeRawBufferPointer(rebasing: blocks[..<contentBytes]), places)
    }

    /// The blob that will take the stub's place. As ``records(beside:)``.
    func folded(beside database: String) throws(LogError) -> [UInt8]? {
        try withContent(beside: database) { content, places in
            let middle: Int = 8 * Int(place.count)
            var blob: [UInt8] = BatchCodec.encode(
                .init(rebasing: content[..<middle]), .init(rebasing: content[middle...]), places)
            BatchCodec.seal(&blob, place)
            return blob
        }
    }
}

extension RawBatch {
    /// The batch that has this file. nil if it was folded, deleted, overwritten, or never committed.
    static func owner(of name: String, _ connection: SQLiteConnection) throws(LogError) -> RawBatch? {
        let key: [Int64] = name.split(separator: "-").compactMap { Int64($0) }
        var found: RawBatch?
        try connection.run(
            """
            SELECT count, append_time, content FROM batches
            WHERE topic = ? AND partition = ? AND first = ? AND length(content) = \(stubBytes)
            """, key.prefix(3).map(SQLiteValue.integer)
        ) { row throws(LogError) in
            let place = BatchCodec.Place(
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

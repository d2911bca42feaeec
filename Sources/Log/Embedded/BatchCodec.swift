internal import CXXHash
internal import CZstd
import Synchronization

/// The embedded log (Dataprism's store of records on one machine) keeps each batch of records in one row of a SQLite
/// table. This type encodes a batch as a compressed blob with a checksum for that row, and decodes it.
///
/// Layout, little-endian: byte 0 is the format (1), and byte 1 the compression (0 none, 1 zstd). Bytes 2–9 are an XXH3
/// hash (64 bits, seed 0). It covers everything after byte 10, and the batch's ``Location``: topic id, partition, first
/// offset, record count and append time. Bytes 10–13 are the length of the uncompressed content. The content follows:
/// two 4-byte lengths for each record (key and value, −1 for none), then the packed keys and values.
///
/// Compressed content consists of one or more zstd frames. A writer makes one frame of the lengths and one of the rest,
/// so that nothing is copied. If the records' *places* (their positions in the request that brought them) are known,
/// they follow in a frame that zstd skips. So older versions of Dataprism, which do not know about places, can still
/// read the batch. Each place is stored as the distance from the previous one, with 7 bits per byte.
enum BatchCodec {
    static let headerBytes = 14
    /// Larger contents are refused. A record of the largest size fits many times.
    static let contentBytesMax = 256 << 20
    /// zstd's fastest levels are negative. For records of JSON this one takes two thirds of level 1's time, and a third
    /// more room.
    private static let compressionLevel: Int32 = -1
    /// Large parts are searched less thoroughly: see docs/decisions/0059-log-costs.md.
    private static let largeBytesMin: Int = 256 << 10
    private static let largeSettings: [(ZSTD_cParameter, Int32)] = [
        (ZSTD_c_compressionLevel, -2), (ZSTD_c_hashLog, 12), (ZSTD_c_minMatch, 7), (ZSTD_c_windowLog, 21),
    ]
    /// Smaller contents are not compressed, because that would gain nothing.
    private static let compressedBytesMin: Int = 256

    /// Refuses a content that ``decode(_:_:)`` would refuse.
    static func check(_ contentBytes: Int, _ partition: TopicPartition) throws(LogError) {
        guard contentBytes > contentBytesMax else { return }
        throw LogError(
            .recordTooLarge, "\(partition): a batch of \(contentBytes) bytes; the limit is \(contentBytesMax)")
    }

    /// Returns the blob without its hash. The hash needs the first offset, so ``seal(_:_:)`` adds it later.
    static func encode(_ records: RecordSet) -> [UInt8] {
        records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { encode(lengths, $0, records.places) }
        }
    }

    static func encode(_ lengths: UnsafeRawBufferPointer, _ bytes: UnsafeRawBufferPointer, _ numbers: [Int32])
        -> [UInt8]
    {
        let places = frame(of: numbers)
        let contentBytes = lengths.count + bytes.count
        let bound = ZSTD_compressBound(lengths.count) + ZSTD_compressBound(bytes.count)
        return [UInt8](unsafeUninitializedCapacity: headerBytes + bound + places.count) { buffer, count in
            let target = UnsafeMutableRawBufferPointer(buffer)
            let content = UnsafeMutableRawBufferPointer(rebasing: target[headerBytes...])
            let isTiny: Bool = contentBytes < compressedBytesMin && places.isEmpty
            let size = isTiny ? contentBytes : compress([lengths, bytes], into: content)
            // Only compressed content can be followed by places.
            let isCompressed = size < contentBytes || !places.isEmpty
            target[0] = 1
            target[1] = isCompressed ? 1 : 0
            target.storeBytes(of: UInt32(contentBytes), toByteOffset: 10, as: UInt32.self)
            if isCompressed {
                places.withUnsafeBytes {
                    UnsafeMutableRawBufferPointer(rebasing: content[size...]).copyMemory(from: $0)
                }
                count = headerBytes + size + places.count
            } else {
                content.copyMemory(from: lengths)
                UnsafeMutableRawBufferPointer(rebasing: content[lengths.count...]).copyMemory(from: bytes)
                count = headerBytes + contentBytes
            }
        }
    }

    /// Compresses each part as a frame of its own. Returns their total size.
    private static func compress(
        _ parts: [UnsafeRawBufferPointer], into target: UnsafeMutableRawBufferPointer
    ) -> Int {
        ZstdMemory.compressing.use { context in
            var size = 0
            for part in parts {
                let space = UnsafeMutableRawBufferPointer(rebasing: target[size...])
                ZSTD_CCtx_reset(context, ZSTD_reset_session_and_parameters)
                ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, compressionLevel)
                for (name, value) in largeSettings where part.count >= largeBytesMin {
                    ZSTD_CCtx_setParameter(context, name, value)
                }
                let written = ZSTD_compress2(context, space.baseAddress, space.count, part.baseAddress, part.count)
                // The target has room for the worst case, so only memory can be missing.
                precondition(ZSTD_isError(written) == 0, "zstd cannot compress \(part.count) bytes")
                size += written
            }
            return size
        }
    }

    /// Writes the hash into the blob, once the batch's location is known.
    static func seal(_ blob: inout [UInt8], _ place: Location) {
        let hash = blob.withUnsafeBytes { Self.hash($0, place) }
        blob.withUnsafeMutableBytes { $0.storeBytes(of: hash, toByteOffset: 2, as: UInt64.self) }
    }

    /// Where a batch is stored. It is part of the hash, so a blob in the wrong row is noticed.
    struct Location: Hashable {
        var topic: Int64
        var partition: Int64
        var firstOffset: Int64
        var count: Int64
        /// Microseconds since 1970.
        var appendTime: Int64
    }

    static func hash(_ blob: UnsafeRawBufferPointer, _ place: Location) -> UInt64 {
        var place = place
        let seed = withUnsafeBytes(of: &place) { XXH3_64bits($0.baseAddress, $0.count) }
        return xxh3_inline_seed(blob.baseAddress.map { $0 + 10 }, blob.count - 10, seed &+ UInt64(blob[1]))
    }

    /// The length of the uncompressed content according to the blob. It is not checked, so use it only to limit
    /// reading.
    static func contentBytes(_ blob: UnsafeRawBufferPointer) -> Int {
        blob.count >= headerBytes ? Int(blob.loadUnaligned(fromByteOffset: 10, as: UInt32.self)) : 0
    }

    /// Decodes the records. Returns nil if the blob is damaged.
    static func decode(_ blob: UnsafeRawBufferPointer, _ place: Location) -> RecordSet? {
        guard blob.count >= headerBytes, blob[0] == 1, blob[1] <= 1,
            blob.loadUnaligned(fromByteOffset: 2, as: UInt64.self) == hash(blob, place)
        else { return nil }
        let contentBytes = Int(blob.loadUnaligned(fromByteOffset: 10, as: UInt32.self))
        let lengthBytes = Int(place.count) * 8
        guard contentBytes <= contentBytesMax, lengthBytes <= contentBytes else { return nil }
        let stored = UnsafeRawBufferPointer(rebasing: blob[headerBytes...])
        if blob[1] == 0 { return stored.count == contentBytes ? split(stored, lengthBytes, []) : nil }
        guard var places = Self.places(in: stored), places.count <= Int(place.count) else { return nil }
        // Earlier builds left places out where an append was made of several parts. The records are whole.
        if places.count < Int(place.count) { places = [] }
        let first = ZSTD_findFrameCompressedSize(stored.baseAddress, stored.count)
        guard ZSTD_isError(first) == 0 else { return nil }
        guard ZSTD_getFrameContentSize(stored.baseAddress, stored.count) == UInt64(lengthBytes) else {
            // Older versions of Dataprism write everything as one frame.
            let content: [UInt8]? = decompress(stored, count: contentBytes)
            return content?.withUnsafeBytes { split($0, lengthBytes, places) }
        }
        guard
            let lengths: [RecordSet.Lengths] = decompress(
                UnsafeRawBufferPointer(rebasing: stored[..<first]), count: lengthBytes / 8),
            let bytes: [UInt8] = decompress(
                UnsafeRawBufferPointer(rebasing: stored[first...]), count: contentBytes - lengthBytes)
        else { return nil }
        return records(bytes, lengths, places)
    }

    /// Decompresses exactly this many elements. nil if the frames hold anything else.
    private static func decompress<Element: BitwiseCopyable>(
        _ frames: UnsafeRawBufferPointer, count: Int
    ) -> [Element]? {
        let elements = [Element](unsafeUninitializedCapacity: count) { buffer, made in
            let target = UnsafeMutableRawBufferPointer(buffer)
            let size = ZstdMemory.decompressing.use {
                ZSTD_decompressDCtx($0, target.baseAddress, target.count, frames.baseAddress, frames.count)
            }
            made = ZSTD_isError(size) == 0 && size == count * MemoryLayout<Element>.stride ? count : 0
        }
        return elements.count == count ? elements : nil
    }

    static func split(_ content: UnsafeRawBufferPointer, _ lengthBytes: Int, _ places: [Int32]) -> RecordSet? {
        let lengths = [RecordSet.Lengths](unsafeUninitializedCapacity: lengthBytes / 8) { buffer, count in
            UnsafeMutableRawBufferPointer(buffer).copyMemory(
                from: UnsafeRawBufferPointer(rebasing: content[0..<lengthBytes]))
            count = lengthBytes / 8
        }
        return records(Array(content[lengthBytes...]), lengths, places)
    }

    private static func records(_ bytes: [UInt8], _ lengths: [RecordSet.Lengths], _ places: [Int32]) -> RecordSet? {
        var total = 0
        for length in lengths {
            guard length.key >= -1, length.value >= -1 else { return nil }
            total += Int(max(length.key, 0)) + Int(max(length.value, 0))
        }
        return total == bytes.count ? RecordSet(bytes: bytes, lengths: lengths, places: places) : nil
    }

    // MARK: places

    /// The number that marks frames that zstd skips.
    private static let skippedMagic: UInt32 = 0x184D_2A50

    /// Encodes ascending places as a skippable frame. The result is empty if there are no places.
    private static func frame(of places: [Int32]) -> [UInt8] {
        if places.isEmpty { return [] }
        var body: [UInt8] = []
        body.reserveCapacity(places.count + 8)
        var last: Int32 = 0
        for place in places {
            var distance = UInt32(bitPattern: place &- last)
            last = place
            while distance > 0x7F {
                body.append(UInt8(truncatingIfNeeded: distance) | 0x80)
                distance >>= 7
            }
            body.append(UInt8(truncatingIfNeeded: distance))
        }
        let head = [skippedMagic.littleEndian, UInt32(body.count).littleEndian]
        return head.withUnsafeBytes { Array($0) } + body
    }

    /// Decodes the places that follow the content's frames. Returns nil if something else follows.
    private static func places(in stored: UnsafeRawBufferPointer) -> [Int32]? {
        var size = 0
        while size < stored.count,
            stored.count - size < 4 || stored.loadUnaligned(fromByteOffset: size, as: UInt32.self) != skippedMagic
        {
            let frame = ZSTD_findFrameCompressedSize(stored.baseAddress.map { $0 + size }, stored.count - size)
            guard ZSTD_isError(frame) == 0, frame > 0 else { return nil }
            size += frame
        }
        if size == stored.count { return [] }
        guard stored.count - size >= 8, stored.loadUnaligned(fromByteOffset: size, as: UInt32.self) == skippedMagic,
            Int(stored.loadUnaligned(fromByteOffset: size + 4, as: UInt32.self)) == stored.count - size - 8
        else { return nil }
        var places: [Int32] = []
        var (last, distance, shift): (Int32, UInt32, UInt32) = (0, 0, 0)
        for byte in stored[(size + 8)...] {
            distance |= UInt32(byte & 0x7F) << shift
            shift += 7
            guard byte < 0x80 else { continue }
            last = last &+ Int32(bitPattern: distance)
            places.append(last)
            (distance, shift) = (0, 0)
        }
        return places
    }
}

/// Owns a blob until its location is known, so that writing the hash does not copy the blob.
final class UnsealedBlob: Sendable {
    private let blob: Mutex<[UInt8]>

    init(_ blob: [UInt8]) { self.blob = Mutex(blob) }

    func sealed(at place: BatchCodec.Location) -> [UInt8] {
        blob.withLock { blob in
            BatchCodec.seal(&blob, place)
            return blob
        }
    }
}

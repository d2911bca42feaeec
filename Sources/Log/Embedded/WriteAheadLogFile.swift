import Glibc

/// Examines SQLite's write-ahead log before SQLite opens it, so that damage does not silently drop acknowledged
/// commits.
///
/// SQLite takes the first incomplete frame for the end and forgets everything after it. This is right after a crash
/// during a write. But if a byte was changed later, synced and acknowledged transactions may follow. A transaction is
/// written only when the one before is on disk. So a broken frame with a later transaction after it is damage. Without
/// one, it is just an incomplete last write.
///
/// The format (sqlite.org/fileformat2.html#walformat) is a header of 32 bytes and then frames, each with 24 bytes and a
/// page. A frame's checksum continues that of the frame before, and its salts equal those of the header. Frames of an
/// earlier round have other salts.
struct WriteAheadLogFile {
    enum Finding: Equatable {
        /// All commits can be read.
        case whole
        /// The last write is incomplete, but nothing acknowledged is missing.
        case torn
        /// The frame at this byte is broken. It contains or precedes this many acknowledged transactions.
        case damaged(byte: Int64, transactions: Int)
    }

    private static let headerBytes = 32
    private static let frameHeaderBytes = 24
    private static let magic: UInt32 = 0x377F_0682
    private static let pageSizes = (9...16).map { 1 << $0 }

    private struct Checksum: Equatable {
        var first: UInt32 = 0
        var second: UInt32 = 0

        /// `words` must hold an even number of 32-bit words.
        mutating func add(_ words: UnsafeRawBufferPointer, isBigEndian: Bool) {
            var (first, second) = (self.first, self.second)
            for offset in stride(from: 0, to: words.count, by: 8) {
                let one = words.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
                let two = words.loadUnaligned(fromByteOffset: offset + 4, as: UInt32.self)
                first = first &+ (isBigEndian ? one.byteSwapped : one) &+ second
                second = second &+ (isBigEndian ? two.byteSwapped : two) &+ first
            }
            (self.first, self.second) = (first, second)
        }
    }

    private struct Frame {
        var salts: UInt64
        var endsTransaction: Bool
        var stored: Checksum
        /// Whether its content matches the checksum that continues from the frame before.
        var isWhole: Bool
    }

    /// - Throws: `storage` if the file cannot be read. A missing file counts as whole.
    static func check(_ path: String) throws(LogError) -> Finding {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        if descriptor < 0, errno == ENOENT { return .whole }
        guard descriptor >= 0 else { throw failure(path) }
        defer { close(descriptor) }
        var header = [UInt8](repeating: 0, count: headerBytes)
        guard try read(descriptor, &header, at: 0, path) else { return .whole }
        let word = { (offset: Int) in
            header.withUnsafeBytes { UInt32(bigEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }
        }
        let isBigEndian = word(0) & 1 == 1
        var checksum = Checksum()
        header.withUnsafeBytes {
            checksum.add(UnsafeRawBufferPointer(rebasing: $0[0..<24]), isBigEndian: isBigEndian)
        }
        let stored = Checksum(first: word(24), second: word(28))
        let salts = header.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 16, as: UInt64.self) }
        if word(0) & ~1 == magic, checksum == stored, pageSizes.contains(Int(word(8))) {
            return try frames(descriptor, path, Int(word(8)), isBigEndian, stored, salts)
        }
        // The header is synced before the first frame is written. So a broken header with transactions after it is
        // damage, whatever the page size.
        for pageSize in pageSizes {
            let found = try frames(descriptor, path, pageSize, false, nil, nil)
            if case .damaged(_, let transactions) = found { return .damaged(byte: 0, transactions: transactions) }
        }
        return .whole
    }

    /// Walks the frames. If the header is broken (`start` is nil), the first frame counts as broken and shows which
    /// salts are right.
    private static func frames(
        _ descriptor: Int32, _ path: String, _ pageSize: Int, _ isBigEndian: Bool, _ start: Checksum?, _ salts: UInt64?
    ) throws(LogError) -> Finding {
        var (checksum, salts) = (start ?? Checksum(), salts)
        var bytes = [UInt8](repeating: 0, count: frameHeaderBytes + pageSize)
        var offset = Int64(headerBytes)
        var broken: Int64?
        // Facts about the frames from the broken one on.
        var (ends, hasLater, hasRest) = (0, false, false)
        while try read(descriptor, &bytes, at: offset, path) {
            let frame = frame(bytes, after: checksum, isBigEndian)
            let isOfThisRound = frame.salts == salts ?? frame.salts
            salts = salts ?? frame.salts
            if broken == nil, !isOfThisRound || !frame.isWhole || start == nil {
                broken = offset
                if isOfThisRound, frame.endsTransaction { ends += 1 }
            } else if broken != nil, isOfThisRound, frame.isWhole {
                hasLater = hasLater || ends > 0
                if frame.endsTransaction { ends += 1 }
            }
            hasRest = hasRest || broken != nil && isOfThisRound
            checksum = frame.stored
            offset += Int64(bytes.count)
        }
        guard let broken, hasRest else { return .whole }
        return hasLater ? .damaged(byte: broken, transactions: ends) : .torn
    }

    private static func frame(_ bytes: [UInt8], after checksum: Checksum, _ isBigEndian: Bool) -> Frame {
        bytes.withUnsafeBytes { bytes in
            var checksum = checksum
            checksum.add(UnsafeRawBufferPointer(rebasing: bytes[0..<8]), isBigEndian: isBigEndian)
            checksum.add(UnsafeRawBufferPointer(rebasing: bytes[frameHeaderBytes...]), isBigEndian: isBigEndian)
            let word = { (offset: Int) in
                UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
            }
            let stored = Checksum(first: word(16), second: word(20))
            return Frame(
                salts: bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self), endsTransaction: word(4) != 0,
                stored: stored, isWhole: stored == checksum)
        }
    }

    /// Fills `bytes` from the file. Returns false if the file ends earlier.
    private static func read(_ descriptor: Int32, _ bytes: inout [UInt8], at offset: Int64, _ path: String)
        throws(LogError) -> Bool
    {
        var done = 0
        let count = bytes.count
        while done < count {
            let size = bytes.withUnsafeMutableBytes {
                pread(descriptor, $0.baseAddress.map { $0 + done }, count - done, off_t(offset) + done)
            }
            if size < 0, errno == EINTR { continue }
            guard size >= 0 else { throw failure(path) }
            if size == 0 { return false }
            done += size
        }
        return true
    }

    private static func failure(_ path: String) -> LogError {
        LogError(.storage, "cannot read \(path): \(String(cString: strerror(errno)))")
    }
}

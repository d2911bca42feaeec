internal import Actors
internal import Dataflow
internal import Glibc

/// Reads the bytes of one file from its start, even while the file grows. It decompresses them if the first bytes show
/// a compression, converts text to UTF-8, and unpacks formats such as Avro to JSON lines. ``FileCursor`` cuts the
/// result into records.
///
/// Use a stream from one thread only. `read` blocks on the disk, so it needs a thread of its own (``FileThread``).
final class FileStream {
    let path: String
    private let descriptor: Int32
    /// Whether the file's first bytes were seen. They show how it is compressed.
    private var isOpened = false
    private var inflater: (any Inflater)?
    private let reading: Reading
    /// Whether the text's first bytes were seen. They show its encoding.
    private var isTextFound = false
    /// Whether zeros come before the text. A writer leaves them if it goes on at its offset after a truncation.
    private var hasHole: Bool = false
    private var transcoder: Transcoder?
    /// Converted UTF-8 text that was not returned yet.
    private var converted: [UInt8] = []
    /// The length of the byte order mark.
    private var markBytes = 0
    /// How many bytes of the file were taken, as stored.
    private(set) var taken: Int64 = 0
    /// If the file is watched: the hash of the first whole blocks of these bytes, what there is of the next block, and
    /// the last bytes.
    private var head = FileFingerprint()
    private var headRest: [UInt8] = []
    private var tail: [UInt8] = []
    private let isWatched: Bool
    /// The unpacker for a packed format. It is created at the first read.
    private(set) var unpacker: (any Unpacker)?
    private var lastLook: (size: Int64, seconds: Int, nanoseconds: Int)?
    private var input: [UInt8] = []
    private var inputUsed = 0

    /// How many compressed bytes are read at once.
    private static let inputBytes = 256 << 10
    /// If a watched file was written to, this many bytes at its start are compared, and one block before the position.
    private static let headBytes: Int64 = 1 << 20
    private static let blockBytes = 4096

    enum Reading {
        case bytes
        /// Text in the encoding that its first bytes show, or else in the given one.
        case text(TextEncoding?, skipsHole: Bool)
        /// The JSON lines that the format makes of the bytes.
        case packed(any PackedFormat, TableSchema)

        static func text(named encoding: String?, skipsHole: Bool = true) -> Reading {
            .text(encoding.flatMap { TextEncoding($0) }, skipsHole: skipsHole)
        }
    }

    /// - Parameter isWatched: whether ``checkUnchanged()`` will be called.
    init(
        path: String, in folders: FileFolders, _ reading: Reading = .bytes, isWatched: Bool = false
    ) throws(ConnectorError) {
        self.path = path
        self.reading = reading
        self.isWatched = isWatched
        descriptor = try folders.open(path)
    }

    deinit { close(descriptor) }

    /// Whether the file has been deleted while it is open.
    var isDeleted: Bool {
        var status: stat = stat()
        return fstat(descriptor, &status) == 0 && status.st_nlink == 0
    }

    /// Whether reading may begin at any record. This is known once something was read.
    var isSeekable: Bool { inflater == nil && transcoder == nil && unpacker == nil && !hasHole }

    /// Whether the compressed data may end here.
    var isWhole: Bool { inflater?.isAtEnd != false && unpacker?.isWhole != false }

    /// Fills `buffer` with the next bytes. Returns 0 at the file's present end.
    func read(into buffer: UnsafeMutableRawBufferPointer) throws(ConnectorError) -> Int {
        if case .packed(let format, let table) = reading { return try unpack(format, table, into: buffer) }
        guard case .text(let option, let skipsHole) = reading else { return try readBytes(into: buffer) }
        while converted.isEmpty {
            let count = try readBytes(into: buffer)
            guard count > 0 else { return 0 }
            var text = UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(buffer)[..<count])
            if !isTextFound {
                if skipsHole, hasHole || text.starts(with: [0, 0, 0, 0]) {
                    (hasHole, text) = (true, UnsafeRawBufferPointer(rebasing: text.drop { $0 == 0 }))
                    if text.isEmpty { continue }
                }
                let (encoding, markBytes) = TextEncoding.find(text, option)
                (self.markBytes, isTextFound) = (markBytes, true)
                text = UnsafeRawBufferPointer(rebasing: text[markBytes...])
                transcoder = encoding.flatMap { Transcoder($0) }
                if transcoder == nil {
                    buffer.copyMemory(from: text)
                    if text.isEmpty { continue }
                    return text.count
                }
            }
            guard let transcoder else { return count }
            do throws(TranscodingError) {
                try transcoder.convert(Array(text)[...], to: &converted)
            } catch {
                throw ConnectorError("\"\(path)\" \(error)", isFinal: true)
            }
        }
        return takeConverted(into: buffer)
    }

    private func unpack(
        _ format: any PackedFormat, _ table: TableSchema, into buffer: UnsafeMutableRawBufferPointer
    ) throws(ConnectorError) -> Int {
        do throws(ConnectorError) {
            if unpacker == nil {
                let input: PackedInput = PackedInput(whole: .file(descriptor: descriptor)) {
                    [unowned self] (buffer) throws(ConnectorError) in try readBytes(into: buffer)
                }
                unpacker = try format.unpacker(of: input, for: table)
            }
            if converted.isEmpty { _ = try unpacker?.unpack(to: &converted) }
        } catch {
            guard !error.message.contains(path) else { throw error }
            throw ConnectorError("\"\(path)\" \(error.message)", isFinal: error.isFinal)
        }
        return takeConverted(into: buffer)
    }

    private func takeConverted(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        let count = min(buffer.count, converted.count)
        converted.withUnsafeBytes { buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[..<count])) }
        converted.removeFirst(count)
        return count
    }

    /// Examines the first bytes. Returns false if there are none yet.
    private func open() throws(ConnectorError) -> Bool {
        if isOpened { return true }
        let start = try bytes(at: 0, count: 4)
        guard !start.isEmpty else { return false }
        // The rest of a compression's magic number may still come.
        if BodyEncoding.mayBegin(with: start) { return false }
        inflater = BodyEncoding(firstBytesOf: start)?.inflater
        isOpened = true
        return true
    }

    private func readBytes(into buffer: UnsafeMutableRawBufferPointer) throws(ConnectorError) -> Int {
        guard try open() else { return 0 }
        guard let inflater else { return try readRaw(buffer) }
        while true {
            if inputUsed == input.count {
                var outcome: Result<Int, ConnectorError> = .success(0)
                input = [UInt8](unsafeUninitializedCapacity: Self.inputBytes) { target, count in
                    let space = UnsafeMutableRawBufferPointer(target)
                    outcome = Result { () throws(ConnectorError) in try readRaw(space) }
                    if case .success(let read) = outcome { count = read }
                }
                inputUsed = 0
                _ = try outcome.get()
                if input.isEmpty { return 0 }
            }
            let (used, made) = try input.withUnsafeBytes { bytes in
                Result { () throws(InflateError) in
                    try inflater.inflate(UnsafeRawBufferPointer(rebasing: bytes[inputUsed...]), into: buffer)
                }
            }.mapError { ConnectorError("\"\(path)\" \($0.message)", isFinal: true) }.get()
            inputUsed += used
            if made > 0 { return made }
        }
    }

    private func readRaw(_ buffer: UnsafeMutableRawBufferPointer) throws(ConnectorError) -> Int {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw failure("look at") }
        guard Int64(status.st_size) >= taken else {
            // This error is not final, because a source that follows rotated files continues with the new contents.
            throw ConnectorError(
                "\"\(path)\" has been truncated to \(status.st_size) bytes, after \(taken) bytes were read")
        }
        while true {
            let count = pread(descriptor, buffer.baseAddress, buffer.count, Int(taken))
            if count >= 0 {
                if isWatched { watch(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(buffer)[..<count])) }
                taken += Int64(count)
                return count
            }
            if errno != EINTR { throw failure("read") }
        }
    }

    /// Remembers the first and the last bytes that were read, for ``isUnchanged()``.
    private func watch(_ bytes: UnsafeRawBufferPointer) {
        var rest = bytes[...]
        while head.bytes < Self.headBytes, !rest.isEmpty {
            let part = UnsafeRawBufferPointer(rebasing: rest.prefix(Self.blockBytes - headRest.count))
            headRest += part
            rest = rest.dropFirst(part.count)
            guard headRest.count == Self.blockBytes else { break }
            headRest.withUnsafeBytes { head.add($0, .folded) }
            headRest.removeAll(keepingCapacity: true)
        }
        tail = Array((tail + bytes.suffix(Self.blockBytes)).suffix(Self.blockBytes))
    }

    private func hasSameHead() throws(ConnectorError) -> Bool {
        var now = FileFingerprint()
        try bytes(at: 0, count: Int(head.bytes)).withUnsafeBytes { all in
            for start in stride(from: 0, to: all.count, by: Self.blockBytes) {
                now.add(UnsafeRawBufferPointer(rebasing: all[start...].prefix(Self.blockBytes)), .folded)
            }
        }
        guard now == head else { return false }
        return try bytes(at: head.bytes, count: headRest.count) == headRest
    }

    /// Whether the file still seems to hold what was read: it is no shorter and, if it was written to, has the same
    /// bytes at its start and before the position. After a restart, everything is compared.
    func isUnchanged() throws(ConnectorError) -> Bool {
        precondition(isWatched, "nothing to compare was kept")
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw failure("look at") }
        guard Int64(status.st_size) >= taken else { return false }
        let look = (Int64(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec)
        if let lastLook, lastLook == look { return true }
        guard try hasSameHead(),
            try bytes(at: taken - Int64(tail.count), count: tail.count) == tail
        else { return false }
        lastLook = look
        return true
    }

    /// Throws if the file at the path is not the one that was read. A table that reads a file in place needs this,
    /// because it must get the same records each time that it reads them.
    func checkUnchanged() throws(ConnectorError) {
        func changed(_ how: String) -> ConnectorError {
            ConnectorError(
                "\"\(path)\" \(how); to follow rotated files, use a table with storage = 'stored'", isFinal: true)
        }
        var status = stat()
        var named = stat()
        guard fstat(descriptor, &status) == 0 else { throw failure("look at") }
        guard stat(path, &named) == 0 else {
            guard errno == ENOENT else { throw failure("look at") }
            throw changed("is missing, after \(taken) bytes were read")
        }
        guard named.st_ino == status.st_ino, named.st_dev == status.st_dev else {
            throw changed("has been replaced by another file")
        }
        if try isUnchanged() { return }
        // The file may have been cut during the comparison, so its size is read after it.
        guard fstat(descriptor, &status) == 0 else { throw failure("look at") }
        guard Int64(status.st_size) >= taken else {
            throw changed("has been truncated to \(status.st_size) bytes, after \(taken) bytes were read")
        }
        throw changed("has changed: its first \(taken) bytes differ from those read before")
    }

    private func bytes(at offset: Int64, count: Int) throws(ConnectorError) -> [UInt8] {
        var result = [UInt8](repeating: 0, count: count)
        let read = pread(descriptor, &result, count, Int(offset))
        guard read >= 0 else { throw failure("read") }
        return Array(result.prefix(read))
    }

    /// Continues at a byte of the text of a file that was seekable.
    func seek(to offset: Int64) throws(ConnectorError) {
        precondition(taken == 0, "what was read comes first")
        _ = try open()
        if case .text = reading { markBytes = try bytes(at: 0, count: 3) == [0xEF, 0xBB, 0xBF] ? 3 : 0 }
        isTextFound = true
        guard isSeekable else {
            throw ConnectorError("\"\(path)\" has been replaced by a compressed file", isFinal: true)
        }
        taken = offset + Int64(markBytes)
    }

    private func failure(_ verb: String) -> ConnectorError {
        ConnectorError("cannot \(verb) \"\(path)\": \(String(cString: strerror(errno)))")
    }
}

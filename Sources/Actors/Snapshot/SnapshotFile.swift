internal import CZlib
internal import CZstd
package import Dataflow
internal import Glibc
package import Log

/// Reads one file of a snapshot, the saved state from which a node restarts without replaying the whole log. The file
/// holds the state that one worker thread had at the end of one *epoch* (a numbered step of the pipeline), except what
/// the worker's earlier files already have. State consists of named *tables* of rows. The file's index lets a reader
/// fetch only the tables and *vnodes* (hash ranges of keys) that it needs, and every frame's checksum is verified
/// before use. ``SnapshotFileWriter`` writes this format:
///
/// ```
/// "dpstate1" | frames | index, a frame | its place: u64 | its length: u64 | its CRC-32: u64 | "dpstate1"
/// ```
/// A frame is a zstd frame that holds batches of rows (``DeltaCodec``): rows of one table, or keys that have gone. The
/// index holds two batches. The first says which worker and epoch the file belongs to. The second says where each frame
/// lies, with its CRC-32 and its contents. Numbers are little-endian.
package struct SnapshotFile {
    /// Identifies a snapshot file by the worker that wrote it and the epoch of its state.
    package struct Owner: Hashable, Sendable, Codable {
        /// Identifies one run of the workers. No other run, of any log, has the same text.
        package var run: String
        package var epoch: Epoch
        /// The worker's number, or −1 for the file that describes the whole snapshot.
        package var worker: Int

        package init(run: String, epoch: Epoch, worker: Int) {
            (self.run, self.epoch, self.worker) = (run, epoch, worker)
        }

        /// Parses a file's name. Returns nil if it is not the name of a snapshot file.
        package init?(file: String) {
            let parts = file.dropLast(SnapshotStore.ending.count).split(separator: "-")
            guard parts.count >= 3, let epoch = Int64(parts[2]) else { return nil }
            self.init(
                run: "\(parts[0])-\(parts[1])", epoch: Epoch(epoch), worker: parts.count > 3 ? Int(parts[3]) ?? -1 : -1)
            guard self.file == file else { return nil }
        }

        /// The file's name.
        package var file: String { "\(run)-\(epoch)" + (worker < 0 ? "" : "-\(worker)") + SnapshotStore.ending }
    }

    /// The index entry of one frame: what the frame holds, and where it lies in the file.
    struct Block {
        var table: String
        var kind: StateBlock.Kind
        var list: Int
        var vnodes: ClosedRange<Int>
        var offset: Int
        var length: Int
        var checksum: UInt32

        /// Whether the block's rows are new keys. The rows of later lists only add to the keys of the first list.
        var hasKeys: Bool { kind == .rows && list == 0 }
        var bytes: Range<Int> { offset..<offset + length }
    }

    static let magic = Array("dpstate1".utf8)
    static let footerBytes = 32
    /// The number of a table's keys is estimated from this fraction of its bytes: one sixteenth.
    private static let samples = 16
    /// The most bytes that a frame has after decompression. A larger size means damage.
    static let frameBytesMax: UInt64 = 8 << 30

    package let path: String
    package let owner: Owner
    /// The file's frames, in the order of their offsets.
    let blocks: [Block]
    private let file: OpenFile
    private let copy: BucketCopy?
    /// Set if this is a file of cold state. Such a file has no blocks and no owner.
    let run: ColdRun?
    var size: Int { file.size }

    /// Opens a local file and reads its index.
    package init(path: String) throws(SnapshotError) { try self.init(path: path, try OpenFile(path), copy: nil) }

    /// Opens a bucket's file whose index has been fetched. Other blocks are fetched when they are read.
    ///
    /// - Parameter path: the file's name in messages.
    init(_ copy: BucketCopy, path: String) throws(SnapshotError) {
        try self.init(path: path, try OpenFile(copy, path: path), copy: copy)
    }

    private init(path: String, _ file: OpenFile, copy: BucketCopy?) throws(SnapshotError) {
        self.path = path
        self.file = file
        self.copy = copy
        run = path.hasSuffix(Self.coldEnding) ? try Self.run(file, path) : nil
        guard run == nil else {
            (owner, blocks) = (Owner(run: "", epoch: 0, worker: -1), [])
            return
        }
        let size = file.size
        guard size >= Self.magic.count + Self.footerBytes else { throw SnapshotError(path, "is cut") }
        let footer = try file.read(size - Self.footerBytes, Self.footerBytes)
        let numbers = footer.withUnsafeBytes { bytes in
            (0..<3).map { bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self) }
        }
        guard Array(footer[24...]) == Self.magic, try file.read(0, Self.magic.count) == Self.magic else {
            throw SnapshotError(path, "is no snapshot file, or is cut short")
        }
        let end = UInt64(size - Self.footerBytes)
        guard numbers[0] >= UInt64(Self.magic.count), numbers[0] <= end, numbers[1] == end - numbers[0] else {
            throw SnapshotError(path, "is damaged: its footer does not point to its index")
        }
        let index = try Self.deltas(try file.read(Int(numbers[0]), Int(numbers[1])), checksum: numbers[2], path)
        guard index.count == 2, index[0].columns.map(\.type) == Self.ownerTypes, index[0].count == 1,
            index[1].columns.map(\.type) == Self.blockTypes, let owner = Self.owner(index[0]),
            let blocks = Self.blocks(index[1], end: Int(numbers[0]))
        else { throw SnapshotError(path, "has an index of another kind") }
        (self.owner, self.blocks) = (owner, blocks)
    }

    /// Passes the blocks that `loader` wants to it, table by table in the order of `tables`.
    package func load(_ tables: [String], into loader: StateLoader, isOver: () -> Bool = { false })
        throws(SnapshotError)
    {
        let places = Dictionary(tables.enumerated().map { ($0.element, $0.offset) }) { first, _ in first }
        let wanted = blocks.filter { places[$0.table] != nil && $0.kind != .cold && loader.wants($0.table, $0.vnodes) }
            .map { (place: places[$0.table] ?? 0, block: $0) }
            .sorted { ($0.place, $0.block.offset) < ($1.place, $1.block.offset) }
        try copy?.waitFor(wanted.map(\.block.bytes), isOver: isOver)
        // For each table, the bytes of rows that are read before the loader is told how much follows.
        var sample = [Int](repeating: 0, count: tables.count)
        for (place, block) in wanted where block.hasKeys { sample[place] += block.length / Self.samples }
        for (place, block) in wanted {
            if isOver() { throw SnapshotError(path, "is no longer needed") }
            if block.hasKeys {
                sample[place] -= block.length
                if sample[place] < 0 {
                    loader.expect(times: Self.samples, of: block.table)
                    sample[place] = .max
                }
            }
            for rows in try rows(of: block) {
                do throws(StateError) {
                    try loader.take(
                        StateBlock(
                            table: block.table, kind: block.kind, list: block.list, vnodes: block.vnodes, rows: rows))
                } catch {
                    throw SnapshotError(path, "does not fit: \(error)")
                }
            }
        }
    }

    /// The rows of one table.
    func rows(of table: String) throws(SnapshotError) -> [Delta] {
        var found: [Delta] = []
        for block in blocks where block.table == table && block.kind == .rows { found += try rows(of: block) }
        return found
    }

    func bytes(at offset: Int, count: Int) throws(SnapshotError) -> [UInt8] { try file.read(offset, count) }

    /// - Throws: if the file was renamed, so that its name no longer fits the worker and the epoch in its index.
    func checkName() throws(SnapshotError) {
        guard run != nil || path.hasSuffix("/" + owner.file) else {
            throw SnapshotError(path, "was \(owner.file) when it was written")
        }
    }

    /// Reads everything, so that nothing damaged passes. Returns the number of rows.
    package func verify() throws(SnapshotError) -> Int {
        do throws(StateError) { if let run { return try run.verify() } } catch { throw SnapshotError(path, error) }
        var count = 0
        for block in blocks { for rows in try rows(of: block) where block.kind.hasRows { count += rows.count } }
        return count
    }

    func rows(of block: Block) throws(SnapshotError) -> [Delta] {
        try copy?.waitFor([block.bytes]) { false }
        return try Self.deltas(try file.read(block.offset, block.length), checksum: UInt64(block.checksum), path)
    }

    // MARK: index

    private static let ownerTypes: [DataType] = [.text, .bigint, .integer]
    private static let blockTypes: [DataType] = [
        .text, .smallint, .integer, .smallint, .smallint, .bigint, .bigint, .bigint,
    ]

    static func index(_ owner: Owner, _ blocks: [Block]) -> [Delta] {
        [
            delta(
                ownerTypes,
                [[.text(owner.run), .bigint(owner.epoch.rawValue), .integer(Int32(owner.worker))]]),
            delta(
                blockTypes,
                blocks.map { block in
                    [
                        .text(block.table), .smallint(Int16(block.kind.rawValue)), .integer(Int32(block.list)),
                        .smallint(Int16(block.vnodes.lowerBound)), .smallint(Int16(block.vnodes.upperBound)),
                        .bigint(Int64(block.offset)), .bigint(Int64(block.length)), .bigint(Int64(block.checksum)),
                    ]
                }),
        ]
    }

    static func delta(_ types: [DataType], _ rows: [[Datum]]) -> Delta {
        let columns = types.indices.map { index -> Column in
            let builder = ColumnBuilder(type: types[index], capacity: rows.count)
            for row in rows { builder.append(row[index]) }
            return builder.finish()
        }
        return Delta(columns: columns, count: rows.count)
    }

    private static func owner(_ delta: Delta) -> Owner? {
        guard case .text(let run) = delta.columns[0].datum(at: 0),
            case .bigint(let epoch) = delta.columns[1].datum(at: 0),
            case .integer(let worker) = delta.columns[2].datum(at: 0)
        else { return nil }
        return Owner(run: run, epoch: Epoch(epoch), worker: Int(worker))
    }

    /// Decodes the index. Returns nil if an entry is invalid, or lies outside the file.
    private static func blocks(_ delta: Delta, end: Int) -> [Block]? {
        var blocks: [Block] = []
        for row in 0..<delta.count {
            guard case .text(let table) = delta.columns[0].datum(at: row),
                case .smallint(let kind) = delta.columns[1].datum(at: row),
                let kind = UInt8(exactly: kind).flatMap({ StateBlock.Kind(rawValue: $0) }),
                case .integer(let list) = delta.columns[2].datum(at: row),
                case .smallint(let first) = delta.columns[3].datum(at: row),
                case .smallint(let last) = delta.columns[4].datum(at: row),
                first >= 0, first <= last, last < VNode.countMax,
                case .bigint(let offset) = delta.columns[5].datum(at: row),
                case .bigint(let length) = delta.columns[6].datum(at: row),
                case .bigint(let checksum) = delta.columns[7].datum(at: row),
                let checksum = UInt32(exactly: checksum),
                offset >= magic.count, length > 0, offset <= end, length <= Int64(end) - offset
            else { return nil }
            blocks.append(
                Block(
                    table: table, kind: kind, list: Int(list), vnodes: Int(first)...Int(last), offset: Int(offset),
                    length: Int(length), checksum: checksum))
        }
        return blocks
    }

    // MARK: frames

    /// The zstd levels for different contents.
    enum CompressionLevel: Int32 {
        case text = -1
        /// Packed numbers hardly compress.
        case numbers = -20
        /// Little more than a copy.
        case least = -10_000
    }

    /// Compresses the bytes into one zstd frame.
    static func frame(_ bytes: [UInt8], _ effort: CompressionLevel = .text) -> [UInt8] {
        let context = ZSTD_createCCtx()
        defer { ZSTD_freeCCtx(context) }
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, effort.rawValue)
        let bound = ZSTD_compressBound(bytes.count)
        return [UInt8](unsafeUninitializedCapacity: bound) { target, count in
            count = bytes.withUnsafeBytes {
                ZSTD_compress2(context, target.baseAddress, bound, $0.baseAddress, $0.count)
            }
            precondition(ZSTD_isError(count) == 0, "zstd cannot compress \(bytes.count) bytes")
        }
    }

    static func checksum(_ frame: [UInt8]) -> UInt32 {
        UInt32(frame.withUnsafeBytes { crc32_z(0, $0.bindMemory(to: UInt8.self).baseAddress, $0.count) })
    }

    private static func deltas(_ frame: [UInt8], checksum: UInt64, _ path: String) throws(SnapshotError) -> [Delta] {
        guard Self.checksum(frame) == checksum else { throw SnapshotError(path, "is damaged") }
        let size = frame.withUnsafeBytes { ZSTD_getFrameContentSize($0.baseAddress, $0.count) }
        guard size <= frameBytesMax else { throw SnapshotError(path, "is damaged") }
        var made = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: Int(size)) { target, count in
            made = frame.withUnsafeBytes { ZSTD_decompress(target.baseAddress, Int(size), $0.baseAddress, $0.count) }
            count = ZSTD_isError(made) == 0 ? made : 0
        }
        guard ZSTD_isError(made) == 0, made == Int(size) else { throw SnapshotError(path, "is damaged") }
        do throws(DeltaCodecError) {
            return try DeltaCodec.decodeAll(bytes)
        } catch {
            throw SnapshotError(path, "is of another kind: \(error)")
        }
    }

    /// An open file that can be read at any offset.
    final class OpenFile: Sendable {
        private let path: String
        let descriptor: Int32
        let size: Int

        init(_ path: String) throws(SnapshotError) {
            self.path = path
            descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
            guard descriptor >= 0 else { throw SnapshotError(path, "cannot be opened", errno) }
            var status = stat()
            let number = fstat(descriptor, &status) == 0 ? 0 : errno
            guard number == 0, status.st_mode & S_IFMT == S_IFREG else {
                close(descriptor)
                throw SnapshotError(path, number == 0 ? "is no file" : "cannot be read", number)
            }
            size = Int(status.st_size)
        }

        init(_ copy: BucketCopy, path: String) throws(SnapshotError) {
            self.path = path
            size = copy.size
            descriptor = fcntl(copy.descriptor, F_DUPFD_CLOEXEC, 0)
            guard descriptor >= 0 else { throw SnapshotError(path, "cannot be opened", errno) }
        }

        deinit { close(descriptor) }

        func read(_ offset: Int, _ count: Int) throws(SnapshotError) -> [UInt8] {
            var number: Int32 = 0
            let bytes = [UInt8](unsafeUninitializedCapacity: count) { target, filled in
                filled = 0
                while filled < count {
                    let read = pread(
                        descriptor, target.baseAddress.map { $0 + filled }, count - filled, off_t(offset + filled))
                    if read < 0, errno == EINTR { continue }
                    if read < 0 { number = errno }
                    if read <= 0 { return }
                    filled += read
                }
            }
            guard number == 0 else { throw SnapshotError(path, "cannot be read", number) }
            guard bytes.count == count else { throw SnapshotError(path, "is cut") }
            return bytes
        }
    }
}

/// Says that a snapshot's file cannot be read or written, or is damaged.
package struct SnapshotError: Error, Equatable, CustomStringConvertible {
    package var message: String
    /// The file could not be fetched now. That says nothing about the file, so another try may work.
    package var isTemporary = false
    /// The store does not allow this kind of request.
    package var isForbidden: Bool = false

    package init(_ message: String, isTemporary: Bool = false) {
        (self.message, self.isTemporary) = (message, isTemporary)
    }

    package init(_ path: String, _ problem: String, _ number: Int32 = 0) {
        message = "snapshot file \"\(path)\" \(problem)" + (number == 0 ? "" : ": \(String(cString: strerror(number)))")
        isTemporary = Self.passing.contains(number)
    }

    /// Errors of the disk, of the network to it, or of this process. The file itself may be whole.
    private static let passing = [ESTALE, EIO, ETIMEDOUT, ENOTCONN, EHOSTDOWN, EAGAIN, ENOMEM, EMFILE, ENFILE]

    package var description: String { message }
}

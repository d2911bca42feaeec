// A *run* is an immutable file of rows, sorted by the hashes of their keys, like an SSTable. A `ColdStore` keeps state
// that exceeds memory in several runs. This file defines the format of a run, and the cursor that reads it.

internal import CXXHash
internal import Glibc
internal import Synchronization

/// Fills the file of a ``ColdRun`` in the background, while the run is already being read.
package protocol ColdSource: Sendable {
    /// Whether the file has all its bytes.
    var isComplete: Bool { get }
    /// Hints that these bytes will be read soon.
    func prefetch(_ bytes: Range<Int>)
    /// Returns once the file has these bytes.
    func wait(for bytes: Range<Int>) throws(StateError)
}

/// An immutable list of entries in the order of their hashes. It is a file, or a buffer in memory with the same bytes.
///
/// ```
/// file:   blocks | each block's first hash: u64 | each block's first page, and the end: u32 | filter | footer
/// block:  checksum: u32 | length: u32 | entries | zeros up to a multiple of 4096 bytes
/// entry:  hash: u64 | length × 8 + flags: u16 | if it is long, weight: i64 and length: u32 | row
/// footer: blocks | filter lines | keys | last hash | id | checksum of all since the blocks | "dpcold01": all u64
/// ```
/// The flags are 1 for a reset, which hides the key's entries in older runs, 2 for a weight of −1, which deletes a row,
/// and 4 for a long entry. Checksums are XXH3. A block's checksum covers the rest of its pages, and its seed is the
/// run's id plus the block's number. Numbers are little-endian.
package final class ColdRun: Sendable {
    enum Storage {
        case memory(ColumnBuffer)
        case file(Int32)
        case mapped(StateFiles.Mapping)
    }

    /// The part of a run that stays in memory: the first hash and page of each block, and the filter of keys.
    struct Index {
        var firsts: [UInt64] = []
        /// The first page of each block, and the end. In a finished run, the list is empty if each block is one page.
        var pages: [UInt32] = [0]
        var filter: KeyFilter
        var keys: Int = 0
        var last: UInt64 = 0
        var id: UInt64 = 0

        var byteCount: Int { firsts.count * 8 + pages.count * 4 + filter.lines.count * 32 }

        /// Passes the bytes between the blocks and the footer's checksum to `put`. Returns their checksum.
        func write(_ put: (UnsafeRawBufferPointer) throws(StateError) -> Void) throws(StateError) -> UInt64 {
            var sum: UInt64 = 0
            func pass<Element>(_ array: [Element]) throws(StateError) {
                try array.withUnsafeBufferPointer { (elements) throws(StateError) in
                    let bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(elements)
                    sum = xxh3_inline_seed(bytes.baseAddress, bytes.count, sum)
                    try put(bytes)
                }
            }
            try pass(firsts)
            try pass(pages)
            try pass(filter.lines)
            try pass([UInt64(firsts.count), UInt64(filter.lines.count), UInt64(keys), last, id])
            return sum
        }
    }

    let storage: Storage
    let index: Index
    package let size: Int
    /// Keys that fill several blocks.
    let largeKeys: Set<UInt64>
    private let disk: ColdDisk?
    /// Whether its descriptor counts among ``StateFiles``.
    private let isCounted: Bool
    private let source: (any ColdSource)?
    private let known: Mutex<String?> = Mutex(nil)

    static var pageBytes: Int { 4096 }
    static let magic: UInt64 = Array("dpcold01".utf8).withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }
    private static let footerBytes: Int = 56

    /// The run closes the file when it is released. Until then, `disk` counts the file.
    init(_ storage: Storage, _ index: Index, size: Int, on disk: ColdDisk?, source: (any ColdSource)? = nil) {
        var storage: Storage = storage
        isCounted = if case .file = storage { StateFiles.admit() } else { false }
        if !isCounted, case .file(let descriptor) = storage, let mapping = StateFiles.Mapping(descriptor, size: size) {
            close(descriptor)
            storage = .mapped(mapping)
        }
        var index: Index = index
        if index.pages.last == UInt32(index.firsts.count) { index.pages = [] }
        (self.storage, self.index, self.size, self.disk, self.source) = (storage, index, size, disk, source)
        largeKeys = Set(zip(index.firsts, index.firsts.dropFirst(3)).lazy.filter { $0 == $1 }.map { $0.0 })
        guard isFile else { return }
        if let descriptor { posix_fadvise(descriptor, 0, 0, POSIX_FADV_RANDOM) }
        disk?.count { ($0.bytes, $0.indexBytes) = ($0.bytes + size, $0.indexBytes + index.byteCount) }
    }

    deinit {
        guard isFile else { return }
        if let descriptor { if isCounted { StateFiles.close(descriptor) } else { close(descriptor) } }
        disk?.count { ($0.bytes, $0.indexBytes) = ($0.bytes - size, $0.indexBytes - index.byteCount) }
    }

    /// Reads the index of an open file. The caller keeps its descriptor.
    package convenience init(descriptor: Int32, size: Int, on disk: ColdDisk?, source: (any ColdSource)? = nil)
        throws(StateError)
    {
        var end: Int = size
        func last<Element: BitwiseCopyable>(_ count: UInt64, _ zero: Element) throws(StateError) -> [Element] {
            guard count <= end / MemoryLayout<Element>.stride else { throw StateError("is damaged or cut") }
            var elements: [Element] = Array(repeating: zero, count: Int(count))
            end -= elements.count * MemoryLayout<Element>.stride
            try elements.withUnsafeMutableBufferPointer { (target) throws(StateError) in
                try Self.read(descriptor, source, at: end, into: UnsafeMutableRawBufferPointer(target))
            }
            return elements
        }
        let footer: [UInt64] = try last(UInt64(Self.footerBytes / 8), 0)
        guard footer[6] == Self.magic, footer[0] < .max else { throw StateError("is no file of cold state, or is cut") }
        var index: Index = Index(filter: KeyFilter(lines: try last(footer[1], .zero)))
        index.pages = try last(footer[0] + 1, 0)
        index.firsts = try last(footer[0], 0)
        (index.keys, index.last, index.id) = (Int(clamping: footer[2]), footer[3], footer[4])
        guard try index.write({ _ in }) == footer[5], Int(index.pages[index.firsts.count]) * Self.pageBytes == end,
            zip(index.pages, index.pages.dropFirst()).allSatisfy({ $0 < $1 })
        else { throw StateError("is damaged") }
        let own: Int32 = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
        guard own >= 0 else { throw StateError(number: errno) }
        self.init(.file(own), index, size: size, on: disk, source: source)
    }

    /// Reports that the run cannot be read, and does not return.
    package func fail(_ error: StateError) -> Never {
        guard let disk else { preconditionFailure("a file of cold state fails: \(error)") }
        disk.fail(error)
    }

    /// A random number that distinguishes this run from all others.
    package var id: UInt64 { index.id }

    /// The run's name among the files of snapshots, once it has one.
    package var name: String? {
        get { known.withLock { $0 } }
        set { known.withLock { $0 = newValue } }
    }

    var isFile: Bool { if case .memory = storage { false } else { true } }

    /// Whether its file may still lack some blocks.
    var isBeingFetched: Bool { source?.isComplete == false }

    /// nil if it is in memory, or mapped.
    package var descriptor: Int32? { if case .file(let descriptor) = storage { descriptor } else { nil } }

    /// The blocks that may have these hashes.
    @inline(__always)
    func blocks(of hashes: ClosedRange<UInt64>) -> Range<Int> {
        guard hashes.lowerBound <= index.last else { return 0..<0 }
        return index.firsts.withUnsafeBufferPointer { firsts in
            var (low, high): (Int, Int) = (0, firsts.count)
            while low < high {
                let middle: Int = (low &+ high) / 2
                if firsts[middle] < hashes.lowerBound { low = middle &+ 1 } else { high = middle }
            }
            while high < firsts.count, firsts[high] <= hashes.upperBound { high &+= 1 }
            return max(low - 1, 0)..<high
        }
    }

    @inline(__always)
    func offset(of block: Int) -> Int { (index.pages.isEmpty ? block : Int(index.pages[block])) &* Self.pageBytes }

    /// The parts of the file that may have keys of the wanted *vnodes*, the fixed hash ranges that workers own.
    package func bytes(ofVNodes isWanted: [Bool]) -> [Range<Int>] {
        isWanted.indices.filter { isWanted[$0] }.map { vnode in
            let first = UInt64(vnode) << VNode.shift
            let own: Range<Int> = blocks(of: first...first + (1 << VNode.shift - 1))
            return offset(of: own.lowerBound)..<offset(of: own.upperBound)
        }
    }

    /// Has the kernel begin to read, so that the disk works on many reads at once.
    func prefetch(_ blocks: Range<Int>) {
        guard isFile, !blocks.isEmpty else { return }
        let bytes: Range<Int> = offset(of: blocks.lowerBound)..<offset(of: blocks.upperBound)
        source?.prefetch(bytes)
        if case .mapped(let mapping) = storage { mapping.prefetch(bytes) }
        if let descriptor { posix_fadvise(descriptor, bytes.lowerBound, bytes.count, POSIX_FADV_WILLNEED) }
    }

    package func read(at offset: Int, into target: UnsafeMutableRawBufferPointer) throws(StateError) {
        switch storage {
        case .memory(let bytes): target.copyMemory(from: .init(start: bytes.base + offset, count: target.count))
        case .file(let descriptor): try Self.read(descriptor, source, at: offset, into: target)
        case .mapped(let mapping):
            try source?.wait(for: offset..<offset + target.count)
            mapping.read(at: offset, into: target)
        }
    }

    private static func read(
        _ descriptor: Int32, _ source: (any ColdSource)?, at offset: Int, into target: UnsafeMutableRawBufferPointer
    )
        throws(StateError)
    {
        try source?.wait(for: offset..<offset + target.count)
        var done: Int = 0
        while done < target.count {
            let count: Int = pread(descriptor, target.baseAddress.map { $0 + done }, target.count - done, offset + done)
            guard count > 0 || count < 0 && errno == EINTR else {
                throw count == 0 ? StateError("is cut") : StateError(number: errno)
            }
            done += max(count, 0)
        }
    }

    static func checksum(_ block: UnsafeRawPointer, bytes: Int, id: UInt64, number: Int) -> UInt32 {
        UInt32(truncatingIfNeeded: xxh3_inline_seed(block + 4, bytes - 4, id &+ UInt64(number)))
    }

    /// Reads all blocks and checks their checksums. Returns the number of entries.
    package func verify() throws(StateError) -> Int {
        var (cursor, count): (ColdCursor, Int) = (ColdCursor(self), 0)
        defer { cursor.close() }
        try cursor.begin(index.firsts.indices)
        while !cursor.isDone {
            count += 1
            try cursor.advance()
        }
        return count
    }
}

/// Iterates over the entries in some blocks of a run. The caller must keep the run alive, and close the cursor.
struct ColdCursor {
    /// The current entry. Its bytes are valid until the cursor moves.
    private(set) var entry: ColdEntry = ColdEntry(hash: 0)
    private(set) var isDone: Bool = true
    private let run: Unmanaged<ColdRun>
    /// The blocks that the cursor has not entered yet, and the blocks that are in memory at `loadedStart`.
    private var (left, loaded): (Range<Int>, Range<Int>) = (0..<0, 0..<0)
    private var loadedStart: UnsafeMutableRawPointer?
    private var rest: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
    private var buffer: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    /// The most blocks that are fetched with one read.
    static var blocksMax: Int { 32 }

    init(_ run: ColdRun) { self.run = .passUnretained(run) }

    func close() { buffer.deallocate() }

    mutating func begin(_ blocks: Range<Int>) throws(StateError) {
        (left, rest, isDone) = (blocks, UnsafeRawBufferPointer(start: nil, count: 0), false)
        try advance()
    }

    /// Begins with blocks that the caller has read already. They must stay at `start` until the cursor begins again.
    mutating func begin(_ blocks: Range<Int>, readTo start: UnsafeMutableRawPointer?) throws(StateError) {
        loaded = start == nil ? 0..<0 : blocks
        loadedStart = start
        try begin(blocks)
    }

    @inline(__always)
    mutating func advance() throws(StateError) {
        if rest.isEmpty {
            guard let block: Int = left.first else { return isDone = true }
            try enter(block)
        }
        guard rest.count >= 10 else { throw damage }
        let flags: UInt16 = rest.loadUnaligned(fromByteOffset: 8, as: UInt16.self)
        (entry.hash, entry.resets) = (rest.loadUnaligned(as: UInt64.self), flags & 1 != 0)
        (entry.weight, entry.length) = (flags & 2 == 0 ? 1 : -1, UInt32(flags >> 3))
        var start: Int = 10
        if flags & 4 != 0 {
            start = 22
            guard rest.count >= start else { throw damage }
            entry.weight = rest.loadUnaligned(fromByteOffset: 10, as: Int64.self)
            entry.length = rest.loadUnaligned(fromByteOffset: 18, as: UInt32.self)
        }
        guard rest.count >= start &+ Int(entry.length) else { throw damage }
        entry.bytes = rest.baseAddress.unsafelyUnwrapped + start
        rest = UnsafeRawBufferPointer(rebasing: rest[(start &+ Int(entry.length))...])
    }

    private var damage: StateError {
        var error: StateError = StateError("is damaged in block \(left.lowerBound - 1)")
        error.file = run.takeUnretainedValue().name
        return error
    }

    @inline(never)
    private mutating func enter(_ block: Int) throws(StateError) {
        let run: ColdRun = run.takeUnretainedValue()
        let (offset, size): (Int, Int) = (run.offset(of: block), run.offset(of: block + 1) - run.offset(of: block))
        let start: UnsafeMutableRawPointer
        if case .memory(let bytes) = run.storage {
            (start, left) = (bytes.base + offset, block + 1..<left.upperBound)
        } else {
            if !loaded.contains(block) { try load(run) }
            start = loadedStart.unsafelyUnwrapped + (offset - run.offset(of: loaded.lowerBound))
            left = block + 1..<left.upperBound
            guard start.load(as: UInt32.self) == ColdRun.checksum(start, bytes: size, id: run.id, number: block) else {
                throw damage
            }
        }
        rest = UnsafeRawBufferPointer(start: start + 8, count: min(Int((start + 4).load(as: UInt32.self)), size - 8))
    }

    private mutating func load(_ run: ColdRun) throws(StateError) {
        loaded = left.prefix(Self.blocksMax)
        func size() -> Int { run.offset(of: loaded.upperBound) - run.offset(of: loaded.lowerBound) }
        while size() > 1 << 20, loaded.count > 1 { loaded = loaded.dropLast() }
        if size() > buffer.count {
            buffer.deallocate()
            buffer = .allocate(byteCount: size(), alignment: 16)
        }
        loadedStart = buffer.baseAddress
        for ahead in 1...2 { run.prefetch(left.dropFirst(ahead * loaded.count).prefix(loaded.count)) }
        try run.read(at: run.offset(of: loaded.lowerBound), into: .init(rebasing: buffer[..<size()]))
    }
}

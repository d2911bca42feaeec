internal import Glibc

/// Writes a ``ColdRun``: an immutable file of rows sorted by key hash, like an SSTable, in which operators keep state
/// that has outgrown memory. The writer packs entries into blocks with checksums, and ends the file with an index and a
/// Bloom filter. Without a file descriptor, it builds the same bytes in memory. The caller must add the entries in
/// order.
final class ColdRunWriter {
    private let disk: ColdDisk
    /// nil for a run in memory.
    private var descriptor: Int32?
    private var index: ColdRun.Index
    private var buffer: UnsafeMutableRawPointer?
    private var (used, capacity, written): (Int, Int, Int) = (0, 0, 0)
    /// Where the open block begins in the buffer, and where it must end. Both are 0 while none is open.
    private var (start, end): (Int, Int) = (0, 0)
    /// Called after each write to the file.
    var pace: (_ descriptor: Int32, _ written: Int) throws(StateError) -> Void = { _, _ in }

    private static var writeBytes: Int { 256 << 10 }

    // SAFETY: the bytes never change again.
    private final class Memory: @unchecked Sendable {
        let base: UnsafeMutableRawPointer

        init(_ base: UnsafeMutableRawPointer) { self.base = base }

        deinit { free(base) }
    }

    /// - Parameters:
    ///   - keys: an upper bound for the number of keys, which sizes the filter. nil if no key will be looked up.
    ///   - bytes: the run's approximate size.
    init(on disk: ColdDisk, descriptor: Int32?, keys: Int?, bytes: Int) {
        (self.disk, self.descriptor) = (disk, descriptor)
        index = ColdRun.Index(filter: keys.map { KeyFilter(keys: $0) } ?? KeyFilter(lines: []))
        index.id = .random(in: .min ... .max)  // tidy: allow, it decides no row
        reserve((descriptor == nil ? bytes : Self.writeBytes) + 2 * ColdRun.pageBytes)
    }

    deinit {
        free(buffer)
        if let descriptor { close(descriptor) }
        if written > 0 { disk.count { $0.writtenBytes += written } }
    }

    private func reserve(_ more: Int) {
        guard used + more > capacity else { return }
        capacity = max(used + more, capacity + capacity / 4)
        buffer = realloc(buffer, capacity)
        precondition(buffer != nil, "no memory for \(capacity) bytes")
    }

    @inline(__always)
    func add(_ entry: ColdEntry) throws(StateError) {
        let isLong: Bool = entry.length >= 1 << 13 || entry.length > 0 && entry.weight.magnitude != 1
        let (head, length): (Int, Int) = (isLong ? 22 : 10, Int(entry.length))
        if used &+ head &+ length > end { try beginBlock(entry.hash, bytes: head + length) }
        if entry.hash != index.last || index.keys == 0 {
            index.filter.insert(entry.hash)
            (index.last, index.keys) = (entry.hash, index.keys &+ 1)
        }
        let place: UnsafeMutableRawPointer = buffer.unsafelyUnwrapped + used
        let flags: UInt16 = isLong ? 4 : UInt16(truncatingIfNeeded: length << 3) | (entry.weight < 0 ? 2 : 0)
        place.storeBytes(of: entry.hash, as: UInt64.self)
        place.storeBytes(of: flags | (entry.resets ? 1 : 0), toByteOffset: 8, as: UInt16.self)
        if isLong {
            place.storeBytes(of: entry.weight, toByteOffset: 10, as: Int64.self)
            place.storeBytes(of: entry.length, toByteOffset: 18, as: UInt32.self)
        }
        if let bytes: UnsafeRawPointer = entry.bytes { (place + head).copyMemory(from: bytes, byteCount: length) }
        used &+= head &+ length
    }

    /// Begins a block with room for eight entries of the first entry's size, so that little of the block stays empty.
    private func beginBlock(_ hash: UInt64, bytes: Int) throws(StateError) {
        endBlock()
        if used >= Self.writeBytes { try drain() }
        let size: Int = Self.whole(8 + max(bytes, min(8 * bytes, 32 << 10)))
        reserve(size)
        index.firsts.append(hash)
        (start, end, used) = (used, used + size, used + 8)
    }

    private static func whole(_ bytes: Int) -> Int { (bytes + ColdRun.pageBytes - 1) & -ColdRun.pageBytes }

    private func endBlock() {
        guard end > 0, let buffer else { return }
        let (block, size): (UnsafeMutableRawPointer, Int) = (buffer + start, Self.whole(used - start))
        memset(buffer + used, 0, start + size - used)
        block.storeBytes(of: UInt32(used - start - 8), toByteOffset: 4, as: UInt32.self)
        let sum: UInt32 = ColdRun.checksum(block, bytes: size, id: index.id, number: index.firsts.count - 1)
        block.storeBytes(of: sum, as: UInt32.self)
        (used, start, end) = (start + size, 0, 0)
        index.pages.append(UInt32((written + used) / ColdRun.pageBytes))
    }

    private func drain() throws(StateError) {
        guard let descriptor else { return }
        try put(UnsafeRawBufferPointer(start: buffer, count: exchange(&used, with: 0)))
        try pace(descriptor, written)
    }

    private func put(_ bytes: UnsafeRawBufferPointer) throws(StateError) {
        guard let first: UnsafeRawPointer = bytes.baseAddress else { return }
        guard let descriptor else {
            reserve(bytes.count)
            (buffer.unsafelyUnwrapped + used).copyMemory(from: first, byteCount: bytes.count)
            return used += bytes.count
        }
        var done: Int = 0
        while done < bytes.count {
            let count: Int = write(descriptor, first + done, bytes.count - done)
            guard count > 0 || errno == EINTR else { throw StateError(number: errno) }
            done += max(count, 0)
        }
        written += done
    }

    /// Completes the run and returns it. Returns nil if no entry was added.
    func finish() throws(StateError) -> ColdRun? {
        guard index.keys > 0 else { return nil }
        endBlock()
        try drain()
        index.filter.shrink(to: index.keys)
        let footer: [UInt64] = [try index.write(put), ColdRun.magic]
        try footer.withUnsafeBufferPointer { (words) throws(StateError) in try put(UnsafeRawBufferPointer(words)) }
        if let file: Int32 = descriptor.take() { return ColdRun(.file(file), index, size: written, on: disk) }
        let memory: Memory = Memory(realloc(buffer.take(), used))
        return ColdRun(.memory(ColumnBuffer(memory.base, capacity: used, owner: memory)), index, size: used, on: disk)
    }
}

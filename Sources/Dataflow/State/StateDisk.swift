internal import CMalloc
internal import Glibc
internal import Synchronization

/// Provides blocks of operator state as memory-mapped temporary files, once the large blocks of ``StateMemory`` exceed
/// their budget. So state can outgrow memory without any change to the operators.
///
/// Operators use these blocks like any other memory. ``giveBack()`` takes their pages out of the process, and the
/// kernel writes them to the disk when it needs the room. Nothing here outlives the process; that is what snapshots are
/// for.
package final class StateDisk: Sendable {
    /// The disk for the state of operators and views.
    package static let shared = StateDisk()
    /// The disk for rows that wait and are seldom read: dead letters, and changes that sinks have not written.
    package static let backlog: StateDisk = StateDisk()

    package struct Limits: Sendable {
        var folder: String
        /// The bytes of large blocks that may be in memory, and in files.
        var memory: Int
        var disk: Int

        package init(folder: String, memory: Int, disk: Int) {
            (self.folder, self.memory, self.disk) = (folder, memory, disk)
        }
    }

    private struct State {
        var limits: Limits?
        /// The bytes of large blocks that have no file, and of those that have one.
        var (inMemory, onDisk) = (0, 0)
        /// The files, by the address of their mapping. A file that was closed cannot grow.
        var files: [Int: (descriptor: Int32?, bytes: Int)] = [:]
        /// The pages of files that the process had before the first block got one: those of its code, mostly.
        var otherFileBytes = 0
        var problem: String?
        var whenUsed: (@Sendable () -> Void)?
    }

    private let state = Mutex(State())

    /// From now on, blocks may go to disk. `whenUsed` is called before the first one does.
    package func open(_ limits: Limits, whenUsed: (@Sendable () -> Void)? = nil) {
        state.withLock { ($0.limits, $0.whenUsed) = (limits, whenUsed) }
    }

    /// The bytes of large blocks that may be in memory. nil if none goes to disk.
    package var memoryMax: Int? { state.withLock { $0.limits?.memory } }

    /// The bytes that its files may take.
    package var diskMax: Int? { state.withLock { $0.limits?.disk } }

    package var bytes: Int { state.withLock { $0.onDisk } }

    /// Why the last block had to stay in memory. nil if it did not.
    package var problem: String? { state.withLock { $0.problem } }

    func countMemory(_ bytes: Int) { state.withLock { $0.inMemory += bytes } }

    /// Whether `more` bytes fit into the budget of memory. Blocks on disk count too, so once not everything fits, each
    /// block moves to disk when it grows. That makes room for the pages in use.
    func fitsInMemory(_ more: Int) -> Bool {
        state.withLock { $0.inMemory + $0.onDisk + more <= $0.limits?.memory ?? .max }
    }

    func has(_ block: UnsafeMutableRawPointer) -> Bool {
        let address = Int(bitPattern: block)
        return state.withLock { $0.files[address] != nil }
    }

    /// A new block on disk. nil if there is no room.
    func map(_ bytes: Int, beginningWith content: UnsafeRawBufferPointer) -> UnsafeMutableRawPointer? {
        guard let folder = state.withLock({ $0.limits?.folder }) else { return nil }
        state.withLock { $0.whenUsed.take() }?()
        var path = Array("\(folder)/state-XXXXXX".utf8CString)
        let descriptor = mkstemp(&path)
        guard descriptor >= 0 else { return fail(errno) }
        unlink(path)
        guard reserve(0..<bytes, of: descriptor) else {
            close(descriptor)
            return nil
        }
        // A copy through the mapping would have both blocks in the process at once.
        var done = 0
        while done < content.count {
            let count = write(descriptor, content.baseAddress.map { $0 + done }, content.count - done)
            guard count > 0 else { break }
            done += count
        }
        guard done == content.count, let block = mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0),
            block != MAP_FAILED
        else {
            let number = errno
            close(descriptor)
            state.withLock { $0.onDisk -= bytes }
            return fail(number)
        }
        madvise(block, bytes, MADV_RANDOM)
        let staysOpen: Bool = StateFiles.admit()
        if !staysOpen { close(descriptor) }
        let address = Int(bitPattern: block)
        state.withLock { state in
            if state.files.isEmpty { state.otherFileBytes = ProcessMemory.fileBytes }
            state.files[address] = (staysOpen ? descriptor : nil, bytes)
        }
        return block
    }

    /// Grows a block that is on disk. nil if there is no room; then it stays as it is.
    func grow(_ block: UnsafeMutableRawPointer, to bytes: Int) -> UnsafeMutableRawPointer? {
        let address = Int(bitPattern: block)
        guard let file = state.withLock({ $0.files[address] }), let descriptor: Int32 = file.descriptor,
            reserve(file.bytes..<bytes, of: descriptor)
        else { return nil }
        // Another mapping may soon get the old address, and its pages must not be given back.
        state.withLock { $0.files[address] = nil }
        let grown = memory_remap(block, file.bytes, bytes)
        precondition(grown != MAP_FAILED, "no addresses for \(bytes) bytes")
        let moved = Int(bitPattern: grown)
        state.withLock { $0.files[moved] = (file.descriptor, bytes) }
        return grown
    }

    /// Frees a block if it is on disk, and returns whether it was.
    func free(_ block: UnsafeMutableRawPointer) -> Bool {
        let address = Int(bitPattern: block)
        guard let file = state.withLock({ $0.files.removeValue(forKey: address) }) else { return false }
        munmap(block, file.bytes)
        if let descriptor: Int32 = file.descriptor { StateFiles.close(descriptor) }
        state.withLock { $0.onDisk -= file.bytes }
        return true
    }

    /// Allocates the disk space now, because a page that finds no space later would end the process.
    private func reserve(_ range: Range<Int>, of descriptor: Int32) -> Bool {
        let cold: Int = self === Self.shared ? ColdDisk.shared?.counters.bytes ?? 0 : 0
        return state.withLock { state in
            guard let limit = state.limits?.disk, cold + state.onDisk + range.count <= limit else {
                state.problem =
                    "it would exceed the \((state.limits?.disk ?? 0) >> 20) MB of \(self === Self.shared ? "--state-disk" : "--backlog-disk")"
                return false
            }
            let number = range.isEmpty ? 0 : posix_fallocate(descriptor, range.lowerBound, range.count)
            state.problem = number == 0 ? nil : String(cString: strerror(number))
            // A failed call may still have taken the rest of the disk, so the file is cut back.
            if number == 0 { state.onDisk += range.count } else { ftruncate(descriptor, range.lowerBound) }
            return number == 0
        }
    }

    private func fail(_ number: Int32) -> UnsafeMutableRawPointer? {
        state.withLock { $0.problem = String(cString: strerror(number)) }
        return nil
    }

    /// Gives the files' pages back to the kernel if they exceed the budget. Those that are in use come back from the
    /// kernel's cache. Call it every few milliseconds, from any thread. Returns whether there were too many.
    @discardableResult
    package func giveBack() -> Bool {
        state.withLock { state in
            guard !state.files.isEmpty, let budget = state.limits?.memory,
                ProcessMemory.fileBytes - state.otherFileBytes > max(budget / 8 * 7 - state.inMemory, budget / 8)
            else { return false }
            for (address, file) in state.files {
                madvise(UnsafeMutableRawPointer(bitPattern: address), file.bytes, MADV_DONTNEED)
            }
            return true
        }
    }
}

/// Which budget large blocks count against.
package enum StateHome: BitwiseCopyable, Sendable {
    case state, backlog

    var disk: StateDisk { self == .state ? .shared : .backlog }
}

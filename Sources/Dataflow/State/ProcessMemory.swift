internal import CMalloc
internal import Glibc

/// Measures and limits the memory of the whole process, so that the kernel does not kill the node, and gives free
/// memory back to the kernel.
package enum ProcessMemory {
    /// The memory that a worker's heap keeps for its next batches.
    private static let reservedBytes = 48 << 20

    /// Runs `body` with spare memory reserved in the calling thread's heap, so that its batches reuse pages instead of
    /// asking the kernel. That memory goes back to the kernel only through ``giveBackFree()``.
    package static func reserving(_ body: () -> Void) {
        StateMemory.tune()
        let end = memory_reserve(reservedBytes)
        body()
        free(end)
    }

    /// The memory of the process that is in RAM, from `/proc/self/statm`; 0 if that cannot be read.
    package static var residentBytes: Int { bytes(field: 1) }

    /// The part of ``residentBytes`` that is pages of files.
    package static var fileBytes: Int { bytes(field: 2) }

    private static func bytes(field: Int) -> Int {
        let descriptor = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return 0 }
        defer { close(descriptor) }
        return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 128) { buffer in
            let count = read(descriptor, buffer.baseAddress, buffer.count)
            let fields = buffer.prefix(max(count, 0)).split(separator: UInt8(ascii: " "))
            guard fields.count > field, let pages = Int(String(decoding: fields[field], as: UTF8.self)) else {
                return 0
            }
            return pages * Int(sysconf(Int32(_SC_PAGESIZE)))
        }
    }

    /// Gives the pages that the allocator keeps for later back to the kernel. Takes milliseconds.
    package static func giveBackFree() { memory_give_back() }
}

/// The process's limit of memory. Allocations beyond the limit are placed in a mapped file, the *overflow file*, whose
/// pages the kernel can write out and drop. See docs/decisions/0100-memory-limit.md.
extension ProcessMemory {
    /// From now on, the process keeps within `bytes`, and together with its child processes within four fifths of
    /// `machine`. The overflow file is created in `folder`, and may hold `overflow` bytes.
    package static func limit(to bytes: Int, machine: Int, overflow: Int, folder: String) throws(StateError) {
        var path: [CChar] = Array("\(folder)/overflow-XXXXXX".utf8CString)
        let descriptor: Int32 = mkstemp(&path)
        guard descriptor >= 0 else { throw StateError(number: errno) }
        unlink(path)
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        let all = Int64(machine / 5 * 4)
        memory_limit(memory_limits(own: min(Int64(bytes), all), all: all, overflow: Int64(overflow)), descriptor)
    }

    /// The process's limit in bytes, or nil if it has none.
    package static var bytesMax: Int? { memory_get_limits().own > 0 ? Int(memory_get_limits().own) : nil }

    /// The memory of the machine or of the control group. It is `Int.max` if no limit was set.
    package static var machineBytes: Int { bytesMax == nil ? .max : Int(memory_get_limits().all) / 4 * 5 }

    /// The memory that the kernel cannot take back.
    package static var ownBytes: Int { residentBytes - fileBytes }

    /// The memory that is left before the kernel would kill a process.
    package static var bytesLeft: Int { machineBytes - ownBytes - childrenBytes }

    /// Whether more than half of the limit was used at the last measurement.
    package static var isShort: Bool { memory_is_short() }

    /// The memory of the processes that run plug-ins.
    package static var childrenBytes: Int { Int(memory_add_outside(0)) }
    package static func addToChildren(_ bytes: Int) { _ = memory_add_outside(Int64(bytes)) }

    package static var overflowBytes: Int { Int(memory_overflow_bytes()) }
    package static var overflowBytesMax: Int { Int(memory_get_limits().overflow) }

    /// What the calling thread allocates from now on is charged to this operator, or to none.
    static func charge(to id: OperatorID?) { memory_set_owner(id.map(owner) ?? 0) }

    static func overflowBytes(of id: OperatorID) -> Int { Int(memory_overflow_of(owner(id))) }

    private static func owner(_ id: OperatorID) -> UInt16 { UInt16(id.rawValue.magnitude % 0xFFFF) + 1 }

    /// If an allocation has met the limit since the last call, gives back all pages that it can.
    package static func relieve() {
        guard memory_take_denial() else { return }
        memory_release_overflow()
        giveBackFree()
    }
}

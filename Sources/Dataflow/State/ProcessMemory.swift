internal import CMalloc
internal import Glibc

/// The memory of the whole process.
package enum ProcessMemory {
    /// The memory that a worker's heap keeps for its next batches.
    private static let reservedBytes = 48 << 20

    /// Runs `body`. Its batches use the calling thread's heap, whose memory goes back to the kernel only through
    /// ``giveBackFree()``.
    package static func reserving(_ body: () -> Void) {
        StateMemory.tune()
        let end = memory_reserve(reservedBytes)
        body()
        free(end)
    }

    /// The memory of the process that is in RAM, from `/proc/self/statm`; 0 if that cannot be read.
    package static var residentBytes: Int { bytes(field: 1) }

    /// The part of it that is pages of files.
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

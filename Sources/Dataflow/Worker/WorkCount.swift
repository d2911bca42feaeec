internal import CMalloc
internal import Synchronization

/// Counts the rows that this process's operators have taken, and those of their state that they have read or written.
///
/// Unlike time, it does not depend on the machine. `chaos/cost` compares it. Add whole batches, not single rows.
package enum WorkCount {
    private static let count = Atomic<Int>(0)

    package static var total: Int { count.load(ordering: .relaxed) }

    /// How many blocks of memory the calling thread has allocated.
    package static var allocations: Int { Int(memory_thread_allocations()) }

    @inline(__always)
    static func add(_ rows: Int) { if rows > 0 { count.wrappingAdd(rows, ordering: .relaxed) } }
}

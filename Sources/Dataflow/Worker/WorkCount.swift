internal import CMalloc
internal import Synchronization

/// Counts the rows that this process's operators have taken, and the rows of state that they have read or written.
///
/// Unlike time, this measure of cost does not depend on the machine, so the cost tests in `chaos/cost` can compare it
/// between runs. The counter is shared by all threads, so add whole batches, not single rows.
package enum WorkCount {
    private static let count = Atomic<Int>(0)

    package static var total: Int { count.load(ordering: .relaxed) }

    /// How many blocks of memory the calling thread has allocated.
    package static var allocations: Int { Int(memory_thread_allocations()) }

    @inline(__always)
    static func add(_ rows: Int) { if rows > 0 { count.wrappingAdd(rows, ordering: .relaxed) } }
}

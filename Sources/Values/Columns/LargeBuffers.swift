import Glibc

/// Memory limits count the state that a query or a view keeps. But the temporary columns of a single batch of rows can
/// also take gigabytes, for example with long texts. This class counts them: while ``counting(_:)`` runs, every large
/// ``ColumnBuffer`` that the thread allocates is noted here, and ``byteCount`` sums those that still exist.
///
/// The same thread-local object also tells the thread which ``BufferPool`` supplies its small buffers.
package final class LargeBuffers {
    /// Smaller buffers are not counted.
    static var bytesMin: Int { 4 << 20 }

    private struct Entry {
        weak var buffer: ColumnBuffer?
    }

    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let result = pthread_key_create(&key, nil)
        precondition(result == 0, "no key for the threads' large buffers: error \(result)")
        return key
    }()

    private var entries: [Entry] = []

    /// The pool that supplies the thread's small buffers during ``counting(_:)``.
    let small: BufferPool?

    package init(small: BufferPool? = nil) { self.small = small }

    /// The counter whose ``counting(_:)`` is running on this thread.
    static var current: LargeBuffers? {
        pthread_getspecific(key).map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    /// Passes this thread's pool of small buffers to `body`, without reference counting. Returns nil if there is no
    /// pool.
    @inline(__always)
    static func withSmall<Value>(_ body: (BufferPool) -> Value) -> Value? {
        guard let current: UnsafeMutableRawPointer = pthread_getspecific(key) else { return nil }
        // SAFETY: `counting` keeps the counter alive for as long as the thread's key points to it.
        return Unmanaged<LargeBuffers>.fromOpaque(current)._withUnsafeGuaranteedRef { $0.small.map(body) }
    }

    /// The total size of the counted buffers that still exist.
    package var byteCount: Int { entries.reduce(0) { $0 + ($1.buffer?.capacity ?? 0) } }

    /// Counts the buffers that this thread makes within `body`.
    package func counting<Value, Failure>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        let before = pthread_getspecific(Self.key)
        pthread_setspecific(Self.key, Unmanaged.passUnretained(self).toOpaque())
        defer {
            pthread_setspecific(Self.key, before)
            entries = []
        }
        return try body()
    }

    @inline(never)
    package static func note(_ buffer: ColumnBuffer) {
        guard let counter: LargeBuffers = current else { return }
        counter.entries.removeAll { $0.buffer == nil }
        counter.entries.append(Entry(buffer: buffer))
    }
}

package import Synchronization

/// Holds a value behind a mutex. A `Mutex` cannot be copied, so closures and structs share this object instead.
package final class Mutexed<Value: Sendable>: Sendable {
    @usableFromInline let mutex: Mutex<Value>

    package init(_ value: Value) { mutex = Mutex(value) }

    /// Runs `body` while it holds the lock. The lock is not recursive, so `body` must not use this object again.
    @inlinable @discardableResult
    package func with<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        mutex.withLock { value in body(&value) }
    }
}

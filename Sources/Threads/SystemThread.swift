internal import Glibc

/// A dedicated POSIX thread. Work that blocks, or computes for long without yielding, would stall the few threads that
/// all Swift tasks share, so such work runs on one of these instead. The thread can be joined, and is detached
/// otherwise.
package struct SystemThread: ~Copyable {
    private var handle: pthread_t?

    private final class Body {
        let run: () -> Void

        init(_ run: @escaping () -> Void) { self.run = run }
    }

    /// The error if no thread can be started. `number` is the `errno`.
    package struct Refusal: Error {
        package let number: Int32
    }

    /// Starts a thread. It ends with `body`, and nobody needs to wait for it.
    ///
    /// - Parameter stackBytes: nil for the usual size.
    package init(stackBytes: Int? = nil, _ body: @escaping () -> Void) throws(Refusal) {
        let argument: Unmanaged<Body> = .passRetained(Body(body))
        let attributes: UnsafeMutablePointer<pthread_attr_t> = .allocate(capacity: 1)
        pthread_attr_init(attributes)
        defer {
            pthread_attr_destroy(attributes)
            attributes.deallocate()
        }
        if let stackBytes { pthread_attr_setstacksize(attributes, stackBytes) }
        var started = pthread_t()
        let result: Int32 = pthread_create(
            &started, attributes,
            { argument in
                if let argument { Unmanaged<Body>.fromOpaque(argument).takeRetainedValue().run() }
                return nil
            }, argument.toOpaque())
        guard result == 0 else {
            argument.release()
            throw Refusal(number: result)
        }
        handle = started
    }

    deinit { if let handle { pthread_detach(handle) } }

    /// Waits until the thread has ended. By then, the thread has released `body`.
    package mutating func join() {
        if let own: pthread_t = handle.take() { pthread_join(own, nil) }
    }

    /// Starts a named thread that the process cannot do without. The process stops if the thread cannot be started.
    package static func start(_ name: String, stackBytes: Int? = nil, _ body: @escaping @Sendable () -> Void) {
        do {
            _ = try SystemThread(stackBytes: stackBytes) {
                // Linux keeps the first 15 bytes, and `top -H` and `perf` show them.
                let file: Int32 = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
                _ = write(file, name, name.utf8.count)
                close(file)
                body()
            }
        } catch {
            preconditionFailure("no thread for \(name): error \(error.number)")
        }
    }
}

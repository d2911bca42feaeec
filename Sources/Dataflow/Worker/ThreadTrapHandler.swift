internal import Glibc

/// A failed runtime check in Swift (a *trap*), such as an integer overflow, normally ends the whole process. This class
/// lets a trap end only its own thread, so that a defect in compiling one SQL statement does not take the node down.
/// The process's signal handler calls ``endThread()`` for that. This is safe only for work that changes nothing shared.
package final class ThreadTrapHandler {
    private let report: () -> Void

    private init(_ report: @escaping () -> Void) { self.report = report }

    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        precondition(pthread_key_create(&key, nil) == 0, "no thread-specific key is left")
        return key
    }()

    /// If `body` traps, `report` is called, and the thread ends. What `body` has allocated is lost.
    package static func run(_ body: () -> Void, onTrap report: @escaping () -> Void) {
        let rescue = ThreadTrapHandler(report)
        pthread_setspecific(key, Unmanaged.passUnretained(rescue).toOpaque())
        withExtendedLifetime(rescue, body)
        pthread_setspecific(key, nil)
    }

    /// Ends the calling thread if it is inside ``run(_:onTrap:)``, and returns otherwise. The signal handler calls it.
    package static func endThread() {
        guard let own: UnsafeMutableRawPointer = pthread_getspecific(key) else { return }
        pthread_setspecific(key, nil)
        Unmanaged<ThreadTrapHandler>.fromOpaque(own).takeUnretainedValue().report()
        pthread_exit(nil)
    }
}

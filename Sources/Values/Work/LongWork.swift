import Glibc

/// Some SQL functions can work for a long time on one row, such as a power with thousands of digits. That must not
/// block the thread's other work, or go on after the query is cancelled. So such a function regularly asks ``isOver``,
/// which lets the other work run and says whether to give up.
///
/// The code that calls SQL functions first installs a ``StopFlag`` for its thread (``asking(_:_:)``), and `isOver`
/// checks that flag. Without a flag, the functions work to their end. The result is thrown away if the work ended
/// early.
package enum LongWork {
    /// The key of the thread's flag.
    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let result = pthread_key_create(&key, nil)
        precondition(result == 0, "no key for the threads' long work: error \(result)")
        return key
    }()

    /// Runs `body` with `stop` as the thread's flag, which the functions that `body` calls then check.
    @inline(__always)
    package static func asking(_ stop: StopFlag, _ body: () -> Void) {
        let before = pthread_getspecific(key)
        pthread_setspecific(key, Unmanaged.passUnretained(stop).toOpaque())
        body()
        pthread_setspecific(key, before)
    }

    /// Runs `body`. The functions that it calls end soon after `isOver` returns true.
    package static func run<Result>(until isOver: @escaping () -> Bool, _ body: () -> Result) -> Result {
        let stop = StopFlag()
        stop.pause = { [unowned stop] in if isOver() { stop.isSet = true } }
        var result: Result?
        withExtendedLifetime(stop) { asking(stop) { result = body() } }
        guard let result else { preconditionFailure("the body was called") }
        return result
    }

    /// Lets the thread's other work run, and then says whether the current work has been cancelled.
    package static var isOver: Bool {
        guard let stop = pthread_getspecific(key) else { return false }
        return Unmanaged<StopFlag>.fromOpaque(stop).takeUnretainedValue().endsWork()
    }

    /// Asks to end the current work because there is no memory for it. Returns whether the work has been ended.
    package static func refuse(_ reason: String) -> Bool {
        guard let stop = pthread_getspecific(key) else { return false }
        return Unmanaged<StopFlag>.fromOpaque(stop).takeUnretainedValue().end(because: reason)
    }

    /// See ``StopFlag/overrun``.
    package static func noteOverrun() {
        if let stop = pthread_getspecific(key) {
            Unmanaged<StopFlag>.fromOpaque(stop).takeUnretainedValue().noteOverrun()
        }
    }

    /// - Throws: the error `queryCanceled` (57014) if the work has been cancelled.
    package static func check() throws(RowFailure) { if isOver { throw over } }

    package static let over = RowFailure(.queryCanceled, "canceling statement due to user request or time limit")

    /// Counts the work done, and checks the flag only after every 64 KiB of text or so. So a cheap step costs only a
    /// subtraction.
    package struct Meter {
        private static let share = 1 << 16
        /// The least number of bytes that the meter is charged for one row.
        package static let row = 1 << 10

        private var left = Meter.share

        package init() {}

        /// Counts `bytes` of work since the last call, and returns whether the work has been cancelled.
        @inline(__always)
        package mutating func isOver(after bytes: Int) -> Bool {
            left &-= bytes
            return left <= 0 && ask()
        }

        private mutating func ask() -> Bool {
            // `left` stays below 0, so that all later steps end, too.
            if LongWork.isOver { return true }
            left = Self.share
            return false
        }

        /// - Throws: the error `queryCanceled` (57014) if the work has been cancelled.
        @inline(__always)
        package mutating func spend(_ bytes: Int) throws(RowFailure) { if isOver(after: bytes) { throw LongWork.over } }
    }
}

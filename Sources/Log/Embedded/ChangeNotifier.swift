import Glibc
import Synchronization
internal import Threads

/// Several processes may share one embedded log (the SQLite file that stores all records), and readers should learn of
/// new records without polling. After each commit, the writer calls ``signal(isAlone:)``, which writes a byte to a file
/// in the log's directory. In each process, a thread watches that file with inotify, and wakes the listeners of
/// ``stream()``.
final class ChangeNotifier: Sendable {
    private let watchers = Watchers()
    private let file: Int32
    private let signals = Mutexed(0)
    private let lastCommit = Mutex(ContinuousClock.now)
    /// One end of a pipe. A write to it, or its closing, ends the watching thread, which owns the other end.
    private let stopWrite: Int32

    init(path: String) throws(LogError) {
        file = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        let inotify = inotify_init1(Int32(O_CLOEXEC))
        var ends: [Int32] = [-1, -1]
        let piped = pipe(&ends)
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        stopWrite = ends[1]
        guard file >= 0, inotify >= 0, piped == 0, inotify_add_watch(inotify, path, UInt32(IN_MODIFY)) >= 0 else {
            let reason = String(cString: strerror(errno))
            // The thread that would have closed these descriptors is never started.
            Glibc.close(inotify)
            Glibc.close(ends[0])
            throw LogError(.storage, "cannot watch \(path): \(reason)")
        }
        SystemThread.start("log-notify") { [stop = ends[0], watchers, signals] in
            Self.watch(inotify, stop) {
                signals.with { $0 += 1 }
                watchers.yield()
            }
            Glibc.close(inotify)
            Glibc.close(stop)
        }
    }

    deinit {
        Glibc.close(file)
        Glibc.close(stopWrite)
    }

    /// How often the file was seen to be touched.
    var signalCount: Int { signals.with { $0 } }

    /// Announces a commit. If no other process has the log open, and the previous commit was not just now, the watchers
    /// are told directly and not through the file.
    func signal(isAlone: @autoclosure () -> Bool = false) {
        let now = ContinuousClock.now
        if now - lastCommit.withLock({ exchange(&$0, with: now) }) > Self.closeTime, isAlone() {
            return watchers.yield()
        }
        var byte: UInt8 = 1
        // If this fails, readers notice the append later, because they also check the log itself. No record is lost.
        _ = pwrite(file, &byte, 1, 0)
    }

    func stream() -> AsyncStream<Void> { watchers.stream() }

    func close() {
        watchers.close()
        var byte: UInt8 = 1
        _ = write(stopWrite, &byte, 1)
    }

    /// After this many commits in close succession, the watching thread pauses, and all commits during the pause share
    /// one notice.
    private static let (closeCommitsMin, pauseMilliseconds): (Int, Int32) = (16, 4)
    private static let closeTime: Duration = .microseconds(700)

    private static func watch(_ inotify: Int32, _ stop: Int32, _ notify: () -> Void) {
        var closeCommits: Int = 0
        withUnsafeTemporaryAllocation(byteCount: 4096, alignment: 8) { buffer in
            while true {
                var polled = [
                    pollfd(fd: inotify, events: Int16(POLLIN), revents: 0),
                    pollfd(fd: stop, events: Int16(POLLIN), revents: 0),
                ]
                let began: ContinuousClock.Instant = .now
                guard poll(&polled, 2, -1) > 0 else { continue }
                if polled[1].revents != 0 { return }
                _ = read(inotify, buffer.baseAddress, buffer.count)
                notify()
                closeCommits = .now - began < closeTime ? closeCommits + 1 : 0
                if closeCommits >= closeCommitsMin { poll(nil, 0, pauseMilliseconds) }
            }
        }
    }
}

/// The listeners in this process that want to know about appends. Each has its own stream.
final class Watchers: Sendable {
    private struct State {
        var continuations: [Int: AsyncStream<Void>.Continuation] = [:]
        var next = 0
        var isClosed = false
    }

    private let state = Mutex(State())

    func stream() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let number: Int? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.next += 1
            state.continuations[state.next] = continuation
            return state.next
        }
        guard let number else {
            continuation.finish()
            return stream
        }
        continuation.onTermination = { [weak self] _ in self?.state.withLock { $0.continuations[number] = nil } }
        return stream
    }

    func yield() {
        let continuations = state.withLock { Array($0.continuations.values) }
        for continuation in continuations { continuation.yield() }
    }

    func close() {
        let continuations = state.withLock { state in
            state.isClosed = true
            return Array(state.continuations.values)
        }
        for continuation in continuations { continuation.finish() }
    }
}

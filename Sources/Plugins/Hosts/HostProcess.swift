internal import Actors
internal import CPluginHost
internal import Dataflow
internal import Foundation

/// The node's handle on one child process (a *host*) that runs a user's plug-in, so that faulty code cannot bring the
/// node down. It starts the process, exchanges one message at a time with it over a socket, and gives up if the process
/// hangs or uses too much memory. ``HostPool`` keeps these objects. The process is killed when its object is freed, or
/// when the node ends.
// SAFETY: only the thread that has taken it from its pool uses it.
final class HostProcess: @unchecked Sendable {
    enum Fault: Error {
        /// The process has ended or could not start. The call may succeed in a new process.
        case ended(String)
        case silent(seconds: Double)
        case cancelled
    }

    private let link: Int32
    private var lifeline: Int32 = -1
    private var pid: pid_t = 0
    private let bytesMax: Int
    private var measured: Int64 = 0
    /// The process's memory at the last measurement. The node leaves room for this memory.
    private var bytes: Int = 0 {
        didSet { ProcessMemory.addToChildren(bytes - oldValue) }
    }
    /// The nanoseconds since the process last made progress, not counting times when the node itself was frozen.
    private var silence: Int64 = 0

    /// Milliseconds after which a thread that waits gives others their turn.
    private static let pollMilliseconds: Int32 = 2

    init(_ arguments: [String], bytesMax: Int) throws(Fault) {
        self.bytesMax = bytesMax
        var ends: [Int32] = [-1, -1]
        var error: Int32 =
            socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 ? 0 : errno
        link = ends[0]
        // The process gets none of the node's secrets. The fixed hash seed gives Python's sets the same order in every
        // replay.
        let environment: [String] = ProcessInfo.processInfo.environment.filter { !$0.key.hasPrefix("DATAPRISM_") }
            .merging(["PYTHONHASHSEED": "0", "SWIFT_BACKTRACE": "enable=no"]) { $1 }.map { "\($0)=\($1)" }
        let lists: [[UnsafeMutablePointer<CChar>?]] = [arguments, environment].map { $0.map { strdup($0) } + [nil] }
        if error == 0 { error = dp_spawn_host(lists[0], lists[1], ends[1], &pid, &lifeline) }
        for text in lists.joined() { free(text) }
        close(ends[1])
        guard error == 0 else {
            throw .ended("cannot be started: \(arguments[0]): \(String(cString: strerror(error)))")
        }
        // If the machine runs out of memory, the kernel is to kill this process first.
        let file: Int32 = open("/proc/\(pid)/oom_score_adj", O_WRONLY | O_CLOEXEC)
        _ = write(file, "1000", 4)
        close(file)
    }

    deinit {
        _ = end()
        close(link)
        close(lifeline)
    }

    /// Waits a moment for the process to exit. Its end of the lifeline is the last thing that it closes.
    private func awaitExit() {
        var watched: pollfd = pollfd(fd: lifeline, events: 0, revents: 0)
        poll(&watched, 1, 300)
    }

    /// Kills the process, and returns a text that says how it has ended.
    private func end() -> String {
        guard pid > 0 else { return "has ended" }
        var status: Int32 = 0
        kill(-pid, SIGKILL)
        while waitpid(pid, &status, 0) < 0, errno == EINTR {}
        pid = 0
        bytes = 0
        return status & 0x7F == 0
            ? "has exited with code \(status >> 8)" : "has crashed (\(String(cString: strsignal(status & 0x7F))))"
    }

    /// Sends a message, and returns the answer.
    ///
    /// - Parameter limit: how many seconds the process may go without progress.
    func exchange(_ message: HostMessage, limit: Double) throws(Fault) -> ColumnBuffer {
        silence = 0
        try move(message.bytes.count, POLLOUT, limit) { done in
            message.bytes.withUnsafeBytes {
                send(link, $0.baseAddress?.advanced(by: done), $0.count - done, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
            }
        }
        func receive(_ size: Int) throws(Fault) -> ColumnBuffer {
            let data: ColumnBuffer = ColumnBuffer(capacity: size)
            try move(size, POLLIN, limit) { recv(link, data.base + $0, size - $0, Int32(MSG_DONTWAIT)) }
            return data
        }
        while true {
            let head: ColumnBuffer = try receive(8)
            let size: Int = withExtendedLifetime(head) { head.base.load(as: Int.self) }
            guard size >= 0, size <= 1 << 30 else { throw .ended("gives more than 1 GB for one batch") }
            try measure()
            if size > 0 { return try receive(size) }
        }
    }

    private func move(_ size: Int, _ event: Int32, _ limit: Double, _ some: (_ done: Int) -> Int) throws(Fault) {
        var done: Int = 0
        while done < size {
            let count: Int = some(done)
            if count > 0 {
                done += count
                silence = 0
            } else if count < 0, errno == EAGAIN || errno == EINTR {
                try wait(for: event, limit)
            } else {
                // Python closes its socket a moment before it exits.
                awaitExit()
                throw .ended(end())
            }
        }
    }

    private func wait(for event: Int32, _ limit: Double) throws(Fault) {
        var watched: pollfd = pollfd(fd: link, events: Int16(event), revents: 0)
        let began: Int64 = MonotonicClock.nanoseconds
        try measure()
        let isReady: Bool = poll(&watched, 1, Self.pollMilliseconds) > 0
        ExternalWork.waited(nanoseconds: MonotonicClock.nanoseconds - began)
        guard !isReady else { return }
        if LongWork.isOver { throw .cancelled }
        // A long wait counts only in part, because the whole machine may have been frozen.
        silence += min(MonotonicClock.nanoseconds - began, 50_000_000)
        guard Double(silence) > limit * 1e9 else { return }
        // On this signal, Python prints where it is, and exits.
        kill(pid, SIGUSR1)
        awaitExit()
        throw .silent(seconds: limit)
    }

    private func measure() throws(Fault) {
        guard MonotonicClock.nanoseconds - measured > 5_000_000 else { return }
        measured = MonotonicClock.nanoseconds
        let before: Int = Swift.exchange(&bytes, with: residentBytes)
        guard bytes <= bytesMax else {
            throw .ended("needs more than \(bytesMax >> 20) MB of memory, which --plugin-memory allows")
        }
        guard bytes > before, ProcessMemory.bytesLeft < ProcessMemory.machineBytes / 10 else { return }
        throw .ended(
            "needs more than the \(bytes >> 20) MB that are left for it; give the node's machine or container more memory"
        )
    }

    /// The resident memory of the process, without the files that it has mapped.
    private var residentBytes: Int {
        var text: [UInt8] = Array(repeating: 0, count: 128)
        let file: Int32 = open("/proc/\(pid)/statm", O_RDONLY | O_CLOEXEC)
        _ = read(file, &text, text.count)
        close(file)
        let pages: [Int] = text.split(separator: 0x20).compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        return pages.count > 2 ? (pages[1] - pages[2]) * Int(getpagesize()) : 0
    }
}

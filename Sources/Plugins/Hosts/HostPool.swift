internal import Actors
internal import Dataflow
internal import Foundation
internal import Synchronization

// Users' own functions (*plug-ins*) may crash, hang or use too much memory. So they run in child processes, called
// *hosts*: Python code always, and shared libraries when a one-off query calls them. This file starts the hosts of a
// plug-in, reuses idle ones, limits concurrent calls, and repeats a call whose host has died.

/// The operator's settings for the processes that run plug-ins.
package struct HostSettings: Sendable, Equatable {
    /// An interpreter, or a virtual environment.
    package var python: String = "python3"
    /// The most memory that each process may use.
    package var bytesMax: Int = 2 << 30
    /// How many seconds Python code may take for one row.
    package var timeout: Double = 5

    package init() {}
}

/// A pool of the host processes that run one plug-in. Each call has a process to itself, so a crash or a timeout hits
/// only that call.
final class HostPool: Sendable {
    private let arguments: @Sendable () -> [String]
    private let greeting: HostMessage
    private let bytesMax: Int
    /// The idle processes. The most recently used one is last.
    private let idle: Mutex<[(process: HostProcess, since: Int64)]> = Mutex([])
    /// The slots that limit concurrent calls from queries. Views and recorded functions have their own limits.
    private let places: [NSLock] = (0..<8).map { _ in NSLock() }

    /// The time limit for loading the plug-in, in seconds. It is long because the plug-in may fetch a model.
    private static let startLimit: Double = 300
    private static let triesMax: Int = 3
    /// Nanoseconds after which a process that is not needed ends, unless it is the last.
    private static let idleMax: Int64 = 600_000_000_000

    init(greeting: HostMessage, bytesMax: Int, arguments: @escaping @Sendable () -> [String]) {
        self.greeting = greeting
        self.bytesMax = bytesMax
        self.arguments = arguments
    }

    /// What a new process says first.
    struct Hello: Decodable {
        var error: String?
        var items: [PythonPlugin.Item]?
    }

    private func start() throws(HostProcess.Fault) -> (HostProcess, Hello?) {
        let process: HostProcess = try HostProcess(arguments(), bytesMax: bytesMax)
        let answer: ColumnBuffer = try process.exchange(greeting, limit: Self.startLimit)
        do { return (process, try HostReader(answer).note(Hello.self)) } catch { throw .ended("has not started") }
    }

    /// Starts the first process.
    func hello() throws(PluginFailure) -> Hello? {
        do throws(HostProcess.Fault) {
            let (process, hello): (HostProcess, Hello?) = try start()
            keep(process)
            return hello
        } catch {
            throw PluginFailure(Self.reason(error))
        }
    }

    private func keep(_ process: HostProcess) {
        let now: Int64 = MonotonicClock.nanoseconds
        idle.withLock { all in
            all.removeAll { now - $0.since > Self.idleMax }
            all.append((process, now))
        }
    }

    /// Sends a message to a process, and returns the answer. If the process ends or uses too much memory, the call is
    /// repeated in a new process, unless `isOnce` is set.
    func call(_ message: HostMessage, limit: Double, isOnce: Bool = false) throws(RowFailure) -> HostReader {
        var place: NSLock?
        while !isOnce, !ExternalWork.isForView, place == nil {
            try LongWork.check()
            place =
                places.first { $0.try() }
                ?? (places[0].lock(before: Date(timeIntervalSinceNow: 0.002)) ? places[0] : nil)
        }
        defer { place?.unlock() }
        var tries: Int = 0
        while true {
            try LongWork.check()
            tries += 1
            let answer: ColumnBuffer
            do throws(HostProcess.Fault) {
                let process: HostProcess = try take(isNew: tries > 1)
                answer = try process.exchange(message, limit: limit)
                keep(process)
            } catch {
                if case .cancelled = error { throw LongWork.over }
                if case .ended = error, tries < Self.triesMax, !isOnce { continue }
                throw .ofHost(Self.reason(error))
            }
            return try HostReader(answer)
        }
    }

    private func take(isNew: Bool) throws(HostProcess.Fault) -> HostProcess {
        if !isNew, let process: HostProcess = idle.withLock({ $0.popLast()?.process }) { return process }
        let (process, hello): (HostProcess, Hello?) = try start()
        if let error: String = hello?.error { throw .ended("has not started: \(error)") }
        return process
    }

    private static func reason(_ fault: HostProcess.Fault) -> String {
        switch fault {
        case .ended(let how): "its process \(how)"
        case .silent(let seconds):
            "it has not returned within \(String(format: "%g", seconds)) s. The node's output shows where it was. "
                + "If it needs longer, raise --python-timeout, or the timeout in its decorator"
        case .cancelled: "it was cancelled"
        }
    }
}

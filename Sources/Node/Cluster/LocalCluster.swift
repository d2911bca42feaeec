internal import Commands
internal import Coordination
internal import Foundation

/// Starts, watches and stops the node processes of `dataprism cluster up`. They all listen on this machine's loopback
/// address.
final class LocalCluster: Sendable {
    struct Child: Sendable {
        var name: String
        var pid: Int32
        var http: String
        var listen: String
        /// Where PostgreSQL's clients connect. It is known once the node is ready.
        var postgres: String?
    }

    /// How a child process ended.
    struct End: Sendable {
        var name: String
        var pid: Int32
        /// Whether `status` is a signal's number. Otherwise it is the exit code.
        var isSignal: Bool
        var status: Int32

        var text: String { isSignal ? "was killed by signal \(status)" : "exited with code \(status)" }

        var json: JSON {
            .object([
                ("event", "ended"), ("node", JSON(name)), ("pid", JSON(pid)),
                (isSignal ? "signal" : "code", JSON(status)),
            ])
        }
    }

    private struct Started {
        var process: Process
        var child: Child
    }

    /// The most nodes that `cluster up` starts.
    static let nodesMax = 64

    private let directory: ClusterDirectory
    private let workers: Int
    /// The log as given. nil means an embedded log in the directory.
    private let log: String?
    private let started = Mutexed<[Started]>([])
    private let ends = AsyncStream.makeStream(of: End.self, bufferingPolicy: .bufferingOldest(nodesMax))

    init(_ directory: ClusterDirectory, workers: Int, log: String? = nil) {
        self.directory = directory
        self.log = log
        self.workers = workers
    }

    var children: [Child] { started.with { $0.map(\.child) } }

    /// The first node's port for other nodes. The other nodes take the next free ones.
    private static let listenPort = 7_701

    /// - Throws: ``ConfigurationFailure`` if these nodes are impossible. No node has started by then.
    static func check(nodes: Int, workers: Int, http: Int) throws(ConfigurationFailure) {
        guard (1...nodesMax).contains(nodes) else {
            throw ConfigurationFailure("nodes: \(nodes); 1 to \(nodesMax) are possible")
        }
        try NodeSettings.check(workers: workers)
        let highest = 65_536 - nodes
        guard (1...highest).contains(http) else {
            throw ConfigurationFailure(
                "http: \(http); the first port of \(nodes) node\(nodes == 1 ? "" : "s") can be 1 to \(highest)")
        }
    }

    /// Returns the name of the node with this index: a, b, …, z, aa, ab, …
    static func name(_ index: Int) -> String {
        let letter = String(UnicodeScalar(UInt8(ascii: "a") + UInt8(index % 26)))
        return index < 26 ? letter : name(index / 26 - 1) + letter
    }

    /// Starts the nodes one after the other, until all run or the task is cancelled.
    func start(_ names: [String], http: Int, postgres: Int?, plugins: [String] = []) throws {
        for (index, name) in names.enumerated() {
            try Task.checkCancellation()
            let port = try FreePort.find("127.0.0.1", preferring: http + index)
            let listen = "127.0.0.1:\(try FreePort.find("127.0.0.1", preferring: Self.listenPort + index))"
            let process = Process()
            process.executableURL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
            var arguments = [
                "node", "--name", name, "--listen", listen, "--http", "127.0.0.1:\(port)",
                "--data", "\(directory.path)/\(name)", "--workers", "\(workers)",
                "--memory", "\(max((MemoryLimit.standard / names.count) >> 20, 64))MB", "--json",
            ]
            if let postgres {
                arguments += [
                    "--postgres", "127.0.0.1:\(try FreePort.find("127.0.0.1", preferring: postgres + index))",
                ]
            }
            if let log {
                // The options may be secrets, and everybody can see a process's arguments.
                process.environment = ProcessInfo.processInfo.environment.merging(["DATAPRISM_LOG": log]) { $1 }
            } else {
                arguments += ["--log", "embedded:\(directory.path)/log"]
            }
            if let first = children.first { arguments += ["--join", first.listen] }
            process.arguments = arguments + plugins
            let log = directory.log(name)
            _ = FileManager.default.createFile(atPath: log, contents: nil)
            process.standardOutput = FileHandle(forWritingAtPath: log)
            process.standardError = process.standardOutput
            let ends = ends.continuation
            process.terminationHandler = { process in
                ends.yield(
                    End(
                        name: name, pid: process.processIdentifier,
                        isSignal: process.terminationReason == .uncaughtSignal, status: process.terminationStatus))
            }
            try process.run()
            let child = Child(
                name: name, pid: process.processIdentifier, http: "http://127.0.0.1:\(port)", listen: listen)
            let entry = Started(process: process, child: child)
            started.with { $0.append(entry) }
        }
    }

    /// Waits until every node is ready in the same generation, and that generation has all nodes.
    func waitUntilReady() async throws {
        let limit = ContinuousClock.now + .seconds(60)
        for (index, child) in children.enumerated() {
            while try await !isReady(child) {
                if let dead = started.with({ $0.first { !$0.process.isRunning }?.child.name }) {
                    throw CommandFailure("node \(dead) ended before the cluster was ready: \(lastWords(dead))")
                }
                guard ContinuousClock.now < limit else {
                    throw CommandFailure("node \(child.name) is not ready after 60 s: \(lastWords(child.name))")
                }
                try await Task.sleep(for: .milliseconds(25))
            }
            struct Status: Decodable { let postgres: String? }
            let answer: String = try await client(of: child).request("GET", "/status").body
            let status: Status = try JSONDecoder().decode(Status.self, from: Data(answer.utf8))
            started.with { $0[index].child.postgres = status.postgres }
        }
    }

    /// Returns the path and the last line of a node's log file, for an error message.
    private func lastWords(_ name: String) -> String {
        let path = directory.log(name)
        let text = FileManager.default.contents(atPath: path).map { String(decoding: $0.suffix(2_000), as: UTF8.self) }
        guard let line = text?.split(separator: "\n").last else { return "its log, \(path), is empty" }
        return "its log, \(path), ends with: \(TableText.printable(String(line.prefix(500))))"
    }

    /// Returns a client for a node. Once a user exists, the node asks for a log-in, so the client sends the node's
    /// admin token.
    func client(of child: Child) throws -> NodeClient {
        let path: String =
            ProcessInfo.processInfo.environment["DATAPRISM_ADMIN_TOKEN_FILE"]
            ?? "\(directory.path)/\(child.name)/admin.token"
        let token: String? = FileManager.default.fileExists(atPath: path) ? try Credentials.token(in: path) : nil
        return try NodeClient(NodeURL(child.http), Credentials(token: token))
    }

    private func isReady(_ child: Child) async throws -> Bool {
        do {
            let answer = try await client(of: child).request("GET", "/admin/v1/cluster")
            guard answer.status == 200 else { return false }
            let status = try JSONDecoder().decode(ClusterStatus.self, from: Data(answer.body.utf8))
            return status.isReady && status.members.count { $0.vnodes > 0 } >= min(children.count, 256)
        } catch is CommandFailure {
            return false
        }
    }

    /// Reports each node that ends by itself. The others take over its work. Returns when no node is left.
    func watch(json: Bool) async throws {
        var left = children.count
        for await end in ends.stream {
            left -= 1
            let line = json ? end.json.text : "node \(end.name) (pid \(end.pid)) \(end.text): \(lastWords(end.name))"
            complain(line)
            if left == 0 { return }
        }
        try Task.checkCancellation()
    }

    /// Stops the nodes that run. A process that has just started ignores signals for a moment, so it is asked again.
    /// One that does not stop in time is killed.
    func stop() async throws {
        let processes = started.with { $0.map(\.process) }
        let end = ContinuousClock.now + ClusterDirectory.stopLimit
        var asked = ContinuousClock.now - .seconds(1)
        while case let running = processes.filter(\.isRunning), !running.isEmpty {
            if ContinuousClock.now >= end {
                for process in running { kill(process.processIdentifier, SIGKILL) }
                for process in running { process.waitUntilExit() }
                return
            }
            if ContinuousClock.now - asked >= .seconds(1) {
                for process in running { process.terminate() }
                asked = .now
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}

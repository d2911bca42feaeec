internal import Commands
internal import Foundation

/// `dataprism cluster up` runs several nodes on one machine, and `dataprism cluster down`, a separate process, must
/// find and stop them, even if `cluster up` was killed. The two commands share a data directory. This type reads and
/// writes the files there that show which processes run, and stops those processes.
///
/// `cluster up` holds the lock on `cluster.lock` while it runs. `cluster.nodes` lists the names of its nodes, one per
/// line, from before the first node starts until all have ended. The lock in a node's own data directory shows whether
/// the node runs, whoever started it.
struct ClusterDirectory {
    struct Node: Equatable {
        var name: String
        var pid: pid_t
    }

    let path: String

    /// How long nodes may take to stop. This is longer than the time for which a node tries to hand over its work.
    static let stopLimit = Duration.seconds(60)
    private static let look = Duration.milliseconds(50)

    private var lockPath: String { path + "/cluster.lock" }
    private var namesPath: String { path + "/cluster.nodes" }

    func log(_ node: String) -> String { "\(path)/\(node).log" }

    var holder: LockFile.Holder { LockFile.holder(lockPath) }

    /// Makes the directory and takes its lock.
    ///
    /// - Throws: ``CommandFailure`` while a cluster runs in it.
    func take() throws -> LockFile {
        do {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        } catch {
            throw ConfigurationFailure("the directory \(path) cannot be made: \(error.localizedDescription)")
        }
        do {
            return try LockFile(lockPath)
        } catch let held as LockFile.Held {
            throw CommandFailure(
                "a cluster runs in \(path) already, by process \(held.pid.map { "\($0)" } ?? "(unknown)"); stop it with: dataprism cluster down --data \(path)"
            )
        }
    }

    /// - Throws: ``CommandFailure`` if nodes still run that an earlier `cluster up` left behind or somebody else
    ///   started.
    func checkIdle() throws {
        let left = nodes
        guard !left.isEmpty else { return }
        throw CommandFailure(
            "\(Self.list(left)) of \(path) still \(left.count == 1 ? "runs" : "run"), without a `cluster up`; "
                + "stop with: dataprism cluster down --data \(path)"
        )
    }

    /// The nodes that run in the directory. All names in `cluster.nodes` are tried, and all names that `cluster up` can
    /// give.
    var nodes: [Node] {
        let noted = noted
        return running(noted + (0..<LocalCluster.nodesMax).map(LocalCluster.name).filter { !noted.contains($0) })
    }

    /// The names of the nodes that `cluster up` has started or is about to start.
    var noted: [String] {
        guard let text = FileManager.default.contents(atPath: namesPath) else { return [] }
        return String(decoding: text, as: UTF8.self).split(separator: "\n").map(String.init).filter {
            !$0.contains("/") && $0 != ".."
        }
    }

    func note(_ names: [String]) throws {
        try (names.joined(separator: "\n") + "\n").write(toFile: namesPath, atomically: true, encoding: .utf8)
    }

    /// Forgets the nodes once all have ended.
    func forget() throws {
        guard FileManager.default.fileExists(atPath: namesPath) else { return }
        try FileManager.default.removeItem(atPath: namesPath)
    }

    /// Returns those of the named nodes that are running.
    private func running(_ names: [String]) -> [Node] {
        names.compactMap { name in
            guard case .process(let pid) = LockFile.holder("\(path)/\(name)/lock") else { return nil }
            return Node(name: name, pid: pid)
        }
    }

    /// Asks the nodes to stop, and waits for them.
    ///
    /// - Throws: ``CommandFailure`` that names the nodes that still run.
    func stop(_ nodes: [Node]) async throws {
        for node in nodes { kill(node.pid, SIGTERM) }
        let names = nodes.map(\.name)
        try await wait { running(names).isEmpty && !nodes.contains { Self.isAlive($0.pid) } }
        let locked: [Node] = running(names)
        let left: [Node] = locked + nodes.filter { !locked.contains($0) && Self.isAlive($0.pid) }
        guard left.isEmpty else {
            throw CommandFailure("\(Self.list(left)) did not stop within \(Self.stopLimit)")
        }
    }

    /// Asks the running `cluster up` to stop its nodes and itself, and waits for it.
    func stop(up pid: pid_t) async throws {
        kill(pid, SIGTERM)
        // `cluster up` takes a little longer than its slowest node.
        try await wait(Self.stopLimit * 2) { holder != .process(pid) && !Self.isAlive(pid) }
        guard holder != .process(pid), !Self.isAlive(pid) else {
            throw CommandFailure(
                "the `cluster up` of \(path), process \(pid), did not stop within \(Self.stopLimit * 2)")
        }
    }

    /// Whether the process still runs. Its lock does not show that, because a process frees the lock a moment before it
    /// ends. A zombie counts as ended.
    private static func isAlive(_ pid: pid_t) -> Bool {
        guard let status: Data = FileManager.default.contents(atPath: "/proc/\(pid)/status") else { return false }
        return !String(decoding: status, as: UTF8.self).contains("\nState:\tZ")
    }

    private func wait(_ limit: Duration = stopLimit, until isDone: () -> Bool) async throws {
        let end = ContinuousClock.now + limit
        while !isDone(), ContinuousClock.now < end { try await Task.sleep(for: Self.look) }
    }

    static func list(_ nodes: [Node]) -> String {
        "node\(nodes.count == 1 ? "" : "s") " + nodes.map { "\($0.name) (pid \($0.pid))" }.joined(separator: ", ")
    }
}

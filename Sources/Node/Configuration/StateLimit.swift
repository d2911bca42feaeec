internal import Dataflow
internal import Foundation
internal import Glibc
internal import Logging

/// `--state-memory` and `--state-disk`: how much state stays in memory, and how much more may go to disk.
struct StateLimit: Sendable, Equatable {
    let memory: Int
    /// nil for half of what is free at the start.
    let disk: Int?

    /// Milliseconds between two looks at the pages: while state is on disk, and while none is.
    private static let (busyPause, idlePause): (Int32, Int32) = (4, 50)

    /// nil if state stays in memory. `all` is the node's memory.
    init?(memory: String?, disk: String?, all: Int) throws(ConfigurationFailure) {
        guard let memory else {
            if disk == nil { return nil }
            throw ConfigurationFailure("state-disk: no state goes to disk without --state-memory; set that, too")
        }
        self.memory = try MemoryLimit.bytes(memory, for: "state-memory")
        self.disk = if let disk { try MemoryLimit.bytes(disk, for: "state-disk") } else { nil }
        guard self.memory <= all / 2 else {
            throw ConfigurationFailure(
                "state-memory: \"\(memory)\" is more than half of the node's \(all >> 20) MB; lower it, or raise --memory"
            )
        }
    }

    /// Lets state go to files in this folder, for as long as the process lives.
    func apply(folder: String, _ logger: Logger) {
        var space = statvfs()
        let free = statvfs(folder, &space) == 0 ? Int(space.f_bavail) * Int(space.f_frsize) : 0
        if let disk, disk > free {
            logger.warning(
                "--state-disk is more than the disk has free, so state may take the log's room",
                metadata: ["free": "\(free >> 20) MB"])
        }
        let files = StateDisk.shared
        files.open(StateDisk.Limits(folder: folder, memory: memory, disk: disk ?? free / 2))
        Thread.detachNewThread {
            var told: String?
            while true {
                poll(nil, 0, files.bytes > 0 ? Self.busyPause : Self.idlePause)
                files.giveBack()
                let problem = files.problem
                if let problem, problem != told {
                    logger.warning(
                        "more state cannot go to disk; once memory is full too, the largest view is suspended",
                        metadata: ["folder": "\(folder)", "reason": "\(problem)"])
                }
                told = problem
            }
        }
    }
}

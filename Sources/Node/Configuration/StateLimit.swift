internal import Dataflow
internal import Foundation
internal import Glibc
internal import Logging

/// `--state-memory` and `--state-disk`: how much state stays in memory, and how much more may go to disk.
struct StateLimit: Sendable, Equatable {
    let memory: Int
    /// nil for half of what is free at the start.
    let disk: Int?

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
        StateDisk.shared.open(
            folder: folder, memory: memory, disk: disk, flag: "--state-disk", logger,
            whenFull: "more state cannot go to disk; once memory is full too, a view is suspended")
    }
}

extension StateDisk {
    /// Milliseconds between two looks at the pages: while they are in use, and while they are not.
    private static let (busyPause, idlePause): (Int32, Int32) = (2, 16)

    /// `disk` is the value of `flag`: nil for half of what is free now.
    func open(folder: String, memory: Int, disk: Int?, flag: String, _ logger: Logger, whenFull: Logger.Message) {
        var space = statvfs()
        let free = statvfs(folder, &space) == 0 ? Int(min(Double(space.f_bavail) * Double(space.f_frsize), 0x1p60)) : 0
        if let disk, disk > free {
            logger.warning(
                "\(flag) is more than the disk has free, so it may take the space that the log needs",
                metadata: ["free": "\(free >> 20) MB"])
        }
        open(Limits(folder: folder, memory: memory, disk: disk ?? free / 2)) {
            Thread.detachNewThread {
                var (told, pause): (String?, Int32) = (nil, Self.busyPause)
                while true {
                    poll(nil, 0, pause)
                    pause = self.giveBack() ? Self.busyPause : min(pause + 1, Self.idlePause)
                    let problem: String? = self.problem
                    if let problem, problem != told {
                        logger.warning(whenFull, metadata: ["folder": "\(folder)", "reason": "\(problem)"])
                    }
                    told = problem
                }
            }
        }
    }
}

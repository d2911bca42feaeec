internal import Actors
internal import Commands
internal import Dataflow
internal import Foundation
internal import Glibc
internal import Logging

/// Joins and aggregations keep state that can outgrow a node's memory, so the node moves a part of it to files. This
/// type holds the two settings for that, `--state-memory` and `--state-disk`: how much state stays in memory, and how
/// much may go to disk. It checks them, and sets up the files when the node starts. If such a file later cannot be
/// read, the handler that is installed here ends the process.
struct StateLimit: Sendable, Equatable {
    let memory: Int
    /// How many bytes of state may go to disk. nil stands for half of the space that is free at the start.
    let disk: Int?

    /// Checks the two settings against `all`, the node's whole memory. Returns nil if all state stays in memory.
    init?(memory: String?, disk: String?, all: Int) throws(ConfigurationFailure) {
        if disk == "none" {
            if memory == nil { return nil }
            throw ConfigurationFailure("state-memory: with --state-disk none, all state stays in memory; leave one out")
        }
        let most: Int = MemoryLimit.budget(all).views / 5 * 4
        self.memory = if let memory { try MemoryLimit.bytes(memory, for: "state-memory", least: 0) } else { most }
        self.disk = if let disk { try MemoryLimit.bytes(disk, for: "state-disk") } else { nil }
        guard self.memory <= most else {
            throw ConfigurationFailure(
                "state-memory: \"\(memory ?? "")\" is more than the \(most >> 20) MB that state can have of the node's \(all >> 20) MB; lower it, or raise --memory"
            )
        }
    }

    /// Returns the size of the files in `folder` that hold state which was already on disk before this start.
    private static func coldBytes(in folder: String) -> Int {
        var bytes: Int = 0
        for path in FileManager.default.subpaths(atPath: folder) ?? [] {
            let file: URL = URL(filePath: "\(folder)/\(path)")
            guard SnapshotFile.isCold(file.lastPathComponent) else { continue }
            do { bytes += try file.resourceValues(forKeys: [.fileSizeKey]).fileSize ?? 0 } catch { continue }
        }
        return bytes
    }

    /// Lets state go to files in this folder, for as long as the process lives.
    func apply(folder: String, _ logger: Logger) {
        let whenFull: Logger.Message =
            "more state cannot go to disk; once memory is full too, a view is suspended. Free disk space, or raise --state-disk"
        // Memory-mapped files are the last resort, so their threshold is a fifth higher.
        StateDisk.shared.open(
            folder: folder, memory: max(memory + memory / 5, 32 << 20), disk: disk, used: Self.coldBytes(in: folder),
            flag: "--state-disk", logger, whenFull: whenFull)
        let note: String = "\(folder)/state.damaged"
        ColdDisk.shared = ColdDisk(
            folder: folder, memoryMax: memory, diskMax: StateDisk.shared.diskMax ?? 0,
            cacheBytes: MemoryLimit.machineBytes(ControlGroups()) - memory, isSuspect: unlink(note) == 0
        ) { problem in
            logger.warning(whenFull, metadata: ["folder": "\(folder)", "reason": "\(problem)"])
        } fail: { error in
            guard error.number != ETIMEDOUT else {
                logger.critical(
                    "state cannot be fetched; start the node again once the place of its snapshots answers",
                    metadata: ["reason": "\(error)"])
                _exit(EXIT_FAILURE)
            }
            close(open(note, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600))
            logger.critical(
                "a file of state cannot be read; check the disk, and start the node again: it goes back to a snapshot that is whole",
                metadata: ["file": "\(error.file ?? "one without a name in \(folder)")", "reason": "\(error)"])
            _exit(EXIT_FAILURE)
        }
    }
}

extension StateDisk {
    /// The pause between two checks of the mapped pages, in milliseconds: while the pages are in use, and while they
    /// are not.
    private static let (busyPause, idlePause): (Int32, Int32) = (2, 16)

    /// Opens the disk in `folder`, and starts the thread that gives its pages back to the kernel. `disk` is the value
    /// of `flag`. With nil, the limit is half of the free space, in which the `used` bytes count as free.
    func open(
        folder: String, memory: Int, disk: Int?, used: Int = 0, flag: String, _ logger: Logger, whenFull: Logger.Message
    ) {
        var space = statvfs()
        let free =
            statvfs(folder, &space) == 0 ? Int(min(Double(space.f_bavail) * Double(space.f_frsize), 0x1p60)) + used : 0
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

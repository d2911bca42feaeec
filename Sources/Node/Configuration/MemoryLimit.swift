internal import Actors
internal import Commands
internal import Dataflow
internal import Foundation
internal import Glibc
internal import Logging

/// Decides how much memory a node may use, divides it between views and other work, and enforces the limit. The limit
/// is `--memory`, or a share of the machine's or the container's memory.
enum MemoryLimit {
    /// The node's default share of the machine's or control group's memory. The rest is for the system and other
    /// processes.
    private static let share = 0.8
    /// The node's default share of the address space, if that is limited (`ulimit -v`). A process reserves more address
    /// space than it uses.
    private static let addressShare = 0.4
    /// The share of the limit that views may keep. The rest is for queries, answers and buffers, which need no more
    /// than `othersMax` bytes.
    private static let viewShare = 0.7
    /// Dead letters and the changes of sinks go to disk once they exceed the limit divided by this number.
    static let backlogShare: Int = 16
    private static let othersMax = QueryRunner.memoryMax
    /// A node cannot work with less.
    private static let bytesMin = 64 << 20

    /// Divides a limit between views and other work.
    static func budget(_ bytes: Int) -> MemoryBudget {
        let views = Int(Double(bytes) * viewShare)
        return MemoryBudget(views: views, others: min(bytes - views, othersMax)) { giveBack() }
    }

    /// From now on, allocations beyond the limit go to a file in this folder.
    static func enforce(_ bytes: Int, folder: String, _ logger: Logger) {
        guard ProcessMemory.bytesMax == nil else { return }
        do throws(StateError) {
            // A tenth is for small objects, which are not charged. An empty node needs some memory too.
            try ProcessMemory.limit(
                to: max(bytes / 10 * 9, 2 * bytesMin), machine: machineBytes(ControlGroups()),
                overflow: min(max(8 * min(bytes, 8 << 30), 4 << 30), StateDisk.backlog.diskMax ?? 0), folder: folder)
        } catch {
            logger.warning(
                "the overflow file cannot be made, so the node may exceed --memory; check the folder, and start it again",
                metadata: ["folder": "\(folder)", "reason": "\(error)"])
        }
        Thread.detachNewThread { Watchdog.run() }
    }

    /// The memory of the machine, or of the control group if that has less.
    static func machineBytes(_ groups: ControlGroups) -> Int {
        min(sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)), groups.memory ?? .max)
    }

    private static let isGivingBack = Mutexed(false)

    /// Gives free memory back to the kernel, on a thread that may take its time.
    private static func giveBack() {
        let isFirst = isGivingBack.with { isGivingBack in
            defer { isGivingBack = true }
            return !isGivingBack
        }
        guard isFirst else { return }
        Thread.detachNewThread {
            ProcessMemory.giveBackFree()
            isGivingBack.with { $0 = false }
        }
    }

    /// The bytes that a text such as `512MB` or `4GB` stands for.
    static func bytes(_ text: String, for key: String = "memory", least: Int = bytesMin) throws(ConfigurationFailure)
        -> Int
    {
        guard let bytes = ByteSize.bytes(text) else {
            throw ConfigurationFailure("\(key): \"\(text)\" is not a size, such as 512MB or 4GB")
        }
        guard bytes >= least else { throw ConfigurationFailure("\(key): \"\(text)\"; a node needs at least 64MB") }
        return bytes
    }

    /// The limit if the user sets none.
    static var standard: Int { standard(in: ControlGroups()) }

    static func standard(in groups: ControlGroups) -> Int {
        var most = Double(machineBytes(groups)) * share
        var limit = rlimit()
        if getrlimit(__rlimit_resource_t(RLIMIT_AS.rawValue), &limit) == 0, limit.rlim_cur < UInt64(Int64.max) {
            most = min(most, Double(limit.rlim_cur) * addressShare)
        }
        return max(Int(most), bytesMin)
    }
}

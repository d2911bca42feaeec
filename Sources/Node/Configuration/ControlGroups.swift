internal import Foundation

/// Reads the CPU and memory limits of this process from Linux's control groups (cgroups, versions 1 and 2), so that a
/// node in a container chooses fitting defaults. The lowest limit of the process's group and its ancestors counts.
///
/// `/proc/self/cgroup` names the group in each hierarchy, and `/proc/self/mountinfo` shows where the hierarchies are
/// mounted. A container may see its own group as the root, because it has its own namespace or because only that part
/// is mounted.
struct ControlGroups {
    private let groups: String
    private let mounts: String

    /// - Parameter process: the process's folder in `/proc`.
    init(process: String = "/proc/self") {
        groups = Self.text(process + "/cgroup") ?? ""
        mounts = Self.text(process + "/mountinfo") ?? ""
    }

    /// How many CPUs the process may use, rounded up. nil without a limit.
    var cpus: Int? {
        let unified = folders(of: nil).compactMap { folder in
            // "200000 100000" or "max 100000", in microseconds.
            let parts = (Self.text(folder + "/cpu.max") ?? "").split(whereSeparator: \.isWhitespace)
            return parts.count == 2 ? Self.cpus(parts[0], parts[1]) : nil
        }
        let separate = folders(of: "cpu").compactMap { folder in
            Self.cpus(
                Self.text(folder + "/cpu.cfs_quota_us") ?? "", Self.text(folder + "/cpu.cfs_period_us") ?? "")
        }
        return (unified + separate).min()
    }

    /// How many bytes of memory the process may use. nil without a limit.
    var memory: Int? {
        let files =
            folders(of: nil).map { $0 + "/memory.max" } + folders(of: "memory").map { $0 + "/memory.limit_in_bytes" }
        return files.compactMap { Self.text($0).flatMap(Self.number) }.min()
    }

    private static func cpus(_ quota: some StringProtocol, _ period: some StringProtocol) -> Int? {
        guard let quota = number(quota), let period = number(period) else { return nil }
        return (quota - 1) / period + 1
    }

    /// Parses a limit. Returns nil for "max" and −1, which mean no limit.
    private static func number(_ text: some StringProtocol) -> Int? {
        Int(text.trimmingCharacters(in: .whitespacesAndNewlines)).flatMap { $0 > 0 ? $0 : nil }
    }

    /// Returns the folders of the process's group and its ancestors, in the version 1 hierarchy of `controller`, or
    /// with nil in the version 2 hierarchy.
    private func folders(of controller: String?) -> [String] {
        // 4:cpu,cpuacct:/docker/1f2e, and 0::/system.slice/dataprism.service for version 2.
        let group = groups.split(separator: "\n").map {
            $0.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        }.first { parts in
            guard parts.count == 3 else { return false }
            return controller.map { parts[1].split(separator: ",").contains(Substring($0)) } ?? (parts[0] == "0")
        }
        guard let group = group?[2] else { return [] }
        for line in mounts.split(separator: "\n") {
            // 33 32 0:30 /docker/1f2e /sys/fs/cgroup/cpu rw,relatime shared:7 - cgroup cgroup rw,cpu,cpuacct
            let fields = line.split(separator: " ")
            guard let dash = fields.firstIndex(of: "-"), dash > 4, fields.count > dash + 3 else { continue }
            let options = fields[dash + 3].split(separator: ",")
            guard fields[dash + 1] == (controller == nil ? "cgroup2" : "cgroup"),
                controller.map({ options.contains(Substring($0)) }) ?? true
            else { continue }
            let (root, mount) = (fields[3] == "/" ? "" : String(fields[3]), String(fields[4]))
            // A group that cannot be seen from here is replaced by the mount's own group.
            var names = (group + "/").hasPrefix(root + "/") ? group.dropFirst(root.count).split(separator: "/") : []
            if names.contains("..") { names = [] }
            return (0...names.count).map { mount + names.prefix($0).map { "/" + $0 }.joined() }
        }
        return []
    }

    static func text(_ path: String) -> String? {
        // A file of /proc gives one page for each read. `contents(atPath:)` takes that for the end.
        guard let file: FileHandle = FileHandle(forReadingAtPath: path) else { return nil }
        var bytes: Data = Data()
        do {
            while let part: Data = try file.read(upToCount: 4096), !part.isEmpty { bytes += part }
        } catch {
            return nil
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

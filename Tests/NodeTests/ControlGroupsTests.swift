import Actors
import Connectors
import Foundation
import Testing

@testable import Node

/// How many CPUs and how much memory a node may use, by files as Linux has them. Catches a container of two CPUs that runs 64 workers.
@Suite struct ControlGroupsTests {
    private struct Case: CustomTestStringConvertible, Sendable {
        var testDescription: String
        /// `/proc/self/cgroup`.
        var groups: String
        /// `/proc/self/mountinfo`, in which ROOT stands for the test's folder.
        var mounts: String
        /// Below the test's folder.
        var files: [String: String]
        var cpus: Int?
        var memory: Int?
    }

    private static let cases = [
        Case(
            testDescription: "version 2, a service within a slice that has less",
            groups: "0::/system.slice/dataprism.service\n",
            mounts:
                "24 1 0:22 / / rw - ext4 /dev/vda rw\n31 23 0:28 / ROOT/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n",
            files: [
                "cgroup/system.slice/cpu.max": "150000 100000\n",
                "cgroup/system.slice/dataprism.service/cpu.max": "400000 100000\n",
                "cgroup/system.slice/memory.max": "max\n",
                "cgroup/system.slice/dataprism.service/memory.max": "2147483648\n",
            ], cpus: 2, memory: 2_147_483_648),
        Case(
            testDescription: "version 2, a container that sees itself as the root", groups: "0::/\n",
            mounts: "31 23 0:28 / ROOT/cgroup ro - cgroup2 cgroup rw\n", files: ["cgroup/cpu.max": "200000 100000\n"],
            cpus: 2),
        Case(
            testDescription: "version 2 without a limit", groups: "0::/user.slice\n",
            mounts: "31 23 0:28 / ROOT/cgroup rw - cgroup2 cgroup rw\n",
            files: ["cgroup/user.slice/cpu.max": "max 100000\n"], cpus: nil),
        Case(
            testDescription: "version 1, a container that sees its part of the tree",
            groups: "5:memory:/docker/1f2e\n4:cpu,cpuacct:/docker/1f2e\n",
            mounts:
                "33 32 0:30 /docker/1f2e ROOT/memory rw - cgroup cgroup rw,memory\n34 32 0:31 /docker/1f2e ROOT/cpu rw - cgroup cgroup rw,cpu,cpuacct\n",
            files: [
                "cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n",
                "memory/memory.limit_in_bytes": "1000000000\n",
            ], cpus: 1, memory: 1_000_000_000),
        Case(
            testDescription: "version 1, a group below the root, beside an empty version 2",
            groups: "1:cpu:/jobs/a\n0::/\n",
            mounts:
                "33 32 0:30 / ROOT/cpu rw - cgroup cgroup rw,cpu\n42 32 0:39 / ROOT/unified rw - cgroup2 cgroup2 rw\n",
            files: [
                "cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n",
                "cpu/jobs/a/cpu.cfs_quota_us": "300000\n", "cpu/jobs/a/cpu.cfs_period_us": "100000\n",
            ], cpus: 3),
        Case(
            testDescription: "version 2, behind the many mounts of a Kubernetes node", groups: "0::/\n",
            mounts: (100..<400).map { "\($0) 1 0:\($0) / /var/lib/kubelet/pods/\($0) rw - tmpfs tmpfs rw\n" }.joined()
                + "31 23 0:28 / ROOT/cgroup ro - cgroup2 cgroup rw\n",
            files: ["cgroup/memory.max": "536870912\n"], memory: 536_870_912),
        Case(testDescription: "no control groups", groups: "", mounts: "", files: [:], cpus: nil),
    ]

    @Test(arguments: cases) private func limits(_ example: Case) throws {
        let root = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: root) } catch { Issue.record("\(error)") } }
        var files = example.files
        files["proc/cgroup"] = example.groups
        files["proc/mountinfo"] = example.mounts.replacing("ROOT", with: root)
        for (name, text) in files {
            let url = URL(filePath: "\(root)/\(name)")
            try FileManager.default.createDirectory(
                at: url.deletingLastPathComponent(), withIntermediateDirectories: true)
            try Data(text.utf8).write(to: url)
        }
        let found = ControlGroups(process: root + "/proc")
        #expect(found.cpus == example.cpus)
        #expect(found.memory == example.memory)
        // A service with a limit of its own is no larger than that, whatever the machine has.
        if let memory = example.memory { #expect(MemoryLimit.standard(in: found) <= memory * 4 / 5) }
    }

    /// The kernel gives such files page by page, and says that they are empty. `smaps` is one that is always long.
    @Test func aLongFileOfTheKernelIsReadToItsEnd() throws {
        let text = try #require(ControlGroups.text("/proc/self/smaps"))
        #expect(text.utf8.count > 3 * 4096 && text.contains("[stack]"))
    }

    @Test func workersByDefault() {
        #expect(NodeSettings.defaultWorkers(cpus: 8, allowed: nil) == 8)
        #expect(NodeSettings.defaultWorkers(cpus: 64, allowed: 2) == 2)
        #expect(NodeSettings.defaultWorkers(cpus: 2, allowed: 6) == 2)
        #expect(NodeSettings.defaultWorkers(cpus: 192, allowed: nil) == 64)
    }
}

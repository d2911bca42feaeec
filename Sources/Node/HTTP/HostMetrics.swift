internal import Foundation

/// Adds the metrics about the node's machine to `/metrics`: its memory, the file descriptors, and the disk of an
/// embedded log.
enum HostMetrics {
    static func append(to metrics: inout MetricsText, log directory: String?) {
        let memory = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        metrics.gauge(
            "memory_max_bytes", "Memory of the machine, or of the process's control group.",
            min(memory, ControlGroups().memory ?? memory))
        let most = descriptorsMax
        metrics.gauge("descriptors_open", "Files and connections that are open.", descriptors ?? most)
        metrics.gauge("descriptors_max", "Files and connections that may be open.", most)
        guard let directory else { return }
        metrics.family(
            "log_bytes", "gauge", "Size of the log's files; the write-ahead log moves into the records over time.",
            [("records", "log.sqlite"), ("write_ahead", "log.sqlite-wal")].map { file, name in
                ("file=\"\(file)\"", "\(size("\(directory)/\(name)"))")
            })
        do {
            let disk = try FileManager.default.attributesOfFileSystem(forPath: directory)
            guard let free = disk[.systemFreeSize] as? NSNumber, let size = disk[.systemSize] as? NSNumber else {
                return
            }
            metrics.gauge("log_disk_free_bytes", "Free bytes on the log's disk.", free.int64Value)
            metrics.gauge("log_disk_bytes", "Size of the log's disk.", size.int64Value)
        } catch {
            // A disk that does not answer is trouble with the log, which has its own metric.
            return
        }
    }

    /// The number of open descriptors. It is nil if the folder that lists them cannot be opened, because no descriptor
    /// is free.
    private static var descriptors: Int? {
        do {
            return try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count
        } catch {
            return nil
        }
    }

    private static var descriptorsMax: Int {
        let limits = FileManager.default.contents(atPath: "/proc/self/limits").map {
            String(decoding: $0, as: UTF8.self)
        }
        // Max open files            1024                 524288               files
        let line = limits?.split(separator: "\n").first { $0.hasPrefix("Max open files") }
        return line.flatMap { Int($0.split(separator: " ")[3]) } ?? .max
    }

    /// The file's size. 0 if it is missing.
    private static func size(_ path: String) -> Int64 {
        do {
            return (try FileManager.default.attributesOfItem(atPath: path)[.size] as? NSNumber)?.int64Value ?? 0
        } catch {
            return 0
        }
    }
}

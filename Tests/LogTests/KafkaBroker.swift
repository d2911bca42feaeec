import Glibc
import Log

/// The broker that `chaos/kafka.py` has started for this process.
enum KafkaBroker {
    static let brokers = getenv("KAFKA_BROKERS").map { String(cString: $0) }

    static var settings: KafkaSettings { KafkaSettings(brokers: brokers ?? "") }

    /// nil for a broker that somebody else has started.
    static let process = getenv("KAFKA_PID").flatMap { pid_t(String(cString: $0)) }

    /// Returns once the broker stands still. It may answer for a moment after the signal.
    static func pause() {
        guard let process, kill(process, SIGSTOP) == 0 else { return }
        var line = [CChar](repeating: 0, count: 128)
        while strstr(line, ") T ") == nil, strstr(line, ") Z ") == nil, let file = fopen("/proc/\(process)/stat", "r") {
            _ = fgets(&line, 128, file)
            fclose(file)
            sched_yield()
        }
    }

    static func resume() { if let process { kill(process, SIGCONT) } }

    /// A log of its own for each directory.
    static func log(_ directory: TemporaryDirectory, _ clock: TestClock = TestClock()) async throws -> KafkaLog {
        var options = KafkaLog.Options()
        options.now = { clock.now }
        return try await KafkaLog(
            settings, prefix: String(directory.path.dropFirst("/tmp/".count)), options: options)
    }
}

internal import Commands
internal import Log
internal import Logging

// Opens the event log for a starting node. If the log is in Kafka, the node tries again for a while, because the
// brokers may be starting at the same time.

extension LogLocation {
    /// How long a starting node waits for the brokers.
    private static let brokersTimeout = Duration.seconds(60)

    func openForNode(readAheadBytes: Int, _ logger: Logger) async throws -> any StoredLog {
        let deadline = ContinuousClock.now + Self.brokersTimeout
        var opened: (any StoredLog)?
        while true {
            do throws(LogError) {
                let log =
                    if let opened { opened } else {
                        try await open(readAheadBytes: readAheadBytes)
                    }
                opened = log
                // This may be the first append. New brokers make topics before they take records.
                if case .kafka = self { _ = try await log.identity() }
                return log
            } catch {
                guard case .kafka = self, error.code == .busy || error.code == .indefinite, .now < deadline else {
                    throw ConfigurationFailure("the log in \(place): \(error.message)")
                }
                logger.warning("waiting for the brokers", metadata: ["log": "\(place)", "error": "\(error.message)"])
            }
            try await Task.sleep(for: .milliseconds(500))
        }
    }
}

internal import Log
internal import Logging

extension LogLocation {
    /// How long a node that starts waits for its brokers. They may be starting, too.
    private static let brokersPatience = Duration.seconds(60)

    func openForNode(readAheadBytes: Int, _ logger: Logger) async throws -> any StoredLog {
        let deadline = ContinuousClock.now + Self.brokersPatience
        while true {
            do throws(LogError) {
                return try await open(readAheadBytes: readAheadBytes)
            } catch {
                guard case .kafka = self, error.code == .busy, .now < deadline else {
                    throw ConfigurationFailure("the log in \(place): \(error.message)")
                }
                logger.warning("waiting for the brokers", metadata: ["log": "\(place)", "error": "\(error.message)"])
            }
            try await Task.sleep(for: .milliseconds(500))
        }
    }
}

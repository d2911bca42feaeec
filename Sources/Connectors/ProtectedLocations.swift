package import Log
internal import Synchronization

/// Lists the files, environment variables, buckets and Kafka topics in which a node keeps its own data and keys.
/// Connectors refuse these places, whatever rights a statement's author has, because they hold the rows of all tables
/// and the ways to log in as anybody.
package final class ProtectedLocations: Sendable, Equatable {
    /// The protected locations that only the running node knows.
    package struct Catalog: Sendable {
        /// The paths of the files that statements name as secrets.
        let secretFiles: @Sendable () -> [String]
        /// Whether the log keeps records in the topic that has this name behind its prefix.
        let hasTopic: @Sendable (String) async throws(LogError) -> Bool

        package init(
            secretFiles: @escaping @Sendable () -> [String],
            hasTopic: @escaping @Sendable (String) async throws(LogError) -> Bool
        ) {
            self.secretFiles = secretFiles
            self.hasTopic = hasTopic
        }
    }

    /// Files, and folders with all that they contain. They need not exist.
    let paths: [String]
    /// The names of the protected environment variables.
    let variables: Set<String>
    /// Folders in buckets, as `s3://BUCKET/PREFIX/`.
    let buckets: [String]
    private let log: LogLocation
    private let catalog: Mutex<Catalog?> = Mutex(nil)
    private let clusterID: Mutex<String?> = Mutex(nil)

    /// Makes the list. `places` has both paths and addresses of buckets.
    package init(_ places: [String], variables: Set<String>, log: LogLocation) {
        paths = places.filter { !$0.hasPrefix("s3://") }
        buckets = places.filter { $0.hasPrefix("s3://") }.map {
            "s3://" + $0.split(separator: "/").dropFirst().map { $0 + "/" }.joined()
        }
        self.variables = variables
        self.log = log
    }

    package static func == (left: ProtectedLocations, right: ProtectedLocations) -> Bool { left === right }

    /// Sets the source of the locations that only the running node knows. Call it before the node runs.
    package func follow(_ catalog: Catalog) { self.catalog.withLock { $0 = catalog } }

    var secretFiles: [String] { catalog.withLock { $0 }?.secretFiles() ?? [] }

    /// Whether a topic of these brokers is one of the node's own log. Brokers have many names, so their cluster's id
    /// decides.
    func isOfLog(_ topic: String, at brokers: KafkaSettings) async throws(LogError) -> Bool {
        guard case .kafka(let own, let prefix, _) = log, topic.hasPrefix(prefix + "."),
            try await catalog.withLock({ $0 })?.hasTopic(String(topic.dropFirst(prefix.count + 1))) != false
        else { return false }
        let ownID: String = if let known = clusterID.withLock({ $0 }) { known } else { try await own.clusterID() }
        clusterID.withLock { $0 = ownID }
        return try await brokers.clusterID() == ownID
    }
}

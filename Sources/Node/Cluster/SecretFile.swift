internal import Cluster
internal import Commands
internal import Foundation
internal import Glibc
internal import Logging

/// The file with the shared secret by which the nodes of a cluster authenticate each other. The node reads the file
/// again every few seconds, so an operator can replace the secret without a restart. The previous secret then stays
/// valid for an hour, because the nodes' files do not all change at the same moment.
struct SecretFile: Sendable {
    let path: String

    private static let interval = Duration.seconds(2)

    func read() throws(ConfigurationFailure) -> ClusterSecret {
        try PrivateFile.check(path, "cluster-secret-file")
        guard let bytes = FileManager.default.contents(atPath: path) else {
            throw ConfigurationFailure("cluster-secret-file: \(path) cannot be read")
        }
        let trimmed = bytes.reversed().drop { $0 == 0x0A || $0 == 0x0D }.reversed()
        do throws(CallError) {
            return try ClusterSecret(Array(trimmed))
        } catch {
            throw ConfigurationFailure("cluster-secret-file: \(error.message)")
        }
    }

    /// Watches the file until the task is cancelled, and passes on the secrets that are valid after each change.
    func watch(from first: ClusterSecret, _ logger: Logger, use: (ClusterSecret) -> Void) async {
        var change = SecretChange(first)
        var told = ""
        while true {
            do {
                try await Task.sleep(for: Self.interval)
            } catch {
                return
            }
            do throws(ConfigurationFailure) {
                guard let valid = change.look(try read(), now: .now) else { continue }
                use(valid)
                logger.notice(
                    valid == change.current
                        ? "the previous cluster secret is no longer valid"
                        : "the cluster secret has changed; the previous one stays valid for \(SecretChange.overlap)")
                told = ""
            } catch {
                guard told != error.description else { continue }
                told = error.description
                logger.error("the cluster secret was not changed", metadata: ["error": "\(told)"])
            }
        }
    }
}

/// Decides which secrets are valid each time the secret's file has been read.
struct SecretChange {
    /// How long the previous secret stays valid. The other nodes' files must change within that time.
    static let overlap = Duration.seconds(3600)

    private(set) var current: ClusterSecret
    /// A new secret that was read once. It counts only if the next read finds it again, because the first read may have
    /// caught the file half written.
    private var candidate: ClusterSecret?
    private var overlapEnd: ContinuousClock.Instant?

    init(_ current: ClusterSecret) { self.current = current }

    /// Takes the secret that was just read, and returns the secrets that peers may use from now on, or nil if nothing
    /// has changed.
    mutating func look(_ found: ClusterSecret, now: ContinuousClock.Instant) -> ClusterSecret? {
        let isSettled = found == candidate
        candidate = found == current ? nil : found
        if found != current, isSettled {
            let valid = found.accepting(current)
            current = found
            candidate = nil
            overlapEnd = now + Self.overlap
            return valid
        }
        guard let end = overlapEnd, now >= end else { return nil }
        overlapEnd = nil
        return current
    }
}

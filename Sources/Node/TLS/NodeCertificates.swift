internal import Cluster
internal import Commands
internal import Glibc
internal import Logging

/// Tells operators how long the node's certificates last: those for clients, and those between nodes.
struct NodeCertificates: Sendable {
    private let https: HTTPSFiles?
    private let cluster: TLSPaths?

    private static let warningInterval: Duration = .seconds(6 * 3600)

    /// nil for a node without TLS.
    init?(_ settings: NodeSettings) {
        (https, cluster) = (settings.https, settings.cluster?.tls)
        if https == nil, cluster == nil { return nil }
    }

    private var lives: [CertificateLife] {
        let own: [CertificateLife] = https?.lives ?? []
        guard let cluster else { return own }
        do {
            return own + [
                try CertificateLife(PEMFile("tls-cert", cluster.certificate), isAuthority: false),
                try CertificateLife(PEMFile("tls-ca", cluster.authority), isAuthority: true),
            ]
        } catch {
            // The transport reports files that it cannot use.
            return own
        }
    }

    private var endings: [String] { lives.compactMap { $0.warning(now: time(nil)) } }

    var warnings: [String] { endings + [https?.warning].compactMap(\.self) }

    func append(to metrics: inout MetricsText) {
        metrics.family(
            "certificate_expiry_time_seconds", "gauge", "When a certificate expires, in seconds since 1970.",
            lives.map { ("setting=\"\($0.option)\"", "\($0.valid.upperBound)") })
    }

    /// Follows the files for clients, and writes to the log what expires soon, until the task is cancelled.
    func watch(_ logger: Logger) async {
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await https?.watch(logger) }
            group.addTask {
                while true {
                    for warning in endings { logger.warning("\(warning)") }
                    try await Task.sleep(for: Self.warningInterval)
                }
            }
        }
    }
}

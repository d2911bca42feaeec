internal import Coordination
internal import Cluster
internal import Commands
internal import Glibc
internal import Logging

/// An expired TLS certificate locks out clients or cuts the node off from its cluster. So this type warns operators in
/// advance, in the status, the metrics and the node's output. It covers the certificates for clients and those between
/// nodes. It also supplies the background job that reloads the certificates for clients when their files change.
struct NodeCertificates: Sendable {
    private let https: HTTPSFiles?
    private let cluster: TLSPaths?

    private static let warningInterval: Duration = .seconds(6 * 3600)

    /// Returns nil for a node without TLS.
    init?(_ settings: NodeSettings) {
        (https, cluster) = (settings.https, settings.cluster?.tls)
        if https == nil, cluster == nil { return nil }
    }

    private var validities: [CertificateValidity] {
        let own: [CertificateValidity] = https?.validities ?? []
        guard let cluster else { return own }
        do {
            return own + [
                try CertificateValidity(PEMFile("tls-cert", cluster.certificate), isAuthority: false),
                try CertificateValidity(PEMFile("tls-ca", cluster.authority), isAuthority: true),
            ]
        } catch {
            // The transport reports files that it cannot use.
            return own
        }
    }

    private var endings: [String] { validities.compactMap { $0.warning(now: time(nil)) } }

    var warnings: [String] { endings + [https?.warning].compactMap(\.self) }

    func append(to metrics: inout MetricsText) {
        metrics.family(
            "certificate_expiry_time_seconds", "gauge", "When a certificate expires, in seconds since 1970.",
            validities.map { ("setting=\"\($0.option)\"", "\($0.valid.upperBound)") })
    }

    /// Returns the jobs that watch the certificate files for clients, and that log which certificates expire soon.
    func orders(_ logger: Logger) -> [JobOrder] {
        let warning = StatelessJob {
            for text in endings { logger.warning("\(text)") }
            return .after(Self.warningInterval)
        }
        return [JobOrder("expiry of certificates", warning)]
            + (https.map { [JobOrder("certificates", $0.job(logger))] } ?? [])
    }
}

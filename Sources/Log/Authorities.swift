internal import Glibc

/// When Dataprism connects over TLS to a server such as Kafka, PostgreSQL or MySQL, it needs certificate authorities
/// against which to check the server's certificate. This finds the system's bundle of trusted authorities.
package enum Authorities {
    /// The path of the bundle: `SSL_CERT_FILE` if that is set, or else the usual path on Debian or Red Hat.
    package static var system: String {
        if let named: UnsafeMutablePointer<CChar> = getenv("SSL_CERT_FILE") { return String(cString: named) }
        let usual: [String] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]
        return usual.first { access($0, R_OK) == 0 } ?? usual[0]
    }
}

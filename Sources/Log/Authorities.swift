internal import Glibc

/// Finds the certificate authorities that this system trusts to sign the certificates of servers.
package enum Authorities {
    /// The file with the system's authorities.
    package static var system: String {
        if let named: UnsafeMutablePointer<CChar> = getenv("SSL_CERT_FILE") { return String(cString: named) }
        let usual: [String] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]
        return usual.first { access($0, R_OK) == 0 } ?? usual[0]
    }
}

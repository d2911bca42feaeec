internal import Foundation
package import NIOSSL

// The TLS settings with which commands connect to a node, and a node connects to an identity provider.

extension TLSConfiguration {
    /// Requires TLS 1.2 or newer, and trusts the authorities of the system, or those in `$SSL_CERT_FILE`, as other
    /// programs do.
    package static var ofClients: TLSConfiguration {
        var configuration: TLSConfiguration = .makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        if let path: String = ProcessInfo.processInfo.environment["SSL_CERT_FILE"], !path.isEmpty {
            configuration.trustRoots = .file(path)
        }
        return configuration
    }
}

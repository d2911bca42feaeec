internal import Foundation
package import NIOSSL

extension TLSConfiguration {
    /// Trusts the authorities of the system, or those in `$SSL_CERT_FILE`, as other programs do.
    package static var ofClients: TLSConfiguration {
        var configuration: TLSConfiguration = .makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        if let path: String = ProcessInfo.processInfo.environment["SSL_CERT_FILE"], !path.isEmpty {
            configuration.trustRoots = .file(path)
        }
        return configuration
    }
}

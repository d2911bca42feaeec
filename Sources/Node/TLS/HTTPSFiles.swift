internal import Coordination
internal import Commands
internal import Glibc
internal import Logging
internal import NIOCore
internal import NIOSSL
internal import Postgres
internal import Synchronization

/// Loads the files for TLS with clients: the node's certificate and key, and the authority that signs clients'
/// certificates. The files may be replaced while the node runs. New connections then use the newest valid files, and
/// open connections go on.
final class HTTPSFiles: Sendable {
    struct Paths: Sendable {
        var certificate: String
        var key: String
        /// The authority's file, or nil if clients cannot log in with certificates.
        var clientAuthority: String?
    }

    private struct Content: Equatable {
        let certificate: PEMFile
        let key: PEMFile
        let clientAuthority: PEMFile?

        init(_ paths: Paths) throws(ConfigurationFailure) {
            certificate = try PEMFile("http-cert", paths.certificate)
            key = try PEMFile("http-key", paths.key, isPrivate: true)
            clientAuthority =
                if let path: String = paths.clientAuthority { try PEMFile("http-client-ca", path) } else { nil }
        }
    }

    private struct Loaded {
        let content: Content
        let context: NIOSSLContext
        let postgres: ServerTLS
        let validities: [CertificateValidity]
    }

    private static let interval: Duration = .seconds(1)

    private let paths: Paths
    private let loaded: Mutex<Loaded>
    private let refusal: Mutex<String?> = Mutex(nil)

    init(_ paths: Paths) throws(ConfigurationFailure) {
        self.paths = paths
        loaded = Mutex(try Self.load(try Content(paths)))
    }

    var context: NIOSSLContext { loaded.withLock { $0.context } }
    var postgres: ServerTLS { loaded.withLock { $0.postgres } }
    var validities: [CertificateValidity] { loaded.withLock { $0.validities } }
    /// Set while the files hold something that the node cannot use.
    var warning: String? { refusal.withLock { $0 } }

    private static func load(_ content: Content) throws(ConfigurationFailure) -> Loaded {
        var validities: [CertificateValidity] = [try CertificateValidity(content.certificate, isAuthority: false)]
        var configuration: TLSConfiguration = .makeServerConfiguration(
            certificateChain: try content.certificate.certificates().map { .certificate($0) },
            privateKey: .privateKey(try content.key.key()))
        configuration.minimumTLSVersion = .tlsv12
        configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
        configuration.applicationProtocols = ["http/1.1"]
        // The timeout is short, because few clients answer TLS's closing message, and a stopping node waits for all
        // connections.
        configuration.shutdownTimeout = .seconds(2)
        configuration.trustRoots = .certificates(try content.clientAuthority?.certificates() ?? [])
        if let authority: PEMFile = content.clientAuthority {
            configuration.certificateVerification = .optionalVerification
            // Browsers then offer only certificates of this authority.
            configuration.sendCANameList = true
            validities.append(try CertificateValidity(authority, isAuthority: true))
        }
        if let problem: String = validities.compactMap({ $0.problem(now: time(nil)) }).first {
            throw ConfigurationFailure(problem)
        }
        do {
            let context: NIOSSLContext = try NIOSSLContext(configuration: configuration)
            configuration.applicationProtocols = ["postgresql"]
            let shown: [UInt8] = try content.certificate.certificates().first?.toDERBytes() ?? []
            let postgres: ServerTLS = ServerTLS(
                context: try NIOSSLContext(configuration: configuration), binding: Certificate(der: shown)?.bindingHash)
            return Loaded(content: content, context: context, postgres: postgres, validities: validities)
        } catch {
            throw ConfigurationFailure(
                "http-key: \(content.key.path) is not the key of the certificate in \(content.certificate.path)")
        }
    }

    /// Returns the job that reloads the files when they change.
    func job(_ logger: Logger) -> some Job {
        StatefulJob<Result<Content, ConfigurationFailure>?>(nil) { [self] before in
            let found: Result<Content, ConfigurationFailure> = Result { () throws(ConfigurationFailure) in
                try Content(paths)
            }
            // Two reads in a row must agree, because a read may catch a file half written, or the new key beside the
            // old certificate.
            guard found == exchange(&before, with: found) else { return .after(Self.interval) }
            do throws(ConfigurationFailure) {
                let content: Content = try found.get()
                if content != loaded.withLock({ $0.content }) {
                    let new: Loaded = try Self.load(content)
                    loaded.withLock { $0 = new }
                    logger.notice("new connections of clients use the new certificates")
                }
                refusal.withLock { $0 = nil }
            } catch {
                let text: String = "\(error); the node goes on with the certificates that it has"
                if refusal.withLock({ exchange(&$0, with: text) }) != text { logger.error("\(text)") }
            }
            return .after(Self.interval)
        }
    }
}

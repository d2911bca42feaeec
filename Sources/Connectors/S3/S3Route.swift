internal import Actors
internal import AsyncHTTPClient
internal import Foundation
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// The network settings of requests to S3: which proxy they use, and which certificate authorities they trust. Buckets
/// with the same settings share their HTTP clients.
struct S3Route: Hashable, Sendable {
    private var proxy: HTTPClient.Configuration.Proxy?
    /// The file with the only trusted authorities, and a file with authorities that are trusted besides the system's.
    private let onlyAuthorities: String?
    private let moreAuthorities: String?

    /// The clients for each route. They are kept here because a client must not end before the process does.
    private static let clients = Mutex<[S3Route: HostClients]>([:])

    /// Reads the settings from the environment. With `usesTLS`, the files of authorities must be readable now.
    init(_ variables: [String: String], bundle: String?, usesTLS: Bool) throws(ConnectorError) {
        onlyAuthorities = variables["AWS_CA_BUNDLE"] ?? bundle
        moreAuthorities = onlyAuthorities == nil ? variables["SSL_CERT_FILE"] : nil
        if usesTLS, let path = onlyAuthorities ?? moreAuthorities {
            var count = 0
            do { count = try NIOSSLCertificate.fromPEMFile(path).count } catch { count = 0 }
            guard count > 0 else {
                let name = onlyAuthorities == nil ? "SSL_CERT_FILE" : "AWS_CA_BUNDLE"
                throw ConnectorError("\(name): \(path) cannot be read, or has no certificates; name a PEM file")
            }
        }
        guard let address = variables["DATAPRISM_S3_PROXY"] else { return }
        // The message leaves the address out, because it may have a password.
        guard let url = URLComponents(string: address), url.scheme == "http", let host = url.host, !host.isEmpty,
            (1...65_535).contains(url.port ?? 80)
        else {
            throw ConnectorError("DATAPRISM_S3_PROXY must be like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")
        }
        proxy = .server(
            host: host.trimmingCharacters(in: ["[", "]"]), port: url.port ?? 80,
            authorization: url.user.map { .basic(username: $0, password: url.password ?? "") })
    }

    /// This route without its proxy.
    var direct: S3Route {
        var route = self
        route.proxy = nil
        return route
    }

    func client(for url: String) -> HTTPClient {
        Self.clients.withLock { clients -> HostClients in
            if let client = clients[self] { return client }
            var tls = TLSConfiguration.makeClientConfiguration()
            if let onlyAuthorities { tls.trustRoots = .file(onlyAuthorities) }
            if let moreAuthorities { tls.additionalTrustRoots = [.file(moreAuthorities)] }
            var configuration = HTTPClient.Configuration(
                tlsConfiguration: tls, redirectConfiguration: .disallow,
                timeout: .init(connect: .seconds(5), read: .seconds(30)), proxy: proxy)
            // Replays read far ahead in the archive.
            configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 64
            let client: HostClients = HostClients(configuration)
            clients[self] = client
            return client
        }.client(for: url)
    }
}

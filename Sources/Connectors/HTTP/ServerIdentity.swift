package import AsyncHTTPClient
internal import CCrypto
internal import Foundation
internal import NIOCore
internal import NIOSSL
internal import Synchronization

/// Checks that a server's TLS certificate is for the host name that was asked for. This file also makes Dataprism's
/// HTTP clients, so that each runs the check.
///
/// NIOSSL's own check is too weak, because it also accepts a certificate for the IP address that the name has led to.
/// An attacker who can change DNS would then need only a certificate for an address of their own.
package enum ServerIdentity {
    package struct Mismatch: Error, CustomStringConvertible {
        let host: String

        package var description: String { "its certificate is not for the host \(host)" }
    }

    /// Call it after the handshake, and before anything is sent.
    static func check(_ channel: any Channel, isFor host: String) -> EventLoopFuture<Void> {
        channel.nioSSL_peerCertificate().flatMapThrowing { certificate in
            guard let certificate, try fits(certificate, host) else { throw Mismatch(host: host) }
        }.flatMapErrorThrowing { error in
            // A connection without TLS has no certificate to check.
            guard error as? ChannelPipelineError == .notFound else { throw error }
        }
    }

    private static func fits(_ certificate: NIOSSLCertificate, _ given: String) throws -> Bool {
        // For a certificate without alternative names, NIOSSL has already compared the common name.
        if certificate._subjectAlternativeNames().isEmpty { return true }
        let parsed: OpaquePointer? = try certificate.toDERBytes().withUnsafeBufferPointer { bytes in
            var start: UnsafePointer<UInt8>? = bytes.baseAddress
            return d2i_X509(nil, &start, bytes.count)
        }
        guard let parsed else { return false }
        defer { X509_free(parsed) }
        let host: String = given.trimmingCharacters(in: ["[", "]", "."])
        return X509_check_ip_asc(parsed, host, 0) == 1
            || X509_check_host(parsed, host, 0, UInt32(X509_CHECK_FLAG_NEVER_CHECK_SUBJECT), nil) == 1
    }
}

extension HTTPClient {
    /// A client for one host. All clients are made here, so that each checks its ``ServerIdentity``.
    package static func make(for host: String, _ given: Configuration) -> HTTPClient {
        var configuration: Configuration = given
        // The library can give up a connection that is open only with these two settings.
        configuration.connectionPool.retryConnectionEstablishment = false
        configuration.httpVersion = .http1Only
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = max(
            128, given.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit)
        configuration.http1_1ConnectionDebugInitializer = { channel in
            let checked: EventLoopFuture<Void> = ServerIdentity.check(channel, isFor: host)
            checked.whenFailure { _ in channel.close(promise: nil) }
            return checked
        }
        return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }
}

/// A client for each host that the operator has named. They last as long as the process.
package final class HostClients: Sendable {
    private let configuration: HTTPClient.Configuration
    private let clients: Mutex<[String: HTTPClient]> = Mutex([:])

    package init(_ configuration: HTTPClient.Configuration) { self.configuration = configuration }

    package func client(for url: String) -> HTTPClient {
        let host: String = URL(string: url)?.host ?? ""
        return clients.withLock { clients in
            let client: HTTPClient = clients[host] ?? .make(for: host, configuration)
            clients[host] = client
            return client
        }
    }
}

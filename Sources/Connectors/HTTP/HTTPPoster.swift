package import Actors
internal import AsyncHTTPClient
internal import Foundation
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// Posts the requests of HTTP sinks over the network, but only to hosts that the node's ``PostTargets`` allow. This
/// file also resolves host names, and caches HTTP clients that are pinned to one address, so that DNS cannot change the
/// address after it was checked.
package struct HTTPPoster: Poster {
    private let targets: PostTargets

    package init(targets: PostTargets) { self.targets = targets }

    /// How long a server may take for an answer.
    private static let answerLimit = TimeAmount.seconds(30)
    /// How long the body of an answer may take. The status counts without it.
    private static let bodyLimit = Duration.seconds(2)
    /// How much of an answer is read.
    private static let answerBytesMax = 65_536

    package func post(
        _ body: [UInt8], to url: String, headers: [(name: String, value: String)]
    ) async throws(ConnectorError) -> PostAnswer {
        let endpoint = try HTTPEndpoint(url)
        var request = HTTPClientRequest(url: url)
        request.method = .POST
        for (name, value) in headers { request.headers.add(name: name, value: value) }
        request.body = .bytes(ByteBuffer(bytes: body))
        let allowed: [String] = try await addresses(of: endpoint.host, port: endpoint.port)
        do {
            return try await endpoint.send(request, to: allowed, timeout: Self.answerLimit) { response in
                PostAnswer(
                    status: Int(response.status.code), text: await Self.beginning(of: response.body),
                    retryAfter: response.headers.first(name: "Retry-After"))
            }
        } catch {
            throw ConnectorError("cannot post to \(url): \(error.reason)")
        }
    }

    /// As much of a body as comes in time. Reading all of it lets the connection be used again.
    private static func beginning(of body: HTTPClientResponse.Body) async -> String {
        await withTaskGroup(of: String?.self) { group in
            group.addTask {
                var text = ""
                do {
                    for try await part in body {
                        text += String(buffer: part)
                        if text.utf8.count >= answerBytesMax { break }
                    }
                } catch {
                    text += " (the rest of the answer did not come)"
                }
                return text
            }
            group.addTask {
                do {
                    try await Task.sleep(for: bodyLimit)
                } catch {
                    // The body has come.
                }
                return nil
            }
            var text = ""
            for await part in group {
                group.cancelAll()
                text = part ?? text
            }
            return text
        }
    }

    /// Returns the host's addresses that sinks may post to. A host that the operator has named is returned as it is.
    private func addresses(of host: String, port: Int) async throws(ConnectorError) -> [String] {
        switch targets.isNamed(host, port: port) {
        case true: return [host]
        case nil:
            throw ConnectorError("sinks may not post to \(host):\(port): start the node with --post-to \(host), too")
        default: break
        }
        let found = await HostAddress.all(of: host)
        let refusals = found.compactMap { targets.refusal(of: $0.bytes) }
        if let refusal = refusals.first, refusals.count == found.count {
            throw ConnectorError(
                "sinks may not post to \(host), \(refusal): start the node with --post-to \(host) to allow it")
        }
        return found.filter { targets.refusal(of: $0.bytes) == nil }.map(\.text)
    }
}

/// An address of a host.
struct HostAddress: Sendable, Equatable {
    /// The address as it is written in a URL, without brackets.
    var text: String
    /// The address in binary: 4 bytes for IPv4, and 16 for IPv6.
    var bytes: [UInt8]

    /// Resolves a host's name on a thread of its own, because the call blocks. Returns no addresses for an unknown
    /// host.
    static func all(of host: String) async -> [HostAddress] {
        await withCheckedContinuation { continuation in
            Thread.detachNewThread { continuation.resume(returning: look(host)) }
        }
    }

    private static func look(_ host: String) -> [HostAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, &hints, &list) == 0 else { return [] }
        defer { freeaddrinfo(list) }
        var found: [HostAddress] = []
        var next = list
        while let entry = next?.pointee {
            next = entry.ai_next
            guard let address = entry.ai_addr else { continue }
            let raw = UnsafeRawPointer(address)
            let bytes: [UInt8]
            switch entry.ai_family {
            case AF_INET: bytes = withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in.self).sin_addr) { Array($0) }
            case AF_INET6: bytes = withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in6.self).sin6_addr) { Array($0) }
            default: continue
            }
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            guard getnameinfo(address, entry.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0
            else {
                continue
            }
            found.append(
                HostAddress(
                    text: String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self),
                    bytes: bytes))
        }
        return found
    }
}

/// Clients that reach a host at one address, whatever its name stands for by then.
actor PostClients {
    static let shared = PostClients()

    private var clients: [(host: String, address: String, client: HTTPClient)] = []

    /// The most clients that are kept. Beyond that, the oldest client is shut down.
    private static let clientsMax = 32

    func client(for host: String, at address: String) async -> HTTPClient {
        if let known = clients.first(where: { $0.host == host && $0.address == address }) { return known.client }
        // A redirect would lead to a host that the sink was not told to post to.
        var configuration = HTTPClient.Configuration(
            redirectConfiguration: .disallow, timeout: .init(connect: .seconds(5)))
        // The callers limit their own concurrency.
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 4_096
        if address != host { configuration.dnsOverride = [host: address] }
        if let path: String = ProcessInfo.processInfo.environment["SSL_CERT_FILE"], access(path, R_OK) == 0 {
            var tls: TLSConfiguration = .makeClientConfiguration()
            tls.additionalTrustRoots = [.file(path)]
            configuration.tlsConfiguration = tls
        }
        let client: HTTPClient = .make(for: host, configuration)
        clients.append((host, address, client))
        if clients.count > Self.clientsMax {
            let oldest = clients.removeFirst().client
            do {
                try await oldest.shutdown()
            } catch {
                // A request that still uses the old client fails, and is made again.
            }
        }
        return client
    }
}

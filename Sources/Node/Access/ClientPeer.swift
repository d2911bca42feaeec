internal import Commands
internal import Glibc
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

// Before a node accepts a log-in, it must know where the request comes from, and whether a password could travel safely
// on that way. Behind a reverse proxy, the socket does not tell. `ClientConnection` works these facts out from the
// socket, the client's certificate and a trusted proxy's `X-Forwarded-*` headers. `ClientPeer` is the result.

/// Where a request comes from: the client's address and certificate, and whether a secret may travel on its connection.
struct ClientPeer: Sendable {
    /// The client's IP address.
    var address: String
    /// Whether a secret may travel this way: on loopback, with TLS, or through a proxy that the operator has named.
    var isPrivate: Bool
    /// The common name of the client's certificate, if it has shown one that the clients' authority has signed.
    var certificateName: String?
}

/// What is known about the other end of one connection. It is worked out once.
final class ClientConnection: Sendable {
    /// The connection whose request the present task is handling.
    @TaskLocal static var current: ClientConnection?

    /// The client that has last logged in on this connection.
    let admission: Mutexed<Admission?> = Mutexed(nil)

    private let direct: ClientPeer
    /// The trusted proxies. The list is empty unless the other end of this connection is such a proxy.
    private let proxies: [AddressRange]
    private let certificate: Mutex<(name: String, expires: Int)?> = Mutex(nil)

    init(from remote: SocketAddress?, isEncrypted: Bool, proxies: [AddressRange]) {
        let address: IPAddress? = remote?.ipAddress.flatMap { IPAddress($0) }
        let isProxy: Bool = address.map { address in proxies.contains { $0.contains(address) } } ?? false
        self.proxies = isProxy ? proxies : []
        direct = ClientPeer(
            address: address?.description ?? "unknown", isPrivate: isEncrypted || isProxy || address?.isLoopback == true
        )
    }

    var isProxy: Bool { !proxies.isEmpty }

    /// Notes the certificate that the other end has shown. A proxy's certificate is ignored, because it says nothing
    /// about the proxy's clients.
    func accept(certificateOf name: String, expires: Int) {
        if !isProxy { certificate.withLock { $0 = (name, expires) } }
    }

    /// The other end of the connection, which may be a proxy. Once its certificate has expired, the certificate's name
    /// no longer counts.
    var peer: ClientPeer {
        var peer: ClientPeer = direct
        if let shown = certificate.withLock({ $0 }), time(nil) <= shown.expires { peer.certificateName = shown.name }
        return peer
    }

    /// The client of one request. A proxy sends the requests of many clients on one connection.
    func peer(of headers: HTTPHeaders) -> ClientPeer {
        isProxy ? peer(forwardedFor: headers["x-forwarded-for"], scheme: headers["x-forwarded-proto"]) : peer
    }

    /// The client that a proxy names in `X-Forwarded-For` and `X-Forwarded-Proto`.
    func peer(forwardedFor addresses: [String], scheme: [String]) -> ClientPeer {
        func items(_ values: [String]) -> [String] {
            values.flatMap { $0.lowercased().split { $0 == "," || $0 == " " || $0 == "\t" }.map(String.init) }
        }
        var peer: ClientPeer = direct
        // Each proxy appends its own client's address. Anything before the last untrusted address may be forged.
        for item in items(addresses).reversed() {
            guard let address: IPAddress = IPAddress(forwarded: item) else { break }
            peer.address = address.description
            guard proxies.contains(where: { $0.contains(address) }) else { break }
        }
        peer.isPrivate = !items(scheme).contains("http")
        return peer
    }
}

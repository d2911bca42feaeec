package import Coordination
package import NIOCore
package import NIOSSL
package import Session

/// Decides which clients the PostgreSQL server admits. The node implements it with the same rules as for its other
/// ports.
///
/// For each new connection, the server first asks for a ``Challenge``. It then collects the client's ``Proof``, and
/// passes that to ``admit(_:_:)``.
package protocol Authenticator: Sendable {
    /// The node's TLS settings, or nil if the node has no certificate.
    var tls: ServerTLS? { get }

    /// Returns how the client has to prove its identity. Throws if the node is not ready, or if the client may not
    /// connect in this way.
    func challenge(_ connectingClient: ConnectingClient) async throws(SessionError) -> Challenge

    func admit(_ connectingClient: ConnectingClient, _ proof: Proof) async throws(SessionError) -> Entry
}

package struct ServerTLS: Sendable {
    package let context: NIOSSLContext
    /// The hash of the certificate that binds SCRAM to a connection (RFC 5929). nil if its signature names no hash.
    package let binding: [UInt8]?

    package init(context: NIOSSLContext, binding: [UInt8]?) { (self.context, self.binding) = (context, binding) }
}

/// A client that has not logged in yet.
package struct ConnectingClient: Sendable {
    package let user: String
    package let address: SocketAddress?
    package let isEncrypted: Bool
    /// The client's certificate, if the authority for clients has signed it.
    package let certificate: NIOSSLCertificate?
}

package enum Challenge: Sendable {
    case nothing(Entry)
    /// A name without a password has a made-up verifier, so that the exchange looks the same.
    case password(PasswordVerifier)
    case token
}

package enum Proof: Sendable {
    /// The verifier that the client's proof fits. nil if it was wrong.
    case password(fits: PasswordVerifier?)
    case token(String)
}

/// What the server learns about a client that was admitted.
package struct Entry: Sendable {
    package let client: Client
    package let user: String
    /// What this connection counts against its roles' limit of connections.
    package let share: RoleUse.Share?
    /// Asked before each statement. Returns the reason if the log-in no longer counts. Sessions check users themselves.
    package let lapse: @Sendable () -> SessionError?

    package init(
        _ client: Client, user: String, share: RoleUse.Share?, lapse: @escaping @Sendable () -> SessionError?
    ) {
        (self.client, self.user, self.share, self.lapse) = (client, user, share, lapse)
    }
}

package import Coordination
internal import FoundationEssentials
package import NIOCore
package import Session

/// Checks the password of a PostgreSQL client without the password crossing the network. This is the server's side of
/// SCRAM-SHA-256 (RFC 5802 and 7677): ``StartUp`` passes the client's two messages to ``begin(_:)`` and ``end(_:)``,
/// and sends back their results. Over TLS, the client may also tie its proof to the server's certificate (*channel
/// binding*).
package struct ScramExchange {
    private static let plain: String = "SCRAM-SHA-256"
    private static let bound: String = "SCRAM-SHA-256-PLUS"

    private let verifier: PasswordVerifier
    private let binding: [UInt8]?
    /// How the client's last message must begin.
    private var expected: String = ""
    /// The first two messages, which both sides sign.
    private var transcript: String = ""
    /// False if the client's first message shows that somebody has changed the list of mechanisms.
    private var isIntact: Bool = true

    package init(_ verifier: PasswordVerifier, binding: [UInt8]?) {
        (self.verifier, self.binding) = (verifier, binding)
    }

    /// The list that the client chooses from.
    package var mechanisms: String { (binding == nil ? "" : Self.bound + "\0") + Self.plain + "\0\0" }

    /// Takes the client's first message, and returns the server's.
    package mutating func begin(_ message: ByteBuffer) throws(SessionError) -> String {
        var body: MessageBody = MessageBody(message)
        let mechanism: String = try body.text()
        guard mechanism == Self.plain || mechanism == Self.bound && binding != nil else {
            throw .violation("client selected an invalid SASL authentication mechanism")
        }
        let first: String = String(buffer: try body.value() ?? ByteBuffer())
        try body.end()
        // The way of binding, another user to act as, the user, and the nonce. The start-up has named the user already.
        let parts: [Substring] = first.split(separator: ",", omittingEmptySubsequences: false)
        let ways: [Substring] = mechanism == Self.bound ? ["p=tls-server-end-point"] : ["n", "y"]
        guard parts.count >= 4, ways.contains(parts[0]), parts[1].isEmpty, parts[2].hasPrefix("n="),
            parts[3].hasPrefix("r="), parts[3].utf8.allSatisfy({ (0x21...0x7E).contains($0) })
        else { throw .violation("malformed SCRAM message") }
        isIntact = parts[0] != "y" || binding == nil
        let nonce: String = parts[3] + Self.base64((0..<18).map { _ in UInt8.random(in: .min ... .max) })
        let channel: [UInt8] = Array((parts[0] + ",,").utf8) + (mechanism == Self.bound ? binding ?? [] : [])
        expected = "c=\(Self.base64(channel)),\(nonce)"
        let answer: String = "\(nonce),s=\(Self.base64(verifier.salt)),i=\(verifier.rounds)"
        transcript = parts[2...].joined(separator: ",") + "," + answer
        return answer
    }

    /// Takes the client's last message, and returns the server's. Returns nil if the client's proof is wrong or
    /// malformed.
    package func end(_ message: ByteBuffer) -> String? {
        var parts: [Substring] = String(buffer: message).split(separator: ",", omittingEmptySubsequences: false)
        guard isIntact, let last: Substring = parts.popLast(), last.hasPrefix("p="),
            let proof: Data = Data(base64Encoded: String(last.dropFirst(2))),
            parts.prefix(2).joined(separator: ",") == expected
        else { return nil }
        let signed: String = transcript + "," + parts.joined(separator: ",")
        return verifier.signature(of: signed, ifProvenBy: Array(proof)).map { "v=" + Self.base64($0) }
    }

    private static func base64(_ bytes: [UInt8]) -> String { Data(bytes).base64EncodedString() }
}

internal import Foundation

/// The checked URL of a node, as a user has given it. It knows whether secrets may be sent there, and under which name
/// a log-in for it is saved.
package struct NodeURL: Sendable {
    /// The URL, without a slash at its end.
    let text: String
    let isEncrypted: Bool
    /// Whether a secret may be sent there, because the connection uses TLS or stays on this machine.
    let isPrivate: Bool
    /// A text that is the same for all ways to write this address, such as `https-a.example.com-7070`.
    let identity: String

    package init(_ given: String) throws(ConfigurationFailure) {
        var text: String = given
        while text.hasSuffix("/") { text.removeLast() }
        guard let parts: URLComponents = URLComponents(string: text, encodingInvalidCharacters: false),
            let scheme: String = parts.scheme?.lowercased(), ["http", "https"].contains(scheme),
            let host: String = parts.host?.lowercased(), !host.isEmpty, (1...65_535).contains(parts.port ?? 80)
        else {
            throw ConfigurationFailure("url: \"\(text)\" is not http://HOST:PORT, such as http://127.0.0.1:7070")
        }
        self.text = text
        isEncrypted = scheme == "https"
        isPrivate = isEncrypted || IPAddress.isLoopback(host: host)
        identity = "\(scheme)-\(host)-\(parts.port ?? (isEncrypted ? 443 : 80))\(parts.path)"
    }
}

package import Actors

/// Gives connectors their access to the outside: secrets, and the servers that the node's operator allows.
///
/// Anybody who may create a source or sink can name any host in SQL, including an internal one. So connectors resolve
/// host names through this type, which returns only the addresses that the node's settings (`--post-to`) permit.
package struct OutboundAccess: Sendable {
    package let secrets: Secrets
    package let targets: PostTargets

    package init(secrets: Secrets, targets: PostTargets) { (self.secrets, self.targets) = (secrets, targets) }

    /// The addresses of a host that may be used, at least one. Connect to these, and check a certificate against the
    /// host's name. If the operator has named the host, it is returned as it is.
    package func addresses(of host: String, port: Int) async throws(ConnectorError) -> [String] {
        switch targets.isNamed(host, port: port) {
        case true: return [host]
        case nil:
            throw ConnectorError(
                "connectors may not reach \(host):\(port): start the node with --post-to \(host), too")
        default: break
        }
        let found: [HostAddress] = await HostAddress.all(of: host)
        let allowed: [HostAddress] = found.filter { targets.refusal(of: $0.bytes) == nil }
        guard allowed.isEmpty else { return allowed.map(\.text) }
        guard let refusal: String = found.first.flatMap({ targets.refusal(of: $0.bytes) }) else {
            throw ConnectorError("\(host) has no address")
        }
        throw ConnectorError(
            "connectors may not reach \(host), \(refusal): start the node with --post-to \(host) to allow it")
    }
}

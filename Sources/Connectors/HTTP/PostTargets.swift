package import Actors

/// The hosts that sinks may post to. The restriction keeps the author of a statement from using the node to reach
/// servers that the author could not reach directly.
package struct PostTargets: Sendable, Equatable {
    /// The allowed hosts, each as `host` or `host:port`, where `*.example.com` stands for all hosts below that domain.
    /// If the set is empty, all servers are allowed except those that ``refusal(of:)`` refuses.
    private let named: Set<String>
    /// Whether sinks may post to the node's own machine. That is harmless if only users of this machine reach the node,
    /// because they can reach the machine's other ports anyway.
    private let allowsOwnMachine: Bool

    package static let standard = PostTargets()

    private init() { (named, allowsOwnMachine) = ([], true) }

    /// Allows the hosts that the operator has named with `--post-to`.
    ///
    /// - Parameter servesOthers: whether clients on other machines can reach the node.
    package init(_ named: [String], servesOthers: Bool) throws(ConnectorError) {
        for name in named where name.contains("/") || name.isEmpty {
            throw ConnectorError("post-to: \"\(name)\" is not HOST or HOST:PORT, such as hooks.example.com")
        }
        // An IPv6 address has brackets before a port.
        self.named = Set(named.map { $0.lowercased().filter { $0 != "[" && $0 != "]" } })
        allowsOwnMachine = !servesOthers
    }

    /// Returns true if the operator has named the host, false if no host is named and its addresses must be checked,
    /// and nil if the host is refused because only other hosts are named.
    package func isNamed(_ host: String, port: Int) -> Bool? {
        let host = host.lowercased()
        for name in [host, "\(host):\(port)"] {
            if named.contains(where: { $0.hasPrefix("*.") ? name.hasSuffix($0.dropFirst()) : name == $0 }) {
                return true
            }
        }
        return named.isEmpty ? false : nil
    }

    /// Returns why nothing may be posted to an address of 4 or 16 bytes, or nil if posting is allowed.
    package func refusal(of address: [UInt8]) -> String? {
        // An IPv4 address that is embedded in IPv6 (mapped, or for NAT64) is judged as IPv4.
        let prefixes: [[UInt8]] = [
            [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF], [0, 0x64, 0xFF, 0x9B, 0, 0, 0, 0, 0, 0, 0, 0],
        ]
        if address.count == 16, prefixes.contains(where: { address.starts(with: $0) }) {
            return refusal(of: Array(address.suffix(4)))
        }
        let isOwn: Bool
        let isLocal: Bool
        if address.count == 4 {
            isOwn = address[0] == 127 || address[0] == 0
            isLocal = address.starts(with: [169, 254])
        } else {
            isOwn = address.dropLast().allSatisfy { $0 == 0 } && (address.last ?? 0) <= 1
            // AWS has its metadata service in fd00:ec2::/32.
            isLocal = address[0] == 0xFE && address[1] & 0xC0 == 0x80 || address.starts(with: [0xFD, 0, 0x0E, 0xC2])
        }
        if isLocal { return "an address where clouds keep their machines' credentials" }
        return isOwn && !allowsOwnMachine ? "the machine of the node itself, which serves others" : nil
    }
}

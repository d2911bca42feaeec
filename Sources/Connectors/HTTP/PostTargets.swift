package import Actors

/// The hosts that sinks may post to. The restriction keeps the author of a statement from using the node to reach
/// servers that the author could not reach directly.
package struct PostTargets: Sendable, Equatable {
    /// `host` or `host:port`, where `*.example.com` stands for all hosts below it; empty for all servers but those that ``refusal(of:)`` names.
    private let named: Set<String>
    /// Whether sinks may post to the node's own machine. That is harmless if only users of this machine reach the node,
    /// because they can reach the machine's other ports anyway.
    private let allowsOwnMachine: Bool

    package static let standard = PostTargets()

    private init() { (named, allowsOwnMachine) = ([], true) }

    /// - Parameter servesOthers: whether clients may be elsewhere.
    package init(_ named: [String], servesOthers: Bool) throws(ConnectorError) {
        for name in named where name.contains("/") || name.isEmpty {
            throw ConnectorError("post-to: \"\(name)\" is not HOST or HOST:PORT, such as hooks.example.com")
        }
        // An IPv6 address has brackets before a port.
        self.named = Set(named.map { $0.lowercased().filter { $0 != "[" && $0 != "]" } })
        allowsOwnMachine = !servesOthers
    }

    /// Whether the addresses of a host need no look, because the operator has named it.
    ///
    /// - Returns: nil if it is refused, since others are named.
    package func isNamed(_ host: String, port: Int) -> Bool? {
        let host = host.lowercased()
        for name in [host, "\(host):\(port)"] {
            if named.contains(where: { $0.hasPrefix("*.") ? name.hasSuffix($0.dropFirst()) : name == $0 }) {
                return true
            }
        }
        return named.isEmpty ? false : nil
    }

    /// Why nothing is posted to an address of 4 or 16 bytes; nil if it is.
    package func refusal(of address: [UInt8]) -> String? {
        // IPv4 in IPv6, as it is or for a translator.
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
            // fd00:ec2::/32 is a cloud's.
            isLocal = address[0] == 0xFE && address[1] & 0xC0 == 0x80 || address.starts(with: [0xFD, 0, 0x0E, 0xC2])
        }
        if isLocal { return "an address where clouds keep their machines' credentials" }
        return isOwn && !allowsOwnMachine ? "the machine of the node itself, which serves others" : nil
    }
}

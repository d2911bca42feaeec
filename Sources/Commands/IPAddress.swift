internal import Glibc

/// A parsed IP address, for recognising loopback addresses and trusted proxies. An IPv4 address is kept as
/// `::ffff:a.b.c.d`, which is how an IPv6 socket sees it.
package struct IPAddress: Sendable, Equatable, CustomStringConvertible {
    private static let version4Prefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]

    /// The address, always as 16 bytes.
    package let bytes: [UInt8]

    package init?(_ text: String) {
        var bytes: [UInt8] = Array(repeating: 0, count: 16)
        if inet_pton(AF_INET, text, &bytes) == 1 {
            self.bytes = Self.version4Prefix + bytes.prefix(4)
        } else if inet_pton(AF_INET6, text, &bytes) == 1 {
            self.bytes = bytes
        } else {
            return nil
        }
    }

    /// Parses an address as proxies write it. Some of them add brackets or the port.
    package init?(forwarded text: String) {
        let host: Substring =
            if text.hasPrefix("[") {
                text.dropFirst().prefix { $0 != "]" }
            } else if text.count(where: { $0 == ":" }) == 1 {
                text.prefix { $0 != ":" }
            } else {
                text[...]
            }
        self.init(String(host))
    }

    var isVersion4: Bool { bytes.starts(with: Self.version4Prefix) }
    package var isLoopback: Bool { isVersion4 ? bytes[12] == 127 : bytes == Array(repeating: 0, count: 15) + [1] }

    package var description: String {
        var text: [CChar] = Array(repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(
            isVersion4 ? AF_INET : AF_INET6, Array(bytes.suffix(isVersion4 ? 4 : 16)), &text,
            socklen_t(INET6_ADDRSTRLEN))
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    /// Whether a host's name or address means this machine. Names are not looked up.
    package static func isLoopback(host: String) -> Bool {
        host.lowercased() == "localhost" || IPAddress(forwarded: host)?.isLoopback == true
    }
}

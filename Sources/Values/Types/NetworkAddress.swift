internal import Glibc

/// A value of PostgreSQL's types `inet` and `cidr`, such as `192.168.0.1/24`: an IPv4 or IPv6 address, and how many of
/// its first bits name the network. Columns store such values as text. This type parses and prints that text, and does
/// the bit arithmetic for SQL's network functions.
package struct NetworkAddress: Equatable {
    package var bits: UInt128 = 0
    /// The number of bits in the address: 32 for IPv4, and 128 for IPv6.
    package private(set) var width: Int
    package var length: Int

    package init(bytes: some Collection<UInt8>, length: Int) {
        bits = bytes.reduce(0) { $0 << 8 | UInt128($1) }
        width = 8 * bytes.count
        self.length = length
    }

    /// Parses an `inet`, or a `cidr` if `isNetwork` is set. A `cidr` must have no bits set after its prefix length.
    package init(parsing text: some Collection<UInt8>, isNetwork: Bool = false) throws(RowFailure) {
        var shown: String { "\"\(String(decoding: text, as: UTF8.self))\"" }
        guard let address = Self.read(text, isNetwork: isNetwork) else {
            throw RowFailure(
                .invalidTextRepresentation, "invalid input syntax for type \(isNetwork ? "cidr" : "inet"): \(shown)")
        }
        self = address
        if isNetwork, self != network { throw RowFailure(.invalidTextRepresentation, "invalid cidr value: \(shown)") }
    }

    private static func number(_ digits: some Collection<UInt8>, upTo most: Int) -> Int? {
        guard (1...9).contains(digits.count), digits.allSatisfy({ (0x30...0x39).contains($0) }) else { return nil }
        let value: Int = digits.reduce(0) { 10 * $0 + Int($1 - 0x30) }
        return value <= most ? value : nil
    }

    private static func read(_ text: some Collection<UInt8>, isNetwork: Bool) -> NetworkAddress? {
        let host = text.prefix { $0 != UInt8(ascii: "/") }
        let isLong: Bool = host.contains(UInt8(ascii: ":"))
        let length: Int? = number(text[host.endIndex...].dropFirst(), upTo: isLong ? 128 : 32)
        guard length != nil || host.endIndex == text.endIndex else { return nil }
        if isLong {
            var address = in6_addr()
            guard inet_pton(AF_INET6, host.map { CChar(bitPattern: $0) } + [0], &address) == 1 else { return nil }
            return withUnsafeBytes(of: address) { NetworkAddress(bytes: $0, length: length ?? 128) }
        }
        var result = NetworkAddress(bytes: repeatElement(0, count: 4), length: 0)
        var rest = host
        while true {
            let digits = rest.prefix { $0 != UInt8(ascii: ".") }
            guard result.length < 32, let byte: Int = number(digits, upTo: 255) else { return nil }
            result.length += 8
            result.bits |= UInt128(byte) << (32 - result.length)
            if digits.endIndex == rest.endIndex { break }
            rest = rest[digits.endIndex...].dropFirst()
        }
        guard isNetwork || (length ?? 32) / 8 <= result.length / 8 else { return nil }
        // Without a prefix length, a network gets the length of its address class.
        let first = Int(result.bits >> 24)
        let standard: Int = first >= 240 ? 32 : first >= 224 || first < 128 ? 8 : first >= 192 ? 24 : 16
        result.length = length ?? (first == 224 && result.length == 8 ? 4 : max(standard, result.length))
        return result
    }

    package var bytes: [UInt8] { (1...width / 8).map { UInt8(truncatingIfNeeded: bits >> (width - 8 * $0)) } }
    package var allBits: UInt128 { .max >> (128 - width) }
    package var hostBits: UInt128 { allBits >> length }
    package var network: NetworkAddress { with(bits: bits & ~hostBits) }

    package func with(bits: UInt128? = nil, length: Int? = nil) -> NetworkAddress {
        var other: NetworkAddress = self
        other.bits = (bits ?? self.bits) & allBits
        other.length = length ?? self.length
        return other
    }

    package func contains(_ other: NetworkAddress) -> Bool {
        width == other.width && length <= other.length && (bits ^ other.bits) & ~hostBits == 0
    }

    package var host: String {
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(width == 32 ? AF_INET : AF_INET6, bytes, &text, socklen_t(INET6_ADDRSTRLEN))
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    package func text(showsLength: Bool) -> String { showsLength || length < width ? "\(host)/\(length)" : host }
}

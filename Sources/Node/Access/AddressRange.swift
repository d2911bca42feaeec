internal import Commands
internal import Glibc

/// A range of IP addresses in CIDR notation, such as `10.0.0.0/8`. The setting `--proxy` names the trusted proxies with
/// such ranges.
struct AddressRange: Sendable {
    private let base: IPAddress
    private let bits: Int

    /// Parses `ADDRESS` or `ADDRESS/BITS`.
    init?(_ text: String) {
        let parts: [Substring] = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let all: Int = parts[0].contains(":") ? 128 : 32
        guard let base: IPAddress = IPAddress(String(parts[0])), let bits: Int = parts.count == 2 ? Int(parts[1]) : all,
            (0...all).contains(bits)
        else { return nil }
        (self.base, self.bits) = (base, bits + 128 - all)
    }

    func contains(_ address: IPAddress) -> Bool {
        let (whole, rest): (Int, Int) = bits.quotientAndRemainder(dividingBy: 8)
        return address.bytes.starts(with: base.bytes.prefix(whole))
            && (rest == 0 || (address.bytes[whole] ^ base.bytes[whole]) >> (8 - rest) == 0)
    }
}

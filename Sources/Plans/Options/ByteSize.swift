/// Handles sizes in bytes as users write them in options, such as `512MB`.
package enum ByteSize {
    private static let shifts: [Substring: Int] = ["K": 10, "M": 20, "G": 30, "T": 40]

    /// The bytes that a text such as `512MB`, `1.5 GiB` or `4G` stands for. nil if it is no such size.
    package static func bytes(_ text: String) -> Int? {
        let words = text.uppercased().split(whereSeparator: \.isWhitespace).joined(separator: " ")
        let digits = words.prefix { $0 != " " && shifts[Substring(String($0))] == nil }
        let unit = words.dropFirst(digits.count).drop { $0 == " " }
        guard let number = Double(digits), let shift = shifts[unit.prefix(1)],
            ["", "B", "IB"].contains(unit.dropFirst())
        else { return nil }
        let bytes: Double = number * Double(1 << shift)
        return bytes >= 1 && bytes < 1e18 ? Int(bytes) : nil
    }
}

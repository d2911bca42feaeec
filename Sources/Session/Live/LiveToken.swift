internal import Log

/// What a subscriber's token says: `PLACE~KIND~CHECKSUM`, and a ``TokenSigner``'s signature unless the client is an administrator.
///
/// For a query that goes row by row, the place is a token of ``ResumeTokens``. For any other, it is `EPOCH-0`. The kind is
/// empty if the subscriber has all rows of the relation. The checksum is that of the subscriber's rows. It is empty if
/// nobody has read them. Tokens of 0.6.0 have the same first two fields, and no checksum.
struct LiveToken: Sendable {
    let text: String
    let epoch: Epoch
    /// Whether the client has followed all rows of a relation.
    let isOfWholeRelation: Bool
    let checksum: UInt64?

    private static let checksumDigits: Int = 16
    private static let signatureDigits: Int = 24

    /// nil if no node has written this text.
    init?(_ text: String) {
        // In the first format, `~` is part of the frontier.
        let fields: [Substring] =
            text.hasPrefix("s1.") ? [text[...]] : text.split(separator: "~", omittingEmptySubsequences: false)
        let isOfRelation: Bool = text.hasPrefix("s")
        let words: [Substring] = fields[0].split(separator: isOfRelation ? "." : "-", omittingEmptySubsequences: false)
        guard isOfRelation ? words.count >= 5 : words.count == 2, let number = Int64(words[isOfRelation ? 1 : 0]),
            (0..<1 << 60).contains(number), fields.count <= 4,
            fields.dropFirst(2).allSatisfy({ [0, Self.checksumDigits, Self.signatureDigits].contains($0.count) })
        else { return nil }
        self.text = text
        epoch = Epoch(number)
        isOfWholeRelation = isOfRelation && (fields.count == 1 || fields[1].isEmpty)
        checksum = fields.count > 2 && fields[2].count == Self.checksumDigits ? UInt64(fields[2], radix: 16) : nil
    }

    static func place(at epoch: Epoch) -> String { "\(epoch.rawValue)-0" }

    static func text(place: String, isOfWholeRelation: Bool, checksum: UInt64?) -> String {
        let digits: String = checksum.map { String($0, radix: 16) } ?? ""
        let padding = String(repeating: "0", count: checksum == nil ? 0 : checksumDigits - digits.utf8.count)
        return place + (isOfWholeRelation ? "~~" : "~p~") + padding + digits
    }
}

internal import Coordination
internal import Dataflow
internal import Log

/// Each update of a subscription carries a token. A client that has lost its connection sends its last token to any
/// node, and then gets only the changes that it has missed. This type writes and parses that token, which says at which
/// epoch (a numbered step of the pipeline) the client's rows were, and which rows these were.
///
/// The text is `PLACE~KIND~CHECKSUM~COLUMNS`, followed by a ``TokenSigner``'s signature unless the client is an
/// administrator. For a query that is applied to changes row by row, PLACE is a token of ``ResumeTokens``; for any
/// other query it is `EPOCH-0`. KIND is empty if the subscriber has all rows of the relation. CHECKSUM covers the
/// subscriber's rows, and is empty if the node has not read them. COLUMNS is a hash of the columns that the subscriber
/// was told.
///
/// Tokens of Dataprism 0.6.0 have the same first two fields, and neither the checksum nor the hash.
struct LiveToken: Sendable {
    let text: String
    let epoch: Epoch
    /// Whether the client has followed all rows of a relation.
    let isOfWholeRelation: Bool
    let checksum: UInt64?
    /// See ``hash(of:)``.
    let columnsHash: UInt64?

    private static let checksumDigits: Int = 16
    private static let signatureDigits: Int = 24

    /// Fails if the text does not have the form of a token.
    init?(_ text: String) {
        let fields = text.split(separator: "~", omittingEmptySubsequences: false)
        let isOfRelation: Bool = text.hasPrefix("s")
        let words: [Substring] = fields[0].split(separator: isOfRelation ? "." : "-", omittingEmptySubsequences: false)
        guard isOfRelation ? words.count >= 5 : words.count == 2, let number = Int64(words[isOfRelation ? 1 : 0]),
            (0..<1 << 60).contains(number), fields.count <= 5,
            fields.dropFirst(2).allSatisfy({ [0, Self.checksumDigits, Self.signatureDigits].contains($0.count) })
        else { return nil }
        self.text = text
        epoch = Epoch(number)
        isOfWholeRelation = isOfRelation && (fields.count == 1 || fields[1].isEmpty)
        checksum = Self.number(in: fields.dropFirst(2).first)
        columnsHash = Self.number(in: fields.dropFirst(3).first)
    }

    /// Covers the names and types of the columns, in order. It is the same on all nodes.
    static func hash(of columns: [ColumnSchema]) -> UInt64 {
        columns.reduce(FNV1a.offsetBasis) { FNV1a.hash64("\($1.name)\0\($1.type.name)\0".utf8, from: $0) }
    }

    static func place(at epoch: Epoch) -> String { "\(epoch.rawValue)-0" }

    static func text(place: String, isOfWholeRelation: Bool, checksum: UInt64?, columnsHash: UInt64) -> String {
        let kind: String = isOfWholeRelation ? "" : "p"
        return "\(place)~\(kind)~\(checksum.map(field(of:)) ?? "")~\(field(of: columnsHash))"
    }

    private static func field(of number: UInt64) -> String {
        Hex.padded(number, digits: checksumDigits)
    }

    private static func number(in field: Substring?) -> UInt64? {
        guard let field, field.count == checksumDigits else { return nil }
        return UInt64(field, radix: 16)
    }
}

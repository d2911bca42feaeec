/// Users can name a relation by its full name in one pair of quotes, as in `"shop.orders.dead"` or
/// `staged."shop.orders"`. PostgreSQL's limit of 63 bytes then applies to each dotted part. But libpg_query, the
/// PostgreSQL parser, sees a single identifier and cuts it to 63 bytes.
///
/// This type keeps the uncut names of one statement. ``TreeReader`` takes such a name from here wherever the statement
/// refers to an existing relation. A long name that is left over stood somewhere else, and is refused as too long.
final class LongNames {
    private let text: [UInt8]
    private let tokens: ArraySlice<Token>
    private var unread: Set<Int>

    /// nil if the tokens have no such name.
    init?(_ tokens: ArraySlice<Token>, of text: [UInt8]) {
        let places: [Int] = tokens.indices.filter { tokens[$0].longName(in: text) != nil }
        guard !places.isEmpty else { return nil }
        self.text = text
        self.tokens = tokens
        unread = Set(places)
    }

    /// The last of the `parts` of the name that begins at `location`, if it is long.
    func take(at location: Int, parts: Int) -> String? {
        guard let first: Int = tokens.firstIndex(where: { $0.range.lowerBound == location }) else { return nil }
        let last: Int = first + 2 * (parts - 1)
        unread.remove(last)
        return last < tokens.endIndex ? tokens[last].longName(in: text) : nil
    }

    func checkAllTaken() throws(Failure) {
        if let place: Int = unread.min() { try Limits.checkIdentifier(tokens[place], text) }
    }
}

extension Token {
    /// The full name that it spells, if that is too long for an identifier and none of its parts is.
    func longName(in text: [UInt8]) -> String? {
        let quote = UInt8(ascii: "\"")
        guard range.count > Limits.identifierBytesMax, text[range].first == quote,
            text[range].count(where: { $0 == quote }).isMultiple(of: 2), let name: String = identifier(in: text),
            (Limits.identifierBytesMax + 1...Limits.fullNameBytesMax).contains(name.utf8.count),
            name.utf8.split(separator: UInt8(ascii: ".")).allSatisfy({ $0.count <= Limits.identifierBytesMax })
        else { return nil }
        return name
    }
}

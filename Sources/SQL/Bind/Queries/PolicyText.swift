internal import Dataflow

/// The text of a policy's condition, while the relations in its sub-queries get other names. Replace the last one first.
struct PolicyText {
    /// What stands before a condition when it is parsed.
    static let head: String = "SELECT WHERE "

    private var bytes: [UInt8]
    let words: [String]

    init(_ text: String) {
        bytes = Array((Self.head + text).utf8)
        words = ReadingView.identifiers(text)
    }

    var text: String { String(decoding: bytes.dropFirst(Self.head.utf8.count), as: UTF8.self) }

    /// - Parameters:
    ///   - columns: those that the condition needs. nil if only the relation's name has changed.
    ///   - alias: the name that the condition calls it by, unless an alias follows.
    mutating func replace(at location: Int, by new: Relation, columns: [(old: String, new: String)]?, alias: String?) {
        let tokens: [Token] = Lexer.tokens(bytes)
        guard let first: Int = tokens.firstIndex(where: { $0.range.lowerBound == location }) else { return }
        var last: Int = first
        while last + 2 < tokens.count, tokens[last + 1].isSymbol(".") { last += 2 }
        let names: [String: String] = Dictionary((columns ?? []).map { ($0.old, $0.new) }) { $1 }
        // So renames do not nest.
        if let (start, items) = plainList(before: first, last, tokens),
            columns == nil || items.allSatisfy({ names[$0.read] != nil })
        {
            let list: String = Self.list(items.map { ($0.shown, names[$0.read] ?? $0.read) })
            let text: String = "SELECT \(list) FROM \(SQLText.typed(new))"
            return bytes.replaceSubrange(
                tokens[start].range.lowerBound..<tokens[last].range.upperBound, with: text.utf8)
        }
        let source: String =
            columns.map { "(SELECT \(Self.list($0)) FROM \(SQLText.typed(new)))" } ?? SQLText.typed(new)
        let ending: String = alias.map { " AS \(SQLText.typed($0))" } ?? ""
        bytes.replaceSubrange(location..<tokens[last].range.upperBound, with: (source + ending).utf8)
    }

    private static func list(_ columns: [(old: String, new: String)]) -> String {
        columns.map { SQLText.typed($0.new) + ($0.old == $0.new ? "" : " AS \(SQLText.typed($0.old))") }.joined(
            separator: ", ")
    }

    /// nil unless the name is that in `(SELECT a, b AS c FROM name)`.
    private func plainList(before first: Int, _ last: Int, _ tokens: [Token]) -> (
        start: Int, items: [(read: String, shown: String)]
    )? {
        guard last + 1 < tokens.count, tokens[last + 1].isSymbol(")"), tokens[first - 1].isWord("from", in: bytes),
            let open: Int = tokens[..<first].lastIndex(where: { $0.isSymbol("(") }),
            tokens[open + 1].isWord("select", in: bytes)
        else { return nil }
        var items: [(read: String, shown: String)] = []
        for item in tokens[(open + 2)..<(first - 1)].items {
            let parts: [String] = item.compactMap { $0.identifier(in: bytes) }
            guard parts.count == item.count, parts.count == 1 || parts.count == 3 && parts[1] == "as",
                SQLText.typed(parts[0]) == SQLText.text(of: item.prefix(1), in: bytes)
            else { return nil }
            items.append((parts[0], parts[parts.count - 1]))
        }
        return (open + 1, items)
    }
}

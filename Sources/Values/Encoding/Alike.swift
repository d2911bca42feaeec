/// One problem can affect hundreds of tables or files, and a message for each would flood the user. These helpers
/// shorten such output: they cut a long list of names, and merge messages that differ only in a name.
package enum Alike {
    /// Up to this many alike things are shown one by one.
    package static let shownMax: Int = 5

    /// Lists the first names and counts the others, as in `a, b, c and 27 more`.
    package static func list(_ names: [String], limit: Int = Alike.shownMax) -> String {
        names.prefix(limit).joined(separator: ", ") + (names.count > limit ? " and \(names.count - limit) more" : "")
    }

    /// Folds many messages that differ only in their first quoted name into the first of them, which then counts and
    /// names the others. All other messages stay as they are, and the order is kept.
    package static func folded(_ messages: [String]) -> [String] {
        zip(messages, endings(of: messages)).compactMap { message, ending in ending.map { message + $0 } }
    }

    /// Returns for each message the text that ``folded(_:)`` appends to it, or nil if the message is left out.
    package static func endings(of messages: [String]) -> [String?] {
        var groups: [[Substring]: [(place: Int, name: String)]] = [:]
        for (place, message) in messages.enumerated() {
            let parts: [Substring] = message.split(separator: "\"", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { continue }
            groups[[parts[0], parts[2]], default: []].append((place: place, name: "\"\(parts[1])\""))
        }
        var result: [String?] = Array(repeating: "", count: messages.count)
        for group in groups.values where group.count > shownMax {
            let others: [String] = group.dropFirst().map { $0.name }
            result[group[0].place] = " (likewise for \(others.count) others: \(list(others)))"
            for member in group.dropFirst() { result[member.place] = nil }
        }
        return result
    }
}

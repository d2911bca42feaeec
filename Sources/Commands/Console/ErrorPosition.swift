/// Finds the line and the column of an error in an SQL text, and shows that line with a mark below the place.
package struct ErrorPosition {
    /// The line and the column both start at 1. The column counts Unicode scalars.
    package let line: Int
    package let column: Int
    /// The line's text.
    let content: String

    /// - Parameter position: counts characters from 1, as PostgreSQL does. The result is nil if the text has no such
    ///   position.
    package init?(_ position: Int, in text: String) {
        // Swift counts a line end of two code points as one character, PostgreSQL as two.
        let scalars = text.unicodeScalars
        guard position >= 1, position <= scalars.count + 1 else { return nil }
        let place = scalars.index(scalars.startIndex, offsetBy: position - 1)
        let before = scalars[..<place]
        let start = before.lastIndex(of: "\n").map { scalars.index(after: $0) } ?? scalars.startIndex
        let end = scalars[place...].firstIndex(of: "\n") ?? scalars.endIndex
        line = before.count { $0 == "\n" } + 1
        column = scalars.distance(from: start, to: place) + 1
        content = String(String.UnicodeScalarView(scalars[start..<end].filter { $0 != "\r" }))
    }

    /// The most columns of a line that are shown around the place.
    private static let widthMax = 100

    /// Returns the line behind `prefix`, and a second line with the mark. Of a long line, only the part around the
    /// error is shown.
    package func lines(_ prefix: String) -> [String] {
        var shown = Array(TableText.printable(content).unicodeScalars)
        var offset = min(column - 1, shown.count)
        var left = ""
        if shown.count > Self.widthMax {
            let from = max(0, min(offset - Self.widthMax / 2, shown.count - Self.widthMax))
            left = from > 0 ? "…" : ""
            let right = from + Self.widthMax < shown.count ? "…" : ""
            shown = Array(shown[from..<min(from + Self.widthMax, shown.count)]) + Array(right.unicodeScalars)
            offset -= from
        }
        let before = String(String.UnicodeScalarView(shown[..<offset]))
        let blanks = String(repeating: " ", count: TableText.width(prefix + left + before))
        return [prefix + left + String(String.UnicodeScalarView(shown)), blanks + "^"]
    }
}

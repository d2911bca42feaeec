/// Formats numbers, times and progress for people to read.
package enum Display {
    package static func bar(_ title: String, _ done: Int64, _ total: Int64) -> String {
        "\(title) \(bar(done, of: total))  \(count(done)) of \(count(total))"
    }

    package static func bar(_ done: Int64, of total: Int64) -> String {
        let share = total > 0 ? min(Double(done) / Double(total), 1) : 1
        let filled = Int(share * 30)
        return
            "[\(String(repeating: "█", count: filled))\(String(repeating: "░", count: 30 - filled))] \(Int(share * 100)) %"
    }

    /// Formats how far a sink is behind. The text is empty for nil, which connectors other than sinks have.
    static func lag(_ microseconds: Int64?) -> String { microseconds.map { count($0 / 1_000_000) + " s" } ?? "" }

    /// Formats an age in the largest unit that fits into it at least twice.
    package static func age(_ microseconds: Int64?) -> String {
        guard let seconds = microseconds.map({ $0 / 1_000_000 }) else { return "" }
        let units: [(seconds: Int64, name: String)] = [(86_400, "days"), (3_600, "h"), (60, "min")]
        let unit = units.first { seconds >= 2 * $0.seconds } ?? (1, "s")
        return "\(count(seconds / unit.seconds)) \(unit.name)"
    }

    package static func count(_ number: Int64) -> String {
        var digits = Array(String(number.magnitude))
        var position = digits.count - 3
        while position > 0 {
            digits.insert(" ", at: position)
            position -= 3
        }
        return (number < 0 ? "-" : "") + String(digits)
    }

    /// Returns the line that tells a user about a view's failed rows, or nil if no row has failed.
    package static func failure(of view: String, rows: Int) -> String? {
        guard rows > 0 else { return nil }
        return
            "\(view): \(count(Int64(rows))) row\(rows == 1 ? "" : "s") failed; see why with: dataprism tail \(view).dead"
    }
}

/// A set of global transaction ids (GTIDs), by which MySQL and MariaDB identify commits. A client can pass the GTIDs of
/// its write with a query, so that the query waits until Dataprism has read that write. This type parses such a set,
/// and checks whether the set that a server has executed contains it.
///
/// MySQL writes `uuid:1-5:7`, and since 8.3 also `uuid:tag:1-3`. MariaDB writes `domain-server-number`, which stands
/// for that transaction and all earlier ones. Both put commas between origins.
package struct GTIDSet: Hashable, Sendable, Codable {
    /// The transactions' numbers, by origin. An origin is a UUID, a UUID with a tag, or a domain with a server.
    private var intervals: [String: [ClosedRange<UInt64>]] = [:]

    /// Parses a set, ignoring blanks and line breaks. Returns nil if the text is not a set of GTIDs.
    package init?(_ text: String) {
        for item in text.lowercased().filter({ !$0.isWhitespace }).split(separator: ",") {
            guard item.contains(":") ? addMySQL(item) : addMariaDB(item) else { return nil }
        }
    }

    var isEmpty: Bool { intervals.isEmpty }

    /// Whether this set, which a server has printed, has all transactions of `other`. Servers join adjacent intervals.
    func contains(_ other: GTIDSet) -> Bool {
        other.intervals.allSatisfy { origin, wanted in
            wanted.allSatisfy { interval in
                intervals[origin]?.contains { $0.contains(interval.lowerBound) && $0.contains(interval.upperBound) }
                    == true
            }
        }
    }

    private mutating func addMariaDB(_ item: Substring) -> Bool {
        let numbers = item.split(separator: "-", omittingEmptySubsequences: false).map { UInt64($0) }
        guard numbers.count == 3, let domain = numbers[0], let server = numbers[1], let last = numbers[2] else {
            return false
        }
        intervals["\(domain)-\(server)", default: []].append(0...last)
        return true
    }

    private mutating func addMySQL(_ item: Substring) -> Bool {
        let parts = item.split(separator: ":", omittingEmptySubsequences: false)
        let groups = parts[0].split(separator: "-", omittingEmptySubsequences: false)
        guard groups.map(\.count) == [8, 4, 4, 4, 12], groups.joined().allSatisfy(\.isHexDigit) else { return false }
        var origin = String(parts[0])
        var endsWithInterval = false
        for part in parts.dropFirst() {
            endsWithInterval = part.first?.isNumber == true
            guard endsWithInterval else {
                guard !part.isEmpty, part.allSatisfy({ $0.isLetter || $0.isNumber || $0 == "_" }) else { return false }
                origin = "\(parts[0]):\(part)"
                continue
            }
            let bounds = part.split(separator: "-", omittingEmptySubsequences: false).map { UInt64($0) }
            guard bounds.count <= 2, let first = bounds[0], let last = bounds[bounds.count - 1], first <= last else {
                return false
            }
            intervals[origin, default: []].append(first...last)
        }
        return endsWithInterval
    }
}

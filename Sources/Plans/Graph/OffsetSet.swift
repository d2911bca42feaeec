/// Some records of a topic, by partition and offset. Records that follow each other cost as much as one.
package struct OffsetSet: Hashable, Sendable {
    /// By partition, in order. They do not touch each other, and no list is empty.
    package private(set) var ranges: [Int: [Range<Int64>]] = [:]

    package init() {}

    /// The ranges may overlap, and come in any order.
    package init(_ given: [Int: [Range<Int64>]]) {
        for (partition, list) in given {
            var joined: [Range<Int64>] = []
            for range in list.sorted(by: { $0.lowerBound < $1.lowerBound }) where !range.isEmpty {
                if let last: Range<Int64> = joined.last, range.lowerBound <= last.upperBound {
                    joined[joined.count - 1] = last.lowerBound..<max(last.upperBound, range.upperBound)
                } else {
                    joined.append(range)
                }
            }
            if !joined.isEmpty { ranges[partition] = joined }
        }
    }

    /// The offsets of each partition, in any order.
    package init(offsets: [Int: [Int64]]) { self.init(offsets.mapValues { $0.map { $0..<$0 + 1 } }) }

    package init(joining sets: [OffsetSet]) {
        self.init(sets.reduce(into: [:]) { all, set in all.merge(set.ranges, uniquingKeysWith: +) })
    }

    package var isEmpty: Bool { ranges.isEmpty }
    package var count: Int64 { ranges.values.joined().reduce(0) { $0 + $1.upperBound - $1.lowerBound } }
    /// What it costs to keep.
    package var rangeCount: Int { ranges.values.reduce(0) { $0 + $1.count } }

    package func contains(_ offset: Int64, in partition: Int) -> Bool {
        ranges[partition]?.overlapping(offset..<offset + 1).isEmpty == false
    }

    package func overlaps(_ other: OffsetSet) -> Bool {
        ranges.contains { partition, own in own.contains { other.ranges[partition]?.overlapping($0).isEmpty == false } }
    }
}

extension [Range<Int64>] {
    /// Those that share an offset with `span`. The list must be one of an ``OffsetSet``.
    package func overlapping(_ span: Range<Int64>) -> ArraySlice<Range<Int64>> {
        var (low, high): (Int, Int) = (0, count)
        while low < high {
            let middle: Int = (low + high) / 2
            if self[middle].upperBound <= span.lowerBound { low = middle + 1 } else { high = middle }
        }
        return self[low...].prefix { $0.lowerBound < span.upperBound }
    }
}

/// A text for each partition: the gap before each range in base 36, with its length behind a `+` unless that is 1.
extension OffsetSet: Codable {
    package func encode(to encoder: any Encoder) throws {
        var texts: [String: String] = [:]
        for (partition, list) in ranges {
            var end: Int64 = 0
            texts[String(partition)] = list.map { range in
                defer { end = range.upperBound }
                let gap: String = String(range.lowerBound - end, radix: 36)
                return range.count == 1 ? gap : "\(gap)+\(String(range.count, radix: 36))"
            }.joined(separator: " ")
        }
        try texts.encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        var found: [Int: [Range<Int64>]] = [:]
        for (name, text) in try [String: String](from: decoder) {
            var (list, end): ([Range<Int64>], Int64) = ([], 0)
            for word in text.utf8.split(separator: 0x20) {
                let numbers: [Int64] = word.split(separator: 0x2B).map { Int64(Substring($0), radix: 36) ?? -1 }
                guard let gap: Int64 = numbers.first, numbers.allSatisfy({ (0..<1 << 60).contains($0) }), end < 1 << 61
                else {
                    throw DecodingError.dataCorrupted(
                        .init(codingPath: decoder.codingPath, debugDescription: "not a list of offsets"))
                }
                list.append(end + gap..<end + gap + (numbers.count > 1 ? numbers[1] : 1))
                end = list[list.count - 1].upperBound
            }
            if let partition: Int = Int(name) { found[partition] = list }
        }
        self.init(found)
    }
}

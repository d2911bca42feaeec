/// A set of records in a table's log, each identified by its partition and its offset (its number in that partition).
/// Corrections of a table (``Amendment``) use it to list the records that they cancel or admit, which can be millions.
/// So the set keeps ranges of consecutive offsets, and has a compact text form in which it is stored.
package struct OffsetSet: Hashable, Sendable {
    /// For each partition, the ranges of offsets in order. The ranges do not touch each other, and no list is empty.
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
        var all: [Int: [Range<Int64>]] = [:]
        for (partition, list) in sets.lazy.flatMap(\.ranges) { all[partition, default: []] += list }
        self.init(all)
    }

    package var isEmpty: Bool { ranges.isEmpty }
    package var count: Int64 { ranges.values.joined().reduce(0) { $0 + $1.upperBound - $1.lowerBound } }
    /// The number of ranges, which is what the set costs to store.
    package var rangeCount: Int { ranges.values.reduce(0) { $0 + $1.count } }

    package func contains(_ offset: Int64, in partition: Int) -> Bool {
        ranges[partition]?.overlapping(offset..<offset + 1).isEmpty == false
    }

    package func overlaps(_ other: OffsetSet) -> Bool {
        ranges.contains { partition, own in own.contains { other.ranges[partition]?.overlapping($0).isEmpty == false } }
    }
}

extension [Range<Int64>] {
    /// Returns the ranges that share an offset with `span`. The list must come from an ``OffsetSet``.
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
        try Dictionary(uniqueKeysWithValues: ranges.map { (String($0), Self.text(of: $1)) }).encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        var found: [Int: [Range<Int64>]] = [:]
        for (name, text) in try [String: String](from: decoder) {
            guard let list: [Range<Int64>] = Self.list(in: text) else {
                throw DecodingError.dataCorrupted(
                    .init(codingPath: decoder.codingPath, debugDescription: "not a list of offsets"))
            }
            if let partition: Int = Int(name) { found[partition] = list }
        }
        self.init(found)
    }

    // A table may have very many ranges. So these two make no string for a range.
    private static func text(of list: [Range<Int64>]) -> String {
        var text: [UInt8] = []
        func write(_ number: Int64) {
            if number >= 36 { write(number / 36) }
            let digit: UInt8 = .init(number % 36)
            text.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
        }
        var end: Int64 = 0
        for range in list {
            if !text.isEmpty { text.append(UInt8(ascii: " ")) }
            write(range.lowerBound - end)
            if range.count > 1 {
                text.append(UInt8(ascii: "+"))
                write(range.upperBound - range.lowerBound)
            }
            end = range.upperBound
        }
        return String(decoding: text, as: UTF8.self)
    }

    private static func list(in text: String) -> [Range<Int64>]? {
        var rest: ArraySlice<UInt8> = .init(text.utf8)
        func number() -> Int64? {
            var value: Int64?
            while let byte: UInt8 = rest.first, byte != UInt8(ascii: " "), byte != UInt8(ascii: "+") {
                let digit: UInt8
                switch byte {
                case UInt8(ascii: "0")...UInt8(ascii: "9"): digit = byte - UInt8(ascii: "0")
                case UInt8(ascii: "a")...UInt8(ascii: "z"): digit = byte - UInt8(ascii: "a") + 10
                default: return nil
                }
                guard value ?? 0 <= (1 << 60) / 36 else { return nil }
                value = (value ?? 0) * 36 + Int64(digit)
                rest.removeFirst()
            }
            return value
        }
        var list: [Range<Int64>] = []
        while !rest.isEmpty {
            let end: Int64 = list.last?.upperBound ?? 0
            guard end < 1 << 61, let gap: Int64 = number() else { return nil }
            var length: Int64 = 1
            if rest.popFirst() == UInt8(ascii: "+") {
                guard let given: Int64 = number(), rest.popFirst() != UInt8(ascii: "+") else { return nil }
                length = given
            }
            list.append(end + gap..<end + gap + length)
        }
        return list
    }
}

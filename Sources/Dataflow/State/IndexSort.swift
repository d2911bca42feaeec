/// Sorts the entries of a new ``RowIndex`` in short steps, so that building an index does not hold up the worker, and
/// hands them to the index in order.
///
/// Each entry stands for one row, and has a *prefix*: a 64-bit number that sorts like the start of the row's first sort
/// column, such as the first eight bytes of a text. This is a radix sort of the prefixes, from the highest bits down.
/// Entries with equal prefixes get new prefixes from the next eight bytes of that column, or from the next sort column,
/// and are sorted by those.
///
/// Radix sorting distributes entries without comparing them. Only ranges of a few entries are finished by comparison,
/// so the sort costs about as much as reading the rows.
final class IndexSort {
    typealias Entry = RowIndex.Entry

    /// A range of entries that are equal in everything compared so far. They are in the order of their rows' numbers
    /// (*slots*), which is also how the index orders equal rows.
    private struct Part {
        var range: Range<Int>
        /// The sort column that the present prefixes come from. `words` says how many 8-byte words of that column come
        /// before the prefixes.
        var key: Int = 0
        var words: Int = 0
        /// New prefixes are loaded over several steps. This is the position of the first entry that still lacks its new
        /// prefix, or `.max` if all entries have theirs.
        var loaded: Int = .max
        /// The prefix that all these entries had at the start. The index searches by that prefix, so it is restored
        /// before the index gets the entries. It is nil until the sort first looks past that prefix.
        var own: Int64?
        var isSorted: Bool = false
    }

    private var entries: [Entry]
    private var spare: [Entry] = []
    /// A stack of the parts still to sort. The last part has the first entries.
    private var parts: [Part] = []
    /// Entries that no prefix tells apart. They are inserted one by one, after all others.
    private var rest: [Entry] = []
    /// How many entries the index has still to get.
    private(set) var remaining: Int

    /// The approximate number of entries that one step handles, unless a part has more.
    private static let stepEntries: Int = 4_096
    /// Up to this many entries are sorted by comparison.
    private static let comparedMax: Int = 16
    private static let wordsMax: Int = 32

    init(_ entries: [Entry], hasPrefixes: Bool) {
        self.entries = hasPrefixes ? entries : []
        remaining = entries.count
        if hasPrefixes { parts = [Part(range: entries.indices)] } else { rest = entries }
    }

    /// The number of entries for which memory is allocated.
    var capacity: Int { entries.count + spare.count + rest.count }

    func advance(_ index: RowIndex) {
        var work: Int = 0
        while work < Self.stepEntries, let part: Part = parts.popLast() { work += advance(part, index) }
        while work < Self.stepEntries, let entry: Entry = rest.popLast() {
            index.insert(entry)
            work += 2
            remaining -= 1
        }
    }

    /// Returns how many entries it has handled.
    private func advance(_ given: Part, _ index: RowIndex) -> Int {
        var part: Part = given
        if part.loaded < part.range.upperBound {
            let next: Range<Int> = (part.loaded..<part.range.upperBound).prefix(Self.stepEntries)
            let column: Column = entries[next].map(\.row).withUnsafeBufferPointer {
                index.values.gather(column: given.key, $0)
            }
            for (place, prefix) in zip(next, index.prefixes(of: column, key: part.key, after: part.words)) {
                entries[place].prefix = prefix
            }
            part.loaded = next.upperBound < part.range.upperBound ? next.upperBound : .max
            parts.append(part)
            return next.count
        }
        guard part.isSorted || part.range.count <= Self.comparedMax else {
            if !split(part) { lookFurther(part, index) }
            return part.range.count
        }
        if !part.isSorted { compare(part.range, index) }
        let next: Range<Int> = part.range.prefix(Self.stepEntries)
        restore(next, to: part.own)
        index.append(entries[next])
        remaining -= next.count
        part.range = part.range.dropFirst(next.count)
        if !part.range.isEmpty { parts.append(part) }
        return next.count
    }

    private func restore(_ range: Range<Int>, to prefix: Int64?) {
        guard let prefix else { return }
        for place in range { entries[place].prefix = prefix }
    }

    private func compare(_ range: Range<Int>, _ index: RowIndex) {
        entries.withUnsafeMutableBufferPointer { all in
            for last in range.dropFirst() {
                let entry: Entry = all[last]
                var place: Int = last
                while place > range.lowerBound, index.precedes(entry, all[place - 1]) {
                    all[place] = all[place - 1]
                    place -= 1
                }
                all[place] = entry
            }
        }
    }

    /// Divides a part by the highest bits in which its prefixes differ. Returns false if they are all equal.
    private func split(_ part: Part) -> Bool {
        var (least, most): (Int64, Int64) = (.max, .min)
        for entry in entries[part.range] {
            least = min(least, entry.prefix)
            most = max(most, entry.prefix)
        }
        guard least < most else { return false }
        let span: UInt64 = UInt64(bitPattern: most &- least)
        let bits: Int = min(11, Int.bitWidth - part.range.count.leadingZeroBitCount - 2)
        let shift: Int = max(0, UInt64.bitWidth - span.leadingZeroBitCount - bits)
        func digit(_ entry: Entry) -> Int {
            Int(truncatingIfNeeded: UInt64(bitPattern: entry.prefix &- least) &>> shift)
        }
        spare.removeAll(keepingCapacity: true)
        spare += entries[part.range]
        var places: [Int] = Array(repeating: 0, count: Int(span >> shift) + 1)
        for entry in spare { places[digit(entry)] &+= 1 }
        var smaller: Part = part
        var end: Int = part.range.upperBound
        for value in places.indices.reversed() {
            smaller.range = end - places[value]..<end
            if !smaller.range.isEmpty { parts.append(smaller) }
            end = smaller.range.lowerBound
            places[value] = end
        }
        entries.withUnsafeMutableBufferPointer { all in
            for entry in spare {
                all[places[digit(entry)]] = entry
                places[digit(entry)] &+= 1
            }
        }
        return true
    }

    /// Finds what else can tell the entries of a part apart, whose prefixes are equal.
    private func lookFurther(_ given: Part, _ index: RowIndex) {
        var part: Part = given
        let first: Entry = entries[part.range.lowerBound]
        part.own = part.own ?? first.prefix
        let types: [DataType] = index.values.types
        let hasMore: Bool
        if entries[part.range].allSatisfy({ index.values.compare(column: given.key, first.row, $0.row) == 0 }) {
            part.key += 1
            part.words = 0
            part.isSorted = part.key == types.count
            // A decimal with many digits has no prefix, and asking for one would make the index give up all prefixes.
            // So entries that are next told apart by a decimal column are inserted one by one.
            hasMore = part.isSorted || types[part.key].storage != .decimal
        } else {
            part.words += 1
            let type: DataType = types[part.key]
            hasMore = part.words < (type == .text || type == .bytea ? Self.wordsMax : type.storage == .uuid ? 2 : 1)
        }
        guard hasMore else {
            restore(part.range, to: part.own)
            return rest += entries[part.range]
        }
        if !part.isSorted { part.loaded = part.range.lowerBound }
        parts.append(part)
    }
}

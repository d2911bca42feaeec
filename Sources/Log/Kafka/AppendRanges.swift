/// Dataprism processes its log in steps, each of which reads up to some offset in every partition. An append to several
/// partitions is atomic, so these offsets must not *cut* it, that is, cover only some of its records. For a log in
/// Kafka, this type remembers the offsets of recent appends, and adjusts proposed offsets so that they cut none.
///
/// Even the partitions' ends can cut an append: Kafka writes the end of a transaction into each partition at a
/// different time, and the ends are read one after the other. ``closed(_:)`` moves such ends back to where no append is
/// cut, and where no [ordered](``PartitionAppend/orderedAt``) append comes without the earlier ones of its writer.
/// ``cut(_:after:)`` chooses offsets for a step that reads only a part of a backlog.
package struct AppendRanges: Sendable {
    /// One append: for each partition, the offsets from its first record to its last. Records of others may be between
    /// them.
    private struct Entry {
        var ranges: [(partition: Int, start: Int64, end: Int64)]
        /// The writer of an ordered append. Merged entries may have several.
        var writers: [String] = []
    }

    /// The oldest first.
    private var entries: [Entry] = []
    /// The appends that ends can still cut, because the last known ends do not cover them completely.
    private var open: [Entry] = []
    /// For each partition, where the appends end that have left ``open``.
    private var settled: [TopicPartition: Int64] = [:]
    private var partitions: [TopicPartition] = []
    private var numbers: [TopicPartition: Int] = [:]
    private let entriesMax: Int

    /// - Parameter entriesMax: above this number, appends in the older half are merged in pairs. This allows fewer
    ///   frontiers, but none is wrong.
    package init(entriesMax: Int = 65_536) { self.entriesMax = entriesMax }

    package var count: Int { entries.count }

    /// Adds an atomic append. `writer` is nil unless the append is ordered.
    package mutating func add(
        _ ranges: [(partition: TopicPartition, start: Int64, end: Int64)], inOrderOf writer: String? = nil
    ) {
        var entry = Entry(ranges: ranges.map { (number(of: $0.partition), $0.start, $0.end) })
        if let writer { entry.writers = [writer] }
        entries.append(entry)
        if entries.count > entriesMax { Self.mergeOlderHalf(&entries) }
        // Ends can go wrong only for ordered appends, appends to several partitions, and appends that span several
        // offsets, between which another transaction may begin and stay open longer.
        guard writer != nil || ranges.count > 1 || ranges.contains(where: { $0.end - $0.start > 1 }) else { return }
        open.append(entry)
        if open.count > entriesMax { Self.mergeOlderHalf(&open) }
    }

    /// These topics are gone, so nothing can cut the parts of appends that were there.
    package mutating func forget(_ topics: Set<String>) {
        let gone = Set(partitions.indices.filter { topics.contains(partitions[$0].topic) })
        guard !gone.isEmpty else { return }
        let former: [TopicPartition] = exchange(&partitions, with: [])
        numbers = [:]
        settled = settled.filter { !topics.contains($0.key.topic) }
        let renumbered: [Int?] = former.indices.map { gone.contains($0) ? nil : number(of: former[$0]) }
        func remaining(_ entries: [Entry]) -> [Entry] {
            entries.compactMap { entry in
                let ranges: [(partition: Int, start: Int64, end: Int64)] = entry.ranges.compactMap { range in
                    renumbered[range.partition].map { ($0, range.start, range.end) }
                }
                return ranges.isEmpty ? nil : Entry(ranges: ranges, writers: entry.writers)
            }
        }
        (entries, open) = (remaining(entries), remaining(open))
    }

    private mutating func number(of partition: TopicPartition) -> Int {
        if let known = numbers[partition] { return known }
        numbers[partition] = partitions.count
        partitions.append(partition)
        return partitions.count - 1
    }

    private static func mergeOlderHalf(_ entries: inout [Entry]) {
        let half = entries.count / 4 * 2
        var merged: [Entry] = []
        for index in stride(from: 0, to: half, by: 2) {
            var ranges = entries[index].ranges
            for range in entries[index + 1].ranges {
                if let known = ranges.firstIndex(where: { $0.partition == range.partition }) {
                    ranges[known].start = min(ranges[known].start, range.start)
                    ranges[known].end = max(ranges[known].end, range.end)
                } else {
                    ranges.append(range)
                }
            }
            merged.append(
                Entry(ranges: ranges, writers: Array(Set(entries[index].writers + entries[index + 1].writers))))
        }
        entries.replaceSubrange(0..<half, with: merged)
    }

    /// Where the last append to a partition ends, whether it is committed or not. 0 if none is known.
    func end(of partition: TopicPartition) -> Int64 {
        guard let number: Int = numbers[partition] else { return 0 }
        return entries.lazy.flatMap(\.ranges).filter { $0.partition == number }.map(\.end).max() ?? 0
    }

    /// The partitions of appends that the last known ends did not cover completely.
    package var openPartitions: Set<TopicPartition> {
        var found: Set<Int> = []
        for entry in open { for range in entry.ranges { found.insert(range.partition) } }
        return Set(found.map { partitions[$0] })
    }

    /// The largest offsets up to `ends` that cut no append. `ends` must include ``openPartitions``.
    ///
    /// Another caller may have come first with newer ends. The result then also covers the appends that those newer
    /// ends have covered.
    package mutating func closed(_ ends: [TopicPartition: Int64]) -> [TopicPartition: Int64] {
        let ends: [TopicPartition: Int64] = ends.mapValuesWithKeys { partition, end in
            max(end, settled[partition] ?? end)
        }
        guard !open.isEmpty else { return ends }
        var offsets = table(ends)
        repeat { lower(&offsets, open) } while lowerOvertakers(&offsets)
        // Only appends that the result covers are done. Moving back for one append may cut another one that the ends
        // covered.
        var waiting: Set<String> = []
        let former: [Entry] = open
        open = former.filter { entry in
            let isCovered: Bool = entry.ranges.allSatisfy { range in offsets[range.partition] ?? -1 >= range.end }
            guard !isCovered || entry.writers.contains(where: waiting.contains) else {
                for range in entry.ranges {
                    let partition: TopicPartition = partitions[range.partition]
                    settled[partition] = max(settled[partition] ?? 0, range.end)
                }
                return false
            }
            waiting.formUnion(entry.writers)
            return true
        }
        return ends.mapValuesWithKeys { partition, end in numbers[partition].flatMap { offsets[$0] } ?? end }
    }

    /// Returns the largest offsets up to `wanted` that cut no append. If those make no progress beyond `previous`, it
    /// returns the smallest such offsets that do. Neither `previous` nor the partitions' ends may cut an append, and
    /// the ends must be at or above `wanted`.
    package func cut(_ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64]) -> [TopicPartition:
        Int64]
    {
        var offsets = table(wanted)
        lower(&offsets, entries)
        let lowered = wanted.mapValuesWithKeys { partition, end in numbers[partition].flatMap { offsets[$0] } ?? end }
        if lowered.contains(where: { $0.value > previous[$0.key] ?? 0 }) { return lowered }
        var next = table(wanted.mapValuesWithKeys { partition, _ in previous[partition] ?? 0 })
        guard let first = entries.first(where: { entry in entry.ranges.contains { isAbove($0, next) } }) else {
            return lowered
        }
        cover(first, &next)
        var isStable = false
        while !isStable {
            isStable = true
            for entry in entries where isCut(entry, next) {
                cover(entry, &next)
                isStable = false
            }
        }
        return lowered.mapValuesWithKeys { partition, end in numbers[partition].flatMap { next[$0] } ?? end }
    }

    /// Offsets by the partition's number. nil for partitions that do not matter.
    private func table(_ offsets: [TopicPartition: Int64]) -> [Int64?] {
        var table = [Int64?](repeating: nil, count: numbers.count)
        for (partition, offset) in offsets { if let number = numbers[partition] { table[number] = offset } }
        return table
    }

    private func lower(_ offsets: inout [Int64?], _ entries: [Entry]) {
        var isStable = false
        while !isStable {
            isStable = true
            for entry in entries.reversed() where isCut(entry, offsets) {
                _ = uncover(entry, &offsets)
                isStable = false
            }
        }
    }

    /// Moves the offsets back before each ordered append whose writer has an earlier append that the offsets do not
    /// cover. Returns whether any offset has moved.
    private func lowerOvertakers(_ offsets: inout [Int64?]) -> Bool {
        var waiting: Set<String> = []
        var hasMoved: Bool = false
        for entry in open where !entry.writers.isEmpty {
            if entry.writers.contains(where: waiting.contains), uncover(entry, &offsets) { hasMoved = true }
            if entry.ranges.contains(where: { isAbove($0, offsets) }) { waiting.formUnion(entry.writers) }
        }
        return hasMoved
    }

    /// Moves the offsets back before the append. Returns whether any offset has moved.
    private func uncover(_ entry: Entry, _ offsets: inout [Int64?]) -> Bool {
        var hasMoved: Bool = false
        for range in entry.ranges where offsets[range.partition] ?? .min > range.start {
            offsets[range.partition] = range.start
            hasMoved = true
        }
        return hasMoved
    }

    private func cover(_ entry: Entry, _ offsets: inout [Int64?]) {
        for range in entry.ranges {
            if let offset = offsets[range.partition], offset < range.end { offsets[range.partition] = range.end }
        }
    }

    private func isAbove(_ range: (partition: Int, start: Int64, end: Int64), _ offsets: [Int64?]) -> Bool {
        offsets[range.partition].map { $0 < range.end } ?? false
    }

    /// Whether the offsets cover some of the append's records, but not all.
    private func isCut(_ entry: Entry, _ offsets: [Int64?]) -> Bool {
        var (isBegun, isMissing) = (false, false)
        for range in entry.ranges {
            guard let offset = offsets[range.partition] else { continue }
            if offset > range.start { isBegun = true }
            if offset < range.end { isMissing = true }
        }
        return isBegun && isMissing
    }
}

extension Dictionary {
    fileprivate func mapValuesWithKeys<Other>(_ transform: (Key, Value) -> Other) -> [Key: Other] {
        var result = [Key: Other](minimumCapacity: count)
        for (key, value) in self { result[key] = transform(key, value) }
        return result
    }
}

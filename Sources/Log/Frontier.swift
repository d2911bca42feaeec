import Binary

/// Says how far the log of records has been read: a *frontier* has one offset for each partition of each topic. Each
/// step of the pipeline reads up to a frontier, so the frontier identifies exactly which input a result reflects. This
/// file compares and merges frontiers, and converts them to and from text.
///
/// Each offset is that of the next record, so a frontier *covers* the record at *o* if its offset is above *o*. Missing
/// partitions are at 0. Tables that are read in place from another system (*virtual* topics) have partitions here, too.
///
/// Copies of a frontier share their unchanged storage. So the cost of a change, and of a comparison with an earlier
/// copy, depends only on the offsets that have moved.
package struct Frontier: Sendable, Hashable {
    /// Offsets by topic and partition. Neither level of the dictionary is ever empty.
    private typealias Group = [String: [Int: Int64]]

    private var groups: [Int: Group] = [:]
    /// How many partitions have an offset.
    package private(set) var count: Int = 0
    /// The sum of all offsets.
    package private(set) var total: Int64 = 0

    private static func group(of topic: String) -> Int { topic.utf8.reduce(0) { $0 &* 31 &+ Int($1) } & 63 }

    package init(_ offsets: [TopicPartition: Int64] = [:]) { apply(offsets) }

    package subscript(partition: TopicPartition) -> Int64 {
        get { groups[Self.group(of: partition.topic)]?[partition.topic]?[partition.partition] ?? 0 }
        set {
            let (old, new): (Int64, Int64) = (self[partition], max(newValue, 0))
            guard old != new else { return }
            count += Int(new.signum() - old.signum())
            total &+= new &- old
            let (key, topic): (Int, String) = (Self.group(of: partition.topic), partition.topic)
            groups[key, default: [:]][topic, default: [:]][partition.partition] = new > 0 ? new : nil
            guard new == 0 else { return }
            if groups[key]?[topic]?.isEmpty == true { groups[key]?[topic] = nil }
            if groups[key]?.isEmpty == true { groups[key] = nil }
        }
    }

    package var isEmpty: Bool { groups.isEmpty }

    /// All offsets above 0.
    package var offsets: [TopicPartition: Int64] { moved(since: Frontier()) }

    /// The partitions with an offset, in order.
    package var partitions: [TopicPartition] { offsets.keys.sorted() }

    /// The topics with an offset, in any order.
    package var topics: [String] { groups.values.flatMap(\.keys) }

    package func has(topic: String) -> Bool { groups[Self.group(of: topic)]?[topic] != nil }

    /// The offsets that differ from those of `earlier`. A partition that only `earlier` has is there with 0.
    package func moved(since earlier: Frontier) -> [TopicPartition: Int64] {
        var moved: [TopicPartition: Int64] = [:]
        var added = 0
        forEach(differingFrom: earlier) { partition, own, theirs in
            moved[partition] = own
            if theirs == 0 { added += 1 }
        }
        guard count - added < earlier.count else { return moved }
        earlier.forEach(differingFrom: self) { partition, _, own in if own == 0 { moved[partition] = 0 } }
        return moved
    }

    /// Calls `body` for each partition whose offset is above 0 here and differs in `other`, with both offsets.
    private func forEach(differingFrom other: Frontier, _ body: (TopicPartition, Int64, Int64) -> Void) {
        for (key, group) in groups {
            // Dictionaries that share their storage are found equal at once.
            let others: Group = other.groups[key] ?? [:]
            guard group != others else { continue }
            for (topic, offsets) in group {
                let theirs: [Int: Int64] = others[topic] ?? [:]
                guard offsets != theirs else { continue }
                for (partition, offset) in offsets where theirs[partition] != offset {
                    body(TopicPartition(topic, partition), offset, theirs[partition] ?? 0)
                }
            }
        }
    }

    /// Sets these offsets.
    package mutating func apply(_ moved: [TopicPartition: Int64]) {
        for (partition, offset) in moved { self[partition] = offset }
    }

    /// Whether every offset is at least that of `other`.
    package func covers(_ other: Frontier) -> Bool {
        var covers: Bool = true
        other.forEach(differingFrom: self) { _, theirs, own in if own < theirs { covers = false } }
        return covers
    }

    /// The higher offset of each partition.
    package func merging(_ other: Frontier) -> Frontier {
        guard count >= other.count else { return other.merging(self) }
        var merged: Frontier = self
        other.forEach(differingFrom: self) { partition, theirs, own in if own < theirs { merged[partition] = theirs } }
        return merged
    }

    /// The offsets of these topics alone.
    package func part(of topics: some Sequence<String>) -> Frontier {
        var part = Frontier()
        for topic in topics {
            let key: Int = Self.group(of: topic)
            guard let offsets: [Int: Int64] = groups[key]?[topic],
                part.groups[key, default: [:]].updateValue(offsets, forKey: topic) == nil
            else { continue }
            part.count += offsets.count
            part.total = offsets.values.reduce(part.total, &+)
        }
        return part
    }

    package mutating func remove(_ topics: some Sequence<String>) {
        apply(part(of: topics).offsets.mapValues { _ in 0 })
    }
}

/// A frontier's text form, which lists every offset. Records and calls between nodes use it, however long it is.
extension Frontier: Codable {
    /// Printable ASCII without spaces or quotes. Equal frontiers have equal texts.
    package var token: String { Self.text(of: offsets) }

    /// Parses a frontier's text. Returns nil if the text is not valid.
    package init?(token: String) {
        guard let offsets: [TopicPartition: Int64] = Self.offsets(in: token) else { return nil }
        self.init(offsets)
    }

    package init(from decoder: any Decoder) throws {
        let value: any SingleValueDecodingContainer = try decoder.singleValueContainer()
        let text: String = try value.decode(String.self)
        guard let frontier = Frontier(token: text) else {
            throw DecodingError.dataCorruptedError(in: value, debugDescription: "not a frontier: \(text.prefix(200))")
        }
        self = frontier
    }

    package func encode(to encoder: any Encoder) throws {
        var value: any SingleValueEncodingContainer = encoder.singleValueContainer()
        try value.encode(token)
    }

    /// The same text for offsets that may be 0, such as those of ``moved(since:)``.
    package static func text(of offsets: [TopicPartition: Int64]) -> String { text(of: ArraySlice(offsets)) }

    package static func text(of offsets: ArraySlice<(key: TopicPartition, value: Int64)>) -> String {
        var text: String = "f1"
        var last: (topic: String, escaped: String) = ("", "")
        for (partition, offset) in offsets.sorted(by: { $0.key < $1.key }) {
            if partition.topic != last.topic { last = (partition.topic, escape(partition.topic)) }
            text += "~\(last.escaped).\(partition.partition).\(offset)"
        }
        return text
    }

    package static func offsets(in text: String) -> [TopicPartition: Int64]? {
        let parts: [Substring.UTF8View] = text[...].utf8.split(
            separator: UInt8(ascii: "~"), omittingEmptySubsequences: false)
        guard parts.first?.elementsEqual("f1".utf8) == true else { return nil }
        var offsets: [TopicPartition: Int64] = [:]
        for part in parts.dropFirst() {
            let fields: [Substring] = part.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
                .map { Substring($0) }
            guard fields.count == 3, let topic = unescape(fields[0]), let partition = Int(fields[1]), partition >= 0,
                let offset = Int64(fields[2]), offset >= 0
            else { return nil }
            offsets[TopicPartition(topic, partition)] = offset
        }
        return offsets
    }

    private static func escape(_ topic: String) -> String {
        PercentEncoding.encode(topic, keeping: "_-", sign: UInt8(ascii: "*"))
    }

    private static func unescape(_ text: Substring) -> String? {
        PercentEncoding.decode(text, sign: UInt8(ascii: "*"))
    }
}

package import Actors
package import Log

/// The position of a Kafka source: how far each partition has been read, and the facts that show after a restart
/// whether the topic is still the same topic. These facts are the topic's id and, for each partition, a *sentinel*: the
/// offset, leader epoch and hash of a recent record.
package struct KafkaPosition: Equatable, Sendable {
    /// The topic's id. nil if it is not known.
    package var id: String?
    /// The read position of each partition.
    package var places: [KafkaReadPosition]
    /// For a compacted topic: when it was last read to its end, in microseconds since 1970.
    var caughtUp: Int64?
    /// The format that the first keys have decided, for a source whose definition has none.
    var keyFormat: String?

    package init(id: String? = nil, places: [KafkaReadPosition]) { (self.id, self.places) = (id, places) }

    /// The stored form: `1`, and then the next offset of each partition, separated by spaces.
    package var bytes: [UInt8] { Array(("1 " + places.map { "\($0.next)" }.joined(separator: " ")).utf8) }

    /// The id and each sentinel, separated by spaces. `-` stands for none. `=` and ``keyFormat`` may follow,
    /// and then `@` and ``caughtUp``.
    package var identity: [UInt8] {
        let sentinels = places.map { place in place.sentinel.map { "\($0.offset),\($0.epoch),\($0.hash)" } ?? "-" }
        let others: [String?] = [keyFormat.map { "=\($0)" }, caughtUp.map { "@\($0)" }]
        return Array(([id ?? "-"] + sentinels + others.compactMap(\.self)).joined(separator: " ").utf8)
    }

    /// Parses a stored position. If `bytes` is nil, the position is that of a table that has read nothing.
    package init(_ bytes: [UInt8]?, identity: [UInt8]?) throws(ConnectorError) {
        let fields = String(decoding: bytes ?? Array("1".utf8), as: UTF8.self).split(separator: " ").map { Int64($0) }
        guard fields.first == 1, fields.allSatisfy({ $0 != nil }) else {
            throw ConnectorError("the recorded position is not that of a Kafka topic", isFinal: true)
        }
        places = fields.dropFirst().map { KafkaReadPosition(next: $0 ?? 0) }
        let words = String(decoding: identity ?? [], as: UTF8.self).split(separator: " ")
        caughtUp = words.last.flatMap { $0.hasPrefix("@") ? Int64($0.dropFirst()) : nil }
        keyFormat = words.dropFirst().first { $0.hasPrefix("=") }.map { String($0.dropFirst()) }
        id = words.first.flatMap { $0 == "-" ? nil : String($0) }
        for (partition, word) in zip(places.indices, words.dropFirst()) {
            let parts = word.split(separator: ",")
            guard parts.count == 3, let offset = Int64(parts[0]), let epoch = Int32(parts[1]),
                let hash = UInt64(parts[2])
            else { continue }
            places[partition].sentinel = KafkaSentinel(offset: offset, epoch: epoch, hash: hash)
        }
    }

    /// Notes how far the first partitions were read. Right after a topic got more partitions, a broker may not know the
    /// last ones yet: they stay where they were.
    package mutating func move(to read: [KafkaReadPosition]) {
        for (partition, place) in read.enumerated() {
            if partition == places.count { places.append(place) }
            places[partition] = KafkaReadPosition(
                next: place.next, sentinel: place.sentinel ?? places[partition].sentinel)
        }
    }

    /// Moves the positions of the partitions in `cursors`, all of which this position must already have.
    mutating func move(to cursors: [KafkaCursor], before merge: KafkaMerge?) {
        var read: [KafkaReadPosition] = places
        for cursor in cursors {
            read[cursor.partition] =
                merge?.firstOffset(in: cursor.partition).map { KafkaReadPosition(next: $0) } ?? cursor.place
        }
        move(to: read)
    }

    /// Takes over the topic's id. Another id means a mirror with the same records but other leaders, so the sentinels
    /// forget their leader epochs.
    mutating func follow(_ state: KafkaTopicState) {
        if state.isOther(than: id) { for partition in places.indices { places[partition].sentinel?.epoch = -1 } }
        id = state.id ?? id
    }

    /// Returns a message for each partition that has lost records. A topic that was made anew gets only one message.
    package func gaps(_ losses: [Int: KafkaLoss]) -> [(partition: Int, text: String)] {
        if losses.values.contains(.madeAnew) {
            return [(0, "the topic was deleted and made anew: it had the id \(id ?? "?"), and has another one now")]
        }
        return losses.sorted { $0.key < $1.key }.map { partition, loss in
            let next = places[partition].next
            let text =
                switch loss {
                case .deleted(let earliest):
                    "the records \(next) to \(earliest - 1) of partition \(partition) were deleted before they were read"
                case .truncated(let offset):
                    "partition \(partition) was truncated: it was read up to offset \(next), and the brokers have lost its records from \(offset) on"
                case .replaced, .madeAnew:
                    "partition \(partition) no longer has the records that were read up to offset \(next): the topic was made anew, or has lost records"
                }
            return (partition, text)
        }
    }
}

internal import Synchronization

/// The stored list of the Kafka topics that a log has made, adopted or read. The brokers may be shared with other
/// systems, so the log needs this list to delete only its own topics, and to notice that somebody has recreated a topic
/// under the same name. This file also has the functions with which ``KafkaLog`` reads and writes the list.
///
/// The list is a compacted topic with texts as keys and values, and the newest value of a key counts. This is a stored
/// format.
///
/// | key | value |
/// | --- | --- |
/// | `own TOPIC` | the id of a topic that the log has made or adopted. `?` while it is being made, or without ids |
/// | `read TOPIC` | the id of this register's topic, a space, and the id of the topic that tables began to read |
/// | `complete` | empty. The topics from before the register are listed |
/// | `moved`, `moved TOPIC` | see ``MovedLog`` |
struct KafkaRegister: Sendable {
    static let topic: String = "_dataprism.topics"
    static let unknownID: String = "?"
    /// Stands for the id of a topic that was adopted on brokers that have no topic ids.
    static let anyID: String = "*"

    /// The id of the register's own topic, once it is known.
    var id: String?
    fileprivate var next: Int64 = 0
    fileprivate(set) var values: [String: String] = [:]
}

extension KafkaLog {
    private static let partition = TopicPartition(KafkaRegister.topic, 0)

    /// Reads the register up to its end, and returns its entries.
    func registered() async throws(LogError) -> [String: String] {
        let all: PartitionBounds? = try await bounds([Self.partition])[Self.partition]
        while case let next = max(register.withLock({ $0.next }), all?.earliest ?? 0), next < all?.end ?? 0 {
            let batches: [RecordBatch] = try await read(Self.partition, from: next, bytesMax: 1 << 20)
            register.withLock { known in
                for batch in batches {
                    for (key, value) in batch.slice(known.next..<Int64.max)?.records.records ?? [] {
                        known.values[String(decoding: key ?? [], as: UTF8.self)] = value.map {
                            String(decoding: $0, as: UTF8.self)
                        }
                    }
                    known.next = max(known.next, batch.end)
                }
            }
        }
        return register.withLock { $0.values }
    }

    /// Writes these entries to the register. A nil value removes its key.
    func register(_ entries: [(key: String, value: String?)]) async throws(LogError) {
        guard !entries.isEmpty else { return }
        var records = RecordSet()
        for (key, value) in entries { records.append(key: Array(key.utf8), value: value.map { Array($0.utf8) }) }
        _ = try await plain.append([KafkaAppend(topic: kafka(Self.partition).topic, partition: 0, records: records)])
    }

    package func adopt(topic name: String) async throws(LogError) { try await own(name, isHandedOver: true) }

    func own(_ name: String, isHandedOver: Bool = false) async throws(LogError) {
        guard try await metadataClient.partitionCount(of: prefix + name) != nil else {
            throw LogError(.topicUnknown, "Kafka has no topic \(prefix + name)")
        }
        let id: String? = try await metadataClient.state(of: prefix + name)?.id
        try await register([("own " + name, id ?? (isHandedOver ? KafkaRegister.anyID : KafkaRegister.unknownID))])
    }

    /// Registers a topic before it is created. So the topic counts as the log's own even if its creator dies before it
    /// learns the topic's id.
    func willCreate(_ name: String) async throws(LogError) {
        if name.hasPrefix(Self.ownPrefix), register.withLock({ $0.values["moved " + name] }) == nil { return }
        guard try await metadataClient.partitionCounts(of: prefix + name).isEmpty else { return }
        // One broker may wrongly deny that the topic exists. Check again before the topic's entry is removed.
        if try await registered()["moved " + name] != nil,
            try await metadataClient.partitionCount(of: prefix + name) != nil
        {
            return
        }
        try await unregister(name)
        if !name.hasPrefix(Self.ownPrefix) { try await register([("own " + name, KafkaRegister.unknownID)]) }
    }

    func unregister(_ name: String) async throws(LogError) {
        let known: [String: String] = try await registered()
        try await register(
            ["own " + name, "read " + name, "moved " + name].filter { known[$0] != nil }.map { ($0, nil) })
    }
}

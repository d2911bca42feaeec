// A dropped table can leave its topic behind in Kafka, where the topic takes up space. This part of `KafkaLog` lets the
// clean-up list the topics of tables, estimate their sizes and delete them.
//
// Other systems may have topics on the same brokers, and their records must never be deleted. So a topic counts as this
// log's only if it is in the *register* (`KafkaRegister`), the stored list of the topics that the log has made or
// adopted. For a log that was created before Dataprism kept a register, this file also fills in that list.

extension KafkaLog {
    package func tableTopics() async throws(LogError) -> [TopicDescription] { try await tableTopics(named: nil) }

    package func reasonToKeep(topic name: String) async throws(LogError) -> String? {
        guard !name.hasPrefix(Self.ownPrefix), try await tableTopics(named: name).isEmpty,
            try await metadataClient.partitionCounts()[prefix + name] != nil
        else { return nil }
        return "Dataprism has not made the Kafka topic \(prefix + name), so it deletes none of its records. "
            + "Choose another one with topic = '…', or hand it over with ADOPT TOPIC \"\(name)\""
    }

    /// Returns the topics of tables that belong to this log, or only the topic `wanted`. A topic belongs to the log if
    /// the register has Kafka's id of that topic.
    func tableTopics(named wanted: String?) async throws(LogError) -> [TopicDescription] {
        let known: [String: String] = try await completeRegister()
        var own: [TopicDescription] = []
        for (full, count) in try await metadataClient.partitionCounts().sorted(by: <) where full.hasPrefix(prefix) {
            let name = String(full.dropFirst(prefix.count))
            guard wanted ?? name == name, let id: String = known["own " + name] else { continue }
            let found: String? = id == KafkaRegister.unknownID ? nil : try await metadataClient.state(of: full)?.id
            let isOwn: Bool =
                if id == KafkaRegister.anyID { true } else if let found { found == id } else {
                    try await !likelyTopics(named: name).isEmpty
                }
            if isOwn { own.append(TopicDescription(name: name, configuration: TopicConfiguration(partitions: count))) }
        }
        return own
    }

    /// Returns the register. For a log that is older than the register, it first adds the topics that look like the
    /// log's own. A new log has no such topics.
    @discardableResult
    func completeRegister() async throws(LogError) -> [String: String] {
        let known: [String: String] = try await registered()
        guard known["complete"] == nil else { return known }
        if try await !metadataClient.partitionCounts(of: kafka(QuickRecord.epochs).topic).isEmpty {
            for topic in try await likelyTopics(named: nil) { try await own(topic.name) }
        }
        try await register([("complete", "")])
        return try await registered()
    }

    /// Returns the topics that have the log's prefix and the settings that the log gives, unless a log with a longer
    /// prefix could have made them.
    private func likelyTopics(named wanted: String?) async throws(LogError) -> [TopicDescription] {
        let counts: [String: Int] = try await metadataClient.partitionCounts()

        let others: [String] = try await metadataClient.prefixes(overlapping: prefix).filter { $0.hasPrefix(prefix) }
        let names: [String] = counts.keys.filter { name in
            name.hasPrefix(prefix) && !name.hasPrefix(prefix + Self.ownPrefix)
                && !others.contains(where: name.hasPrefix) && wanted.map { prefix + $0 == name } != false
        }.sorted()
        let settings: [String: [String: String]] = try await metadataClient.configurations(of: names)
        return names.filter { name in Self.created.allSatisfy { settings[name]?[$0.key] == $0.value } }.map {
            TopicDescription(
                name: String($0.dropFirst(prefix.count)), configuration: TopicConfiguration(partitions: counts[$0] ?? 0)
            )
        }
    }

    package func outsideName(of topic: String) -> String? { prefix + topic }

    /// Estimates a topic's size, because brokers do not report it. All records are assumed to be as large as the first
    /// ones.
    package func bytes(of topic: TopicDescription) async throws(LogError) -> Int64 {
        let all = try await bounds((0..<topic.configuration.partitions).map { TopicPartition(topic.name, $0) })
        let offsets: Int64 = all.values.reduce(0) { $0 + $1.end - $1.earliest }
        guard let largest = all.max(by: { $0.value.end - $0.value.earliest < $1.value.end - $1.value.earliest }),
            offsets > 0
        else { return 0 }
        let first: [RecordBatch] = try await read(largest.key, from: largest.value.earliest, bytesMax: 256 << 10)
        let bytes: Int = first.reduce(0) { $0 + $1.records.bytes.count }
        return Int64(Double(offsets) * Double(bytes) / Double(max(1, (first.last?.end ?? 0) - largest.value.earliest)))
    }

    /// Returns Kafka's id of the topic. The id is empty if the brokers or librdkafka have no topic ids.
    package func identity(ofTopic name: String) async throws(LogError) -> String? {
        try await metadataClient.state(of: prefix + name).map { $0.id ?? "" }
    }

    package func deleteTopic(_ name: String, identity: String) async throws(LogError) {
        guard try await self.identity(ofTopic: name) == identity else { return }
        if !name.hasPrefix(Self.ownPrefix) { try await forgetKeys(of: name) }
        do throws(LogError) {
            try await deleteTopic(name)
        } catch {
            // Another node may have been quicker.
            if try await self.identity(ofTopic: name) == identity { throw error }
        }
    }

    package func reclaimSpace() -> Bool { true }
}

// Several Dataprism installations can keep their logs on the same Kafka brokers, and each begins its topics' names with
// a prefix of its own. But prefixes can overlap: the Kafka topic `prod.eu.orders` is `eu.orders` to the log `prod`, and
// `orders` to the log `prod.eu`. This file keeps two logs from sharing a topic. It refuses a new log whose prefix
// overlaps with another, and a new table whose topic may belong to another log.

extension KafkaConsumer {
    /// The prefixes of the other logs that overlap with this one, in order. All end with a dot.
    func prefixes(overlapping prefix: String) async throws(LogError) -> [String] {
        let names: [String] = try await partitionCounts().keys.filter { $0.hasSuffix("." + KafkaLog.identityTopic) }
        let all: [String] = names.map { String($0.dropLast(KafkaLog.identityTopic.count)) }
        return all.filter { $0 != prefix && ($0.hasPrefix(prefix) || prefix.hasPrefix($0)) }.sorted()
    }

    /// Refuses an overlapping prefix, unless its log exists already.
    func checkOverlap(of prefix: String) async throws(LogError) {
        guard let other: String = try await prefixes(overlapping: prefix).first,
            try await partitionCount(of: prefix + KafkaLog.noticeTopic) == nil
        else { return }
        throw LogError(
            .nameInvalid,
            "the prefix \"\(prefix.dropLast())\" overlaps with \"\(other.dropLast())\" of another log on these brokers, "
                + "so their tables could share topics. Choose a prefix so that neither begins with the other and a dot")
    }
}

extension KafkaLog {
    package func checkUnshared(topic name: String) async throws(LogError) {
        let full: String = prefix + name
        let others: [String] = try await metadataClient.prefixes(overlapping: prefix)
        guard let other: String = others.last(where: { full.hasPrefix($0) }) else { return }
        // An unused name belongs to the log with the longer prefix.
        if other.count < prefix.count, try await metadataClient.partitionCounts(of: full).isEmpty { return }
        guard try await tableTopics(named: name).isEmpty else { return }
        throw LogError(
            .nameInvalid,
            "the Kafka topic \(full) may belong to the log with the prefix \"\(other.dropLast())\". "
                + "Choose another one with topic = '…'")
    }
}

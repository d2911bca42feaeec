// Dataprism can keep its log, the durable store of all records, in a Kafka cluster that somebody else administers. A
// setting such as `retention.ms` would silently delete a table's records there, and a missing permission would stop a
// node later. This file has three checks against that:
//
// - `checkKeepsRecords` refuses a new table whose existing topic lets the brokers delete records.
// - `dangers` returns warnings about risky settings of the topics that are in use, such as a single replica.
// - `tryBrokers` tries the operations that the log needs on a temporary topic, and lists those that fail.

extension KafkaLog {
    /// The settings by which brokers delete records.
    private static let retentionSettings: [String] = ["cleanup.policy", "retention.ms", "retention.bytes"]

    package func checkKeepsRecords(topics names: [String]) async throws(LogError) {
        let existing: [String: Int] = try await metadataClient.partitionCounts()
        let found: [String] = names.filter { existing[prefix + $0] != nil }
        let all: [String: [String: String]] = try await metadataClient.configurations(of: found.map { prefix + $0 })
        for name in found {
            let needed: String = Self.retentionSettings.map { "\($0)=\(Self.created[$0] ?? "")" }.joined(
                separator: ", ")
            let remedy: String =
                "Give the topic \(needed), or give the table another name or topic. "
                + "To read the topic as it is, create a source of another name with connector = 'kafka'"
            guard let settings: [String: String] = all[prefix + name], settings["retention.ms"] != nil else {
                // The log has made its own topics with the right settings.
                guard try await reasonToKeep(topic: name) != nil else { continue }
                throw LogError(
                    .nameInvalid,
                    "the brokers do not tell whether they delete records of the Kafka topic \(prefix + name). "
                        + "Allow DescribeConfigs on it, or choose another one with topic = '…'")
            }
            for key in Self.retentionSettings {
                guard let value: String = settings[key], value != Self.created[key] else { continue }
                throw LogError(
                    .nameInvalid,
                    "the Kafka topic \(prefix + name) has \(key)=\(value), so Kafka would delete the table's records. \(remedy)"
                )
            }
        }
    }

    package func dangers(to partitions: [String: Int]) async throws(LogError) -> [String] {
        let (brokers, topics) = try await metadataClient.layout()
        let names: [String] =
            topics.keys.filter { $0.hasPrefix(prefix + Self.ownPrefix) } + partitions.keys.map { prefix + $0 }
        let all: [String: [String: String]] = try await metadataClient.configurations(of: names)
        var found: [String: [String]] = [:]
        for full in names.sorted() {
            guard let (count, copies) = topics[full] else { continue }
            let name = String(full.dropFirst(prefix.count))
            var needed: [String: String] = [KafkaConsumer.uncleanElections: "false"]
            if ![Self.noticeTopic, Self.keyTopic, Self.writerTopic, KafkaRegister.topic].contains(name) {
                for key in Self.retentionSettings { needed[key] = Self.created[key] }
            }
            if copies >= 3, all[full]?["min.insync.replicas"] == "1" { needed["min.insync.replicas"] = "2" }
            for (key, value) in needed where all[full]?[key] ?? value != value {
                found["\(key)=\(all[full]?[key] ?? "") can lose records; set it to \(value)", default: []].append(full)
            }
            if copies == 1, brokers > 1, options.replicas != 1 {
                found["with one replica, one lost disk loses the records; add replicas", default: []].append(full)
            }
            if let read: Int = partitions[name], count > read {
                found["partitions were added, and no table reads them; write only to the first \(read)", default: []]
                    .append(full)
            }
        }
        return found.sorted { $0.key < $1.key }.map { problem, names in
            "in \(names[0])\(names.count > 1 ? " and \(names.count - 1) other topics" : ""), \(problem)"
        }
    }
}

extension LogLocation {
    /// Tries everything that a log needs of Kafka on a temporary topic, and returns a line for each step that fails.
    ///
    /// - Throws: if no broker answers.
    package func tryBrokers() async throws(LogError) -> [String] {
        guard case .kafka(let settings, let prefix, let given) = self else { return [] }
        let metadataClient: KafkaConsumer = try .metadataClient(settings)
        let partition = TopicPartition("\(prefix).\(KafkaLog.ownPrefix)check.\(KafkaRegistrations.token())", 0)
        let usual: Int? = try await metadataClient.usualReplicas(beside: partition.topic)
        var lacks: [String] = []
        func attempt(_ need: String, _ step: () async throws -> Void) async {
            do { try await step() } catch { lacks.append("\(need): \((error as? LogError)?.message ?? "\(error)")") }
        }
        await attempt("creating topics that keep their records (Create)") {
            try await metadataClient.createTopic(
                partition.topic, partitions: 1, replicas: given ?? usual, configuration: KafkaLog.created)
        }
        guard lacks.isEmpty else { return lacks }
        await attempt("a prefix of its own") { try await metadataClient.checkOverlap(of: prefix + ".") }
        await attempt("the settings of topics (DescribeConfigs)") {
            let found: [String: String] =
                try await metadataClient.configurations(of: [partition.topic])[partition.topic] ?? [:]
            if found[KafkaConsumer.uncleanElections] == "true" {
                throw LogError(.storage, "\(KafkaConsumer.uncleanElections) is true, which can lose records")
            }
            for (key, value) in KafkaLog.created where found[key] != value {
                throw LogError(.storage, "\(key) is \(found[key] ?? "not told"), and not \(value)")
            }
        }
        await attempt("transactions (Write and Read, also on transactional ids)") {
            let producer = try KafkaProducer(settings, transactionalID: partition.topic)
            var records = RecordSet()
            records.append(value: [0])
            try await producer.fence()
            _ = try await producer.append([KafkaAppend(topic: partition.topic, partition: 0, records: records)])
            await producer.close()
            _ = try await metadataClient.sentinels(from: [partition: 0])
        }
        await attempt("deleting records (Delete)") { try await metadataClient.deleteRecords([partition: 0]) }
        await attempt("deleting topics (Delete)") { try await metadataClient.deleteTopic(partition.topic) }
        await attempt("compacted topics") {
            try await metadataClient.createTopic(
                partition.topic + "c", partitions: 1, replicas: given ?? usual,
                configuration: ["cleanup.policy": "compact"])
            try await metadataClient.deleteTopic(partition.topic + "c")
        }
        await metadataClient.close()
        return lacks
    }
}

internal import CRdkafka

// Asks Kafka's brokers who leads a topic's partitions. A broker that has lost the lead may answer with an old end
// offset, which would look like a loss of records. So the log has the replicas confirm the leader before it believes
// such an end.

/// What one broker reports about a topic and the leaders of its partitions.
package struct KafkaTopicState: Sendable, Equatable {
    /// Kafka's id of the topic, which differs for each topic that has had this name. It is nil if the brokers or
    /// librdkafka have no ids.
    package var id: String?
    /// The topic's partitions, by their numbers.
    package var partitions: [Int: Partition] = [:]

    package struct Partition: Sendable, Equatable {
        /// The leading broker, or −1 if there is none.
        package var leader: Int32
        package var inSync: [Int32]
        package var replicas: Int
    }
}

/// A broker that has lost the lead of a partition may not know it yet. Its successor is one of the replicas that the
/// broker takes to be in sync. So the broker still leads if all these replicas name it as the leader.
extension KafkaConsumer {
    /// Returns the ends of partitions. An end below what the partition has `reached` before is returned only after its
    /// leader is confirmed.
    ///
    /// - Throws: `busy` while nobody can tell.
    package func ends(
        _ partitions: [TopicPartition], reached: [TopicPartition: Int64]
    ) async throws(LogError) -> [TopicPartition: Int64] {
        var ends = try await offsets(partitions, at: .end)
        for pause in [Duration.zero, .milliseconds(500)] {
            let low = partitions.filter { ends[$0] ?? 0 < reached[$0] ?? 0 }
            guard let first = low.first else { break }
            try await Self.pause(pause)
            do throws(LogError) {
                try await confirmLeaders(of: low)
            } catch  where error.code.isOutage {
                throw LogError(
                    .busy,
                    "Kafka: \(first) seems to end at offset \(ends[first] ?? 0), but had reached \(reached[first] ?? 0). Its broker may have lost the lead, so this waits (\(error.message))"
                )
            }
            ends.merge(try await offsets(low, at: .end)) { $1 }
        }
        return ends
    }

    /// Returns once all replicas in sync agree on the leaders, and on the topics' ids.
    ///
    /// - Throws: `busy` if one does not.
    package func confirmLeaders(of partitions: [TopicPartition]) async throws(LogError) {
        for (topic, own) in Dictionary(grouping: partitions, by: \.topic) {
            _ = try await confirmedState(of: topic, own.map(\.partition))
        }
    }

    func confirmedState(of topic: String, _ partitions: [Int]) async throws(LogError) -> KafkaTopicState {
        let deadline = ContinuousClock.now + Self.newTopicTimeout
        while true {
            // This also tells librdkafka of new leaders.
            guard try await partitionCount(of: topic) != nil else {
                throw LogError(.storage, "Kafka: the topic \(topic) was deleted")
            }
            var doubt = "a broker does not know the topic \(topic)"
            if let state = try await state(of: topic) {
                guard let broker = try await dissenter(from: state, of: topic, partitions) else { return state }
                doubt = "the broker \(broker) names other leaders of \(topic)"
            }
            guard .now < deadline else { throw LogError(.busy, "Kafka: \(doubt)") }
            try await Self.pause(.milliseconds(20))
        }
    }

    private func dissenter(
        from state: KafkaTopicState, of topic: String, _ partitions: [Int]
    ) async throws(LogError) -> Int32? {
        let shared = partitions.filter { state.partitions[$0]?.replicas ?? 0 > 1 }
        for broker in Set(shared.flatMap { state.partitions[$0]?.inSync ?? [] }).sorted() {
            guard let other = try await self.state(of: topic, knownTo: broker), other.id == state.id,
                shared.allSatisfy({ other.partitions[$0]?.leader == state.partitions[$0]?.leader })
            else { return broker }
        }
        return nil
    }

    /// Returns the topic as `broker` knows it, or as any broker does. Returns nil if the broker knows no topic of this
    /// name.
    package func state(of topic: String, knownTo broker: Int32? = nil) async throws(LogError) -> KafkaTopicState? {
        let attempt = "cannot ask \(broker.map { "the broker \($0)" } ?? "a broker") about \(topic)"
        if let library = KafkaLibrary.describing {
            // Left to itself, librdkafka asks the controller, also while that is away.
            let asked = if let broker { broker } else { try await answering(topic, attempt) }
            return try await call { () throws(LogError) in try self.describe(topic, asked, attempt, library) }
        }
        // An older librdkafka asks the broker that it began with.
        var only = settings
        if let broker {
            guard let address = try await addresses()[broker] else { throw LogError(.busy, "Kafka: \(attempt)") }
            only.brokers = address
        }
        let asked = broker == nil ? self : try KafkaConsumer(only)
        return try await asked.metadata(of: topic, attempt) { (metadata) throws(LogError) in
            let found = UnsafeBufferPointer(start: metadata.topics, count: Int(metadata.topic_cnt)).first
            guard let found, found.err != RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART else { return nil }
            guard found.partition_cnt > 0 else { throw asked.client.error(found.err, attempt) }
            var state = KafkaTopicState()
            for part in UnsafeBufferPointer(start: found.partitions, count: Int(found.partition_cnt)) {
                state.partitions[Int(part.id)] = KafkaTopicState.Partition(
                    leader: part.leader, inSync: Array(UnsafeBufferPointer(start: part.isrs, count: Int(part.isr_cnt))),
                    replicas: Int(part.replica_cnt))
            }
            return state
        }
    }

    /// A broker that has just answered, or else any. −1 if there is none.
    private func answering(_ topic: String, _ attempt: String) async throws(LogError) -> Int32 {
        try await metadata(of: topic, attempt) { metadata in
            // The first connection is to an address, and not to a broker with a number.
            let brokers = UnsafeBufferPointer(start: metadata.brokers, count: Int(metadata.broker_cnt))
            let name = metadata.orig_broker_name.map { String(cString: $0) } ?? ""
            let found = brokers.first {
                $0.id == metadata.orig_broker_id || name.contains("\(String(cString: $0.host)):\($0.port)/")
            }
            return (found ?? brokers.randomElement())?.id ?? -1
        }
    }

    /// `host:port` of the brokers that are there, by their numbers.
    package func addresses() async throws(LogError) -> [Int32: String] {
        try await call { () throws(LogError) in
            var metadata: UnsafePointer<rd_kafka_metadata>?
            let result = rd_kafka_metadata(self.client.pointer, 0, nil, &metadata, Self.answerMilliseconds)
            guard result == RD_KAFKA_RESP_ERR_NO_ERROR, let metadata else {
                throw self.client.error(result, "cannot ask for the brokers")
            }
            defer { rd_kafka_metadata_destroy(metadata) }
            return UnsafeBufferPointer(start: metadata.pointee.brokers, count: Int(metadata.pointee.broker_cnt))
                .reduce(into: [:]) { found, broker in
                    let host = String(cString: broker.host)
                    found[broker.id] = (host.contains(":") ? "[\(host)]" : host) + ":\(broker.port)"
                }
        }
    }

    private func describe(
        _ topic: String, _ broker: Int32, _ attempt: String, _ library: KafkaLibrary.Describing
    ) throws(LogError) -> KafkaTopicState? {
        func parts(_ list: KafkaLibrary.Describing.Parts, of whole: OpaquePointer?) -> [OpaquePointer?] {
            var count = 0
            let start = list(whole, &count)
            return Array(UnsafeBufferPointer(start: start, count: count))
        }
        let names = topic.withCString { library.collection([$0], 1) }
        defer { library.destroy(names) }
        let event = try ask(RD_KAFKA_ADMIN_OP_ANY, attempt) { options, queue in
            if broker >= 0 { rd_kafka_AdminOptions_set_broker(options, broker, nil, 0) }
            library.describe(client.pointer, names, options, queue)
        }
        defer { rd_kafka_event_destroy(event) }
        guard let found = parts(library.topics, of: event).first else { return nil }
        if let error = library.error(found), case let code = rd_kafka_error_code(error),
            code != RD_KAFKA_RESP_ERR_NO_ERROR
        {
            if code == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART { return nil }
            throw client.error(code, attempt)
        }
        let id = library.id(found).flatMap { library.text($0) }.map { String(cString: $0) }
        // Brokers without ids send zeros.
        var state = KafkaTopicState(id: id?.allSatisfy { $0 == "A" } == false ? id : nil)
        for part in parts(library.partitions, of: found) {
            state.partitions[Int(library.number(part))] = KafkaTopicState.Partition(
                leader: library.leader(part).map { rd_kafka_Node_id($0) } ?? -1,
                inSync: parts(library.inSync, of: part).map { rd_kafka_Node_id($0) },
                replicas: parts(library.replicas, of: part).count)
        }
        return state
    }
}

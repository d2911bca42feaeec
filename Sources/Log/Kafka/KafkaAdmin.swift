internal import CRdkafka

/// Kafka's admin calls: they create, describe, trim and delete topics. These calls block until brokers answer, so they
/// run on the consumer's thread for blocking calls.
extension KafkaConsumer {
    /// How long to wait for a change of topics to show. Kafka confirms a change before its brokers have heard of it,
    /// and busy brokers take seconds.
    private static let changeTimeout = Duration.seconds(15)

    static let uncleanElections: String = "unclean.leader.election.enable"

    /// Creates a topic. The call returns, or fails with `topicExists`, only once the brokers serve the topic.
    package func createTopic(
        _ name: String, partitions: Int, replicas: Int?, configuration: [String: String]
    ) async throws(LogError) {
        do throws(LogError) {
            let safe: [String: String] = configuration.merging([Self.uncleanElections: "false"]) { given, _ in given }
            do throws(LogError) {
                try await requestTopic(name, partitions: partitions, replicas: replicas, configuration: safe)
            } catch  where error.code == .storage {
                // Some managed services refuse this setting. The node's status warns if their own value is unsafe.
                try await requestTopic(name, partitions: partitions, replicas: replicas, configuration: configuration)
            }
        } catch  where error.code == .topicExists {
            // Another node may have just created it.
            try await wait(for: name, isThere: true)
            throw error
        }
        try await wait(for: name, isThere: true)
    }

    /// Waits until all partitions of a topic have a leader that answers, or until the topic is gone.
    package func wait(for topic: String, isThere: Bool) async throws(LogError) {
        let deadline = ContinuousClock.now + Self.changeTimeout
        var reason = "Kafka: the brokers have not \(isThere ? "made" : "deleted") the topic \(topic) yet"
        while .now < deadline {
            do throws(LogError) {
                let count = try await partitionCounts(of: topic)[topic]
                if (count != nil) == isThere {
                    _ = try await offsets((0..<(count ?? 0)).map { TopicPartition(topic, $0) }, at: .end)
                    return
                }
            } catch  where error.code.isOutage {
                reason = error.message
            }
            try await Self.pause(.milliseconds(20))
        }
        throw LogError(.busy, reason)
    }

    private func requestTopic(
        _ name: String, partitions: Int, replicas: Int?, configuration: [String: String]
    ) async throws(LogError) {
        try await call { () throws(LogError) in
            guard let topic = rd_kafka_NewTopic_new(name, Int32(partitions), Int32(replicas ?? -1), nil, 0) else {
                throw LogError(.nameInvalid, "topic \(name) cannot be made with \(partitions) partitions")
            }
            defer { rd_kafka_NewTopic_destroy(topic) }
            for (name, value) in configuration { rd_kafka_NewTopic_set_config(topic, name, value) }
            if replicas == 3 { rd_kafka_NewTopic_set_config(topic, "min.insync.replicas", "2") }
            var topics: [OpaquePointer?] = [topic]
            let event = try self.ask(RD_KAFKA_ADMIN_OP_CREATETOPICS, "cannot make topic \(name)") { options, queue in
                rd_kafka_CreateTopics(self.client.pointer, &topics, 1, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            var count = 0
            try self.check(
                rd_kafka_CreateTopics_result_topics(rd_kafka_event_CreateTopics_result(event), &count), count,
                "cannot make topic \(name)")
        }
    }

    package func deleteTopic(_ name: String) async throws(LogError) {
        try await call { () throws(LogError) in
            var topics: [OpaquePointer?] = [rd_kafka_DeleteTopic_new(name)]
            defer { rd_kafka_DeleteTopic_destroy_array(&topics, 1) }
            let event = try self.ask(RD_KAFKA_ADMIN_OP_DELETETOPICS, "cannot delete topic \(name)") { options, queue in
                rd_kafka_DeleteTopics(self.client.pointer, &topics, 1, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            var count = 0
            try self.check(
                rd_kafka_DeleteTopics_result_topics(rd_kafka_event_DeleteTopics_result(event), &count), count,
                "cannot delete topic \(name)")
        }
        try await wait(for: name, isThere: false)
    }

    private func check(
        _ results: UnsafeMutablePointer<OpaquePointer?>?, _ count: Int, _ attempt: String
    ) throws(LogError) {
        for index in 0..<count {
            let code = rd_kafka_topic_result_error(results?[index])
            guard code == RD_KAFKA_RESP_ERR_NO_ERROR else {
                let text = rd_kafka_topic_result_error_string(results?[index]).map { String(cString: $0) }
                var error = client.error(code, attempt)
                if let text { error.message = "Kafka: \(attempt): \(text)" }
                throw error
            }
        }
    }

    /// Deletes the records of partitions below their offsets.
    func deleteRecords(_ offsets: [TopicPartition: Int64]) async throws(LogError) {
        try await call { () throws(LogError) in
            let list = rd_kafka_topic_partition_list_new(Int32(offsets.count))
            defer { rd_kafka_topic_partition_list_destroy(list) }
            for (partition, offset) in offsets {
                rd_kafka_topic_partition_list_add(list, partition.topic, Int32(partition.partition)).pointee.offset =
                    offset
            }
            var requests: [OpaquePointer?] = [rd_kafka_DeleteRecords_new(list)]
            defer { rd_kafka_DeleteRecords_destroy_array(&requests, 1) }
            let event = try self.ask(RD_KAFKA_ADMIN_OP_DELETERECORDS, "cannot delete records") { options, queue in
                rd_kafka_DeleteRecords(self.client.pointer, &requests, 1, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            let result = rd_kafka_DeleteRecords_result_offsets(rd_kafka_event_DeleteRecords_result(event))
            for index in 0..<Int(result?.pointee.cnt ?? 0) {
                guard let element = result?.pointee.elems[index], element.err != RD_KAFKA_RESP_ERR_NO_ERROR else {
                    continue
                }
                throw self.client.error(element.err, "cannot delete records of \(String(cString: element.topic))")
            }
        }
    }

    /// The settings of topics, by topic and name.
    package func configurations(of topics: [String]) async throws(LogError) -> [String: [String: String]] {
        guard !topics.isEmpty else { return [:] }
        return try await call { () throws(LogError) in
            var resources = topics.map { rd_kafka_ConfigResource_new(RD_KAFKA_RESOURCE_TOPIC, $0) }
            defer { rd_kafka_ConfigResource_destroy_array(&resources, resources.count) }
            let count = resources.count
            let event = try self.ask(RD_KAFKA_ADMIN_OP_DESCRIBECONFIGS, "cannot describe topics") { options, queue in
                rd_kafka_DescribeConfigs(self.client.pointer, &resources, count, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            var found: [String: [String: String]] = [:]
            var described = 0
            let results = rd_kafka_DescribeConfigs_result_resources(
                rd_kafka_event_DescribeConfigs_result(event), &described)
            for index in 0..<described {
                let resource = results?[index]
                guard rd_kafka_ConfigResource_error(resource) == RD_KAFKA_RESP_ERR_NO_ERROR,
                    let topic = rd_kafka_ConfigResource_name(resource)
                else { continue }
                var entries = 0
                let list = rd_kafka_ConfigResource_configs(resource, &entries)
                var values: [String: String] = [:]
                for entry in 0..<entries {
                    guard let name = rd_kafka_ConfigEntry_name(list?[entry]),
                        let value = rd_kafka_ConfigEntry_value(list?[entry])
                    else { continue }
                    values[String(cString: name)] = String(cString: value)
                }
                found[String(cString: topic)] = values
            }
            return found
        }
    }

    /// Returns the replication factor for new topics: three if there are that many brokers, and no fewer than this
    /// topic has. nil stands for the brokers' default.
    func usualReplicas(beside topic: String) async throws(LogError) -> Int? {
        let count: Int = try await metadata(of: topic, "cannot ask for the brokers") { found in
            let own: Int32 =
                found.topic_cnt > 0 && found.topics[0].partition_cnt > 0 ? found.topics[0].partitions[0].replica_cnt : 0
            return Int(max(own, min(found.broker_cnt, 3)))
        }
        return count >= 3 ? count : nil
    }

    /// Returns the number of brokers, and for each topic its number of partitions and the fewest replicas that a
    /// partition has.
    func layout() async throws(LogError) -> (brokers: Int, topics: [String: (partitions: Int, replicas: Int)]) {
        try await metadata(of: nil, "cannot ask for the topics") { found in
            var topics: [String: (partitions: Int, replicas: Int)] = [:]
            for topic in UnsafeBufferPointer(start: found.topics, count: Int(found.topic_cnt))
            where topic.partition_cnt > 0 {
                let all = UnsafeBufferPointer(start: topic.partitions, count: Int(topic.partition_cnt))
                topics[String(cString: topic.topic)] = (all.count, Int(all.map(\.replica_cnt).min() ?? 0))
            }
            return (Int(found.broker_cnt), topics)
        }
    }

    /// The name that the Kafka cluster has given itself.
    func clusterID() async throws(LogError) -> String {
        try await call { () throws(LogError) in
            guard let id = rd_kafka_clusterid(self.client.pointer, Self.answerMilliseconds) else {
                throw self.client.error(RD_KAFKA_RESP_ERR__TIMED_OUT, "cannot ask for the cluster's id")
            }
            defer { rd_kafka_mem_free(self.client.pointer, id) }
            return String(cString: id)
        }
    }

    /// Sends a request and waits for its event. The caller must destroy the event.
    func ask(
        _ operation: rd_kafka_admin_op_t, _ attempt: String, _ send: (OpaquePointer?, OpaquePointer?) -> Void
    ) throws(LogError) -> OpaquePointer {
        let options = rd_kafka_AdminOptions_new(client.pointer, operation)
        defer { rd_kafka_AdminOptions_destroy(options) }
        rd_kafka_AdminOptions_set_request_timeout(options, Self.answerMilliseconds, nil, 0)
        let queue = rd_kafka_queue_new(client.pointer)
        defer { rd_kafka_queue_destroy(queue) }
        send(options, queue)
        guard let event = rd_kafka_queue_poll(queue, 2 * Self.answerMilliseconds) else {
            throw client.error(RD_KAFKA_RESP_ERR__TIMED_OUT, attempt)
        }
        let code = rd_kafka_event_error(event)
        guard code == RD_KAFKA_RESP_ERR_NO_ERROR else {
            rd_kafka_event_destroy(event)
            throw client.error(code, attempt)
        }
        return event
    }
}

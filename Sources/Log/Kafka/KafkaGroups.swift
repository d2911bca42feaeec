internal import CRdkafka

/// Reads and writes the committed offsets of Kafka consumer groups, so that a source can begin where a group has
/// stopped, and report its own progress to a group. Dataprism never becomes a member of a group.
extension KafkaConsumer {
    /// Returns the group's committed offset for each partition. Partitions without an offset are left out.
    package func offsets(ofGroup group: String, in topic: String, partitions count: Int) async throws(LogError) -> [Int:
        Int64]
    {
        try await call { () throws(LogError) in
            let list = rd_kafka_topic_partition_list_new(Int32(count))
            defer { rd_kafka_topic_partition_list_destroy(list) }
            rd_kafka_topic_partition_list_add_range(list, topic, 0, Int32(count - 1))
            var request: OpaquePointer? = rd_kafka_ListConsumerGroupOffsets_new(group, list)
            defer { rd_kafka_ListConsumerGroupOffsets_destroy(request) }
            let attempt: String = "cannot ask for the offsets of group \"\(group)\""
            let event: OpaquePointer = try self.ask(RD_KAFKA_ADMIN_OP_LISTCONSUMERGROUPOFFSETS, attempt) {
                options, queue in
                // The group's last transaction may still be open.
                rd_kafka_AdminOptions_set_require_stable_offsets(options, 1)
                rd_kafka_ListConsumerGroupOffsets(self.client.pointer, &request, 1, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            var results: Int = 0
            return try self.offsets(
                in: rd_kafka_ListConsumerGroupOffsets_result_groups(event, &results)?.pointee, attempt)
        }
    }

    package func commit(_ offsets: [Int: Int64], of topic: String, toGroup group: String) async throws(LogError) {
        try await call(inOrder: false) { () throws(LogError) in
            let list = rd_kafka_topic_partition_list_new(Int32(offsets.count))
            defer { rd_kafka_topic_partition_list_destroy(list) }
            for (partition, offset) in offsets {
                rd_kafka_topic_partition_list_add(list, topic, Int32(partition)).pointee.offset = offset
            }
            var request: OpaquePointer? = rd_kafka_AlterConsumerGroupOffsets_new(group, list)
            defer { rd_kafka_AlterConsumerGroupOffsets_destroy(request) }
            let attempt: String = "cannot report offsets to group \"\(group)\""
            let event: OpaquePointer = try self.ask(RD_KAFKA_ADMIN_OP_ALTERCONSUMERGROUPOFFSETS, attempt) {
                options, queue in
                rd_kafka_AlterConsumerGroupOffsets(self.client.pointer, &request, 1, options, queue)
            }
            defer { rd_kafka_event_destroy(event) }
            var results: Int = 0
            _ = try self.offsets(
                in: rd_kafka_AlterConsumerGroupOffsets_result_groups(event, &results)?.pointee, attempt)
        }
    }

    private func offsets(in result: OpaquePointer?, _ attempt: String) throws(LogError) -> [Int: Int64] {
        guard let result else { throw client.error(RD_KAFKA_RESP_ERR__BAD_MSG, attempt) }
        if let failure: OpaquePointer = rd_kafka_group_result_error(result) {
            throw client.error(rd_kafka_error_code(failure), attempt)
        }
        let list: rd_kafka_topic_partition_list_t? = rd_kafka_group_result_partitions(result)?.pointee
        var offsets: [Int: Int64] = [:]
        for element in UnsafeBufferPointer(start: list?.elems, count: Int(list?.cnt ?? 0)) {
            if element.err == RD_KAFKA_RESP_ERR_UNKNOWN_MEMBER_ID {
                throw LogError(.busy, "Kafka: \(attempt): it has members. Stop them, or choose another group")
            }
            guard element.err == RD_KAFKA_RESP_ERR_NO_ERROR else { throw client.error(element.err, attempt) }
            if element.offset >= 0 { offsets[Int(element.partition)] = element.offset }
        }
        return offsets
    }
}

import CRdkafka
import Log

/// A Kafka cluster of librdkafka's own in this process. It fails when it is told to, but cannot create topics.
// SAFETY: librdkafka's calls may be made from any thread.
final class MockKafka: @unchecked Sendable {
    /// Numbers of requests in Kafka's protocol.
    enum Request: Int16 {
        case produce = 0
        case fetch = 1
        case listOffsets = 2
        case findCoordinator = 10
        case initProducerID = 22
        case addPartitions = 24
        case endTransaction = 26
    }

    private let client: OpaquePointer
    private let cluster: OpaquePointer

    init(brokers: Int32 = 1) throws {
        let configuration = rd_kafka_conf_new()
        rd_kafka_conf_set(configuration, "log_level", "0", nil, 0)
        guard let client = rd_kafka_new(RD_KAFKA_PRODUCER, configuration, nil, 0),
            let cluster = rd_kafka_mock_cluster_new(client, brokers)
        else { throw TestFailure(message: "librdkafka makes no cluster") }
        (self.client, self.cluster) = (client, cluster)
    }

    deinit {
        rd_kafka_mock_cluster_destroy(cluster)
        rd_kafka_destroy(client)
    }

    var settings: KafkaSettings {
        KafkaSettings(brokers: String(cString: rd_kafka_mock_cluster_bootstraps(cluster)))
    }

    func make(_ topic: String, partitions: Int = 1, replicas: Int32 = 1) {
        rd_kafka_mock_topic_create(cluster, topic, Int32(partitions), replicas)
    }

    /// Whether the brokers know the topic.
    func show(_ topic: String, _ isKnown: Bool) {
        rd_kafka_mock_topic_set_error(
            cluster, topic, isKnown ? RD_KAFKA_RESP_ERR_NO_ERROR : RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART)
    }

    /// Brokers are counted from 1.
    func lead(_ topic: String, by broker: Int32) { rd_kafka_mock_partition_set_leader(cluster, topic, 0, broker) }

    func stop(_ broker: Int32) { rd_kafka_mock_broker_set_down(cluster, broker) }

    /// Each answer takes this long.
    func delay(milliseconds: Int32) { rd_kafka_mock_broker_set_rtt(cluster, -1, milliseconds) }

    /// The next requests of this kind get these answers.
    func fail(_ request: Request, _ errors: [rd_kafka_resp_err_t]) {
        rd_kafka_mock_push_request_errors_array(cluster, request.rawValue, errors.count, errors)
    }
}

internal import CRdkafka
internal import Glibc
internal import Synchronization
internal import Threads

/// Owns one librdkafka handle, a producer or a consumer, and turns its errors into ``LogError``s. It keeps the last
/// problem that librdkafka has logged, because that often explains a time-out.
// SAFETY: librdkafka's calls may be made from any thread, and the pointer lives as long as the object.
final class KafkaClient: @unchecked Sendable {
    let pointer: OpaquePointer
    private let context: Context

    /// The data that librdkafka's callbacks use.
    private final class Context: Sendable {
        /// The last line of librdkafka's log, which gives the reason for a time-out.
        let complaint = Mutex("")
        /// Whether the brokers have forgotten this producer, as they do after a week without a transaction. librdkafka
        /// says so only in its log.
        let isForgotten = Atomic(false)
        let deliveries: KafkaDeliveries?
        let filter: BrokerFilter?
        /// Why the filter has last refused a broker.
        let refusal = Mutex<String?>(nil)

        init(_ deliveries: KafkaDeliveries?, _ filter: BrokerFilter?) {
            self.deliveries = deliveries
            self.filter = filter
        }

        static func of(_ opaque: UnsafeMutableRawPointer) -> Context {
            Unmanaged<Context>.fromOpaque(opaque).takeUnretainedValue()
        }
    }

    /// Takes over `configuration`. A producer's `deliveries` get reports about its messages, on the thread that
    /// flushes.
    init(
        _ type: rd_kafka_type_t, _ configuration: OpaquePointer, deliveries: KafkaDeliveries? = nil,
        filter: BrokerFilter? = nil
    ) throws(LogError) {
        KafkaLibrary.tuning
        context = Context(deliveries, filter)
        rd_kafka_conf_set_opaque(configuration, Unmanaged.passUnretained(context).toOpaque())
        rd_kafka_conf_set_log_cb(configuration) { client, level, facility, text in
            // A warning that a producer ignores a consumer's property explains no error.
            guard let facility, strcmp(facility, "CONFWARN") != 0 else { return }
            guard level <= 5, let client, let text, let opaque = rd_kafka_opaque(client) else { return }
            let line = String(cString: text)
            // The line "all brokers are down" only follows from the line before, which has the real reason.
            Context.of(opaque).complaint.withLock { if $0.isEmpty || !line.hasSuffix("brokers are down") { $0 = line } }
            if strstr(text, "INVALID_PRODUCER_ID_MAPPING") != nil {
                Context.of(opaque).isForgotten.store(true, ordering: .releasing)
            }
        }
        if deliveries != nil {
            rd_kafka_conf_set_dr_msg_cb(configuration) { _, message, opaque in
                guard let message, let opaque else { return }
                Context.of(opaque).deliveries?.note(message)
            }
        }
        if filter != nil {
            rd_kafka_conf_set_connect_cb(configuration) { socket, address, length, broker, opaque in
                guard let address, let broker, let opaque else { return EINVAL }
                if let refusal: String = Context.of(opaque).filter?.refusal(of: String(cString: broker), at: address) {
                    Context.of(opaque).refusal.withLock { $0 = refusal }
                    return EACCES
                }
                return connect(socket, address, socklen_t(length)) == 0 || errno == EINPROGRESS ? 0 : errno
            }
        }
        var reason = [CChar](repeating: 0, count: 512)
        guard let client = rd_kafka_new(type, configuration, &reason, reason.count) else {
            rd_kafka_conf_destroy(configuration)
            let text = String(decoding: reason.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
            let hint =
                text.contains("No provider for SASL mechanism GSSAPI")
                ? ". Debian's librdkafka1 has Kerberos: install it, and put its folder on LD_LIBRARY_PATH" : ""
            throw LogError(.nameInvalid, "no Kafka client can be made: \(text)\(hint)")
        }
        pointer = client
        // This call fails, harmlessly, for a client that needs no tokens.
        if let failure = rd_kafka_sasl_background_callbacks_enable(client) { rd_kafka_error_destroy(failure) }
    }

    /// The handle is destroyed on another thread, so that nobody waits for a broker that does not answer.
    deinit {
        let (address, context) = (UInt(bitPattern: pointer), context)
        SystemThread.start("kafka-end") {
            rd_kafka_destroy(OpaquePointer(bitPattern: address))
            withExtendedLifetime(context) {}
        }
    }

    /// An error of librdkafka, with the attempt that failed.
    func error(_ code: rd_kafka_resp_err_t, _ attempt: String) -> LogError {
        if code == RD_KAFKA_RESP_ERR_INVALID_PRODUCER_ID_MAPPING || context.isForgotten.load(ordering: .acquiring) {
            return LogError(
                .fenced,
                "Kafka: \(attempt): the brokers have forgotten this producer, so it is replaced by a new producer")
        }
        let isGivenUp = code == RD_KAFKA_RESP_ERR__PURGE_QUEUE || code == RD_KAFKA_RESP_ERR__PURGE_INFLIGHT
        let reason = isGivenUp ? "no broker took the records in time" : String(cString: rd_kafka_err2str(code))
        let known = context.refusal.withLock { $0 } ?? context.complaint.withLock { $0 }
        let kind = Self.kind(code)
        var detail = kind.isOutage && !known.isEmpty ? "\(reason); \(known)" : reason
        if known.contains("SASL"), let shortcomings = KafkaLibrary.shortcomings { detail += ". \(shortcomings)" }
        if code == RD_KAFKA_RESP_ERR_INVALID_RECORD { detail += ". A compacted topic takes no record without a key" }
        return LogError(kind, "Kafka: \(attempt): \(detail)")
    }

    /// A topic or partition may be unknown only for a moment. Brokers report this after a change of leaders, and
    /// librdkafka does while it reaches none. ``KafkaConsumer/partitionCounts(of:)`` shows whether a topic really
    /// exists.
    private static func kind(_ code: rd_kafka_resp_err_t) -> LogError.Code {
        switch code {
        case RD_KAFKA_RESP_ERR_TOPIC_ALREADY_EXISTS: .topicExists
        case RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION: .nameInvalid
        case RD_KAFKA_RESP_ERR_OFFSET_OUT_OF_RANGE, RD_KAFKA_RESP_ERR__AUTO_OFFSET_RESET: .offsetOutOfRange
        case RD_KAFKA_RESP_ERR__FENCED, RD_KAFKA_RESP_ERR_PRODUCER_FENCED, RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH:
            .fenced
        // All refusals of a record itself count as a record that is too large.
        case RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE,
            RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP, RD_KAFKA_RESP_ERR_INVALID_RECORD:
            .recordTooLarge
        case RD_KAFKA_RESP_ERR_INVALID_MSG, RD_KAFKA_RESP_ERR__BAD_MSG, RD_KAFKA_RESP_ERR__BAD_COMPRESSION: .corrupt
        case RD_KAFKA_RESP_ERR__TIMED_OUT, RD_KAFKA_RESP_ERR__MSG_TIMED_OUT, RD_KAFKA_RESP_ERR__TRANSPORT,
            RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN, RD_KAFKA_RESP_ERR__PURGE_QUEUE, RD_KAFKA_RESP_ERR__PURGE_INFLIGHT,
            RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT, RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE,
            RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS, RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE,
            // Brokers that are starting answer with these.
            RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS, RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
            RD_KAFKA_RESP_ERR_NOT_CONTROLLER, RD_KAFKA_RESP_ERR_OFFSET_NOT_AVAILABLE,
            RD_KAFKA_RESP_ERR_INVALID_REPLICATION_FACTOR:
            .busy
        default: .storage
        }
    }
}

extension LogError.Code {
    /// Whether the brokers are the cause, and not the request.
    var isOutage: Bool { self == .storage || self == .busy }
}

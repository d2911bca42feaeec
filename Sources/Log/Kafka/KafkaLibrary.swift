internal import CRdkafka
internal import Glibc

/// Dataprism talks to Kafka through the C library librdkafka, which is loaded when the process starts. The installed
/// version may be older or newer than the headers of the build. So this type looks up the newer functions by name at
/// run time, and each is nil if the loaded library lacks it.
///
/// The type also words the warning that an operator gets about an old library, and tunes `malloc` for the way in which
/// librdkafka allocates records.
package enum KafkaLibrary {
    /// A warning about what does not work with this version, with the remedy. It is nil if everything works.
    package static let shortcomings = shortcomings(of: rd_kafka_version(), String(cString: rd_kafka_version_str()))

    /// - Parameter version: as `rd_kafka_version` has it.
    package static func shortcomings(of version: Int32, _ name: String) -> String? {
        let lacking: [String] = [
            (0x0206_0100, "log in to Kafka 4 with SCRAM"),
            (0x0203_0000, "always tell that a topic was made anew"),
            (0x0202_0000, "always tell that a new leader has lost records"),
            (0x0202_0000, "talk to every kind of broker"),
        ].filter { version < $0.0 }.map(\.1)
        guard !lacking.isEmpty else { return nil }
        return "librdkafka \(name) cannot \(lacking.joined(separator: ", nor ")). Use 2.6.1 or newer: "
            + "`make build` and the package bring one, or put it on LD_LIBRARY_PATH"
    }

    private static func function<Function>(_ name: String) -> Function? {
        dlsym(nil, "rd_kafka_" + name).map { unsafeBitCast($0, to: Function.self) }
    }

    /// librdkafka allocates each record by itself, and frees thousands at once. If their pages went back to the kernel each
    /// time, getting them again would take a quarter of all the work. So each heap keeps some.
    static let tuning: Void = {
        typealias Setting = @convention(c) (_ name: Int32, _ value: Int32) -> Int32
        let topPad: Int32 = -2
        _ = dlsym(nil, "mallopt").map { unsafeBitCast($0, to: Setting.self)(topPad, 8 << 20) }
    }()

    // MARK: Leader epochs, since 2.1

    static let epochOfMessage: (@Sendable @convention(c) (UnsafePointer<rd_kafka_message_t>) -> Int32)? = function(
        "message_leader_epoch")
    static let setEpoch:
        (@Sendable @convention(c) (UnsafeMutablePointer<rd_kafka_topic_partition_t>?, Int32) -> Void)? =
            function("topic_partition_set_leader_epoch")

    // MARK: Descriptions of topics, since 2.3

    struct Describing: Sendable {
        typealias Part = @Sendable @convention(c) (OpaquePointer?) -> OpaquePointer?
        typealias Parts =
            @Sendable @convention(c) (OpaquePointer?, UnsafeMutablePointer<Int>) -> UnsafePointer<OpaquePointer?>?

        let collection: @Sendable @convention(c) (UnsafePointer<UnsafePointer<CChar>?>, Int) -> OpaquePointer?
        let destroy: @Sendable @convention(c) (OpaquePointer?) -> Void
        let describe: @Sendable @convention(c) (OpaquePointer, OpaquePointer?, OpaquePointer?, OpaquePointer?) -> Void
        let text: @Sendable @convention(c) (OpaquePointer?) -> UnsafePointer<CChar>?
        let topics, partitions, inSync, replicas: Parts
        let error, id, leader: Part
        let number: @Sendable @convention(c) (OpaquePointer?) -> Int32
    }

    static let describing: Describing? = {
        guard dlsym(nil, "rd_kafka_TopicDescription_topic_id") != nil else { return nil }
        func known<Function>(_ name: String) -> Function {
            guard let found: Function = function(name) else { preconditionFailure("librdkafka has no \(name)") }
            return found
        }
        return Describing(
            collection: known("TopicCollection_of_topic_names"), destroy: known("TopicCollection_destroy"),
            describe: known("DescribeTopics"), text: known("Uuid_base64str"),
            topics: known("DescribeTopics_result_topics"), partitions: known("TopicDescription_partitions"),
            inSync: known("TopicPartitionInfo_isr"), replicas: known("TopicPartitionInfo_replicas"),
            error: known("TopicDescription_error"), id: known("TopicDescription_topic_id"),
            leader: known("TopicPartitionInfo_leader"), number: known("TopicPartitionInfo_partition"))
    }()
}

internal import CRdkafka

/// Converts between Kafka's timestamps and Dataprism's. Kafka counts milliseconds, and accepts any number from a
/// writer. Dataprism counts microseconds.
package enum KafkaTime {
    /// The end of the year 9999.
    private static let millisecondsMax: Int64 = 253_402_300_799_999

    /// Converts a Kafka timestamp. Returns nil if it is negative, or beyond the year 9999.
    package static func microseconds(_ milliseconds: Int64) -> Int64? {
        (0...millisecondsMax).contains(milliseconds) ? milliseconds * 1000 : nil
    }

    /// Returns the record's time, or nil if the record has no valid time.
    static func microseconds(of message: UnsafePointer<rd_kafka_message_t>) -> Int64? {
        microseconds(rd_kafka_message_timestamp(message, nil))
    }
}

/// The limits for offsets that come from a broker, which may send any number.
package enum KafkaOffset {
    /// The valid offsets. No partition gets beyond them, and the offsets of a thousand partitions can be added up
    /// without overflow.
    package static let range: Range<Int64> = 0..<(1 << 52)

    static func error(_ offset: Int64, of partition: TopicPartition) -> LogError {
        LogError(.corrupt, "Kafka: a broker names the offset \(offset) of \(partition), which cannot be a valid offset")
    }
}

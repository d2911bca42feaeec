internal import Dataflow

/// How a virtual Kafka topic is read: in place, and again for each replay.
package struct KafkaTopicOptions: Hashable, Sendable, Codable {
    /// The columns and options that all tables of the topic share.
    var schema: TableSchema
    /// The offset in Kafka of each partition's first record. The platform counts records from there.
    package private(set) var starts: [Int64] = []

    init(_ schema: TableSchema) {
        self.schema = schema
        (self.schema.name, self.schema.id) = ("", "")
        self.schema.eventTime = nil
    }

    /// The starts as the control log keeps them: a text for each partition.
    package static func texts(_ starts: [Int64]) -> [String] { starts.map { "\($0)" } }

    mutating func begin(at texts: [String]) { starts = texts.map { Int64($0) ?? 0 } }
}

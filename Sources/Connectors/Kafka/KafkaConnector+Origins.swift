internal import Actors
internal import Dataflow
internal import Reading

// Dataprism tracks the progress of event time for each *origin* of a table: an ordered sequence of records, which for a
// Kafka source is one Kafka partition. Internally an origin is only a number. This file turns that number into words
// for messages to the user, such as `partition 3 of the Kafka topic "orders"`.

extension KafkaConnector: OriginNamingConnector {
    /// A source that copies a topic gives Kafka's partition N the origin N + 1.
    func name(of origin: Origin, in table: TableSchema, positions: [WholePosition]) -> String? {
        guard origin != .unnamed, let number = Int(exactly: origin.id) else { return nil }
        return name(ofExternalPartition: number - 1, in: table, found: [])
    }

    func name(ofExternalPartition partition: Int, in table: TableSchema, found: [String]) -> String {
        "partition \(partition) of the Kafka topic \"\(table.kafkaTopic)\""
    }
}

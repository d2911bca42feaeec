internal import Actors
internal import Dataflow
internal import Reading

// Names a Kafka source's *origins* (the partitions that its records come from) for messages to the user.

extension KafkaConnector: OriginNamingConnector {
    /// A copy numbers its origins from 1, in the order of Kafka's partitions.
    func name(of origin: Origin, in table: TableSchema, positions: [WholePosition]) -> String? {
        guard origin != .unnamed, let number = Int(exactly: origin.id) else { return nil }
        return name(ofExternalPartition: number - 1, in: table, found: [])
    }

    func name(ofExternalPartition partition: Int, in table: TableSchema, found: [String]) -> String {
        "partition \(partition) of the Kafka topic \"\(table.kafkaTopic)\""
    }
}

internal import Actors
internal import Cluster
internal import Dataflow

// Finds the settings of a topic's archive, which keeps old records as Parquet files. Several tables may read one topic,
// so one of them must be chosen to define the archive's rows.

extension ControlState {
    /// The table whose rows the archive of a topic shows.
    package func archivingTable(of topic: String) -> Topic.Table? {
        guard let own: Topic = topics[topic], own.plan.origin.isStored else { return nil }
        let tables: [Topic.Table] = servingTables(of: own)
        return tables.first(where: \.schema.isArchived) ?? tables.first
    }
}

extension TableSchema {
    /// How long the log itself keeps a record, in microseconds, or nil if it keeps records for ever.
    package var logRetention: Int64? { options["retention"].flatMap(OptionType.microseconds) }

    /// How long a record may wait for the archive, in microseconds.
    package var archiveInterval: Int64 {
        let text: String? = OptionValues(name, options, ConnectorOption.common).text("archive_interval")
        return min(text.flatMap(OptionType.microseconds) ?? 0, logRetention ?? .max)
    }
}

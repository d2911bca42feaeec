internal import Actors
internal import Cluster
internal import Dataflow

// A table with `archive = true` has its old records copied from its topic (its part of the log) to Parquet files. The
// archiver must know which columns these files get, and how soon records must be archived. Several tables may read one
// topic, so this file chooses the table that defines the archive, and reads the time limits from its options.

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

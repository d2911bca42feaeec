package import Dataflow
package import Reading

/// The protocol to implement in order to connect Dataprism to a new kind of external system, such as Kafka, files or
/// PostgreSQL. A connector describes the options that SQL statements may give it. It makes the *sources* that read the
/// system into tables, and the *targets* through which sinks write to the system.
///
/// A connector only moves bytes, and leaves their meaning to the format that it is given, such as JSON or Avro. A node
/// has one value of each kind, in its ``ConnectorRegistry``.
///
/// What to do for:
/// - options: each has a type, such as `.integer(0...100)` or `.boolean`, which `context.options.integer(…)` or
///   `.flag(…)` reads. `standard:` is its default. One with an `example:` is required.
/// - several sequences that are each in order: pass the records of each through `OriginMarkers`, so that they do not
///   make each other late.
/// - records that it makes itself: set `hasFormat: false`, and read them `as: JSONRecordFormat()`.
/// - `storage = 'virtual'`: add it to the source's `storages`, and return an `ExternalTopic` or a `ComputedTopic` from
///   `virtualTopic` (`Sources/Actors/Source/VirtualTopic.swift`).
/// - a sink: give the description a `sink`, and return a `SinkTarget` from `target`. `SinkText` writes a batch in the
///   sink's format, and names rows that the target refuses.
package protocol ConnectorKind: Sendable {
    var description: ConnectorDescription { get }

    /// Describes what does not work on this node, for example because of an old library. The status of each source and
    /// sink shows it. nil if everything works.
    var shortcomings: String? { get }

    /// Makes the source for a connector with one position. Other connectors implement ``source(for:)``.
    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource

    /// Tables with the same answer are a *group*: one source feeds them all, and one append may span them. The answer
    /// must stay the same while the table exists. nil if the table has a source of its own, which is the default.
    func group(of table: TableSchema) -> String?

    /// Whether the option `tasks` sets a number of tasks that are spread over all nodes, which is the default.
    /// Otherwise the source has one task, which interprets the option itself.
    func spreadsTasks(of table: TableSchema) -> Bool

    /// The source of a group, or of one table. This does no I/O. By default, it is ``source(_:_:)``.
    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource

    /// For a connector that copies database tables: reads from the source's stored read positions how complete the copy
    /// of `table` is. This does no I/O.
    func copyState(of table: TableSchema, in positions: [String: [UInt8]]) throws(ConnectorError) -> CopyState

    /// Inspects the external system, on a ``DedicatedThread``. It throws if it cannot connect or log in.
    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings

    /// The topic of a table with `storage = 'virtual'`, whose records are read in place or computed, and are not in the
    /// log. This does no I/O, because it is called while the cluster's control log is replayed.
    ///
    /// - Parameter partitions: what ``VirtualTopic/findPartitions()`` gave when the table was created. Empty before
    ///   that.
    func virtualTopic(
        _ table: TableSchema, format: any RecordFormat, partitions: [String]
    ) throws(OptionError) -> any VirtualTopic

    /// Makes the target to which a sink's changes are written.
    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget
}

extension ConnectorKind {
    package var shortcomings: String? { nil }

    package func group(of table: TableSchema) -> String? { nil }

    package func spreadsTasks(of table: TableSchema) -> Bool { true }

    package func copyState(of table: TableSchema, in positions: [String: [UInt8]]) -> CopyState {
        CopyState(isComplete: true)
    }

    package func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        try source(tables[0].schema, tables[0].context)
    }

    package func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        findings.notes = ["the connector \"\(description.name)\" has nothing to look at"]
        return findings
    }

    package func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        throw OptionError(table: table.name, option: "connector", "has no task")
    }

    package func virtualTopic(
        _ table: TableSchema, format: any RecordFormat, partitions: [String]
    ) throws(OptionError) -> any VirtualTopic {
        throw OptionError(
            table: table.name, option: "storage", "the connector \"\(description.name)\" has no external tables")
    }

    package func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        throw OptionError(table: sink.name, option: "connector", "cannot be used for sinks")
    }
}

/// What a source gets besides its table.
package struct SourceContext: Sendable {
    /// The table's options, with their types and defaults.
    package let options: OptionValues
    package let format: any RecordFormat
    /// When the table was created, in microseconds since 1970.
    package let created: Int64

    package init(options: OptionValues, format: any RecordFormat, created: Int64) {
        (self.options, self.format, self.created) = (options, format, created)
    }
}

/// What a sink's target gets besides the sink.
package struct SinkContext: Sendable {
    /// The sink's options, with their types and defaults.
    package let options: OptionValues
    /// The sink's format. It is always one that can write.
    package let format: any RecordFormat
}

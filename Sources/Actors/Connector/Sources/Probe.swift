package import Dataflow
package import Log
package import Reading

/// A request to a connector to inspect its external system, for `dataprism connector check` and for `CREATE SOURCE`
/// without columns. The connector must change nothing there, and must not consume any message.
package struct Probe: Sendable {
    package enum Subject: Sendable {
        /// Only the options of a connection are given.
        case connection
        /// The table has no columns if they are to be found.
        case source(TableSchema)
        case sink(SinkDefinition)
    }

    package let subject: Subject
    /// The subject's options, including those of its connection.
    package let options: OptionValues
    package let format: any RecordFormat
    /// How many samples are wanted.
    package let samplesMax: Int
    /// The source's positions. They are set only if the probe just compares a source or a sink with its external
    /// system.
    package var positions: [String: [UInt8]]?

    package init(_ subject: Subject, options: OptionValues, format: any RecordFormat, samplesMax: Int) {
        (self.subject, self.options, self.format, self.samplesMax) = (subject, options, format, samplesMax)
    }

    /// The table of the source that is probed. nil for a sink or a connection.
    package var table: TableSchema? { if case .source(let table) = subject { table } else { nil } }
}

/// What a ``Probe`` has found.
package struct Findings: Sendable {
    /// What is missing on the other side, such as a setting or a right. Each says what to do.
    package var missing: [String] = []
    /// What else is worth knowing, such as the server's version.
    package var notes: [String] = []
    /// Why a source could not begin at its option `start` now.
    package var startProblem: String?
    /// The source's own schema. If it is nil, the format finds the columns in the samples.
    package var columns: FoundColumns?
    /// Messages in the table's format. A connector without a format gives JSON objects.
    package var samples: [[UInt8]] = []
    /// Instead of messages: the beginning of a file, not compressed.
    package var beginning: [UInt8]?
    /// Instead of both, if the table has its columns: records as the log would hold them.
    package var records: RecordSet?
    /// The columns that the connector fills itself, because options name them.
    package var given: [ColumnSchema] = []
    /// For a comparison: how a source's other side has changed, and why a sink would stop.
    package var changes: [SchemaChange] = []
    package var schemaMismatches: [String] = []
    /// How long the system keeps records. Only a ``RetentionReportingConnector`` sets it.
    var upstreamRetention: UpstreamRetention?

    package init() {}
}

/// The columns and the key that were found for a source.
package struct FoundColumns: Sendable {
    /// The columns. Only their names, types, modifiers, literal defaults and nullability are used.
    package var columns: [ColumnSchema]
    /// The names of the primary key's columns.
    package var key: [String]

    package init(_ columns: [ColumnSchema], key: [String] = []) { (self.columns, self.key) = (columns, key) }
}

/// A format whose records have a schema, or name one in a registry.
package protocol DescribedFormat: RecordFormat {
    /// Derives the columns from the samples in `findings`. Returns nil if these do not show them.
    func columns(of table: TableSchema, in findings: Findings) async throws(ConnectorError) -> FoundColumns?

    /// How the newest schema in the table's registry differs from the table.
    func changes(of table: TableSchema) async throws(ConnectorError) -> [SchemaChange]
}

extension DescribedFormat {
    package func changes(of table: TableSchema) async throws(ConnectorError) -> [SchemaChange] { [] }
}

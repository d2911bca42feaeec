package import Dataflow
package import Reading

/// A connector that can detect options which a user has left out of `CREATE SOURCE`. For example, the Kafka connector
/// finds `key_format` from a sample of the topic's keys. An option that is needed but not yet known is called *open*.
/// The source's definition stores the value that was found, so each option is looked up only once.
package protocol OptionFinder: ConnectorKind {
    /// The names of the options that the table needs and lacks.
    func openOptions(of table: TableSchema, _ format: any RecordFormat) -> [String]

    /// Looks up the value of an open option. Returns nil if the external system does not show it yet.
    func find(_ option: String, of table: TableSchema, _ format: any RecordFormat) async throws(ConnectorError)
        -> String?
}

extension ConnectorRegistry {
    /// See ``OptionFinder/openOptions(of:_:)``. The table has the options of its connection.
    package func openOptions(of table: TableSchema) -> [String] {
        (kind(named: table.connector) as? any OptionFinder)?.openOptions(of: table, formats.format(of: table)) ?? []
    }

    /// See ``OptionFinder/find(_:of:_:)``.
    package func find(_ option: String, of table: TableSchema) async throws(ConnectorError) -> String? {
        guard let finder = kind(named: table.connector) as? any OptionFinder else { return nil }
        let format: any RecordFormat = formats.format(of: table)
        return try await DedicatedThread().run { () async throws(ConnectorError) in
            try await finder.find(option, of: table, format)
        }
    }
}

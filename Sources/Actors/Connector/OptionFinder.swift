package import Dataflow
package import Reading

/// A connector that can look up options in the external system, if the statement of a new source leaves them out. The
/// source's definition stores what was found, so each option is looked up only once.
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

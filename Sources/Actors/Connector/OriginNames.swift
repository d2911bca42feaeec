package import Dataflow
package import Log
package import Reading

// Turns an origin into words for users. An origin is the internal id of one ordered input of a table, such as a file or
// a Kafka partition. Messages need its name to say which input holds a watermark back.

/// A connector that can tell users which of its files or partitions an origin is.
package protocol OriginNamingConnector: ConnectorKind {
    /// Describes an origin in words such as `the file "a.log"`. Returns nil if the origin is not known.
    ///
    /// - Parameter positions: the positions of the source's tasks.
    func name(of origin: Origin, in table: TableSchema, positions: [WholePosition]) -> String?

    /// Describes a partition of an external table for users.
    ///
    /// - Parameter found: see ``VirtualTopic/findPartitions()``.
    func name(ofExternalPartition partition: Int, in table: TableSchema, found: [String]) -> String
}

extension ConnectorRegistry {
    /// The name of one of a source's origins. `copies` are the positions of the source's tasks.
    package func name(of origin: Origin, in group: SourceGroup, copies: [String: [UInt8]], log: any EventLog)
        async throws -> String?
    {
        guard let table = group.members.first?.schema,
            let connector = kind(named: table.connector) as? any OriginNamingConnector
        else { return nil }
        let positions = try await wholePositions(of: group, copies: copies, in: log) ?? []
        return connector.name(of: origin, in: table, positions: positions.compactMap(\.self))
    }
}

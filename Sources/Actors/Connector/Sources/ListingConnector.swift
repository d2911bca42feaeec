package import Dataflow

// Lists the tables of an external database, so that one statement can create a source for each table of a schema, and
// tables that appear later can get their sources too.

/// A table that exists in a connector's external system.
package struct ListedTable: Sendable {
    /// The table's name without its schema.
    package let name: String
    /// The ways to write the table's name in the option `table`, the most exact first.
    package let spellings: [String]

    package init(name: String, spellings: [String]) { (self.name, self.spellings) = (name, spellings) }
}

/// The sources or sinks that one statement has created. Later tables join them.
package enum TableFamily {
    /// The option by which each member remembers that statement.
    package static let option: ConnectorOption = ConnectorOption(
        "family", .text,
        "Set by [`CREATE SOURCES` and `CREATE SINKS`](databases.md#a-whole-schema), to follow new tables.")

    /// The name of the entry among a source's stored positions that changes whenever the external database gets or
    /// loses a table.
    package static let listPosition: String = "tables"
    /// The prefix of the stored entries that mark a table as taken. The table's most exact spelling follows. Such a
    /// table has had a source already, and needs no new one.
    package static let takenPrefix: String = "taken/"
}

/// A connector that can say which tables its other side has.
package protocol ListingConnector: ConnectorKind {
    /// Lists the tables that match `patterns` but not `others`. In a pattern, `*` stands for any text. For a source of
    /// a ``TableFamily``, a pattern may match nothing.
    func tables(like patterns: [String], except others: [String], _ options: OptionValues) async throws(ConnectorError)
        -> [ListedTable]
}

extension ConnectorRegistry {
    /// Lists the matching tables of the system that `draft` names. The draft's options include those of its connection.
    package func tables(like patterns: [String], except others: [String], for draft: TableSchema)
        async throws(ConnectorError) -> [ListedTable]
    {
        guard let kind = kind(named: draft.connector) as? any ListingConnector,
            let source: ConnectorDescription.Source = description(of: draft.connector)?.source
        else { throw ConnectorError("the connector \"\(draft.connector)\" has no tables") }
        return try await kind.tables(like: patterns, except: others, OptionValues(draft, source))
    }
}

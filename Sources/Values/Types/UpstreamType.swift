/// A table that mirrors a PostgreSQL or MySQL table (the "upstream" database) may have a column of a type that
/// Dataprism lacks. Such a column holds the texts that the database prints, and accepts any text. Comparing those texts
/// may not give the database's results: an enum, for example, sorts by its labels' positions. This value records the
/// original type, so that the SQL compiler knows which comparisons are faithful.
///
/// This is a stored format. See `docs/decisions/0137-captured-rows-and-types.md`.
package struct UpstreamType: Hashable, Sendable, Codable {
    /// The raw value is the type's name in SQL.
    package enum Kind: String, Sendable, Codable {
        case postgresEnum = "upstream_enum"
        case mysqlEnum = "mysql_enum"
        case other = "upstream_type"
    }

    package let kind: Kind
    /// The database's name for the type. It is empty for an enum of MySQL.
    package let name: String
    /// The labels of an enum in their order, as the source last saw them.
    package let labels: [String]

    /// An enum whose values are equal if their texts are, but whose order is not known.
    package static let unorderedEnum = UpstreamType(named: "enum")

    /// The most labels of an enum. The limit exists because each column and each comparison of an enum holds all its
    /// labels.
    private static let labelsMax: Int = 1_000

    package init(named name: String) {
        kind = .other
        self.name = name
        labels = []
    }

    /// An enum whose labels cannot be written into a definition becomes ``unorderedEnum``.
    package init(_ kind: Kind, name: String, labels: [String]) {
        guard labels.count <= Self.labelsMax, !labels.contains(where: { $0.utf8.contains(0) }) else {
            self = .unorderedEnum
            return
        }
        self.kind = kind
        self.name = name
        self.labels = labels
    }
}

/// A source copies a table from another system (the *other side*), whose owners may alter that table at any time. The
/// source does not follow blindly. It reports each difference as a `SchemaChange`, such as an added or a dropped
/// column, and Dataprism then deploys a matching change of the pipeline's SQL (a *release*) or waits for a user's
/// consent.
///
/// ``SourceUse``, below, tells the source which columns matter. See `docs/decisions/0111-schema-changes.md`. This is a
/// stored format.
package struct SchemaChange: Hashable, Sendable, Codable {
    package enum Kind: String, Sendable, Codable {
        case added, widened, retyped, dropped
        /// The column's name now stands for another column.
        case replaced
        /// The table is gone, or no longer fits the source at all. No release mends that.
        case unreadable
        /// Its values are texts as before, but they compare in another way. Usually, an enum has other labels.
        case relabeled
    }

    package let kind: Kind
    /// The column, with Dataprism's name and the other side's type. The default of an added column is its value in
    /// earlier rows.
    package var column: ColumnSchema
    /// Identifies the change for consent. Once a release has put this token into ``SinkOrders/accepted``, the source
    /// goes on with its present definition. nil if the change needs no token.
    package var token: String?
    /// Whether the source stops updating the whole table until the change is dealt with.
    package var stopsTable: Bool = false
    /// Set for an added column if earlier records may have another column's values under its name.
    package var isReused: Bool?
    private var reason: String?

    package init(unreadable reason: String) {
        self.init(.unreadable, ColumnSchema(name: "", type: .text))
        self.reason = reason
        stopsTable = true
    }

    package init(_ kind: Kind, _ column: ColumnSchema, token: String? = nil) {
        self.kind = kind
        self.column = column
        self.token = token
    }

    /// A source saves its progress as named entries, called positions. This is the name of the entry in which it also
    /// saves the schema changes that it has found for the table of this topic.
    package static func positionName(_ topic: String) -> String { "changes/" + topic }

    /// What has happened on the other side.
    package var text: String {
        switch kind {
        case .added: "has a new column \"\(column.name)\""
        case .widened, .retyped: "has changed \"\(column.name)\" to \(column.typeName)"
        case .relabeled: "has changed the type or the labels of \"\(column.name)\""
        case .dropped: "has no column \"\(column.name)\" any more"
        case .replaced: "has given the name \"\(column.name)\" to another column"
        case .unreadable: "cannot be read: \(reason ?? "")"
        }
    }
}

/// What a source must know of the catalog to judge a ``SchemaChange``.
package struct SourceUse: Hashable, Sendable, Codable {
    /// How many of the source's columns belong to the version of the table that is in use. The other columns belong to
    /// a version that a release builds or keeps beside it.
    package var servingCount: Int
    /// The positions of the columns that a view or a sink needs.
    package var read: Set<Int> = []
    /// Whether the source declares no columns, and so gets those of the other side.
    package var follows: Bool = false
    /// Whether a new version reads all records again, and so finds values that it has not asked for.
    package var keepsRecords: Bool = false
    package var accepted: [String] = []
    /// The table's name, if it was renamed.
    package var newName: String?
    /// Set if a view looks its rows up as events arrive.
    package var isLookedUp: Bool?
    /// Set if these events come from the same connection.
    package var isLookedUpByCommits: Bool?
    /// Set while the cluster has nodes of older software, which do not know upstream types (the types that columns have
    /// in the other database).
    package var hasFormerNodes: Bool?
    /// The most bytes of a record that the log takes. nil if the log takes all that the table reads.
    package var recordBytesMax: Int?

    package init(servingCount: Int) { self.servingCount = servingCount }
}

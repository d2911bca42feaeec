package import Dataflow

/// A *release* is how Dataprism changes a running pipeline: it builds new versions of tables, views and sinks beside
/// the active ones (*staging*), and then switches to them all at once. A draft is the request for a release, before
/// anything is compiled: the CREATE statements, the relations to drop, and options such as how long a rollback stays
/// possible. Deploying a file of SQL (a *pipeline file*) and statements such as `ALTER TABLE` both produce a draft. The
/// readers of a changed relation, sinks too, get new versions without being listed.
package struct ReleaseDraft: StatementAction {
    /// A CREATE statement of a table, a view or a sink.
    package struct Statement: Sendable {
        package var text: String
        /// The relation that it is the new version of. With nil, its name decides.
        package var replaces: RelationID?
        /// How its names and times are read. nil for the search path `public`, and for the old version's style.
        package var searchPath: [String]?
        package var style: TextStyle?
        /// Where the statement begins in the user's text, so that errors can point there. nil if nobody has typed it.
        package var position: Int?
        /// Whether the statement only keeps its relation's meaning while an input changes. That needs no right on the
        /// relation.
        package var follows: Bool = false
        /// For a view's version that is built again, the starts that it had. With nil, those of the old version count.
        package var starts: [ViewStart]?

        package init(_ text: String, replaces: RelationID? = nil) { (self.text, self.replaces) = (text, replaces) }
    }

    /// A query that must give no row, and the error if it does.
    package struct Check: Sendable {
        package let query: String
        package let code: SQLState
        package let message: String

        init(_ query: String, _ code: SQLState, _ message: String) {
            (self.query, self.code, self.message) = (query, code, message)
        }
    }

    /// The checks that run before anything changes.
    package var checks: [Check] = []
    /// Tables whose new versions would misread the rows that the open transaction has written to them so far.
    package var rereads: [RelationID] = []
    /// The description of the release in `SHOW RELEASES` and in the audit log. Put no values of rows into it.
    package var source: String
    /// The answer of its statement, such as `ALTER TABLE`.
    package var tag: String
    /// The CREATE statements. A statement that says the same as its old version is no change.
    package var statements: [Statement] = []
    /// The relations that get a new version even if their statements are the same.
    package var rebuilt: Set<RelationID> = []
    /// The relations to drop. Their readers must be dropped too, or have a statement that no longer reads them.
    package var dropped: Set<RelationID> = []
    /// Is called before each new version is compiled, with the old one if there is one. It may change the catalog
    /// that this one statement is compiled against.
    package var prepare: (@Sendable (_ old: Relation?, inout Catalog) -> Void)?
    /// Is called with each new version but those of sinks, before its readers are compiled.
    package var adjust: (@Sendable (inout Deployment, _ old: Relation?, Catalog) throws(SQLError) -> Void)?
    /// Operations that go into the change that stages the release, before the new versions.
    package var operations: [CatalogOperation] = []
    /// Microseconds for which the old versions run on after the switch.
    package var keep: Int64 = 60_000_000
    /// For a correction of a table's records: whether new versions may lack rows that the old ones computed from
    /// records which the log has since deleted.
    package var acceptsLoss: Bool = false
    /// For a single statement: the ids of the effects that its session has accepted.
    package var accepted: [String] = []
    /// For a pipeline file: the ids of the effects that its settings accept. See ``Release/File/spentIDs``.
    package var acceptedOnce: [String] = []
    /// The log position at which the views begin for which `from-now` is accepted. nil until the node has determined
    /// it.
    @Indirect package var startPoint: StartPoint?
    /// For a pipeline file: whether it may take relations from other projects.
    package var takesOver: Bool = false
    package var terms: Release.Terms?
    /// The statements of ``Release/Terms/rights``, with their positions in the text.
    package var rights: [ParsedStatement] = []
    /// If it is a developer's copy of a project, its schema.
    package var copySchema: String?
    /// Whether the release needs no staging if it only adds relations.
    package var addsAtOnce: Bool = true

    /// If an existing release's inactive versions are built again: its number, and the schema and role of these
    /// versions.
    package var number: Int?
    package var schema: String?
    package var role: InactiveVersion.Role = .staged

    /// For a pipeline file: its ``PipelineName/stored``. Relations that it had and no longer has are dropped.
    package var file: String?
    /// The statements whose columns come from their sources, by their places.
    package var lackingColumns: [Int: ParsedStatement] = [:]
    /// The draft's `CREATE SOURCES` and `CREATE SINKS`. Only a node can say which statements they stand for.
    package var families: [any CustomStatement] = []
    /// By table, the columns that are dropped and not renamed, and those whose old values become NULL if they do not
    /// fit.
    package var droppedColumns: [RelationID: [String]] = [:]
    package var refilledColumns: [RelationID: Set<String>] = [:]
    /// Further remarks that the release's plan shows to the user.
    package var notes: [String] = []
    package var rules: [Release.Rule] = []
    /// A file's statements for schemas, and those for comments and indexes.
    package var schemas: [Statement] = []
    package var additions: [Statement] = []

    package init(source: String, tag: String) { (self.source, self.tag) = (source, tag) }
}

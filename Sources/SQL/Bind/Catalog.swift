package import Dataflow

/// To compile a SQL statement, the binder must look up the tables, views and functions that it names, and know what the
/// client may do with them. A `Catalog` is that context for one statement. It holds the cluster's definitions
/// (`CatalogState`), the client's rights and search path, and options that steer the compiler.
///
/// Many of the options serve a *release*, which is a deployed change of the pipeline's SQL. A release builds a new
/// *version* of each changed table or view beside the old one, and then switches to it. A *relation* is a table, a view
/// or a sink, and a *replay* computes a view again from the stored records.
@dynamicMemberLookup
package struct Catalog: CatalogView, Equatable {
    @Indirect package var state: CatalogState
    /// Returns statistics about a relation's rows, if any are known.
    package var statistics: (@Sendable (RelationID) -> RowStatistics?)?
    /// Whether the new version of a view is only planned again, with its definition unchanged.
    package var replans: Bool = false

    /// Returns why the client may not use a relation in the given way, or nil if it may. The function itself is nil if
    /// the client may do everything.
    package var refusal: (@Sendable (Use, RelationID) -> String?)?
    /// Returns the part of a relation that the client's queries may read, if the client may not read all of it. The
    /// result is nil if there is no such part.
    package var restriction: (@Sendable (RelationID) -> Restriction?)?
    /// Returns the rows that policies allow in the client's writes, or nil if all rows are allowed.
    package var writeRestriction: (@Sendable (RelationID, Restriction.Write) -> Restriction?)?

    /// The built-in relations and functions that the node provides itself, such as PostgreSQL's system catalog.
    package var system: SystemObjects = SystemObjects()

    /// The schemas in which names are looked up.
    package var searchPath: [String] = [Namespace.standard]
    /// Whether a new table starts empty, and ignores the records that a former table has left in the log.
    package var emptiesNewTables: Bool = false
    /// Whether a file of SQL is checked without asking a running node. The node may already have the file's tables from
    /// an earlier release, so the rules that hold only for new tables are left for the node to check.
    package var mayLackStoredTables: Bool = false

    /// The relation of which a new version is compiled.
    package var replaced: RelationID?
    /// The state before the release that is being compiled, in which the old versions still have their names.
    @Indirect package var beforeRelease: CatalogState?
    /// Whether the new version calls the same versions of plug-ins' functions as the old one, and not the newest.
    package var keepsPlugins: Bool = false
    /// How the columns of a table's new version come from the old ones. nil to find that out from their names.
    package var columnChanges: ColumnChanges?
    /// The new names of columns by their old names, as far as the user has stated them. An empty name means that the
    /// column is dropped.
    package var columnDispositions: [String: String] = [:]
    /// See ``ReleaseDraft/refilledColumns``.
    package var refilledColumns: Set<String> = []
    /// Set if the view that is being compiled has starts. See ``Relation/starts``.
    @Indirect var startOrder: StartOrder?
    /// Whether a new version takes over as much of the old version's operator state as it can. Otherwise it takes only
    /// the state that a replay could not rebuild.
    package var keepsState: Bool = false
    /// Which operators a new view may share with existing views.
    package var sharing: Sharing = .ordinary

    package enum Sharing: Sendable {
        /// The view shares the operators whose state a replay would give again.
        case ordinary
        /// The view shares all equal operators, and is built from their state.
        case withState
        /// The view shares nothing, and computes everything again.
        case nothing
    }

    package var isLogInKafka: Bool = false
    /// Whether a member of the cluster runs a software version before 0.7.0. Changes must then store only what that
    /// node can read.
    package var hasFormerNodes: Bool = false
    /// Whether the statement reads the data as of an earlier point, with the setting `as_of`.
    package var readsPast: Bool = false
    /// The answers that the present query has already got from recorded functions, which call a model or a service and
    /// keep its answers in the log.
    package var answers: [RelationID: [(arguments: [Datum], result: Datum)]] = [:]

    package enum Use: Sendable { case see, read, readDeadLetters, write, call, history }

    /// New catalogs are copies of this one, so that they share the memory of their default properties.
    private static let empty = Catalog()

    package init() { state = CatalogState() }

    package init(_ state: CatalogState) {
        self = Self.empty
        _state = Indirect(wrappedValue: state)
    }

    package static func == (first: Catalog, second: Catalog) -> Bool { first.state == second.state }

    package func name(of id: RelationID) -> String {
        if let owner: String = id.ownerOfDeadLetters { return name(of: RelationID(owner)) + RelationID.deadSuffix }
        return self[id] == nil || isShown(id) ? state.name(of: id) : "(hidden)"
    }

    /// The names that the client may see. Those of functions and types are left out.
    package var names: [String] {
        state.bindings.filter { self[$0.value]?.isDefinition != true && isShown($0.value) }.map(\.key)
    }

    /// The relations that the client may see, in order of creation. Functions and types are left out.
    package var shown: [Relation] { state.ordered.filter { !$0.isDefinition && isShown($0.id) } }

    private func isShown(_ id: RelationID) -> Bool { refusal?(.see, id) == nil }

    /// The schemas of the search path that exist. New relations go into the first.
    package var schemasInPath: [String] { searchPath.filter { state.namespaces[$0] != nil } }

    /// What a statement means by a name. A name without a schema is looked up along `path`, or the ``searchPath``.
    package func relation(_ name: String, in schema: String?, path: [String]? = nil) -> Relation? {
        if let schema { return self[named: Namespace.fullName(name, in: schema)] }
        for schema in path ?? searchPath {
            if let found: Relation = self[named: Namespace.fullName(name, in: schema)] { return found }
        }
        // HTTP routes and commands pass `schema.name` as one text.
        return name.utf8.contains(UInt8(ascii: ".")) ? self[named: name] : nil
    }

    /// The index with this name. Without a schema, it is looked up along the ``searchPath``.
    package func index(_ name: String, in schema: String?) -> (relation: Relation, index: RelationIndex)? {
        for schema in schema.map({ [$0] }) ?? searchPath {
            // Earlier software versions stored names so long that they can only be typed in their shortened form.
            let mayBeCut: Bool = DerivedName.mayBeCut(name)
            for relation in relations(with: mayBeCut ? .indexes : .index(name)) where relation.schemaName == schema {
                if let index: RelationIndex = relation.indexes?.first(where: {
                    DerivedName.fitting($0.name) == DerivedName.fitting(name)
                }) {
                    return (relation, index)
                }
            }
        }
        return nil
    }

    package func with(_ system: SystemObjects) -> Catalog {
        var catalog: Catalog = self
        catalog.system = system
        return catalog
    }

    // MARK: The state

    package subscript(id: RelationID) -> Relation? { state[id] }
    package subscript(named name: String) -> Relation? { state[named: name] }
    package subscript<Value>(dynamicMember path: KeyPath<CatalogState, Value>) -> Value { state[keyPath: path] }
    package var ordered: [Relation] { state.ordered }
    package var entries: [Relation] { state.entries }
    package var releases: Releases { state.releases }
    package var namespaces: [String: Namespace] { state.namespaces }
    package var nextOperator: Int { state.nextOperator }
    package var connections: [String: Connection] { state.connections }
    package var nodes: [GraphNode] { state.nodes }
    package func entry(_ id: RelationID) -> Relation? { state.entry(id) }
    package func entries(with trait: Relation.Trait) -> [Relation] { state.entries(with: trait) }
    package func standsBy(_ id: RelationID) -> Bool { state.standsBy(id) }
    package func serving(for id: RelationID) -> RelationID { state.serving(for: id) }
    package func relations(with trait: Relation.Trait) -> [Relation] { state.relations(with: trait) }
    package func relations(among ids: Set<RelationID>) -> [Relation] { state.relations(among: ids) }
    package func relations(in schema: String) -> [Relation] { state.relations(in: schema) }
    package func readers(of id: RelationID) -> [RelationID] { state.readers(of: id) }
    package func nodes(upTo wanted: Set<OperatorID>) -> [GraphNode] { state.nodes(upTo: wanted) }
    package func newID(for name: String) -> RelationID { state.newID(for: name) }
    package mutating func apply(_ operation: CatalogOperation) { state.apply(operation) }
    package mutating func apply(_ deployment: Deployment) { state.apply(deployment) }
    package func applying(_ operations: [CatalogOperation]) -> Catalog {
        operations.reduce(into: self) { $0.apply($1) }
    }
    package mutating func remove(_ ids: Set<RelationID>) { state.remove(ids) }
}

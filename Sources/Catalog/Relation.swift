// The catalog's central types: `Relation`, which describes one version of a table, view or sink, and `Deployment`,
// which carries a new relation and its operators to all nodes.

/// One compiled CREATE statement, as a control record carries it. Nodes execute it and never plan.
package struct Deployment: Hashable, Sendable, Codable {
    @Indirect package var relation: Relation
    /// The new nodes; empty for an inlined view.
    package var graph: Graph
    /// Whether a table leaves out the records that its topic has already. nil for no.
    package var beginsEmpty: Bool?
    /// Whether the CREATE statement returns before the view has its rows. nil for no.
    package var isBackground: Bool?
    /// The table whose grants the new relation gets. The same change drops that table.
    package var succeeds: RelationID?
    /// For a table that gets a new version because its records were corrected: which rows of its views can differ. The
    /// plan names the operators that the views have now.
    package var partialBackfill: PartialBackfill?
    /// The notice for the client that sent the statement. It is not stored.
    package var notice: String?

    private enum CodingKeys: String, CodingKey {
        case relation, graph, beginsEmpty
        case partialBackfill = "splice"
        case succeeds, isBackground
    }

    package init(relation: Relation, graph: Graph) {
        self.relation = relation
        self.graph = graph
    }
}

/// One version of something that has a name in the catalog, such as a table, a view or a sink.
///
/// The SQL compiler makes a relation from a CREATE statement, and a ``Deployment`` carries it to all nodes together
/// with its operators. The relation has what later statements need in order to read it: its columns, its key, its event
/// times, and the operator that gives its rows. ``StoredRelation`` is its form in the control log.
package struct Relation: Hashable, Sendable {
    /// The relation's id, or nil if the id is the name.
    var ownID: RelationID?
    /// The relation's name, with its schema unless that is `public`: see ``Namespace/fullName(_:in:)``.
    package private(set) var name: String
    /// The relation's schema, or nil for `public`.
    var namespace: String?
    /// The name that it was created with. nil if it was never renamed.
    var formerName: String?
    package var kind: Kind
    package var columns: [ColumnSchema]
    /// The node that gives the relation's rows; nil for an inlined view.
    package var node: OperatorID?
    /// Columns that identify a row, if known.
    package var key: [Int]
    /// Rows are only ever added.
    package var isAppendOnly: Bool
    /// Columns that hold a source's event time unchanged, or a window bound derived from it.
    package var eventTimes: [EventTimeColumn]
    /// The relations that this one reads, sorted.
    package var dependencies: [RelationID]
    /// For an inlined view, what the names in its statement stood for when it was created. nil if they are the ids.
    package var bindings: [String: RelationID]?
    /// The time zone in which ``statement`` is read. nil for UTC, and for a table whose columns depend on no zone.
    package var zone: String?
    /// Whether `01/02/2024` in ``statement`` is a day in February. nil for no.
    package var readsDayFirst: Bool?
    /// Whether the plain views and functions below a materialized view compute in that view's time zone and date style,
    /// as they do in a query. nil if Dataprism before 0.7.0 has created the view: each of them then computes in its
    /// own.
    package var passesStyleOn: Bool?
    /// The statement as the user wrote it. A new name replaces the relation's own.
    package var statement: String
    /// The relation's place in the order of creation. It is set when the control log's record is applied.
    package var sequence: Int64
    /// For a table, the last deletion of its records. nil if there was none.
    package var cut: TrimPoint?
    /// The relation may lack records up to this append time, because they were deleted before it was created. nil if it
    /// has all.
    package var since: Int64?
    /// For a table with a retention: whether its dead letters (refused records) expire with the records. nil for no.
    package var dropsDeadLetters: Bool?
    /// For a materialized view, the bytes that it may keep on one node. nil if only the node's limit holds.
    package var memory: Int?
    /// For a materialized view or a sink, how many microseconds it promises to be behind at most. nil for no promise.
    package var freshness: Int64?
    /// The role that may change it, and with whose rights it reads. nil stands for `admin`.
    package var owner: String?
    /// The former inputs of a sink that goes on where another sink has stopped. nil if the sink has no predecessor.
    package var history: SinkHistory?
    /// The commands that a sink or a source was given, or nil if there are none.
    package var orders: SinkOrders?
    package var comment: String?
    /// The comments on the columns, by column name, or nil if there are none.
    package var columnComments: [String: String]?
    /// The table's constraints, or nil if there are none. See ``allConstraints``.
    package var constraints: [Constraint]?
    /// The relation's indexes in order of creation, or nil if it has none.
    package var indexes: [RelationIndex]?
    /// Set if the relation is a version that does not answer to its name: a release (a deployed change of the
    /// pipeline's SQL) is building it, or keeps it for a rollback.
    package var inactive: InactiveVersion?

    /// The keys of the plug-ins' items that its statement itself calls, sorted. nil if there are none.
    package var plugins: [String]?

    /// For a view, whether it is built from the state of what it shares (``ImportPlan``). nil for no.
    package var sharesState: Bool?
    /// The join orders that were chosen from statistics, by the joined inputs. New versions keep these orders, and so
    /// can share state.
    package var joinOrders: [String: [Int]]?
    /// Set for a view that calls recorded functions, but reads none as a table. Its owner then needs only EXECUTE on them.
    package var onlyCalls: Bool?
    /// For a materialized view, the changes that hold only for later records, the oldest first. nil if there are none.
    package var starts: [ViewStart]?
    /// For a view: the names that its renamed columns had at first, by their present names. nil if none was renamed.
    package var firstColumnNames: [String: String]?
    /// The state that this version takes over from a former version, or nil if it takes none.
    package var inheritance: Inheritance?

    /// The expectations that keep rows of its inputs from it. nil if there are none.
    package var exclusions: [RelationID]?
    /// How far a materialized view or a sink was checked for known bugs. nil if Dataprism before 0.7.0 has planned it,
    /// and no later version has checked it.
    package var review: FaultReview?

    /// A deletion of a table's old records, and the operators whose state still reflects those records.
    package struct TrimPoint: Hashable, Sendable, Codable {
        /// Operators with lower ids have seen the deleted records.
        package var nextOperator: Int
        /// The append time of the newest deleted record, in microseconds since 1970.
        package var time: Int64
        /// Later operators that have taken over the state of operators which saw the deleted records. nil if there are
        /// none.
        package var successors: [Int]?

        private enum CodingKeys: String, CodingKey {
            case nextOperator, time
            case successors = "heirs"
        }

        /// Whether the operator has seen the deleted records.
        package func wasSeen(by id: OperatorID) -> Bool {
            id.rawValue < nextOperator || successors?.contains(id.rawValue) == true
        }
    }

    /// Like ``cut``, but nil for an upsert table, which keeps its rows when their records are deleted.
    package var lostRows: TrimPoint? {
        schema?.primaryKey.isEmpty == true ? cut : nil
    }

    package var id: RelationID { ownID ?? RelationID(name) }

    /// The schema of SQL that it is in. ``name`` must begin with it, unless it is `public`.
    package var schemaName: String {
        get { namespace ?? Namespace.standard }
        set { namespace = newValue == Namespace.standard ? nil : newValue }
    }

    /// The relation's name without its schema.
    package var localName: String {
        namespace.map { String(decoding: name.utf8.dropFirst($0.utf8.count + 1), as: UTF8.self) } ?? name
    }

    /// Whether the relation is a table's new version that an open transaction has made.
    package var isUncommittedVersion: Bool { sequence == 0 && schema != nil && inheritance != nil }

    /// The name by which other systems know the relation. The files of a sink, for example, are not renamed.
    package var firstName: String { formerName ?? name }

    /// Whether nodes of wire version 6 would take another text for its id.
    package var hasNumber: Bool { ownID != nil }

    mutating func rename(to name: String, statement: String) {
        (ownID, formerName) = (id, firstName)
        (self.name, self.statement) = (name, statement)
        if isSequence { kind = .sequence(storedAs: statement) }
    }

    /// An empty table that takes the place of this one, which has no key. nil if it is no table.
    package func emptied(in catalog: CatalogState) -> Deployment? {
        guard var table: TableSchema = schema else { return nil }
        let (new, source): (RelationID, OperatorID) = (catalog.newID(for: name), OperatorID(catalog.nextOperator))
        var empty: Relation = self
        table.id = new
        // No record of a former rule is left.
        if table.timeRules != nil { table.timeRules = [table.statedTimeRule] }
        empty.ownID = new
        empty.node = source
        empty.set(schema: table)
        (empty.sequence, empty.cut, empty.since, empty.inheritance) = (0, nil, nil, nil)
        for place in eventTimes.indices { empty.eventTimes[place].sources = [new] }
        for (place, constraint) in (constraints ?? []).enumerated() where constraint.target == id {
            empty.constraints?[place].target = new
        }
        let node: GraphNode = GraphNode(
            id: source, kind: .source(table: new), inputs: [], types: table.sourceColumns.map(\.type), owner: new)
        var deployment: Deployment = Deployment(relation: empty, graph: Graph(nodes: [node]))
        (deployment.beginsEmpty, deployment.succeeds) = (true, id)
        return deployment
    }

    /// Makes this new sink continue where `sink` stops, which the same change drops. If the new sink `beginsAnew`, it
    /// writes all its rows.
    package mutating func follow(_ sink: Relation, beginsAnew: Bool, _ catalog: CatalogState) {
        (formerName, history, orders) = (sink.formerName, sink.history, sink.orders)
        (namespace, comment, columnComments) = (sink.namespace, sink.comment, sink.columnComments)
        // A sink without a sequence number was created by the same change, and never runs.
        if sink.sequence > 0 {
            let inputs: [SinkInput] = SinkInput.all(of: sink, catalog).suffix(SinkHistory.inputsMax)
            history = SinkHistory(id: history?.id ?? sink.sequence, inputs: inputs, forgetsUpTo: history?.forgetsUpTo)
        }
        guard beginsAnew, let last: SinkInput = history?.inputs.last else { return }
        history?.forgetsUpTo = last.sequence
        history?.inputs = []
    }

    package init(
        id: RelationID? = nil, name: String, kind: Kind, columns: [ColumnSchema], node: OperatorID?, key: [Int] = [],
        isAppendOnly: Bool = false,
        eventTimes: [EventTimeColumn] = [], dependencies: [RelationID], statement: String, sequence: Int64 = 0
    ) {
        ownID = id?.rawValue == name ? nil : id
        self.name = name
        self.kind = kind
        self.columns = columns
        self.node = node
        self.key = key
        self.isAppendOnly = isAppendOnly
        self.eventTimes = eventTimes
        self.dependencies = dependencies
        self.statement = statement
        self.sequence = sequence
    }
}

/// A proof about a column: once the watermarks of all `sources` have reached *t* plus `offset`, no more changes come
/// for rows that have *t* in this column.
package struct EventTimeColumn: Hashable, Sendable, Codable {
    package var column: Int
    /// Microseconds: the lateness, plus the window's length for a window's start.
    package var offset: Int64
    package var sources: [RelationID]
    /// Set in stored relations only, as in ``Expiry``.
    package var isDate: Bool?

    package init(column: Int, offset: Int64, sources: [RelationID]) {
        self.column = column
        self.offset = offset
        self.sources = sources
    }
}

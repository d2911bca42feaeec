/// A ``Relation`` (a table, view or other named object of the catalog) in the form in which the control log and
/// snapshots store it. The stored form has only four kinds of relation, and optional fields distinguish the other
/// kinds: an alert, for example, is stored as a table with the field `alert`. This file converts between the two forms,
/// so that ``Relation`` can change while the stored format stays readable.
private struct StoredRelation: Codable {
    enum Kind: Codable {
        case table(TableSchema)
        case materializedView, view, sink
    }

    let ownID: RelationID?
    let name: String
    let namespace: String?
    let formerName: String?
    let kind: Kind
    let columns: [ColumnSchema]
    let node: OperatorID?
    let key: [Int]
    let isAppendOnly: Bool
    let eventTimes: [EventTimeColumn]
    let dependencies: [RelationID]
    let bindings: [String: RelationID]?
    let zone: String?
    let readsDayFirst: Bool?
    let passesStyleOn: Bool?
    let statement: String
    let sequence: Int64
    let cut: Relation.TrimPoint?
    let since: Int64?
    let dropsDeadLetters: Bool?
    let memory: Int?
    let freshness: Int64?
    let owner: String?
    let history: SinkHistory?
    let orders: SinkOrders?
    let comment: String?
    let columnComments: [String: String]?
    let constraints: [Constraint]?
    let indexes: [RelationIndex]?
    let standby: InactiveVersion?
    let function: FunctionHead?
    let isType: Bool?
    let plugins: [String]?
    let sharesState: Bool?
    let joinOrders: [String: [Int]]?
    let onlyCalls: Bool?
    let firstColumnNames: [String: String]?
    let starts: [ViewStart]?
    let inheritance: Inheritance?
    let expectation: Expectation?
    let alert: Alert?
    let recorded: RecordedFunction?
    let exclusions: [RelationID]?
    let review: FaultReview?
}

extension Relation: Codable {
    package init(from decoder: any Decoder) throws {
        let stored = try StoredRelation(from: decoder)
        let kind: Kind =
            switch stored.kind {
            case .table(let schema):
                stored.recorded.map { .recordedFunction($0, answers: schema) } ?? stored.alert.map {
                    .alert($0, states: schema)
                } ?? .table(schema)
            case .materializedView: stored.expectation.map(Kind.expectation) ?? .materializedView
            case .view where stored.isType == true: .type
            case .view:
                stored.function.map(Kind.function)
                    ?? (stored.columns.first?.identity == nil ? .view : .sequence(storedAs: stored.statement))
            case .sink: .sink
            }
        self.init(
            name: stored.name, kind: kind, columns: stored.columns, node: stored.node, key: stored.key,
            isAppendOnly: stored.isAppendOnly, eventTimes: stored.eventTimes, dependencies: stored.dependencies,
            statement: stored.statement, sequence: stored.sequence)
        ownID = stored.ownID
        namespace = stored.namespace
        formerName = stored.formerName
        bindings = stored.bindings
        zone = stored.zone
        readsDayFirst = stored.readsDayFirst
        passesStyleOn = stored.passesStyleOn
        cut = stored.cut
        since = stored.since
        dropsDeadLetters = stored.dropsDeadLetters
        memory = stored.memory
        freshness = stored.freshness
        owner = stored.owner
        history = stored.history
        orders = stored.orders
        comment = stored.comment
        columnComments = stored.columnComments
        constraints = stored.constraints
        indexes = stored.indexes
        inactive = stored.standby
        plugins = stored.plugins
        sharesState = stored.sharesState
        joinOrders = stored.joinOrders
        onlyCalls = stored.onlyCalls
        firstColumnNames = stored.firstColumnNames
        starts = stored.starts
        inheritance = stored.inheritance
        exclusions = stored.exclusions
        review = stored.review
    }

    package func encode(to encoder: any Encoder) throws {
        let stored: StoredRelation.Kind =
            switch kind {
            case .table(let schema), .alert(_, let schema), .recordedFunction(_, let schema): .table(schema)
            case .materializedView, .expectation: .materializedView
            case .view, .function, .type, .sequence: .view
            case .sink: .sink
            }
        try StoredRelation(
            ownID: ownID, name: name, namespace: namespace, formerName: formerName, kind: stored, columns: columns,
            node: node, key: key, isAppendOnly: isAppendOnly, eventTimes: eventTimes, dependencies: dependencies,
            bindings: bindings, zone: zone, readsDayFirst: readsDayFirst, passesStyleOn: passesStyleOn,
            statement: statement, sequence: sequence,
            cut: cut, since: since, dropsDeadLetters: dropsDeadLetters, memory: memory, freshness: freshness,
            owner: owner, history: history, orders: orders, comment: comment, columnComments: columnComments,
            constraints: constraints, indexes: indexes, standby: inactive, function: function,
            isType: kind == .type ? true : nil, plugins: plugins, sharesState: sharesState, joinOrders: joinOrders,
            onlyCalls: onlyCalls, firstColumnNames: firstColumnNames, starts: starts,
            inheritance: inheritance, expectation: expectation, alert: alert, recorded: recorded,
            exclusions: exclusions, review: review
        ).encode(to: encoder)
    }
}

extension Relation.Kind {
    /// The text with which the stored statement of an owned sequence ends.
    package static let ownedMark: String = " -- owned by its column"

    static func sequence(storedAs statement: String) -> Self { .sequence(isOwned: statement.hasSuffix(ownedMark)) }
}

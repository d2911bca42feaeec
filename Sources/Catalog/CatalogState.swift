/// The catalog: all relations (tables, views, sinks and the like) with their names, the schemas, the connections, the
/// releases (deployed changes of the pipeline's SQL) and the deployed operators. In this file, a `GraphNode` or "node"
/// of the graph is an operator. ``CatalogOperation``, at the end, lists the ways in which the catalog can change.
///
/// The catalog is the result of applying the changes in the control log, the cluster's shared log of decisions, in
/// order. So cluster nodes that have read the same changes have the same catalog. The SQL compiler binds statements
/// against a copy of the catalog. Such a copy shares everything that it does not change, so a change costs little even
/// in a large catalog.
///
/// Names are unique over all kinds of relation. A name is only bound to a ``RelationID``, and plans refer to the id.
/// Operator ids are never reused, not even after a drop.
package struct CatalogState: Sendable {
    /// The maximum number of tables, views and sinks together. Creating more is refused.
    package static let relationsMax = 100_000

    package private(set) var relations: Listing<Relation> = Listing()
    /// Renamed or dropped relations that queries can still find. See ``show(former:)``.
    private var former: [RelationID: Relation] = [:]
    /// The id that each name stands for. Names are as SQL folds them: lower case unless they were quoted.
    package private(set) var bindings: SortedMap<String, RelationID> = SortedMap()
    /// For each name of a function in SQL, the ``FunctionHead/signature``s that it has in any schema.
    private(set) var signatures: [String: Set<String>] = [:]
    /// The schemas of SQL, by name.
    package private(set) var namespaces: [String: Namespace] = CatalogState.firstNamespaces
    private static let firstNamespaces: [String: Namespace] = [
        Namespace.standard: Namespace(name: Namespace.standard, number: 0)
    ]
    /// The connections, by name.
    package private(set) var connections: [String: Connection] = [:]
    /// For each topic whose last table was dropped, the amendments of that table. The next table over the topic gets
    /// them.
    package private(set) var leftAmendments: [String: [Amendment]] = [:]
    /// Topics of the log that are being deleted. No new relation can use them until they are gone.
    package private(set) var deletedTopics: Set<String> = []
    /// The transactions whose rows may not have reached their topics yet, the oldest first.
    package private(set) var commits: [PendingCommit] = []
    /// The next operator id to assign. Ids are never reused, not even after a drop.
    package private(set) var nextOperator = 1
    /// The deployed nodes. They are not encoded with the catalog: see ``restore(nodes:)``.
    private(set) var graph: Listing<GraphNode> = Listing()
    package private(set) var releases: Releases = Releases()
    /// The index of the deployed nodes that new relations may share.
    package private(set) var known: KnownNodes = KnownNodes()
    /// Whether a new relation's id is its bare name. This is true only in ``withNamesAsIDsForTests``.
    private var usesNamesAsIDs: Bool = false

    package init() {}

    /// An empty catalog in which a new relation's id is its name, so that a test can refer to the relation by that name.
    /// The product must not use it, because a relation that is dropped and created again would get the same id.
    package static var withNamesAsIDsForTests: CatalogState {
        var state = CatalogState()
        state.usesNamesAsIDs = true
        return state
    }

    /// All nodes in the order of their deployment, which is a topological order. The first call after a change copies them.
    package var nodes: [GraphNode] { graph.values }

    /// All relations in order of creation. The first call after a change copies them.
    package var ordered: [Relation] { relations.values }

    /// A copy of the catalog without the relations and their nodes.
    package var bare: CatalogState {
        var bare: CatalogState = self
        bare.relations = Listing()
        bare.bindings = SortedMap()
        bare.signatures = [:]
        bare.restore(nodes: [])
        return bare
    }

    /// Gives a decoded catalog more of its relations.
    package mutating func restore(relations more: [Relation]) {
        for relation in more { add(relation) }
    }

    /// Gives a decoded catalog its nodes.
    package mutating func restore(nodes: [GraphNode]) {
        graph = Listing()
        known = KnownNodes()
        for node in nodes { add(node) }
    }

    private mutating func add(_ relation: Relation) {
        relations.add(relation, rank: relation.sequence)
        bindings[relation.name] = relation.id
        note(relation)
    }

    private mutating func add(_ node: GraphNode) {
        graph.add(node)
        noteKnown(node)
    }

    private mutating func noteKnown(_ node: GraphNode) {
        let owner: Relation? = relations[node.owner]
        known.add(node, cut: owner?.node == node.id ? owner?.lostRows : nil)
    }

    package subscript(id: RelationID) -> Relation? { former[id] ?? relations[id] }

    package subscript(named name: String) -> Relation? { bindings[name].flatMap { self[$0] } }

    /// The ids of all relations that can be looked up, also under a former name.
    package var ids: Set<RelationID> { Set(relations.keys).union(former.keys) }

    private mutating func note(_ relation: Relation) {
        if let head: FunctionHead = relation.function { signatures[head.name, default: []].insert(head.signature) }
    }

    /// What to call a relation or its dead letters in a message, even if it is gone.
    package func name(of id: RelationID) -> String {
        if let owner: String = id.ownerOfDeadLetters { return name(of: RelationID(owner)) + RelationID.deadSuffix }
        return self[id]?.name ?? id.label
    }

    /// The id for the next relation that is created.
    package func newID(for name: String) -> RelationID {
        if usesNamesAsIDs { return RelationID(name) }
        var id: RelationID = RelationID(name, number: nextOperator)
        // An id without a number may look like one that has one.
        while self[id] != nil { id = RelationID(id.rawValue, number: nextOperator) }
        return id
    }

    package mutating func apply(_ operation: CatalogOperation) {
        switch operation {
        case .create(let deployment): apply(deployment)
        case .drop(let ids): remove(Set(ids))
        case .own(let id, let owner): update(id) { $0.owner = owner }
        case .index(let id, let name, let index): update(id) { $0.setIndex(named: name, to: index) }
        case .limit(let id, let memory): update(id) { $0.memory = memory }
        case .promise(let id, let freshness): update(id) { $0.freshness = freshness }
        case .review(let id, let review): update(id) { $0.review = review }
        case .bind(let id, let name, let statement):
            guard let before: String = self[id]?.name else { return }
            (bindings[before], bindings[name]) = (nil, id)
            update(id) { $0.rename(to: name, statement: statement) }
            spreadName(ofType: id)
        case .alter(let id, let alteration):
            update(id) { $0.apply(alteration) }
            if let options: [String: String] = alteration.sinkOptions, let node: OperatorID = relations[id]?.node {
                graph.update(node) { own in
                    guard case .sink(var sink) = own.kind else { return }
                    sink.options = options
                    own.kind = .sink(sink)
                }
            }
        case .setDeadLetters(let id, let areDropped): update(id) { $0.dropsDeadLetters = areDropped ? true : nil }
        case .order(let id, let orders): update(id) { $0.orders = orders == SinkOrders() ? nil : orders }
        case .move(let id, let schema, let name, let statement):
            apply(.bind(id, name: Namespace.fullName(name, in: schema), statement: statement))
            update(id) { $0.schemaName = schema }
            spreadName(ofType: id)
        case .setSchema(let namespace):
            namespaces[namespace.name] = namespace
            nextOperator = max(nextOperator, namespace.number + 1)
        case .dismiss(let id, let amendment):
            update(id) { table in if let schema = table.schema { table.set(schema: schema.amended(by: amendment)) } }
        case .deleteTopics(let names):
            deletedTopics.formUnion(names)
            for name in names { leftAmendments[name] = nil }
        case .topicsDeleted(let names): deletedTopics.subtract(names)
        case .commit(let commit): commits.append(commit)
        case .committed(let id): commits.removeAll { $0.id == id }
        case .dropSchema(let name): namespaces[name] = nil
        case .connection(let name, let connection):
            connections[name] = connection
            nextOperator = max(nextOperator, (connection?.number ?? 0) + 1)
        case .comment(let id, let part, let text): update(id) { $0.set(comment: text, on: part) }
        case .addConstraint(let id, let constraint):
            update(id) { $0.constraints = ($0.constraints ?? []) + [constraint] }
        case .dropConstraint(let id, let name): update(id) { $0.removeConstraints { $0.name == name } }
        case .job(let record):
            releases.set(record)
            releases.forgetFiles { [bindings] in bindings[$0] == nil }
        case .setOptions(let id, let options, let statement):
            update(id) { table in
                guard var schema: TableSchema = table.schema else { return }
                schema.options = options
                table.set(schema: schema)
                table.statement = statement
            }
        case .setInactive(let id, let inactive):
            update(id) { $0.inactive = inactive }
            for input in inactive == nil ? relations[id]?.dependencies ?? [] : [] { spreadName(ofType: input) }
        }
    }

    /// Notes the offsets at which a table with a ``Succession`` begins or ceases to serve.
    package mutating func add(border: [Int: Int64], to id: RelationID) {
        update(id) { table in
            guard var schema: TableSchema = table.schema else { return }
            schema.add(border: border)
            table.set(schema: schema)
        }
    }

    /// Gives an enum's new name to the columns of that type, because each column holds its own copy of the enum.
    private mutating func spreadName(ofType id: RelationID) {
        guard let own: Relation = relations[id], let type: EnumType = own.enumType else { return }
        for user in dependents(of: [id]) {
            update(user) { relation in
                for (place, column) in relation.columns.enumerated() where column.modifier?.enumType == type {
                    relation.columns[place].modifier = .enumeration(
                        EnumType(oid: type.oid, schema: own.schemaName, name: own.localName, labels: type.labels))
                }
            }
        }
    }

    /// Lets queries find a relation under its former name, or after it was dropped.
    package mutating func show(former relation: Relation) {
        former[relation.id] = relation
        bindings[relation.name] = relation.id
        note(relation)
    }

    private mutating func update(_ id: RelationID, _ change: (inout Relation) -> Void) {
        relations.update(id, change)
        if relations[id] != nil { former[id] = nil }
    }

    package mutating func apply(_ deployment: Deployment) {
        let relation = deployment.relation
        if let topic: String = relation.schema?.topic { leftAmendments[topic] = nil }
        former[relation.id] = nil
        add(relation)
        // The relation's id has used up an operator number, although the relation has no operator.
        if relation.hasNumber, deployment.graph.nodes.isEmpty { nextOperator += 1 }
        for node in deployment.graph.nodes {
            add(node)
            nextOperator = max(nextOperator, node.id.rawValue + 1)
        }
        if relation.schema == nil ? relation.inheritance != nil : relation.cut != nil { noteSuccessors(deployment) }
    }

    /// An operator that takes over the state of a former operator also inherits the effects of records that have since
    /// been deleted. This notes such operators in the tables that the new version reads, directly or indirectly.
    private mutating func noteSuccessors(_ deployment: Deployment) {
        let successors: [Int] = deployment.relation.inheritance?.operators.keys.sorted() ?? []
        var (open, seen): ([RelationID], Set<RelationID>) = (deployment.relation.dependencies, [])
        var changed: Set<OperatorID> = []
        while let id: RelationID = open.popLast() {
            guard seen.insert(id).inserted, let input: Relation = relations[id] else { continue }
            open += input.dependencies
            guard let cut: Relation.TrimPoint = input.lostRows, let node: OperatorID = input.node else { continue }
            update(id) { $0.cut?.successors = (cut.successors ?? []) + successors }
            changed.insert(node)
        }
        reviewKnown(from: changed)
    }

    /// Indexes the nodes downstream of `sources` again. Their tables have lost rows, which changes which nodes may be
    /// shared.
    private mutating func reviewKnown(from sources: Set<OperatorID>) {
        let behind: [GraphNode] = nodes(from: sources)
        for node in behind.reversed() { known.remove(node.id) }
        for node in behind { noteKnown(node) }
    }

    /// Removes relations with their nodes. A node that other relations share passes to the first of those relations.
    package mutating func remove(_ ids: Set<RelationID>) {
        leftAmendments = amendments(leftBy: ids)
        let gone: [Relation] = ids.compactMap { self[$0] }
        for relation in gone {
            bindings[relation.name] = nil
            former[relation.id] = nil
            relations.remove(relation.id)
        }
        if gone.contains(where: { $0.function != nil }) {
            signatures = [:]
            for function in relations.all(with: .function) { note(function) }
        }
        for id in ids {
            for table in relations.all(with: .refers(id)) {
                update(table.id) { $0.removeConstraints { $0.target == id } }
            }
        }
        // Goes backwards, so that a node's consumers come before it.
        for node in nodes(ownedBy: ids).reversed() {
            if let successor: RelationID = graph.first(with: .reads(node.id), where: { _ in true })?.owner {
                graph.update(node.id) { $0.owner = successor }
                known.give(node.id, to: successor)
            } else {
                graph.remove(node.id)
                known.remove(node.id)
            }
        }
    }

    /// Notes that the table's records were deleted up to this append time.
    package mutating func cut(_ table: RelationID, upTo time: Int64) {
        let next: Int = nextOperator
        let before: Relation.TrimPoint? = relations[table]?.cut
        update(table) { $0.cut = Relation.TrimPoint(nextOperator: next, time: max(time, $0.cut?.time ?? 0)) }
        // Sharing depends on the operators that have seen the records, and not on the time.
        guard before?.nextOperator != next || before?.successors != nil else { return }
        if let node: OperatorID = relations[table]?.node { reviewKnown(from: [node]) }
    }

    /// The value of ``Relation/since`` for a relation that is created now.
    package func since(_ relation: Relation) -> Int64? {
        var (open, seen) = (relation.dependencies, Set<RelationID>())
        var times: [Int64?] = []
        while let id = open.popLast() {
            guard seen.insert(id).inserted, let input = self[id] else { continue }
            if input.isInlined { open += input.dependencies } else { times += [input.lostRows?.time, input.since] }
        }
        return relation.isInlined ? nil : times.compactMap { $0 }.max()
    }
}

extension CatalogState: Hashable {
    // The other properties are derived from the compared ones.
    package static func == (first: CatalogState, second: CatalogState) -> Bool {
        // Each prepared statement compares catalogs. Arrays that share their memory are compared in no time.
        first.nextOperator == second.nextOperator && (first.ordered == second.ordered || first.byID == second.byID)
            && first.nodes == second.nodes
            && first.namespaces == second.namespaces && first.connections == second.connections
            && first.releases == second.releases && first.former == second.former
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(byID)
        hasher.combine(nextOperator)
        hasher.combine(nodes)
    }

    private var byID: [RelationID: Relation] { Dictionary(uniqueKeysWithValues: ordered.map { ($0.id, $0) }) }
}

extension CatalogState: Codable {
    private enum CodingKeys: String, CodingKey {
        case relations, leftAmendments, deletedTopics, nextOperator, namespaces, connections, releases, commits
    }

    package init(from decoder: any Decoder) throws {
        let values = try decoder.container(keyedBy: CodingKeys.self)
        nextOperator = try values.decode(Int.self, forKey: .nextOperator)
        namespaces = try values.decodeIfPresent([String: Namespace].self, forKey: .namespaces) ?? Self.firstNamespaces
        releases = try values.decodeIfPresent(Releases.self, forKey: .releases) ?? Releases()
        connections = try values.decodeIfPresent([String: Connection].self, forKey: .connections) ?? [:]
        leftAmendments = try values.decodeIfPresent([String: [Amendment]].self, forKey: .leftAmendments) ?? [:]
        deletedTopics = try values.decodeIfPresent(Set<String>.self, forKey: .deletedTopics) ?? []
        commits = try values.decodeIfPresent([PendingCommit].self, forKey: .commits) ?? []
        let all: [RelationID: Relation] = try values.decode([RelationID: Relation].self, forKey: .relations)
        restore(relations: all.values.sorted { $0.sequence < $1.sequence })
    }

    package func encode(to encoder: any Encoder) throws {
        var values = encoder.container(keyedBy: CodingKeys.self)
        try values.encode(byID, forKey: .relations)
        try values.encode(nextOperator, forKey: .nextOperator)
        if !leftAmendments.isEmpty { try values.encode(leftAmendments, forKey: .leftAmendments) }
        if !deletedTopics.isEmpty { try values.encode(deletedTopics.sorted(), forKey: .deletedTopics) }
        if !commits.isEmpty { try values.encode(commits, forKey: .commits) }
        if !connections.isEmpty { try values.encode(connections, forKey: .connections) }
        if namespaces != Self.firstNamespaces { try values.encode(namespaces, forKey: .namespaces) }
        if !releases.jobs.isEmpty { try values.encode(releases, forKey: .releases) }
    }
}

/// One step of a change of the catalog. All steps of a change are accepted together, and take effect at one epoch.
package indirect enum CatalogOperation: Hashable, Sendable, Codable {
    /// Creates a relation, which may read the relations that earlier steps have created.
    case create(Deployment)
    /// Drops relations. Dependents are listed before what they depend on.
    case drop([RelationID])
    /// Gives the relation another name. `statement` is its CREATE statement with that name.
    case bind(RelationID, name: String, statement: String)
    /// Says whether a table's dead letters (its refused records) are deleted when their records expire.
    case setDeadLetters(RelationID, areDropped: Bool)
    /// Sets ``Relation/memory``.
    case limit(RelationID, memory: Int?)
    /// Sets ``Relation/freshness``.
    case promise(RelationID, freshness: Int64?)
    /// Puts an index in the place of the one with this name, if there is one. nil drops it.
    case index(RelationID, name: String, RelationIndex?)
    /// Sets ``Relation/orders``.
    case order(RelationID, SinkOrders)
    /// Sets ``Relation/owner``.
    case own(RelationID, owner: String?)
    /// Like `bind`, into another schema. `name` is the name within it.
    case move(RelationID, schema: String, name: String, statement: String)
    /// Creates the schema, or changes the one that has its name.
    case setSchema(Namespace)
    /// Drops a schema, which must be empty.
    case dropSchema(String)
    /// Creates or changes the connection with this name. nil drops it.
    case connection(String, Connection?)
    /// nil removes the comment.
    case comment(RelationID, RelationPart, text: String?)
    case addConstraint(RelationID, Constraint)
    case dropConstraint(RelationID, name: String)
    /// Adds an amendment that voids only dead letters. No row changes, so the table needs no new version.
    case dismiss(RelationID, Amendment)
    /// Stores the record of a job, in the place of the one with its number.
    case job(JobRecord)
    /// Gives a table options that read the same rows, such as another retention, and the statement that says so.
    case setOptions(RelationID, [String: String], statement: String)
    /// Changes a relation in place, in other ways than the operations above.
    case alter(RelationID, Alteration)
    /// Sets ``Relation/inactive``. The version that serves in its place gets its grants.
    case setInactive(RelationID, InactiveVersion?)
    /// Adds topics that no table reads to ``CatalogState/deletedTopics``.
    case deleteTopics([String])
    /// Says that these topics have been deleted from the log.
    case topicsDeleted([String])
    /// Adds to ``CatalogState/commits``.
    case commit(PendingCommit)
    /// Says that the rows of the pending commit with this id are in their topics.
    case committed(Int64)
    /// Sets ``Relation/review``.
    case review(RelationID, FaultReview)

    private enum CodingKeys: String, CodingKey {
        case alter
        case create, drop, bind, setDeadLetters, limit, promise, index, order, own, move, setSchema, dropSchema
        case connection, comment, addConstraint, dropConstraint, dismiss, setOptions
        case setInactive = "standBy"
        case deleteTopics, topicsDeleted, commit, committed, review
        case job = "release"
    }

    package static func release(_ release: Release) -> CatalogOperation { .job(.release(release)) }
}

extension [CatalogOperation] {
    package var deployments: [Deployment] {
        compactMap { if case .create(let deployment) = $0 { deployment } else { nil } }
    }

    /// The pairs of versions that these operations exchange, in a switch or a rollback.
    package var handovers: [(from: RelationID, to: RelationID)] {
        compactMap {
            if case .setInactive(let id, let inactive) = $0, let successor = inactive?.serving {
                (id, successor)
            } else {
                nil
            }
        }
    }

    package var onlyDrop: Bool { allSatisfy { if case .drop = $0 { true } else { false } } }

    package var dropped: [RelationID] { flatMap { if case .drop(let ids) = $0 { ids } else { [RelationID]() } } }
}

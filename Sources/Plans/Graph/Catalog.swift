/// Everything that statements can name: the result of all deployments and drops, in order.
///
/// The SQL compiler binds against it; the control log's fold keeps it. Names are unique over all kinds.
package struct Catalog: Sendable {
    /// Tables, views and sinks that may be there together. More are refused when they are created.
    package static let relationsMax = 5_000

    /// By name, as folded by SQL (lower case unless quoted).
    package private(set) var relations: [String: Relation] = [:]
    /// The next operator id to assign. Ids are never reused, not even after a drop.
    package private(set) var nextOperator = 1
    /// All deployed nodes in the order of their deployment, which is a topological order. They are not encoded with the
    /// catalog: see ``restore(nodes:)``.
    package private(set) var nodes: [GraphNode] = []
    /// The relations in order of creation.
    package private(set) var ordered: [Relation] = []
    /// Kept as relations come; made anew once some have gone.
    private var index: KnownNodes? = KnownNodes()
    /// A copy that only tries a change clears it, which spares it copying the index.
    package var keepsIndex: Bool = true

    package init() {}

    /// Gives a decoded catalog its nodes.
    package mutating func restore(nodes: [GraphNode]) {
        self.nodes = nodes
        index = KnownNodes(nodes, ordered)
    }

    package subscript(name: String) -> Relation? { relations[name] }

    /// For each relation, those that read it directly, in order of creation.
    package func readers() -> [String: [String]] {
        var readers: [String: [String]] = [:]
        for relation in ordered {
            for name in relation.dependencies { readers[name, default: []].append(relation.name) }
        }
        return readers
    }

    package mutating func apply(_ deployment: Deployment) {
        let relation = deployment.relation
        relations[relation.name] = relation
        // Nearly always behind all others.
        let place = ordered.lastIndex { $0.sequence <= relation.sequence }.map { $0 + 1 } ?? 0
        ordered.insert(relation, at: place)
        nodes += deployment.graph.nodes
        if index == nil || !keepsIndex {
            index = keepsIndex ? known : nil
        } else {
            for node in deployment.graph.nodes { index?.add(node) }
        }
        for node in deployment.graph.nodes { nextOperator = max(nextOperator, node.id.rawValue + 1) }
    }

    /// Removes relations with their nodes. Nodes that other relations share go to the first of these.
    package mutating func remove(_ names: Set<String>) {
        for name in names { relations[name] = nil }
        ordered.removeAll { names.contains($0.name) }
        index = nil
        var heirs: [OperatorID: String] = [:]
        var kept: [GraphNode] = []
        // Goes backwards, so that a node's consumers come before it.
        for var node in nodes.reversed() {
            if names.contains(node.owner) {
                guard let heir = heirs[node.id] else { continue }
                node.owner = heir
            }
            for input in node.inputs { heirs[input] = node.owner }
            kept.append(node)
        }
        nodes = kept.reversed()
    }

    /// What new relations may read of these nodes.
    package var known: KnownNodes { index ?? KnownNodes(nodes, ordered) }

    /// The table's records were deleted up to this append time.
    package mutating func cut(_ table: String, upTo time: Int64) {
        guard let place = ordered.firstIndex(where: { $0.name == table }) else { return }
        ordered[place].cut = Relation.Cut(nextOperator: nextOperator, time: max(time, ordered[place].cut?.time ?? 0))
        relations[table] = ordered[place]
        index = nil
    }

    /// The value of ``Relation/since`` for a relation that is created now.
    package func since(_ relation: Relation) -> Int64? {
        var (open, seen) = (relation.dependencies, Set<String>())
        var times: [Int64?] = []
        while let name = open.popLast() {
            guard seen.insert(name).inserted, let input = relations[name] else { continue }
            if input.kind == .view { open += input.dependencies } else { times += [input.lostRows?.time, input.since] }
        }
        return relation.kind == .view ? nil : times.compactMap { $0 }.max()
    }
}

extension Catalog: Hashable {
    // The rest follows from these.
    package static func == (first: Catalog, second: Catalog) -> Bool {
        first.nextOperator == second.nextOperator && first.relations == second.relations && first.nodes == second.nodes
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(relations)
        hasher.combine(nextOperator)
        hasher.combine(nodes)
    }
}

extension Catalog: Codable {
    private enum CodingKeys: String, CodingKey { case relations, nextOperator }

    package init(from decoder: any Decoder) throws {
        let values = try decoder.container(keyedBy: CodingKeys.self)
        relations = try values.decode([String: Relation].self, forKey: .relations)
        nextOperator = try values.decode(Int.self, forKey: .nextOperator)
        ordered = relations.values.sorted { $0.sequence < $1.sequence }
    }

    package func encode(to encoder: any Encoder) throws {
        var values = encoder.container(keyedBy: CodingKeys.self)
        try values.encode(relations, forKey: .relations)
        try values.encode(nextOperator, forKey: .nextOperator)
    }
}

/// One compiled CREATE statement, as a control record carries it. Nodes execute it and never plan.
package struct Deployment: Hashable, Sendable, Codable {
    package var relation: Relation
    /// The new nodes; empty for an inlined view.
    package var graph: Graph

    package init(relation: Relation, graph: Graph) {
        self.relation = relation
        self.graph = graph
    }
}

/// A table, view or sink.
package struct Relation: Hashable, Sendable, Codable {
    package enum Kind: Hashable, Sendable, Codable {
        case table(TableSchema)
        /// A maintained view.
        case materializedView
        /// A view that is inlined wherever it is named.
        case view
        case sink
    }

    package var name: String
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
    package var dependencies: [String]
    /// The statement as the user wrote it.
    package var statement: String
    /// Its place in the order of creation, which the control log's fold sets.
    package var sequence: Int64
    /// For a table, the last deletion of its records. nil if there was none.
    package var cut: Cut?
    /// It may lack records up to this append time, because they were deleted before it was created. nil if it has all.
    package var since: Int64?
    /// For a materialized view, the bytes that it may keep on one node. nil if only the node's limit holds.
    package var memory: Int?
    /// For a sink that goes on where another one has stopped. nil if it is the first.
    package var history: SinkHistory?

    package struct Cut: Hashable, Sendable, Codable {
        /// Operators with lower ids have seen the deleted records.
        package var nextOperator: Int
        /// The append time of the newest deleted record, in microseconds since 1970.
        package var time: Int64
    }

    /// The same as ``cut``, but nil for an upsert table: it keeps its rows when their records go.
    package var lostRows: Cut? {
        if case .table(let schema) = kind, schema.primaryKey.isEmpty { cut } else { nil }
    }

    package init(
        name: String, kind: Kind, columns: [ColumnSchema], node: OperatorID?, key: [Int] = [],
        isAppendOnly: Bool = false,
        eventTimes: [EventTimeColumn] = [], dependencies: [String], statement: String, sequence: Int64 = 0
    ) {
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

    /// Whether the relation's rows are kept, so that queries can scan them.
    package var isQueryable: Bool {
        if case .materializedView = kind { return true }
        return false
    }
}

/// A proof about a column: once the watermarks of all `sources` have reached *t* plus `offset`, no more changes come
/// for rows that have *t* in this column.
package struct EventTimeColumn: Hashable, Sendable, Codable {
    package var column: Int
    /// Microseconds: the lateness, plus the window's length for a window's start.
    package var offset: Int64
    package var sources: [String]

    package init(column: Int, offset: Int64, sources: [String]) {
        self.column = column
        self.offset = offset
        self.sources = sources
    }
}

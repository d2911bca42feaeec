/// The rows of a relation that policies leave to a subscriber. It holds what their sub-queries have found, so it reads
/// nothing else.
package struct RowFilter: Sendable {
    /// The same on all nodes, as long as it leaves the same rows at the same ``clock``.
    package let digest: String
    /// What the sub-queries read.
    package let relations: [RelationID]
    package let byteCount: Int
    /// Whether the policies read the clock anywhere, so that they may leave other rows although no table has changed.
    package let readsClock: Bool
    /// The time with which it compares each row, in microseconds since 1970. nil if it needs none for that.
    package private(set) var clock: Int64?
    private let timeless: QueryPlan
    private var plan: QueryPlan
    private let given: RelationID
    private let known: [RelationID: [Delta]]
    private let width: Int
    /// These two leave out most other rows at little cost.
    private var first: QueryFragment?
    private var sieve = RowSieve()

    /// - Parameters:
    ///   - plan: what ``QueryPlan/cut(around:)`` has left. It scans `width` columns and a place, and gives the places.
    ///   - known: the rows of the parts that were cut off.
    ///   - conditions: the policies as texts, with all that they use of the session.
    ///   - clock: the time at which those parts have run. nil if the policies do not read the clock.
    package init(
        _ plan: QueryPlan, over given: RelationID, width: Int, known: [RelationID: [Delta]], reading: [RelationID],
        conditions: [String], clock: Int64? = nil
    ) {
        self.plan = plan
        timeless = plan
        readsClock = clock != nil
        self.given = given
        self.width = width
        self.known = known
        relations = reading
        byteCount = known.values.joined().reduce(0) { $0 + $1.byteCount }
        digest = Self.digest(of: conditions, known)
        prepare(at: plan.readsClock ? clock : nil)
    }

    /// The same filter at another time. What its sub-queries have found stays.
    package func at(clock time: Int64) -> RowFilter {
        guard clock != nil else { return self }
        var later: RowFilter = self
        later.prepare(at: time)
        return later
    }

    private mutating func prepare(at time: Int64?) {
        clock = time
        plan = timeless.at(clock: time)
        let (fragments, rest) = plan.split { [given] in $0 == given }
        first = fragments[given].map { JoinLinks(rest).narrowed($0, of: given, by: known) ?? $0 }
        sieve = first.map { RowAccess($0, key: []).sieve } ?? RowSieve()
    }

    private static func digest(of conditions: [String], _ known: [RelationID: [Delta]]) -> String {
        func hash(_ texts: [String]) -> UInt64 {
            let sum = "\(texts)".utf8.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
            return (sum ^ sum >> 32) &* 0x9e37_79b9_7f4a_7c15
        }
        // A sum does not depend on the order of the rows.
        var sum: UInt64 = hash(conditions)
        for (place, part) in known.sorted(by: { $0.key < $1.key }).enumerated() {
            for rows in part.value {
                for row in 0..<rows.count {
                    let values = rows.columns.map { $0.isNull(row) ? "" : "=" + TextFormat.string($0.datum(at: row)) }
                    sum &+= hash(["\(place)"] + values)
                }
            }
        }
        return String(sum, radix: 36)
    }

    /// The rows that it leaves, with their weights.
    package func apply(_ all: [Delta]) throws(QueryError) -> [Delta] {
        var kept: [Delta] = []
        for rows in all.lazy.map(sieve.narrow) where rows.count > 0 {
            var scans: [RelationID: [Delta]] = known
            let places = Column.bigints(Array(0..<Int64(rows.count)))
            scans[given] = [Delta(columns: rows.columns.prefix(width) + [places], count: rows.count)]
            for passed in try QueryRunner.run(plan, scans: scans).batches {
                let own: [Int32] = passed.columns[0].withValues(as: Int64.self) { values in
                    values.prefix(passed.count).map { Int32($0) }
                }
                kept.append(own.withUnsafeBufferPointer { rows.gather($0) })
            }
        }
        return kept
    }

    /// What shards run to find at least the rows that it leaves, by a key or an index if there is one.
    package func fragment(of relation: Relation) -> QueryFragment? {
        guard let first else { return nil }
        let types: [DataType] = (relation.schema?.sourceColumns ?? relation.columns).map(\.type)
        var kinds: [OperatorKind] = [.scan(relation: relation.id)]
        if first.nodes.count > 1, case .filter = first.nodes[1].kind { kinds.append(first.nodes[1].kind) }
        let nodes = kinds.enumerated().map { place, kind in
            GraphNode(
                id: OperatorID(place + 1), kind: kind, inputs: place == 0 ? [] : [OperatorID(place)], types: types,
                owner: "")
        }
        let indexes: [[SortKey]] = relation.keptIndexes.map(\.keys)
        return QueryFragment(nodes: nodes, wanted: first.wanted, indexes: indexes.isEmpty ? nil : indexes)
    }
}

extension QueryPlan {
    /// A part of a plan that can run as a query of its own.
    package typealias Part = (plan: QueryPlan, relations: [RelationID])

    /// Cuts off the largest parts that do not read `given`. The rest scans the rows of each by its name.
    package func cut(around given: RelationID) -> (rest: QueryPlan, parts: [RelationID: Part]) {
        var read: [OperatorID: Set<RelationID>] = [:]
        for node in graph.nodes {
            read[node.id] = Set(node.inputs.flatMap { read[$0] ?? [] })
            if case .scan(let relation) = node.kind { read[node.id] = [relation] }
        }
        var rest: QueryPlan = self
        for (place, node) in graph.nodes.enumerated() {
            guard let own = read[node.id], !own.isEmpty, !own.contains(given) else { continue }
            rest.graph.nodes[place].kind = .scan(relation: RelationID("? \(node.id.rawValue)"))
            rest.graph.nodes[place].inputs = []
        }
        rest.graph.nodes = rest.nodes(upTo: output)
        var parts: [RelationID: Part] = [:]
        for node in rest.graph.nodes {
            guard case .scan(let name) = node.kind, name != given else { continue }
            let columns = node.types.map { ColumnSchema(name: "", type: $0) }
            let plan = QueryPlan(graph: Graph(nodes: nodes(upTo: node.id)), output: node.id, columns: columns)
            parts[name] = (plan, read[node.id]?.sorted() ?? [])
        }
        return (rest, parts)
    }

    private func nodes(upTo last: OperatorID) -> [GraphNode] {
        var needed: Set<OperatorID> = [last]
        for node in graph.nodes.reversed() where needed.contains(node.id) { needed.formUnion(node.inputs) }
        return graph.nodes.filter { needed.contains($0.id) }
    }
}

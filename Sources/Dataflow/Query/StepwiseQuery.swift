/// A query normally reads each of its relations once, and so must read all rows that it might need. In three cases, it
/// is far cheaper to fetch a few rows in several steps: for the rounds of `WITH RECURSIVE`; for a join with
/// `ORDER BY … LIMIT`, which can read the first rows of the order until its page is full; and for a relation that is
/// used twice with different conditions.
///
/// This type recognises these cases, and fetches the rows, all as of one epoch (the same state of the data). Its caller
/// then runs the rest of the plan over these rows. It gives up if the rows are many, or if anything fails, and the
/// query then runs in the ordinary way.
package struct StepwiseQuery: Sendable {
    /// Runs a fragment, the part of a query that is pushed down to a relation's rows. Returns its results, or nil after
    /// an error.
    package typealias Fetch = @Sendable (RelationID, QueryFragment) async -> [Delta]?
    /// The part of the query that remains to be run, and the rows of its scans.
    package typealias Rest = (plan: QueryPlan, rows: [RelationID: [Delta]])

    /// A plan in which each use of a relation has a scan with a name of its own.
    private struct Split {
        let whole: QueryPlan
        var rest: QueryPlan
        var fragments: [RelationID: QueryFragment]
        var relations: [RelationID: Relation] = [:]
        let links: JoinLinks

        init(_ given: QueryPlan, _ catalog: CatalogState) {
            var plan: QueryPlan = given
            plan.recursions = nil
            plan.isAnalyzed = nil
            let uses: [RelationID: RelationID] = plan.separateScans { catalog[$0] != nil }
            whole = plan
            (fragments, rest) = plan.split { uses[$0] != nil }
            relations = uses.compactMapValues { catalog[$0] }
            for (id, relation) in relations { fragments[id]?.indexes = relation.keptIndexes.map(\.keys) }
            links = JoinLinks(rest)
        }

        /// Whether a key or an index finds the rows of this scan by their values.
        func isLookedUp(_ id: RelationID) -> Bool {
            switch fragments[id].map({ RowAccess($0, key: relations[id]?.key ?? []).path }) {
            case .keys, .nothing: true
            case .index(let scan): !scan.fixed.isEmpty || scan.range?.values != nil
            case .all, nil: false
            }
        }

        /// The scan whose first rows give the first rows of the answer. nil if it is better to begin with another scan.
        var leader: (relation: RelationID, order: [SortKey])? {
            guard let own = links.leader, fragments.count > 1, let fragment: QueryFragment = fragments[own.relation],
                fragment.top == nil, !fragment.hasGroups, rest.limit ?? .max < QueryFragment.topMax - rest.offset,
                guide != nil || !fragments.keys.contains(where: { $0 != own.relation && isLookedUp($0) })
            else { return nil }
            return own
        }

        /// The scan to read before the leader, because an index gives the order only once this scan's values are known.
        /// A policy's list of tenants is an example.
        var guide: RelationID? {
            guard let (id, order) = links.leader, let fragment: QueryFragment = fragments[id],
                let column: Int = fragment.sources(of: order).first?.column
            else { return nil }
            if case .index(let scan) = RowAccess(fragment.first(1, by: order), key: []).path, scan.ordering > 0 {
                return nil
            }
            return (fragment.indexes ?? []).filter { $0.count > 1 && $0[1].column == column }
                .flatMap { links.sources(of: $0[0].column, fragment, of: id) }.first { fragments[$0] != nil }
        }
    }

    private let query: QueryPlan
    private let catalog: CatalogState
    private let main: Split

    private static let bytesMax: Int = 16 << 20
    /// A run of operators is given up after this many checks for cancellation, because it does not have a thread of its
    /// own and must stay short.
    private static let looksMax: Int = 256

    /// Returns nil if there is nothing to gain. All relations that the query scans must be kept in shards.
    package init?(_ query: QueryPlan, _ catalog: CatalogState) {
        let recursions: [QueryPlan.Recursion] = query.recursions ?? []
        guard !recursions.isEmpty || query.graph.nodes.contains(where: { $0.inputs.count > 1 }), query.hidden == nil,
            query.wanted == nil, query.isPlain,
            recursions.allSatisfy({ $0.base.isPlain && $0.step.isPlain })
        else { return nil }
        self.query = query
        self.catalog = catalog
        main = Split(query, catalog)
        let repeats: Bool = Set(main.relations.values.map(\.id)).count < main.relations.count
        guard
            !recursions.isEmpty || main.leader != nil || repeats && main.fragments.keys.contains(where: main.isLookedUp)
        else { return nil }
    }

    @concurrent
    package func read(in reservation: MemoryBudget.Share, _ given: Fetch) async -> Rest? {
        var asked: [OperatorKind: QueryFragment] = [:]
        func fetch(_ id: RelationID, _ own: QueryFragment) async -> [Delta]? {
            if query.isAnalyzed == true { asked[own.nodes[0].kind] = own }
            var fragment: QueryFragment = own
            fragment.shares = query.shares
            guard let rows: [Delta] = await given(id, fragment),
                reservation.set(rows.reduce(reservation.bytes) { $0 + $1.byteCount }),
                reservation.bytes <= Self.bytesMax, !Task.isCancelled
            else { return nil }
            return rows
        }
        guard var rows: [RelationID: [Delta]] = await rowsOfScans(fetch) else { return nil }
        guard query.isAnalyzed == true else { return (main.rest, rows) }
        // For `EXPLAIN ANALYZE`, all operators run in one place, over the rows that the last step has looked at.
        for (id, relation) in main.relations {
            guard var fragment: QueryFragment = asked[.scan(relation: id)] else { return nil }
            fragment.isAnalyzed = true
            guard let seen: [Delta] = await fetch(relation.id, fragment) else { return nil }
            rows[id] = seen
        }
        return (main.whole, rows)
    }

    private func rowsOfScans(_ fetch: (RelationID, QueryFragment) async -> [Delta]?) async -> [RelationID: [Delta]]? {
        var known: [RelationID: [Delta]] = [:]
        for recursion in query.recursions ?? [] {
            guard let rows: [Delta] = await rows(of: recursion, known, fetch) else { return nil }
            known[recursion.name] = rows
        }
        guard let (id, order) = main.leader, let limit: Int = query.limit, let relation: Relation = main.relations[id],
            var fragment: QueryFragment = main.fragments[id]
        else {
            return await read(main, known, fetch)
        }
        if let guide = main.guide, let source = main.relations[guide], let own = main.fragments[guide] {
            guard let rows: [Delta] = await fetch(source.id, own) else { return nil }
            known[guide] = rows
            fragment = main.links.narrowed(fragment, of: id, by: known) ?? fragment
        }
        var count: Int = limit + query.offset + 1
        while count <= QueryFragment.topMax {
            guard let first: [Delta] = await fetch(relation.id, fragment.first(count, by: order)) else { return nil }
            let isAll: Bool = first.reduce(0) { $0 + $1.count } < count
            known[id] = isAll ? first : Self.rows(first, before: count - 1, by: order)
            guard let rows: [RelationID: [Delta]] = await read(main, known, fetch) else { return nil }
            if isAll { return rows }
            guard let answer: QueryResult = Self.run(main.rest, rows) else { return nil }
            if answer.rowCount == limit { return rows }
            count *= 8
        }
        return nil
    }

    /// Returns the rows before position `place`, without its ties. Other rows that tie with it may not have been
    /// fetched.
    private static func rows(_ rows: [Delta], before place: Int, by order: [SortKey]) -> [Delta] {
        let first: Delta = SortedRows(rows, by: order)[0..<place + 1]
        let keys: [Column] = order.map { first.columns[$0.column] }
        return [first.kept { row in !keys.allSatisfy { RowOrder.equal($0, row, $0, place) } }].filter { $0.count > 0 }
    }

    private func read(
        _ split: Split, _ known: [RelationID: [Delta]], _ fetch: (RelationID, QueryFragment) async -> [Delta]?
    ) async -> [RelationID: [Delta]]? {
        var rows: [RelationID: [Delta]] = known
        var waiting: [RelationID] = split.fragments.keys.filter { known[$0] == nil }.sorted()
        while !waiting.isEmpty {
            let id: RelationID = waiting.remove(at: split.links.next(among: waiting, split.fragments, read: rows))
            guard let fragment: QueryFragment = split.fragments[id], let relation: Relation = split.relations[id],
                let own: [Delta] = await fetch(
                    relation.id, split.links.narrowed(fragment, of: id, by: rows) ?? fragment)
            else { return nil }
            rows[id] = own
        }
        return rows
    }

    private func rows(
        of recursion: QueryPlan.Recursion, _ given: [RelationID: [Delta]],
        _ fetch: (RelationID, QueryFragment) async -> [Delta]?
    ) async -> [Delta]? {
        let step = Split(recursion.step, catalog)
        var split = Split(recursion.base, catalog)
        var known: [RelationID: [Delta]] = given
        var rounds = RecursionRounds(recursion, of: query)
        while rounds.bytes <= (step.fragments.isEmpty ? Self.bytesMax / 64 : Self.bytesMax),
            let rows: [RelationID: [Delta]] = await read(split, known, fetch),
            let made: QueryResult = Self.run(split.rest, rows)
        {
            do { known[recursion.name] = try rounds.add(made.batches) { Task.isCancelled } } catch { return nil }
            if known[recursion.name] == nil { return rounds.all }
            split = step
        }
        return nil
    }

    private static func run(_ plan: QueryPlan, _ rows: [RelationID: [Delta]]) -> QueryResult? {
        var looks: Int = 0
        do {
            return try QueryRunner.run(plan, scans: rows, hold: { QueryRunner.tooMuchMemory($0, limit: 2 * bytesMax) })
            {
                looks += 1
                return looks > looksMax
            }
        } catch { return nil }
    }
}

extension QueryFragment {
    fileprivate func first(_ count: Int, by order: [SortKey]) -> QueryFragment {
        var node: GraphNode = nodes[nodes.count - 1]
        node.inputs = [exchange(&node.id, with: OperatorID(-1))]
        node.kind = .topN(
            .init(partitionBy: [], orderBy: order, limit: count, emitsRowNumber: false, inputIsAppendOnly: true))
        var result: QueryFragment = self
        result.nodes.append(node)
        return result
    }
}

extension QueryPlan {
    /// Whether the plan can safely run twice, because it has no side effects and no volatile or plug-in calls.
    var isPlain: Bool {
        graph.nodes.allSatisfy { node in
            node.pluginKeys.isEmpty && !node.kind.expressions.contains { $0.isVolatile || $0.callsSystem || $0.sleeps }
        }
    }

    /// Copies each scan, with the filters and projections after it, for each reader. Returns the relation of each new
    /// name.
    fileprivate mutating func separateScans(_ isKept: (RelationID) -> Bool) -> [RelationID: RelationID] {
        var chains: [OperatorID: [GraphNode]] = [:]
        var names: [RelationID: RelationID] = [:]
        var nodes: [GraphNode] = []
        var copied: Set<OperatorID> = []
        var last: Int = graph.nodes.map(\.id.rawValue).max() ?? 0
        func copy(_ id: OperatorID) -> OperatorID {
            guard let chain: [GraphNode] = chains[id] else { return id }
            for var node in chain {
                node.inputs = node.inputs.map { _ in nodes[nodes.count - 1].id }
                last += 1
                // The first copy keeps the node's identifier, by which EXPLAIN knows it.
                if !copied.insert(node.id).inserted { node.id = OperatorID(last) }
                if case .scan(let relation) = node.kind {
                    names[RelationID("? \(last)")] = relation
                    node.kind = .scan(relation: RelationID("? \(last)"))
                }
                nodes.append(node)
            }
            return nodes[nodes.count - 1].id
        }
        for var node in graph.nodes {
            if case .scan(let relation) = node.kind, isKept(relation) {
                chains[node.id] = [node]
            } else if node.kind.looksAtRowsAlone, let chain: [GraphNode] = chains[node.inputs[0]] {
                chains[node.id] = chain + [node]
            } else {
                node.inputs = node.inputs.map(copy)
                nodes.append(node)
            }
        }
        output = copy(output)
        graph.nodes = nodes
        return names
    }
}

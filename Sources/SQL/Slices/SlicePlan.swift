package import Dataflow
import Glibc

// A user may ask to compute a part of a view again (a partial *replay*), or may cancel or admit a few records of a
// table (an *amendment*). Rebuilding every affected view from all logged records would be slow. So this file plans the
// rebuilding of only a *slice* of each view: the rows that meet some conditions, called *terms*, such as a range of
// time. It also compiles the WHERE, FROM and TO clauses by which a user chooses the slice.

/// Decides what a partial replay or an amendment must build again: the views of which only a slice of the rows is
/// rebuilt, the views and sinks that are rebuilt whole, and the reasons why more is built than was asked for.
package struct SlicePlan: Sendable {
    /// The description of the slice to build, or nil if everything must be built.
    package private(set) var partialBackfill: PartialBackfill?
    /// The views of which only a slice is built, in order of creation.
    package private(set) var narrowed: [RelationID] = []
    /// The other views and sinks that are built again.
    package private(set) var whole: [RelationID] = []
    /// Why more is built than was asked for.
    package private(set) var reasons: [String] = []

    /// The largest number of hashes of values that an amendment's record may have.
    private static let hashesMax: Int = 200_000

    /// A term of a replay, and what to call it.
    package struct NamedTerm: Sendable {
        let term: RowSlice.Term
        let text: String
    }

    /// Plans a replay of the rows of a view that pass all terms. The view's readers follow, within the same slice if
    /// possible.
    package init(replaying view: Relation, _ namedTerms: [NamedTerm], _ catalog: Catalog) {
        guard let origin: GraphNode = catalog.nodes.first(where: { $0.id == view.node }) else { return }
        var terms: [SliceNeeds.Term] = namedTerms.enumerated().map { SliceNeeds.Term(term: $1.term, root: $0) }
        func needs(_ roots: [OperatorID: [SliceNeeds.Term]]) -> SliceNeeds {
            let own: Set<OperatorID> = Set(catalog.operators(ofViews: Set(roots.keys)).map(\.id))
            return SliceNeeds(roots, catalog.nodes) { own.contains($0.id) }
        }
        for (root, name) in needs([origin.id: terms]).lost.sorted(by: { $0.key < $1.key }) {
            terms.removeAll { $0.root == root }
            let reason: String = "other rows flow into those of \(namedTerms[root].text) through its \(name)"
            if !reasons.contains(reason) { reasons.append(reason) }
        }
        guard !terms.isEmpty else { return }
        var roots: [OperatorID: [SliceNeeds.Term]] = [origin.id: terms]
        let flow: SliceFlow = SliceFlow(from: origin, catalog.nodes)
        narrowed = [view.id]
        for reader in catalog.dependents(of: view.id) where reader.isQueryable {
            guard let node: OperatorID = reader.node, let known: SliceFlow.Known = flow.known[node] else { continue }
            var wider: [OperatorID: [SliceNeeds.Term]] = roots
            wider[node] = Self.terms(terms, for: known)
            if wider[node]?.count == terms.count, needs(wider).lost.isEmpty, !catalog.reads(reader, anyOf: whole) {
                (roots, narrowed) = (wider, narrowed + [reader.id])
            } else {
                whole.append(reader.id)
                reasons.append("rows flow out of the slice in \"\(catalog.name(of: reader.id))\", so it is built whole")
            }
        }
        let found: SliceNeeds = needs(roots)
        var partialBackfill = PartialBackfill()
        partialBackfill.prefilters = found.prefilters
        partialBackfill.times = Self.times(found, catalog)
        for node in catalog.operators(ofViews: Set(roots.keys)) where node.kind.keepsRows {
            partialBackfill.rests[node.id] = node.id
            let reason: String =
                "\(DropBinder.one(node.kind.name)) of \"\(catalog.name(of: node.owner))\" needs all rows of one input"
            let isWide: Bool =
                found.prefilters[node.id]?.prefix(node.kind.takesWatermarks ? 1 : 2).contains { $0.terms.isEmpty }
                ?? true
            if isWide, !reasons.contains(reason) { reasons.append(reason) }
        }
        follow(sinksOf: Set(roots.keys), &partialBackfill, catalog)
        self.partialBackfill = partialBackfill
    }

    /// Translates the terms for a reader that has their columns unchanged.
    private static func terms(_ terms: [SliceNeeds.Term], for known: SliceFlow.Known) -> [SliceNeeds.Term] {
        var places: [Int: Int] = [:]
        for (place, value) in known.sorted(by: { $0.key > $1.key }) {
            if let column: Int = value.columnIndex { places[column] = place }
        }
        return terms.filter { $0.columns.allSatisfy { places[$0] != nil } }.map { $0.mapping { places[$0] ?? $0 } }
    }

    private static func times(_ needs: SliceNeeds, _ catalog: Catalog) -> [RelationID: Range<Int64>] {
        var times: [RelationID: Range<Int64>] = [:]
        for table in catalog.ordered {
            guard let time: Int = table.schema?.lateTime?.column, let node: OperatorID = table.node else { continue }
            for term in (needs.outputs[node] ?? []).map(\.term) {
                guard case .between(let from, let to) = term.test,
                    case (time, let range)? = TimeRange(from, to).ofColumn(in: term.value)
                else { continue }
                times[table.id] = (times[table.id] ?? .min ..< .max).clamped(to: range.from..<max(range.from, range.to))
            }
        }
        return times
    }

    /// Sinks without state get the rows that differ. The others are built again.
    private mutating func follow(
        sinksOf views: Set<OperatorID>, _ partialBackfill: inout PartialBackfill, _ catalog: Catalog
    ) {
        for sink in catalog.ordered where sink.kind == .sink && catalog.reads(sink, anyOf: narrowed) {
            let own: [GraphNode] = catalog.operators(ofViews: Set([sink.node].compactMap { $0 }))
            guard !own.contains(where: \.kind.keepsRows) else {
                whole.append(sink.id)
                continue
            }
            // An append-only sink has written rows that it cannot take back.
            guard !sink.isAppendOnly else { continue }
            for node in own {
                for input in node.inputs where views.contains(input) {
                    partialBackfill.followers[input, default: []].insert(node.id)
                }
            }
        }
    }

    /// Plans the rebuilding after an amendment of a table without a key.
    ///
    /// - Parameter rows: all rows that are added or removed, with the columns of the table's source. nil if they are
    ///   too many.
    /// - Parameter isNew: false if the amendment is being undone. Refused records may then come back, so all records
    ///   must be read.
    package init(amending table: Relation, rows: [Delta]?, isNew: Bool, _ catalog: Catalog) {
        let readers: [Relation] = catalog.dependents(of: table.id).filter { $0.node != nil }
        whole = readers.map(\.id)
        guard let rows, table.key.isEmpty, let origin: GraphNode = catalog.nodes.first(where: { $0.id == table.node })
        else { return }
        let flow: SliceFlow = SliceFlow(from: origin, catalog.nodes)
        // Each view and column is a root of its own. What others read must stay whole.
        var (roots, tests, next): ([OperatorID: [SliceNeeds.Term]], [Expression: RowSlice.Test], Int) = ([:], [:], 0)
        for relation in catalog.ordered
        where relation.schema == nil && (relation.kind != .sink || !whole.contains(relation.id)) {
            guard let node: OperatorID = relation.node else { continue }
            roots[node] = []
            for (column, value) in (flow.known[node] ?? [:]).sorted(by: { $0.key < $1.key }) {
                do { if tests[value] == nil { tests[value] = try SlicePrefilter.test(among: value, of: rows) } } catch {
                    continue
                }
                guard let test: RowSlice.Test = tests[value] else { continue }
                roots[node]?.append(
                    SliceNeeds.Term(term: RowSlice.Term(.column(column, type: value.type), test), root: next))
                next += 1
                guard let range: RowSlice.Test = Self.range(of: value, rows) else { continue }
                roots[node]?.append(
                    SliceNeeds.Term(term: RowSlice.Term(.column(column, type: value.type), range), root: next))
                next += 1
            }
        }
        var found: SliceNeeds = SliceNeeds(roots, catalog.nodes) { _ in false }
        while case let sizes = found.prefilters.values.joined().flatMap(\.terms).map(\.test.size),
            sizes.reduce(0, +) > Self.hashesMax
        {
            roots = roots.mapValues { $0.filter { $0.term.test.size < sizes.max() ?? 0 } }
            found = SliceNeeds(roots, catalog.nodes) { _ in false }
        }
        narrowed = readers.filter { $0.node.map { found.prefilters[$0] != nil } == true }.map(\.id)
        whole.removeAll(where: narrowed.contains)
        guard !narrowed.isEmpty else { return }
        var partialBackfill = PartialBackfill()
        let own: [GraphNode] = catalog.operators(ofViews: Set(readers.compactMap { $0.kind == .sink ? nil : $0.node }))
        for node in own {
            partialBackfill.prefilters[node.id] = found.prefilters[node.id]
            if node.kind.keepsRows, found.prefilters[node.id] != nil { partialBackfill.rests[node.id] = node.id }
        }
        if isNew { partialBackfill.times[table.id] = Self.times(found, catalog)[table.id] }
        self.partialBackfill = partialBackfill
    }

    /// The range that a time of these rows is in. nil for other values, and if one is NULL.
    private static func range(of value: Expression, _ rows: [Delta]) -> RowSlice.Test? {
        guard value.type == .timestamp || value.type == .timestamptz else { return nil }
        let compiled: CompiledExpression
        do { compiled = try CompiledExpression(value) } catch { return nil }
        var (least, most): (Int64, Int64) = (.max, .min)
        for batch in rows {
            var failures: [RowError] = []
            let times: Column = compiled.evaluate(batch.columns, count: batch.count, errors: &failures)
            guard failures.isEmpty, !(0..<batch.count).contains(where: times.isNull) else { return nil }
            times.withValues(as: Int64.self) { values in
                for time in values.prefix(batch.count) { (least, most) = (min(least, time), max(most, time)) }
            }
        }
        return least <= most && most < .max ? .between(least, most + 1) : nil
    }
}

extension RowSlice.Test {
    fileprivate var size: Int { if case .among(let hashes) = self { hashes.count } else { 0 } }
}

extension OperatorKind {
    var takesWatermarks: Bool {
        switch self {
        case .gate, .process: true
        default: false
        }
    }
}

extension Catalog {
    /// Returns the relations that read a relation, directly or not, in order of creation.
    package func dependents(of id: RelationID) -> [Relation] {
        var found: Set<RelationID> = [id]
        return ordered.filter { $0.dependencies.contains(where: found.contains) && found.insert($0.id).inserted }
    }

    fileprivate func reads(_ relation: Relation, anyOf ids: [RelationID]) -> Bool {
        relation.dependencies.contains { id in
            ids.contains(id) || self[id].map { $0.isInlined && reads($0, anyOf: ids) } == true
        }
    }

    /// Returns the given nodes, and all nodes between them and the tables or other views that they read.
    fileprivate func operators(ofViews last: Set<OperatorID>) -> [GraphNode] {
        var needed: Set<OperatorID> = last
        return nodes.reversed().filter { node in
            guard needed.contains(node.id), self[node.owner]?.schema == nil else { return false }
            if case .view = node.kind, !last.contains(node.id) { return false }
            needed.formUnion(node.inputs)
            return true
        }.reversed()
    }
}

extension StatementBinder {
    /// The terms of `WHERE condition` over a view, and of `FROM` and `TO` over its time. nil if it has no time for these.
    package func namedTerms(
        for view: Relation, where condition: ExpressionSyntax?, from: ExpressionSyntax?, to: ExpressionSyntax?,
        in clause: String = "a replay"
    ) throws(Failure) -> [SlicePlan.NamedTerm]? {
        var namedTerms: [SlicePlan.NamedTerm] = []
        let binder: ExpressionBinder = ExpressionBinder(
            scope: Scope(columns: view.scopeColumns(as: view.localName)), clause: clause)
        for given in try condition.map({ syntax throws(Failure) in try binder.condition(syntax, "WHERE") })?.conjuncts
            ?? []
        {
            let test: Expression = ConstantFolding.settled(given.at(clock: .timestamptz(now)))
            guard test.readsNoSlot, !test.isVolatile, !test.hasEffect else {
                throw .unsupported(
                    "this condition of \(clause)", at: condition?.location, hint: "It may read only the view's columns."
                )
            }
            let names: String = test.columns.sorted().map { "\"\(view.columns[$0].name)\"" }.joined(separator: ", ")
            namedTerms.append(
                SlicePlan.NamedTerm(
                    term: Self.term(test), text: "the condition on \(names.isEmpty ? "no column" : names)"))
        }
        guard from != nil || to != nil else { return namedTerms }
        let times: [Int] = view.columns.indices.filter { [.timestamp, .timestamptz].contains(view.columns[$0].type) }
        let named: [Int] = times.filter { view.columns[$0].name == "window_start" }
        let likely: [Int] = named + view.eventTimes.map(\.column).sorted() + times.filter(view.key.contains) + times
        guard let column: Int = likely.first(where: times.contains) else {
            return namedTerms.isEmpty ? nil : namedTerms
        }
        let type: DataType = view.columns[column].type
        let range: (Int64, Int64) = try self.times(from: from, to: to, as: type)
        let term: RowSlice.Term = RowSlice.Term(.column(column, type: type), .between(range.0, range.1))
        return namedTerms + [SlicePlan.NamedTerm(term: term, text: "the range of \"\(view.columns[column].name)\"")]
    }

    /// `FROM` and `TO` in microseconds since 1970.
    package func times(from: ExpressionSyntax?, to: ExpressionSyntax?, as type: DataType) throws(Failure) -> (
        Int64, Int64
    ) {
        func time(_ syntax: ExpressionSyntax) throws(Failure) -> Int64 {
            let value: Expression = try ExpressionBinder(scope: Scope(), clause: "a range of time")
                .assigned(syntax, to: ColumnSchema(name: "time", type: type))
            guard let time: Int64 = Self.time(ConstantFolding.settled(value.at(clock: .timestamptz(now)))) else {
                throw Failure(.invalidParameterValue, "FROM and TO must be constant times", at: syntax.location)
            }
            return time
        }
        let range: (Int64, Int64) = (try from.map(time) ?? .min, try to.map(time) ?? .max)
        guard range.0 < range.1 else {
            throw Failure(
                .invalidParameterValue, "FROM must be before TO", at: from?.location,
                hint: "The range ends just before TO.")
        }
        return range
    }

    private var now: Int64 {
        var time: timespec = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_nsec) / 1_000
    }

    private static func time(_ value: Expression) -> Int64? {
        switch value.literalValue {
        case .timestamp(let time)?, .timestamptz(let time)?: time
        default: nil
        }
    }

    /// A comparison of a time with a constant becomes a range, so that fewer records are read.
    private static func term(_ test: Expression) -> RowSlice.Term {
        guard case .call(let key, let operands, _) = test, operands.count == 2, operands[0].type == operands[1].type,
            let time: Int64 = time(operands[1]), time > .min, time < .max - 1
        else { return RowSlice.Term(test, .isTrue) }
        let ranges: [String: RowSlice.Test] = [
            "=": .between(time, time + 1), "<": .between(.min, time), "<=": .between(.min, time + 1),
            ">": .between(time + 1, .max), ">=": .between(time, .max),
        ]
        return ranges[key.functionName].map { RowSlice.Term(operands[0], $0) } ?? RowSlice.Term(test, .isTrue)
    }
}

extension Expression {
    var readsNoSlot: Bool { if case .slot = self { false } else { children.allSatisfy(\.readsNoSlot) } }
}

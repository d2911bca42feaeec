internal import Dataflow

/// Compares what the rows of two versions of a view must meet.
///
/// It numbers each value by how it is computed from the tables. So aliases, renamed columns and the views in between
/// make no difference. It proves nothing about ranges: `a > 2` in the place of `a > 1` counts as a lost condition.
struct ViewConditions {
    /// One way from tables into a view. Each branch of a union is another.
    private struct Path {
        var columns: [Int]
        var topics: Set<String> = []
        var conditions: Set<Int> = []
        /// The conditions of outer joins, with the topics whose values they keep out.
        var optional: [Int: Set<String>] = [:]

        func keepsAll(of old: Path) -> Bool {
            old.conditions.isSubset(of: conditions)
                && old.optional.allSatisfy { condition, guarded in
                    conditions.contains(condition) || optional[condition] != nil || topics.isDisjoint(with: guarded)
                }
        }

        mutating func makeOptional(_ more: Set<Int>, for guarded: Set<String>) {
            for condition in more { optional[condition] = guarded }
        }
    }

    /// The numbers in it are those of other terms.
    private enum Term: Hashable {
        case column(topic: String, name: String)
        case computed(Expression)
        case equality(Set<Int>, isNullSafe: Bool)
        case aggregate(AggregateCall, groups: Set<Int>)
        case result(Int, of: Analytic)
        case rank(partition: Set<Int>, order: [Int], descending: [Bool], limit: Int?)
        case noPartner(Set<Set<Int>>)
        case constant(place: Int)
    }

    private static let pathsMax: Int = 1_000

    private var numbers: [Term: Int] = [:]
    private var catalog: Catalog
    private var known: [RelationID: [Path]] = [:]

    /// Whether `new` may have rows that the conditions of `old` keep out. If that cannot be found out, it may.
    static func areLost(from old: Relation, in before: Catalog, to new: Relation, in after: Catalog) -> Bool {
        var reader = ViewConditions(catalog: before)
        do throws(Failure) {
            let former: [Path] = try reader.paths(of: old)
            reader.catalog = after
            reader.known = [:]
            return try reader.paths(of: new).contains { !$0.topics.isEmpty && !former.contains(where: $0.keepsAll) }
        } catch {
            return true
        }
    }

    private init(catalog: Catalog) { self.catalog = catalog }

    private mutating func number(_ term: Term) -> Int {
        if let found: Int = numbers[term] { return found }
        let next: Int = numbers.count
        numbers[term] = next
        return next
    }

    private mutating func number(_ value: Expression, over columns: [Int]) -> Int {
        if case .column(let place, _) = value { return columns[place] }
        if let (first, second, isNullSafe) = JoinSides.equality(value) {
            let sides: Set<Int> = [number(first, over: columns), number(second, over: columns)]
            return number(.equality(sides, isNullSafe: isNullSafe))
        }
        let operands: [Expression] = value.children.map { .column(number($0, over: columns), type: $0.type) }
        return number(.computed(value.with(children: operands)))
    }

    private mutating func conditions(_ test: Expression?, over columns: [Int]) -> Set<Int> {
        let parts: [Expression] = (test?.conjuncts ?? []).filter { $0 != .literal(.boolean(true), type: .boolean) }
        return Set(parts.map { number($0, over: columns) })
    }

    private mutating func rank(_ partition: [Int], _ order: [SortKey], limit: Int?, over columns: [Int]) -> Int {
        number(
            .rank(
                partition: Set(partition.map { columns[$0] }), order: order.map { columns[$0.column] },
                descending: order.map(\.descending), limit: limit))
    }

    private mutating func paths(of view: Relation) throws(Failure) -> [Path] {
        if let found: [Path] = known[view.id] { return found }
        catalog.refusal = nil
        let binder = QueryBinder(catalog: catalog, mode: view.node == nil ? .adHoc : .maintained)
        let found: [Path] = try paths(of: try binder.inlined(view, at: 0).plan)
        known[view.id] = found
        return found
    }

    private mutating func paths(of plan: Plan) throws(Failure) -> [Path] {
        if case .leaf(let leaf) = plan { return try paths(of: leaf) }
        var inputs: [[Path]] = []
        for input in plan.inputs { inputs.append(try paths(of: input)) }
        switch plan {
        case .values(_, let types): return [Path(columns: types.indices.map { number(.constant(place: $0)) })]
        case .unionAll: return inputs.flatMap(\.self)
        case .cross: return try join(inputs[0], inputs[1], Plan.Join(kind: .inner))
        case .join(_, _, let own): return try join(inputs[0], inputs[1], own)
        case .asOf(_, _, let own):
            let keys = Plan.Join(kind: own.isOuter ? .left : .inner, leftKeys: own.leftKeys, rightKeys: own.rightKeys)
            return try join(inputs[0], inputs[1], keys)
        default: return inputs[0].map { path($0, through: plan) }
        }
    }

    private mutating func paths(of leaf: Plan.Leaf) throws(Failure) -> [Path] {
        let relation: Relation? = catalog[leaf.id]
        if let relation, case .materializedView = relation.kind { return try paths(of: relation) }
        let topic: String = relation?.schema?.topic ?? leaf.name
        let firstNames: [String: String] = relation?.schema?.lineage?.firstNames ?? [:]
        let columns: [Int] = leaf.names.map { number(.column(topic: topic, name: firstNames[$0] ?? $0)) }
        return [Path(columns: columns, topics: [topic])]
    }

    /// For a step with one input.
    private mutating func path(_ given: Path, through plan: Plan) -> Path {
        var path: Path = given
        let columns: [Int] = given.columns
        switch plan {
        case .filter(_, let test): path.conditions.formUnion(conditions(test, over: columns))
        case .project(_, let values): path.columns = values.map { number($0, over: columns) }
        case .aggregate(_, let groupBy, let calls):
            let groups: [Int] = groupBy.map { columns[$0] }
            let results: [Term] = calls.map { call in
                .aggregate(call.mappingColumns { columns[$0] }, groups: Set(groups))
            }
            path.columns = groups + results.map { number($0) }
        case .rowNumber(_, let partition, let order, _):
            path.columns.append(rank(partition, order, limit: nil, over: columns))
        case .topN(_, let partition, let order, let limit, let emitsRowNumber):
            path.conditions.insert(rank(partition, order, limit: limit, over: columns))
            if emitsRowNumber { path.columns.append(rank(partition, order, limit: nil, over: columns)) }
        case .analytic(_, let own):
            let step: Analytic = own.mappingColumns { columns[$0] }
            if case .top = own { path.conditions.insert(number(.result(-1, of: step))) }
            path.columns += (0..<plan.types.count - columns.count).map { number(.result($0, of: step)) }
        case .repeated: path.columns.removeLast()
        default: break
        }
        return path
    }

    private mutating func join(_ lefts: [Path], _ rights: [Path], _ join: Plan.Join) throws(Failure) -> [Path] {
        guard lefts.count * rights.count <= Self.pathsMax else { throw Limits.tooDeep(at: nil) }
        var found: [Path] = []
        for left in lefts {
            var partners: Set<Set<Int>> = []
            for right in rights {
                var own: Set<Int> = conditions(join.condition, over: left.columns + right.columns)
                for (place, (first, second)) in zip(join.leftKeys, join.rightKeys).enumerated() {
                    let sides: Set<Int> = [left.columns[first], right.columns[second]]
                    own.insert(number(.equality(sides, isNullSafe: join.nullSafe.contains(place))))
                }
                own.formUnion(right.conditions)
                partners.insert(own)
                if join.kind != .anti { found.append(Self.pair(left, right, join.kind, meeting: own)) }
            }
            guard join.kind == .anti else { continue }
            found.append(left)
            found[found.count - 1].conditions.insert(number(.noPartner(partners)))
        }
        return found
    }

    private static func pair(_ left: Path, _ right: Path, _ kind: OperatorKind.Join.Kind, meeting own: Set<Int>) -> Path
    {
        var path: Path = left
        if kind.isWide { path.columns += right.columns }
        path.topics.formUnion(right.topics)
        path.optional.merge(right.optional) { $0.union($1) }
        switch kind {
        case .left: path.makeOptional(own, for: right.topics)
        case .full:
            path.makeOptional(exchange(&path.conditions, with: []), for: left.topics)
            path.makeOptional(own, for: right.topics)
        default: path.conditions.formUnion(own)
        }
        return path
    }
}

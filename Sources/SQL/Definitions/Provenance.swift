internal import Dataflow

/// A view can hide data from its readers, for example by a filter or by showing only a sum of salaries. When the view
/// is replaced, ``ViewExposure`` checks whether the new version reveals more. This type supplies the facts for that
/// check: it follows a view's plan down to the tables, and finds which table columns each value comes from and which
/// conditions the rows have met.
///
/// A *read* is one occurrence of a table in a query. A *term* is a value or a condition, described by how it is
/// computed from the reads, and each distinct term gets a number. So aliases, renamed columns and the views in between
/// make no difference, while the two sides of a self-join do. Equal numbers stand for equal values, also across views.
struct Provenance {
    /// One route by which rows of tables reach a view. Each branch of a union is a path of its own.
    struct Path {
        var columns: [Int]
        /// The reads whose rows make up the path's rows. A read inside `EXISTS` appears only in the conditions.
        var reads: Set<Int> = []
        var conditions: Set<Int> = []
        /// The conditions of outer joins, each with the reads whose values it keeps out.
        var optional: [Int: Set<Int>] = [:]

        fileprivate mutating func makeOptional(_ more: Set<Int>, for guarded: Set<Int>) {
            for condition in more { optional[condition, default: []].formUnion(guarded) }
        }
    }

    /// How much a value tells about a column that it is computed from.
    enum Exposure: Comparable {
        /// A count, a sum or a rank over several rows.
        case summary
        /// A function of single values.
        case computed
        case plain
    }

    /// A column of one read. Without a name, it stands for the mere presence of the read's rows, as in `count(*)`.
    struct Origin: Hashable {
        let read: Int
        /// The name that the column had at first.
        let column: String?
    }

    /// The numbers in a term are those of other terms.
    private enum Term: Hashable {
        case column(Origin)
        case computed(Expression)
        case equality(Set<Int>, isNullSafe: Bool)
        case aggregate(AggregateCall, groups: Set<Int>, rows: Set<Int>)
        case result(Int, of: Analytic)
        case rank(partition: Set<Int>, order: [Int], descending: [Bool], limit: Int?)
        case noPartner(Set<Set<Int>>)
        case constant(index: Int)

        /// The same term over other operands.
        func mapping(_ operand: (Int) -> Int) -> Term {
            switch self {
            case .column, .constant: self
            case .computed(let value): .computed(value.mappingColumns(operand))
            case .equality(let sides, let isNullSafe): .equality(Set(sides.map(operand)), isNullSafe: isNullSafe)
            case .aggregate(let call, let groups, let rows):
                .aggregate(call.mappingColumns(operand), groups: Set(groups.map(operand)), rows: Set(rows.map(operand)))
            case .result(let index, let step): .result(index, of: step.mappingColumns(operand))
            case .rank(let partition, let order, let descending, let limit):
                .rank(
                    partition: Set(partition.map(operand)), order: order.map(operand), descending: descending,
                    limit: limit)
            case .noPartner(let partners): .noPartner(Set(partners.map { Set($0.map(operand)) }))
            }
        }

        var operands: Set<Int> {
            var found: Set<Int> = []
            _ = mapping { found.insert($0).memberAfterInsert }
            return found
        }
    }

    private static let pathsMax: Int = 1_000
    private static let readsMax: Int = 4_000

    /// The table of each read. Its topic is the same in all versions.
    private(set) var tables: [(topic: String, name: String)] = []
    private var terms: [Term] = []
    private var numbers: [Term: Int] = [:]
    /// For each term, the reads that it depends on in any way.
    private(set) var reads: [Set<Int>] = []
    /// For each term, the table columns that it reveals, and how plainly.
    private(set) var origins: [[Origin: Exposure]] = []
    private var catalog = Catalog()
    private var plans: [RelationID: Plan] = [:]

    /// Returns the paths from tables into a view. Each call gives the view reads of its own.
    mutating func paths(of view: Relation, in catalog: Catalog) throws(Failure) -> [Path] {
        self.catalog = catalog
        self.catalog.refusal = nil
        plans = [:]
        return try paths(of: view)
    }

    /// The number of the same term over other reads. `substitutes` must have all of its reads.
    mutating func term(_ number: Int, over substitutes: [Int: Int]) -> Int {
        var known: [Int: Int] = [:]
        return term(number, over: substitutes, &known)
    }

    private mutating func term(_ old: Int, over substitutes: [Int: Int], _ known: inout [Int: Int]) -> Int {
        if let new: Int = known[old] { return new }
        var new: Term = terms[old]
        if case .column(let origin) = new {
            new = .column(Origin(read: substitutes[origin.read] ?? origin.read, column: origin.column))
        }
        for operand in new.operands { _ = term(operand, over: substitutes, &known) }
        let result: Int = number(new.mapping { [known] in known[$0] ?? $0 })
        known[old] = result
        return result
    }

    // MARK: Terms

    private mutating func number(_ term: Term) -> Int {
        if let found: Int = numbers[term] { return found }
        numbers[term] = terms.count
        terms.append(term)
        if case .column(let origin) = term {
            reads.append([origin.read])
            origins.append([origin: origin.column == nil ? .summary : .plain])
        } else {
            reads.append(Set(term.operands.flatMap { reads[$0] }))
            origins.append(shown(by: term))
        }
        return terms.count - 1
    }

    private func shown(by term: Term) -> [Origin: Exposure] {
        var operands: Set<Int> = term.operands
        var most: Exposure = .computed
        switch term {
        case .aggregate(let call, _, let rows):
            // An aggregate reveals its arguments, but not the columns that it is grouped by. If the arguments read no
            // table, as in `count(*)`, it reveals only the presence of the rows.
            let arguments: Set<Int> = Term.aggregate(call, groups: [], rows: []).operands
            operands = arguments.allSatisfy { origins[$0].isEmpty } ? rows : arguments
            if [.count, .sum, .avg].contains(call.function) { most = .summary }
        case .rank: most = .summary
        case .column, .computed, .equality, .result, .noPartner, .constant: break
        }
        return operands.reduce(into: [:]) { $0.merge(origins[$1].mapValues { min($0, most) }, uniquingKeysWith: max) }
    }

    private mutating func number(_ value: Expression, over columns: [Int]) -> Int {
        if case .column(let index, _) = value { return columns[index] }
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

    // MARK: Plans

    private mutating func paths(of view: Relation) throws(Failure) -> [Path] {
        if let known: Plan = plans[view.id] { return try paths(of: known) }
        let binder = QueryBinder(catalog: catalog, mode: view.node == nil ? .adHoc : .maintained)
        let plan: Plan = try binder.inlined(view, at: 0).plan
        plans[view.id] = plan
        return try paths(of: plan)
    }

    private mutating func paths(of plan: Plan) throws(Failure) -> [Path] {
        if case .leaf(let leaf) = plan { return try paths(of: leaf) }
        var inputs: [[Path]] = []
        for input in plan.inputs { inputs.append(try paths(of: input)) }
        switch plan {
        case .values(_, let types): return [Path(columns: types.indices.map { number(.constant(index: $0)) })]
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
        guard tables.count < Self.readsMax else { throw Limits.tooDeep(at: nil) }
        let read: Int = tables.count
        tables.append((relation?.schema?.topic ?? leaf.name, leaf.name))
        let firstNames: [String: String] = relation?.schema?.lineage?.firstNames ?? [:]
        let columns: [Int] = leaf.names.map { number(.column(Origin(read: read, column: firstNames[$0] ?? $0))) }
        return [Path(columns: columns, reads: [read])]
    }

    /// Returns the path that results when `given` passes through a step with one input.
    private mutating func path(_ given: Path, through plan: Plan) -> Path {
        var path: Path = given
        let columns: [Int] = given.columns
        switch plan {
        case .filter(_, let test): path.conditions.formUnion(conditions(test, over: columns))
        case .project(_, let values): path.columns = values.map { number($0, over: columns) }
        case .aggregate(_, let groupBy, let calls):
            let groups: [Int] = groupBy.map { columns[$0] }
            let rows = Set(given.reads.map { number(.column(Origin(read: $0, column: nil))) })
            let results: [Term] = calls.map { call in
                .aggregate(call.mappingColumns { columns[$0] }, groups: Set(groups), rows: rows)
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
                for (index, (first, second)) in zip(join.leftKeys, join.rightKeys).enumerated() {
                    let sides: Set<Int> = [left.columns[first], right.columns[second]]
                    own.insert(number(.equality(sides, isNullSafe: join.nullSafe.contains(index))))
                }
                partners.insert(own.union(right.conditions))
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
        if kind.isWide {
            path.columns += right.columns
            path.reads.formUnion(right.reads)
        }
        path.optional.merge(right.optional) { $0.union($1) }
        switch kind {
        case .left: path.makeOptional(own.union(right.conditions), for: right.reads)
        case .full:
            // The join's own condition keeps no row of either side out.
            path.makeOptional(exchange(&path.conditions, with: []), for: left.reads)
            path.makeOptional(right.conditions, for: right.reads)
        default: path.conditions.formUnion(own.union(right.conditions))
        }
        return path
    }
}

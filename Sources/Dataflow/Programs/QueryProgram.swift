internal import Synchronization

/// The fast path for queries that read only a few rows, such as look-ups by key or one page of an index. A program is
/// compiled once, runs with any arguments and on any thread, and saves the cost of building a ``Worker`` for each
/// query.
///
/// A run asks the last operator for its rows, and each operator asks its inputs only for the rows that it can use. So a
/// filter, or the other side of a join, decides which keys and ranges of a relation are read. If the rows turn out to
/// be many, or if anything fails, the run gives no answer, and the caller runs the query in the ordinary way, with
/// ``QueryRunner``.
package final class QueryProgram: Sendable {
    /// Describes the table or view that one scan reads.
    struct ScannedRelation: Sendable {
        let relation: RelationID
        /// The columns that the query reads.
        let columns: [Int]
        /// The columns of the relation's key. Empty if rows cannot be found by their key.
        let key: [Int]
        let indexes: [[SortKey]]
    }

    /// The plan, whose expressions have a ``Expression/constant(_:type:)`` for each part that depends only on the
    /// arguments.
    let plan: QueryPlan
    /// The expression that computes each of the plan's constants. These expressions read the arguments as columns.
    let constants: [Expression]
    /// The type of each argument, or nil if the query does not use that argument.
    let argumentTypes: [DataType?]
    let scans: [OperatorID: ScannedRelation]
    /// The views whose dead letters (rows that have failed, and so are missing) could make any answer wrong, and the
    /// views whose dead letters could only make an empty answer wrong.
    let failureSources: (always: [RelationID], ifEmpty: [RelationID])
    /// All tables and views whose shards (each worker's share of the rows) a run may ask for rows or dead letters.
    package let relations: [RelationID]
    /// The plain views that were inlined into the plan. A violated expectation (a rule of data quality) can hold such a
    /// view back.
    package let inlinedViews: [RelationID]
    /// The sets of steps that no run is using. Operators keep no rows from one run to the next, but only one thread can
    /// use them at a time.
    private let idle: Mutex<[ProgramSteps]> = Mutex([])

    /// The limit on the size of the rows that one operator returns. The limit on their number is ``Delta/rowsMax``.
    package static let bytesMax: Int = 4 << 20
    private static let nodesMax: Int = 128
    private static let idleMax: Int = 8
    private static let passedBytesMax: Int = 1 << 20

    /// Compiles a plan. Returns nil if the plan has a part that no program can run.
    ///
    /// - Parameter argument: gives the number of the argument that an expression stands for, from 0.
    package init?(_ given: QueryPlan, _ catalog: CatalogState, argument: (Expression) -> Int?) {
        guard given.recursions?.isEmpty != false, given.readsSystem != true, given.locks == nil, given.isPlain,
            !given.readsClock, given.graph.nodes.count <= Self.nodesMax,
            given.graph.nodes.allSatisfy({ Self.runs($0.kind) })
        else { return nil }
        let needed: [OperatorID: Set<Int>] = Self.neededColumns(in: given)
        var scans: [OperatorID: ScannedRelation] = [:]
        for node in given.graph.nodes {
            guard case .scan(let id) = node.kind else { continue }
            guard let relation: Relation = catalog[id], relation.hasShards else { return nil }
            scans[node.id] = ScannedRelation(
                relation: id, columns: (needed[node.id] ?? []).sorted(), key: relation.keyForLookUps,
                indexes: relation.keptIndexes.map(\.keys).filter { $0[0].words == nil })
        }
        var constants: [Expression] = []
        var types: [DataType?] = []
        func constant(_ part: Expression) -> Expression? {
            guard Self.dependsOnlyOnArguments(part, argument) else { return nil }
            let own: Expression = part.rewriting { leaf in
                guard let index: Int = argument(leaf) else { return nil }
                while types.count <= index { types.append(nil) }
                types[index] = leaf.type
                return .column(index, type: leaf.type)
            }
            if !constants.contains(own) { constants.append(own) }
            return constants.firstIndex(of: own).map { .constant($0, type: part.type) }
        }
        var plan: QueryPlan = given
        for (place, node) in given.graph.nodes.enumerated() {
            plan.graph.nodes[place].kind = node.kind.mapping { $0.rewriting(constant) }
        }
        let read: [RelationID] = scans.values.map(\.relation)
        let sources = Self.failureSources(of: read, in: given, catalog)
        self.plan = plan
        self.constants = constants
        self.scans = scans
        argumentTypes = types
        failureSources = sources
        relations = Set(read + sources.always + sources.ifEmpty).sorted()
        inlinedViews = given.inlined?.views ?? []
    }

    private static func runs(_ kind: OperatorKind) -> Bool {
        switch kind {
        case .scan, .values, .filter, .project, .unionAll, .join, .aggregate, .topN, .expand, .over, .repeated: true
        default: false
        }
    }

    private static func dependsOnlyOnArguments(_ expression: Expression, _ argument: (Expression) -> Int?) -> Bool {
        var hasArgument: Bool = false
        func readsNoRow(_ part: Expression) -> Bool {
            if argument(part) != nil { hasArgument = true }
            switch part {
            case .column, .slot: return false
            default: return part.children.allSatisfy(readsNoRow)
            }
        }
        return readsNoRow(expression) && hasArgument
    }

    /// Finds for each operator the output columns that later operators read.
    private static func neededColumns(in plan: QueryPlan) -> [OperatorID: Set<Int>] {
        let widths = Dictionary(plan.graph.nodes.map { ($0.id, $0.types.count) }) { first, _ in first }
        var needed: [OperatorID: Set<Int>] = [plan.output: Set(0..<widths[plan.output, default: 0])]
        for node in plan.graph.nodes.reversed() {
            for input in node.inputs {
                let read: Set<Int> =
                    switch node.kind {
                    case .filter(let condition): condition.columns.union(needed[node.id] ?? [])
                    case .project(let expressions): Set(expressions.flatMap(\.columns))
                    case .aggregate(let own): Set(own.groupBy + own.calls.flatMap(\.columnsRead))
                    default: Set(0..<widths[input, default: 0])
                    }
                needed[input, default: []].formUnion(read)
            }
        }
        return needed
    }

    /// Finds the views whose failed rows could make the answer wrong. ``QueryRunner``'s callers refuse a query, or add
    /// a notice, if the query could mistake failed rows for absent rows. A program's run gives no answer in all these
    /// cases.
    private static func failureSources(of read: [RelationID], in plan: QueryPlan, _ catalog: CatalogState)
        -> (always: [RelationID], ifEmpty: [RelationID])
    {
        let views: [Relation] = read.compactMap { catalog[$0] }.filter { $0.kind == .materializedView }
        guard let first: Relation = views.first, !plan.onlyFindsRow(by: first.keyForLookUps) else { return ([], []) }
        let effects = MissingRowEffects(of: plan)
        // In a union, one relation can give no row although the answer has some.
        let hasUnion: Bool = plan.graph.nodes.contains { $0.kind == .unionAll }
        var always: Set<RelationID> = []
        var ifEmpty: Set<RelationID> = []
        for view in views {
            let sources: [RelationID] = catalog.sourcesOfMissingRows(in: view.id)
            let matters: Bool = hasUnion || effects.negated.contains(view.id) || effects.counted.contains(view.id)
            if matters { always.formUnion(sources) } else { ifEmpty.formUnion(sources) }
        }
        return (always.sorted(), ifEmpty.subtracting(always).sorted())
    }

    func takeSteps() -> ProgramSteps { idle.withLock { $0.popLast() } ?? ProgramSteps(self) }

    /// Keeps steps for another run. Expressions cache the results of costly functions, which no budget counts, so steps
    /// are dropped once enough rows have passed through them.
    func giveBack(_ steps: ProgramSteps) {
        guard steps.passedBytes <= Self.passedBytesMax else { return }
        idle.withLock { if $0.count < Self.idleMax { $0.append(steps) } }
    }
}

extension Expression {
    /// Stands for a value that is computed once for each run, in the plan of a ``QueryProgram``.
    static func constant(_ number: Int, type: DataType) -> Expression { .slot(.outer, number, type: type) }

    var constantNumber: Int? { if case .slot(.outer, let number, _) = self { number } else { nil } }
}

extension Relation {
    /// The columns by which the relation's rows can be looked up. Empty if rows cannot be looked up by key.
    package var keyForLookUps: [Int] {
        schema != nil || !key.contains { columns[$0].type.hasSeveralEncodings } ? key : []
    }
}

extension QueryPlan {
    /// Whether the plan only shows columns of the row whose key equals some values.
    fileprivate func onlyFindsRow(by key: [Int]) -> Bool {
        let nodes: [GraphNode] = graph.nodes
        guard !key.isEmpty, (2...3).contains(nodes.count), case .filter(let condition) = nodes[1].kind else {
            return false
        }
        if nodes.count == 3 {
            guard case .project(let shown) = nodes[2].kind, shown.allSatisfy({ $0.children.isEmpty }) else {
                return false
            }
        }
        let compared: [Int?] = condition.conjuncts.map { part in
            guard case .call(let name, let operands, _) = part, name.hasPrefix("=("), part.columns.count == 1 else {
                return nil
            }
            for case .column(let index, _) in operands.map(\.unwidened) { return index }
            return nil
        }
        return compared.count == key.count && Set(compared) == Set(key)
    }
}

/// The plan of a one-off `SELECT`, and below it the helpers that replace `now()` in a plan by a fixed time.
///
/// The compiled form of an ad-hoc query: a graph of operators over scans of relations, and the columns, order, limit
/// and offset with which its rows are presented. The SQL compiler makes it, and it is encodable so that it can be sent
/// to the node that runs it.
package struct QueryPlan: Hashable, Sendable, Codable {
    package var graph: Graph
    /// The node whose rows are the answer.
    package var output: OperatorID
    /// The columns to show: the first `columns.count` of the output. Any others are only for ordering.
    package var columns: [ColumnSchema]
    /// All columns break ties, so an answer is determined even without ORDER BY.
    package var orderBy: [SortKey]
    package var limit: Int?
    package var offset: Int
    /// The tables of WITH RECURSIVE, each after those that it reads; nil for none.
    package var recursions: [Recursion]?
    /// Whether the query reads any of the ``SystemObjects``; nil for no.
    package var readsSystem: Bool?
    /// The tables that the query locks because of FOR UPDATE or FOR SHARE, each with whether the query waits for the
    /// lock; nil for none.
    package var locks: [RelationID: Bool]?
    /// The committed rows that the query must not see, because its transaction has replaced them; nil for none.
    package var hidden: [RelationID: HiddenKeys]?
    /// The keys whose rows are wanted, if the query only scans one table for them; nil otherwise.
    package var wanted: HiddenKeys?
    /// Whether its scans give all rows that they look at, so that each operator can tell what it does; nil for no.
    package var isAnalyzed: Bool?
    /// The roles whose share of processor time the query uses. nil if none of the client's roles has a limit.
    package var shares: [RoleShare]?
    /// Whether whoever runs it scans tables without a key in the log, instead of being given their rows; nil for no.
    package var scansLogs: Bool?
    /// Whether it wants only a sample of the relation that it scans; nil for no.
    package var isSample: Bool?
    /// nil if it names no plain view and no function in SQL.
    package var inlined: Inlined?

    /// What a query reads through plain views and functions. An expectation can hold these, although they keep no rows.
    package struct Inlined: Hashable, Sendable, Codable {
        /// The plain views and functions that the query itself names.
        package var views: [RelationID]
        /// The tables that the query reads only through them.
        package var tables: [RelationID]

        package init(views: [RelationID], tables: [RelationID]) {
            self.views = views
            self.tables = tables
        }
    }

    /// A table of `WITH RECURSIVE`. `base` gives the first rows. `step` then scans the newest rows under `name`, and
    /// gives the next ones, until there are none.
    package struct Recursion: Hashable, Sendable, Codable {
        /// The name that plans scan. The rows have one more column at the end: their place.
        package var name: RelationID
        package var base: QueryPlan
        package var step: QueryPlan
        /// UNION without ALL: equal rows count once.
        package var isDistinct: Bool

        package init(name: RelationID, base: QueryPlan, step: QueryPlan, isDistinct: Bool) {
            self.name = name
            self.base = base
            self.step = step
            self.isDistinct = isDistinct
        }
    }

    package init(
        graph: Graph, output: OperatorID, columns: [ColumnSchema], orderBy: [SortKey] = [], limit: Int? = nil,
        offset: Int = 0
    ) {
        self.graph = graph
        self.output = output
        self.columns = columns
        self.orderBy = orderBy
        self.limit = limit
        self.offset = offset
    }
}

/// The clock in expressions is a call without arguments. Only the plan of a query may contain it.
extension Expression {
    package static let now = Expression.call("now()", [], type: .timestamptz)

    /// Whether the value depends on the clock.
    package var readsClock: Bool {
        switch self {
        case .column, .slot, .literal: false
        case .call(let key, let operands, _): key == "now()" || operands.contains(where: \.readsClock)
        case .and(let operands), .or(let operands), .coalesce(let operands, _): operands.contains(where: \.readsClock)
        case .not(let operand), .isNull(let operand): operand.readsClock
        case .branches(let branches, let otherwise, _):
            otherwise.readsClock || branches.contains { $0.condition.readsClock || $0.value.readsClock }
        }
    }

    /// The expression with the clock's time filled in.
    package func at(clock: Datum) -> Expression {
        func list(_ operands: [Expression]) -> [Expression] { operands.map { $0.at(clock: clock) } }
        switch self {
        case .column, .slot, .literal: return self
        case .call("now()", _, let type): return .literal(clock, type: type)
        case .call(let key, let operands, let type): return .call(key, list(operands), type: type)
        case .and(let operands): return .and(list(operands))
        case .or(let operands): return .or(list(operands))
        case .coalesce(let operands, let type): return .coalesce(list(operands), type: type)
        case .not(let operand): return .not(operand.at(clock: clock))
        case .isNull(let operand): return .isNull(operand.at(clock: clock))
        case .branches(let branches, let otherwise, let type):
            return .branches(
                branches.map {
                    Branch(condition: $0.condition.at(clock: clock), value: $0.value.at(clock: clock))
                }, otherwise: otherwise.at(clock: clock), type: type)
        }
    }
}

extension OperatorKind {
    /// The expressions over the input's columns.
    package var expressions: [Expression] {
        switch self {
        case .filter(let condition): [condition]
        case .project(let expressions): expressions
        case .expand(let expand): expand.functions.flatMap(\.arguments)
        case .join(let join): [join.condition].compactMap { $0 }
        case .recursion(let recursion): recursion.step.flatMap(\.kind.expressions)
        case .process(let process): process.pattern?.conditions.map(\.test) ?? []
        default: []
        }
    }

    package func mapping(_ change: (Expression) -> Expression) -> OperatorKind {
        switch self {
        case .filter(let condition): return .filter(change(condition))
        case .project(let expressions): return .project(expressions.map(change))
        case .expand(var expand):
            for index in expand.functions.indices {
                expand.functions[index].arguments = expand.functions[index].arguments.map(change)
            }
            return .expand(expand)
        case .join(var join):
            join.condition = join.condition.map(change)
            return .join(join)
        case .recursion(var recursion):
            for index in recursion.step.indices {
                recursion.step[index].kind = recursion.step[index].kind.mapping(change)
            }
            return .recursion(recursion)
        case .process(var process):
            guard var pattern: RowPattern = process.pattern else { return self }
            for index in pattern.conditions.indices {
                pattern.conditions[index].test = change(pattern.conditions[index].test)
            }
            process.pattern = pattern
            return .process(process)
        default: return self
        }
    }
}

extension QueryPlan {
    /// Whether the answer depends on the clock.
    package var readsClock: Bool {
        graph.nodes.contains { node in node.kind.expressions.contains(where: \.readsClock) }
            || recursions?.contains { $0.base.readsClock || $0.step.readsClock } ?? false
    }

    /// The plan with the clock's time filled in, in microseconds since 1970; NULL if there has been no tick.
    package func at(clock: Int64?) -> QueryPlan {
        guard readsClock else { return self }
        var plan = self
        for index in plan.graph.nodes.indices {
            plan.graph.nodes[index].kind = plan.graph.nodes[index].kind.mapping {
                $0.at(clock: clock.map { .timestamptz($0) } ?? .null)
            }
        }
        plan.recursions = recursions?.map { recursion in
            Recursion(
                name: recursion.name, base: recursion.base.at(clock: clock), step: recursion.step.at(clock: clock),
                isDistinct: recursion.isDistinct)
        }
        return plan
    }
}

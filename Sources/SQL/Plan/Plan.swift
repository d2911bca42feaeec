internal import Dataflow

/// The compiler's tree form of a query: scans, filters, joins, aggregates and so on, with all names resolved and all
/// types known.
///
/// ``QueryBinder`` builds the plan from the syntax tree, the rules of ``Optimiser`` rewrite it into cheaper plans with
/// the same rows, and ``Lowering`` turns it into the dataflow operators that run. An operation refers to columns by
/// their position in its input, not by name.
indirect enum Plan: Hashable {
    /// The rows of a relation.
    case leaf(Leaf)
    case values([[Datum]], types: [DataType])
    case filter(Plan, Expression)
    case project(Plan, [Expression])
    /// Every pair of a left and a right row. Until the join rule runs, the join's conditions are filters above it.
    case cross(Plan, Plan, location: Int)
    case join(Plan, Plan, Join)
    case asOf(Plan, Plan, OperatorKind.AsOf)
    case aggregate(Plan, groupBy: [Int], calls: [AggregateCall])
    /// The input's columns, and the row's number in its partition. It must become a top-n.
    case rowNumber(Plan, partitionBy: [Int], orderBy: [SortKey], location: Int)
    case topN(Plan, partitionBy: [Int], orderBy: [SortKey], limit: Int, emitsRowNumber: Bool)
    case unionAll([Plan])
    /// Repeats each row as often as its last column, a bigint, says. That column is removed.
    case repeated(Plan)
    /// A part of the query that is used several times. It stays separate, so that it is computed once. A fence stays
    /// separate in any case, so that no expression from above meets the rows that it hides.
    case shared(Plan, isFence: Bool = false)
    case analytic(Plan, Analytic)

    /// The source of a plan's rows.
    struct Leaf: Hashable {
        /// The id of the relation that a scan reads. `name` is what EXPLAIN calls it.
        var id: RelationID
        var name: String
        /// The operator that a maintained view reads. nil if only a scan is possible.
        var node: OperatorID?
        var names: [String]
        var types: [DataType]
        var isNullable: [Bool]
        var isAppendOnly: Bool
        var key: [Int]
        var eventTimes: [EventTimeColumn]
        /// The columns that show in which order the rows came. Empty for the rows of a view.
        var arrival: [Int] = []
        /// Whether each row is on the worker that owns its key. This is true for upsert tables.
        var isPlacedByKey = false
        /// Set for the versions of an upsert table. `node` is then its source.
        var versions: OperatorKind.Versions?
        /// Whether the leaf stands for the rows of a recursion, within that recursion's step.
        var isRecursive: Bool = false
        /// Whether the leaf is the table of a recorded function.
        var isAnswers: Bool = false
        /// In a view: whether it is such a table, or may lack rows that wait for one.
        var mayWait: Bool = false
        /// In a view: whether it is a materialized view that may lack rows because they have failed.
        var mayFail: Bool = false
        /// Set if the rows of a materialized view are computed a second time, so that they tell when their records came.
        var copy: ViewCopy?
    }

    /// A join like ``OperatorKind/Join``, before it is known how long its state is kept. Until the join rules have run,
    /// joins other than inner ones have all their equalities in `condition`.
    struct Join: Hashable {
        var kind: OperatorKind.Join.Kind
        var leftKeys: [Int] = []
        var rightKeys: [Int] = []
        var nullSafe: [Int] = []
        /// Refers to the left columns, then to the right ones.
        var condition: Expression?
        /// For joins without keys: what the condition says about the order of both sides.
        var range: OperatorKind.Join.Range?
        /// The right side's place in the text. −1 if unknown.
        var location = -1
        /// Set if the join was added to find what failed rows could change: the side that has these rows. It is usually empty.
        var failedSide: OperatorKind.Join.Side?
    }

    var types: [DataType] {
        switch self {
        case .leaf(let leaf): leaf.types
        case .values(_, let types): types
        case .filter(let input, _): input.types
        case .project(_, let expressions): expressions.map(\.type)
        case .cross(let left, let right, _), .asOf(let left, let right, _): left.types + right.types
        case .join(let left, let right, let join): join.kind.isWide ? left.types + right.types : left.types
        case .aggregate(let input, let groupBy, let calls):
            {
                let types = input.types
                return groupBy.map { types[$0] } + calls.map(\.type)
            }()
        case .rowNumber(let input, _, _, _): input.types + [.bigint]
        case .topN(let input, _, _, _, let emitsRowNumber): input.types + (emitsRowNumber ? [.bigint] : [])
        case .unionAll(let inputs): inputs[0].types
        case .repeated(let input): input.types.dropLast()
        case .shared(let input, _): input.types
        case .analytic(let input, let analytic): analytic.types(input.types)
        }
    }

    /// Every column of the plan, as an expression over it.
    var columns: [Expression] { types.enumerated().map { .column($0.offset, type: $0.element) } }

    /// The input with the conditions as a filter. There is no filter for the constant true.
    static func filtered(_ input: Plan, _ conjuncts: [Expression]) -> Plan {
        let conjuncts = conjuncts.filter { $0 != .literal(.boolean(true), type: .boolean) }
        guard let first = conjuncts.first else { return input }
        return .filter(input, conjuncts.count == 1 ? first : .and(conjuncts))
    }

    /// The input with only these columns. If these are all its columns in order, the input itself.
    static func selecting(_ input: Plan, _ columns: [Int]) -> Plan {
        let types = input.types
        if columns == Array(types.indices) { return input }
        return .project(input, columns.map { .column($0, type: types[$0]) })
    }
}

extension Plan.Join {
    /// The columns of each side that the join itself looks at; the left side has `width` ones.
    func columnsRead(width: Int) -> (left: Set<Int>, right: Set<Int>) {
        let used = condition?.columnsUsed ?? []
        let bounds = [range?.upper, range?.lower].compactMap { $0 }
        return (
            used.filter { $0 < width }.union(leftKeys).union(bounds.map(\.left)),
            Set(used.filter { $0 >= width }.map { $0 - width }).union(rightKeys).union(bounds.map(\.right))
        )
    }

    /// Returns the join over sides whose columns have moved. The left side had `width` columns, and now has `count`.
    func mappingColumns(width: Int, to count: Int, left: (Int) -> Int, right: (Int) -> Int) -> Plan.Join {
        var result = self
        result.leftKeys = leftKeys.map(left)
        result.rightKeys = rightKeys.map(right)
        result.condition = condition?.mappingColumns { $0 < width ? left($0) : right($0 - width) + count }
        if let upper = range?.upper { result.range?.upper = .init(left: left(upper.left), right: right(upper.right)) }
        if let lower = range?.lower { result.range?.lower = .init(left: left(lower.left), right: right(lower.right)) }
        return result
    }
}

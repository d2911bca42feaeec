internal import Dataflow

/// The steps of a query's ``Plan`` that have one input and keep its columns, such as window functions, session windows
/// and set-returning functions like `unnest`. They are one case of the plan, so that the optimiser's rules need not
/// know each of them. The rules ask this type instead: which columns a step adds, which conditions may be checked
/// before the step, and which input columns it needs.
enum Analytic: Hashable {
    case expand(OperatorKind.Expand)
    case session(OperatorKind.Session)
    case process(OperatorKind.Process)
    case over(OperatorKind.Over)
    case temporal(OperatorKind.Temporal)
    /// The first rows by rank. Equal rows share a rank. (For row numbers there is a separate plan.)
    case top(OperatorKind.TopN)
    /// A recursion in a view. Its input is a union of the base and the step. Their last column is the level, which the
    /// recursion outputs as NULL.
    case recursion(Recursion)

    struct Recursion: Hashable {
        /// The id of the leaf through which the recursive step reads its own rows.
        var id: RelationID
        var isDistinct: Bool
    }

    /// The output's types for these input types.
    func types(_ input: [DataType]) -> [DataType] {
        switch self {
        case .expand(let expand):
            input + expand.functions.flatMap(\.types) + (expand.hasOrdinality ? [.bigint] : [])
        case .session(let session):
            input + [DataType](repeating: input[session.time], count: session.emitsEnd ? 2 : 1)
        case .process(let process): input + [.bigint] + process.types
        case .over(let over): input + over.calls.map(\.type)
        case .temporal: input
        case .recursion: input
        case .top(let top): input + (top.emitsRowNumber ? [.bigint] : [])
        }
    }

    /// About how many rows come from one, for the order of joins.
    var rowsPerRow: Double {
        switch self {
        case .expand, .recursion: 10
        case .session, .over, .process: 1
        case .temporal: 0.5
        case .top: 0.1
        }
    }

    /// Whether a condition on the output can be checked on the input, because it uses only input columns.
    func isBelow(_ condition: Expression, inputCount: Int) -> Bool {
        let used = condition.columnsUsed
        switch self {
        case .expand: return used.allSatisfy { $0 < inputCount }
        case .session(let session): return !used.isEmpty && used.isSubset(of: session.partitionBy)
        case .process(let process): return !used.isEmpty && used.isSubset(of: process.partitionBy)
        case .over(let over): return !used.isEmpty && used.isSubset(of: over.partitionBy)
        case .temporal: return true
        case .recursion: return false
        case .top(let top): return !used.isEmpty && used.isSubset(of: top.partitionBy)
        }
    }

    /// Returns the input columns that the `needed` output columns depend on. nil stands for all columns, as when they
    /// all break ties.
    func inputsNeeded(_ needed: Set<Int>, inputCount: Int) -> Set<Int>? {
        let own = needed.filter { $0 < inputCount }
        switch self {
        case .expand(let expand):
            return expand.functions.flatMap(\.arguments).reduce(into: Set(own)) { $0.formUnion($1.columnsUsed) }
        case .session(let session): return Set(own).union(session.partitionBy).union([session.time])
        case .process(let process):
            return own.union(process.partitionBy + [process.time] + process.arguments + process.tieBy.map(\.column))
        case .recursion: return nil
        case .over(let over): return over.tieBy.map { _ in own.union(over.columnsRead) }
        case .temporal(let temporal): return Set(own).union(temporal.bounds.map(\.column))
        case .top(let top): return Set(own).union(top.partitionBy).union(top.orderBy.map(\.column))
        }
    }

    /// The same operator over renumbered input columns.
    func mappingColumns(_ number: (Int) -> Int) -> Analytic {
        switch self {
        case .expand(var expand):
            for index in expand.functions.indices {
                expand.functions[index].arguments = expand.functions[index].arguments.map { $0.mappingColumns(number) }
            }
            return .expand(expand)
        case .recursion: return self
        case .session(var session):
            session.partitionBy = session.partitionBy.map(number)
            session.time = number(session.time)
            return .session(session)
        case .process(var process):
            (process.partitionBy, process.time) = (process.partitionBy.map(number), number(process.time))
            process.arguments = process.arguments.map(number)
            process.tieBy = process.tieBy.map { $0.mappingColumn(number) }
            return .process(process)
        case .over(var over):
            over.partitionBy = over.partitionBy.map(number)
            over.orderBy = over.orderBy.map { $0.mappingColumn(number) }
            over.tieBy = over.tieBy?.map { $0.mappingColumn(number) }
            over.calls = over.calls.map { $0.mappingColumns(number) }
            return .over(over)
        case .temporal(var temporal):
            for index in temporal.bounds.indices {
                temporal.bounds[index].column = number(temporal.bounds[index].column)
            }
            return .temporal(temporal)
        case .top(var top):
            top.partitionBy = top.partitionBy.map(number)
            top.orderBy = top.orderBy.map { $0.mappingColumn(number) }
            return .top(top)
        }
    }

    /// The operator without results that nothing needs, such as a session's end or a rank.
    func narrowed(_ needed: Set<Int>, inputCount: Int) -> Analytic {
        switch self {
        case .session(var session) where session.emitsEnd && !needed.contains(inputCount + 1):
            session.emitsEnd = false
            return .session(session)
        case .top(var top) where top.emitsRowNumber && !needed.contains(inputCount):
            top.emitsRowNumber = false
            return .top(top)
        default: return self
        }
    }
}

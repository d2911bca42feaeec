internal import Dataflow

/// The statement TRACE tells a user which step of a view has dropped a row. But some operators of a view do not come
/// from the user's SQL. ``UnknownRows`` adds them to hold back results that an *unknown* row could change: a row that
/// has failed, as by a division by zero, or that waits for the answer of an external call. Quoting the conditions of
/// these operators would only confuse the user.
///
/// This file recognises the added operators, and their helper columns (*marks*), by their shape in the graph. The trace
/// then says only that a row is held back.
extension TraceStep {
    static let heldBack: String = "held back, because a row that has failed or waits could change it"

    /// Whether all the step's rows stand for rows that have failed or wait.
    var givesUnknownRows: Bool {
        switch node.kind {
        case .filter(let condition) where condition.testsForFailure: true
        case .expand(let expand) where expand.failedRows == .only: true
        case .join(let join) where join.kind == .inner || join.kind == .semi:
            join.condition?.conjuncts.last?.testsForFailure == true || inputs.contains(where: \.givesUnknownRows)
        case .unionAll: inputs.allSatisfy(\.givesUnknownRows)
        default: inputs.first?.givesUnknownRows == true
        }
    }

    /// Whether an input of this step only adds unknown rows to those of the other inputs.
    func addsUnknownRows(_ input: TraceStep) -> Bool {
        guard case .unionAll = node.kind else { return false }
        return input.givesUnknownRows || input.lastValue == .boolean(true) && hasMark
    }

    /// The columns that tell whether an unknown row has touched a row, or whether an outer join's side is missing.
    var marks: Set<Int> {
        let below: Set<Int> = inputs.first?.marks ?? []
        let width: Int = inputs.first?.node.types.count ?? 0
        switch node.kind {
        case .unionAll: return hasMark ? [width - 1] : below
        case .project(let values): return Set(values.indices.filter { !values[$0].columns.isDisjoint(with: below) })
        case .aggregate(let own):
            let counts: [Int] = own.calls.indices.filter {
                !own.calls[$0].columnsRead.isEmpty && own.calls[$0].columnsRead.isSubset(of: below)
            }
            return Set(counts.map { own.groupBy.count + $0 })
        case .over(let own):
            return below.union(
                own.calls.indices.filter { !own.calls[$0].columnsRead.isDisjoint(with: below) }.map { width + $0 })
        case .join(let join) where join.kind == .left || join.kind == .full:
            guard inputs[0].lastValue == .boolean(false) else { return [] }
            return [width - 1, node.types.count - 1]
        case .filter, .exchange, .expand, .session, .join: return below
        default: return []
        }
    }

    /// For a union: whether its last column marks the unknown rows. The first input has the good rows.
    private var hasMark: Bool {
        inputs[0].lastValue == .boolean(false) && inputs.dropFirst().allSatisfy { $0.lastValue == .boolean(true) }
            && inputs.dropFirst().contains(where: \.readsUnknownRows)
    }

    private var readsUnknownRows: Bool { givesUnknownRows || inputs.contains(where: \.readsUnknownRows) }

    /// The literal in the last column of all its rows. nil if that column is no literal.
    private var lastValue: Datum? {
        switch node.kind {
        case .project(let values): values.last?.literalValue
        case .exchange, .broadcast: inputs.first?.lastValue
        default: nil
        }
    }
}

extension Expression {
    /// Whether the expression only asks which of some columns are NULL.
    var testsOnlyForNull: Bool {
        switch self {
        case .isNull(.column): true
        case .not, .or: children.allSatisfy(\.testsOnlyForNull)
        default: false
        }
    }

    /// Whether the expression is true just where some expressions fail: see ``fails``.
    fileprivate var testsForFailure: Bool {
        switch self {
        case .isNull(.call(Self.attemptKey, let operands, _)): if case .isNull = operands[0] { true } else { false }
        case .or(let tests): tests.allSatisfy(\.testsForFailure)
        default: false
        }
    }
}

internal import Dataflow

// Tells which plans and expressions can fail on a row, as by a division by zero, and builds expressions that test for
// such a failure. In a view, a failed row is set aside with its error as a *dead letter*, and the view goes on without
// it. `UnknownRows` uses these helpers to find and hold back the results that the row could have changed.

extension Plan {
    /// Whether this step itself can fail a row.
    var failsOwnRows: Bool {
        switch self {
        case .leaf(let leaf): leaf.mayFail
        case .analytic(_, .expand(let expand)): expand.failsRows
        case .aggregate(_, _, let calls): calls.failGroups
        default: expressions.contains(where: \.failsRows)
        }
    }

    /// Whether rows may be missing from the plan because they have failed.
    var mayFail: Bool { failsOwnRows || inputs.contains(where: \.mayFail) }

    /// Whether the plan is a part of a view, and may lack rows that wait or have failed. A one-off query fails as a
    /// whole instead.
    var mayLackRows: Bool { mayWait || isMaintained && mayFail }

    private var isMaintained: Bool {
        if case .leaf(let leaf) = self { leaf.node != nil } else { inputs.contains(where: \.isMaintained) }
    }
}

extension Expression {
    /// The same value, or NULL where it fails. It makes no dead letters.
    var quiet: Expression { dependsOnGoodValues ? .attempt(self) : self }

    /// True for the rows in which the expression fails. It makes no dead letters.
    var fails: Expression { .isNull(.attempt(.isNull(self))) }

    /// For a condition: true for the rows in which it is true or fails.
    var mayHold: Expression { dependsOnGoodValues ? .or([fails, .attempt(self)]) : self }

    /// The condition of which this is the ``mayHold``, or else the expression itself.
    var withoutMayHold: Expression {
        guard case .or(let tests) = self, case .call(Self.attemptKey, let operands, _)? = tests.last,
            tests == [operands[0].fails, .attempt(operands[0])]
        else { return self }
        return operands[0]
    }

    /// True if one of the tests is true. nil if there are none.
    static func any(_ tests: [Expression]) -> Expression? { tests.count > 1 ? .or(tests) : tests.first }
}

extension [Expression] {
    /// The different expressions among these that can fail a row.
    var failing: [Expression] {
        var found: [Expression] = []
        for value in self where value.failsRows && !found.contains(value) { found.append(value) }
        return found
    }

    /// True for the rows in which one of these fails. nil if none can.
    var failureTest: Expression? { .any(failing.map(\.fails)) }
}

package import Dataflow
package import SQL

/// A statement that was parsed and described once, and can run many times with other values.
package final class PreparedStatement: Sendable {
    package let text: String
    /// The types of `$1` and so on. A type that the client has declared keeps the `oid` that the client gave.
    package let parameters: [ColumnSchema]
    /// The columns of the result, or nil if the statement returns no rows.
    package let columns: [ColumnSchema]?
    /// The parsed statement, or nil if the text has none.
    let statement: ParsedStatement?
    /// The statement's plan, or nil if its arguments are put into it as quoted texts.
    let plan: CachedPlan?
    let shared = PlanSlot()

    init(
        _ text: String, _ statement: ParsedStatement?, parameters: [ColumnSchema], columns: [ColumnSchema]?,
        plan: CachedPlan?
    ) {
        (self.text, self.statement, self.plan) = (text, statement, plan)
        (self.parameters, self.columns) = (parameters, columns)
    }

    /// Whether the text has no statement. Then there is nothing to execute.
    package var isEmpty: Bool { statement == nil }

    /// The text without the blanks and comments around it.
    package var statementText: String { statement?.text ?? "" }

    package var transfer: Transfer? { statement?.transfer }

    package var command: SessionCommand? { statement?.command }
}

extension BoundStatement {
    /// The columns of the statement's result. nil if it returns no rows, or if only running it shows the columns.
    package var columns: [ColumnSchema]? {
        switch self {
        case .query(let plan, _): plan.columns
        case .explain, .analyze: SQLSession.explanation([]).rows?.columns
        case .show(let shown): shown.columns
        case .write(let plan): plan.columns
        case .action(let action): (action as? Action)?.columns
        default: nil
        }
    }
}

extension [ColumnSchema] {
    /// Whether a client that was told these columns can read rows that have the columns `others`.
    func describes(_ others: [ColumnSchema]) -> Bool {
        elementsEqual(others) {
            $0.type == $1.type && $0.typmod == $1.typmod && $0.modifier?.enumType?.oid == $1.modifier?.enumType?.oid
                && $0.alias == $1.alias && $0.name == $1.name
        }
    }
}

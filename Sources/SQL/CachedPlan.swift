package import Dataflow
internal import Synchronization

/// A client prepares a statement once and runs it many times. This class keeps the compiled plan between the runs, so
/// that the statement is not bound (resolved and planned) again each time. The plan is valid only as long as two things
/// stay the same: the session's *generation*, a number that changes with anything that a plan depends on, and the
/// parameter values that the planner used as constants.
///
/// The extensions below are further helpers for prepared statements. They put values into a kept plan, tell which
/// statements can be planned in advance, and evaluate the arguments of `EXECUTE name(…)`.
package final class CachedPlan: Sendable {
    package struct Entry: Sendable {
        /// The bound statement, or nil if the statement must be bound with its values for each run.
        package var bound: BoundStatement?
        /// The session's generation, a number that stands for everything that a plan depends on.
        package var generation: Int
        /// See ``Parameters/fixed``.
        package var fixed: [Int: Datum]

        package init(_ bound: BoundStatement?, generation: Int, fixed: [Int: Datum]) {
            (self.bound, self.generation, self.fixed) = (bound, generation, fixed)
        }

        package func fits(_ values: [Datum]) -> Bool { Parameters.values(values, have: fixed) }
    }

    package let parameters: [ColumnSchema]
    /// The columns that were described to the client. nil if the statement gives no rows.
    package let columns: [ColumnSchema]?
    private let kept: Mutex<Entry?> = Mutex(nil)

    package init(parameters: [ColumnSchema], columns: [ColumnSchema]?) {
        (self.parameters, self.columns) = (parameters, columns)
    }

    package var entry: Entry? {
        get { kept.withLock { $0 } }
        set { kept.withLock { $0 = newValue } }
    }
}

extension BoundStatement {
    /// The statement with these values for its parameters. nil for statements that cannot be kept.
    package func given(_ values: [Datum]) -> BoundStatement? {
        switch self {
        case .query(let plan, let relations): return .query(plan.given(values), relations: relations)
        case .write(let plan):
            return values.isEmpty
                ? self
                : .write(
                    plan.mapping {
                        $0.given(values)
                    } plans: {
                        $0.given(values)
                    })
        default: return nil
        }
    }
}

extension ParsedStatement {
    /// Whether its parameters get types, and it is bound when it is prepared. In other statements, such as CREATE,
    /// the values are put in as quoted texts.
    package var isPlanned: Bool { Self.isPlanned(syntax) }

    private static func isPlanned(_ syntax: StatementSyntax) -> Bool {
        switch syntax {
        case .createTable, .createView, .drop, .show, .session, .own: false
        case .write(.create), .write(.truncate): false
        case .explain(let inner, _): isPlanned(inner)
        default: true
        }
    }

    /// Whether the statement is a query, and neither an EXPLAIN of one nor a cursor or COPY over one.
    package var isBareQuery: Bool { if case .query = syntax { transfer == nil } else { false } }

    /// The prepared statement and the arguments of an `EXPLAIN EXECUTE`. nil for other statements.
    package var explainedCall: (name: String, arguments: [ExpressionSyntax])? {
        if case .explain(.session(.execute(let name, let arguments)), _) = syntax { (name, arguments) } else { nil }
    }

    /// This EXPLAIN, of another statement.
    package func explaining(_ other: ParsedStatement) -> ParsedStatement {
        guard case .explain(_, let options) = syntax else { return self }
        return ParsedStatement(
            text: other.text, position: other.position, syntax: .explain(other.syntax, options), map: other.map)
    }

    /// Returns the statement, changed so that a table which it creates uses `topic` again as its part of the log.
    package func keeping(topic: String?) -> ParsedStatement {
        var statement: ParsedStatement = self
        if case .createTable(var table) = syntax {
            table.formerTopic = topic
            statement.syntax = .createTable(table)
        } else if case .write(.create(var table, let columns, let query, let hasData)) = syntax {
            table.formerTopic = topic
            statement.syntax = .write(.create(table, columns: columns, query, hasData: hasData))
        }
        return statement
    }

    /// The statement as Dataprism's own parser has read it. nil for statements that PostgreSQL's grammar has read.
    package var own: (any CustomStatement)? { if case .own(let own) = syntax { own } else { nil } }

    /// Runs `body`, which binds it, with its parameters and its style.
    func binding(_ body: () throws(Failure) -> BoundStatement) throws(Failure) -> BoundStatement {
        try style.apply { () throws(Failure) -> BoundStatement in
            guard let parameters else { return try body() }
            return try Parameters.$current.withValue(parameters) { () -> Result<BoundStatement, Failure> in
                do throws(Failure) { return .success(try body()) } catch { return .failure(error) }
            }.get()
        }
    }
}

extension SQLCompiler {
    /// The values in `EXECUTE name(…)`. A type that is nil takes any value, and gives its text.
    package static func values(
        of arguments: [ExpressionSyntax], as types: [DataType?], style: TextStyle, clock: Int64
    ) throws(SQLError) -> [Datum] {
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) -> [Datum] in
                try style.apply { () throws(Failure) -> [Datum] in
                    var values: [Datum] = []
                    for (syntax, type) in zip(arguments, types) {
                        values.append(try value(syntax, number: values.count + 1, as: type, clock))
                    }
                    return values
                }
            }
        } catch {
            throw SQLError(code: error.code, message: error.message, hint: error.hint, detail: error.detail)
        }
    }

    private static func value(
        _ syntax: ExpressionSyntax, number: Int, as wanted: DataType?, _ clock: Int64
    ) throws(Failure) -> Datum {
        let type: DataType = wanted ?? .text
        let bound: Bound = try ExpressionBinder(scope: Scope(), clause: "EXECUTE parameters").bind(syntax, for: type)
        guard let value: Expression = try Coercion.coerce(bound, to: type, wanted == nil ? .explicit : .assignment)
        else {
            throw Failure(
                .datatypeMismatch,
                "parameter $\(number) of type \(bound.typeName) cannot be coerced to the expected type \(type.name)",
                hint: "You will need to rewrite or cast the expression.")
        }
        switch ConstantFolding.drawn(value.at(clock: .timestamptz(clock))) {
        case .success(let datum): return datum
        case .failure(let error): throw Failure(error.code, error.message)
        }
    }
}

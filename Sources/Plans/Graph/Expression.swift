/// A typed scalar expression over the columns of one input, as the SQL compiler binds it.
///
/// It is pure: its value depends only on the row. It is a part of the deployed graph, so its encoding is a stored
/// format. Cases and the keys of functions are never renamed. SQL's three-valued logic applies everywhere.
package indirect enum Expression: Hashable, Sendable, Codable {
    /// Column `index` of the input.
    case column(Int, type: DataType)
    case slot(Slot, Int, type: DataType)
    case literal(Datum, type: DataType)
    /// Calls a function of the registry by its key, such as `+(bigint,bigint)` or `cast(integer,text)`.
    case call(String, [Expression], type: DataType)
    /// Errors of later operands count only in rows that earlier ones do not decide.
    case and([Expression])
    case or([Expression])
    case not(Expression)
    case isNull(Expression)
    /// `CASE`: the first branch whose condition is true. Errors of other branches do not count.
    case branches([Branch], otherwise: Expression, type: DataType)
    /// The first operand that is not NULL. Errors of later ones do not count.
    case coalesce([Expression], type: DataType)

    package struct Branch: Hashable, Sendable, Codable {
        package var condition: Expression
        package var value: Expression

        package init(condition: Expression, value: Expression) {
            self.condition = condition
            self.value = value
        }
    }

    package var type: DataType {
        switch self {
        case .column(_, let type), .slot(_, _, let type), .literal(_, let type), .call(_, _, let type),
            .branches(_, _, let type), .coalesce(_, let type):
            type
        case .and, .or, .not, .isNull: .boolean
        }
    }
}

extension Expression {
    /// The key of a call that is not a function. Its value is that of its operand, or NULL if that fails.
    package static let attemptKey = "attempt()"

    /// The key of a call that shares common sub-expressions, and is not a function either. Its value is that of its
    /// last operand, which refers to the other operands as ``Slot/shared``. These are computed once, and their errors
    /// count where they are referred to.
    package static let sharingKey: String = "sharing()"

    package static func attempt(_ value: Expression) -> Expression { .call(attemptKey, [value], type: value.type) }
}

extension Expression {
    /// The operands, in order.
    package var children: [Expression] {
        switch self {
        case .column, .slot, .literal: []
        case .call(_, let operands, _), .and(let operands), .or(let operands), .coalesce(let operands, _): operands
        case .not(let operand), .isNull(let operand): [operand]
        case .branches(let branches, let otherwise, _): branches.flatMap { [$0.condition, $0.value] } + [otherwise]
        }
    }

    /// The input columns that the expression reads.
    package var columns: Set<Int> {
        if case .column(let index, _) = self { return [index] }
        return children.reduce(into: []) { $0.formUnion($1.columns) }
    }

    /// The operands of an AND, including those of nested ANDs.
    package var conjuncts: [Expression] {
        if case .and(let operands) = self { return operands.flatMap(\.conjuncts) }
        return [self]
    }

    /// Whether it calls nothing but comparisons, so that it cannot fail.
    package var onlyCompares: Bool {
        if case .call(let key, _, _) = self, list == nil, !["=", "<>", "<", "<=", ">", ">="].contains(key.functionName)
        {
            return false
        }
        return children.allSatisfy(\.onlyCompares)
    }
}

extension String {
    /// The name in a function's key, such as `+` in `+(bigint,bigint)`.
    package var functionName: String { String(Substring(utf8.prefix { $0 != UInt8(ascii: "(") })) }
}

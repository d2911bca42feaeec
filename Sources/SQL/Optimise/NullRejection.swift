internal import Dataflow

/// Finds out whether a condition cannot be true if some columns are NULL, as far as this is easy to see. If such a
/// condition follows an outer join, it rejects the rows without a partner, and the optimiser can use a simpler join.
enum NullRejection {
    private enum Value { case null, notTrue, unknown }

    static func isNeverTrue(_ condition: Expression, whereNull columns: Set<Int>) -> Bool {
        value(condition, columns) != .unknown
    }

    /// Whether `value` is certain to be NULL in rows in which the given columns are NULL.
    static func isNull(_ value: Expression, whereNull columns: Set<Int>) -> Bool {
        self.value(value, columns) == .null
    }

    private static func value(_ expression: Expression, _ columns: Set<Int>) -> Value {
        switch expression {
        case .column(let index, _): return columns.contains(index) ? .null : .unknown
        case .literal(.null, _): return .null
        case .literal(.boolean(false), _): return .notTrue
        case .slot, .literal: return .unknown
        case .call(let key, let operands, _):
            if let (subjects, arrays) = expression.list, subjects.contains(where: { value($0, columns) == .null }) {
                // An empty list gives false, and so may the other fields of a row.
                return subjects.count == 1 && arrays[0].literalElements?.isEmpty == false ? .null : .notTrue
            }
            guard FunctionRegistry.function(key: key)?.isStrict == true else { return .unknown }
            return operands.contains { value($0, columns) == .null } ? .null : .unknown
        case .and(let operands): return operands.contains { value($0, columns) != .unknown } ? .notTrue : .unknown
        case .or(let operands): return operands.allSatisfy { value($0, columns) != .unknown } ? .notTrue : .unknown
        case .not(let operand): return value(operand, columns) == .null ? .null : .unknown
        case .coalesce(let operands, _): return operands.allSatisfy { value($0, columns) == .null } ? .null : .unknown
        case .isNull, .branches: return .unknown
        }
    }
}

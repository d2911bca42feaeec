internal import Dataflow

/// A SQL name such as `round` or `+` has many overloads, and a call's arguments may fit none of them exactly. This type
/// picks the overload that PostgreSQL would pick (see chapter 10 of its manual), for the expression binder. An *unknown
/// literal* is a quoted string or NULL, which has no type yet. The file also has PostgreSQL's categories of types, and
/// the checks that refuse to compare or sort `json`.
enum Resolution {
    enum Outcome {
        case found(ScalarFunction)
        case ambiguous
        case none
    }

    /// In `types`, nil stands for an unknown literal.
    static func choose(_ candidates: [ScalarFunction], _ types: [DataType?], isOperator: Bool) -> Outcome {
        let sized = candidates.filter { $0.arguments.count == types.count }
        // In PostgreSQL, operators of a real and another number are those of double precision.
        if isOperator, types.count == 2, types.contains(.real), types[0] != types[1],
            types.allSatisfy({ $0?.isNumeric ?? false })
        {
            return choose(candidates, types.map { $0 == .real ? .double : $0 }, isOperator: true)
        }
        if let exact = sized.first(where: { $0.arguments == types }) { return .found(exact) }
        // If a binary operator has one unknown operand, it is first tried with the other operand's type.
        if isOperator, types.count == 2, let known = types[0] ?? types[1], types.contains(where: { $0 == nil }),
            let exact = sized.first(where: { $0.arguments == [known, known] })
        {
            return .found(exact)
        }
        var left = sized.filter { candidate in
            zip(types, candidate.arguments).allSatisfy { from, to in
                // PostgreSQL's array operators accept any arrays of one type. Only || finds a common type.
                if isOperator, candidate.name != "||", to.element != nil, let from, from != to { return false }
                return Coercion.isPossible(from: from, to: to)
            }
        }
        if let found = single(left) { return found }
        left = best(left) { candidate in zip(types, candidate.arguments).filter { $0 == $1 }.count }
        if let found = single(left) { return found }
        left = best(left) { candidate in
            zip(types, candidate.arguments).filter { from, to in
                guard let from else { return false }
                return from == to || isPreferred(to) && category(from) == category(to)
            }
            .count
        }
        if let found = single(left) { return found }
        return byUnknowns(left, types)
    }

    private static func single(_ candidates: [ScalarFunction]) -> Outcome? {
        if candidates.isEmpty { return Outcome.none }
        return candidates.count == 1 ? .found(candidates[0]) : nil
    }

    private static func best(_ candidates: [ScalarFunction], _ score: (ScalarFunction) -> Int) -> [ScalarFunction] {
        let most = candidates.map(score).max() ?? 0
        return candidates.filter { score($0) == most }
    }

    /// Chooses by the types that the candidates have for the unknown literals.
    private static func byUnknowns(_ candidates: [ScalarFunction], _ types: [DataType?]) -> Outcome {
        var left = candidates
        for index in types.indices where types[index] == nil {
            let categories = Set(left.map { category($0.arguments[index]) })
            let chosen: Category? =
                categories.contains(.string) ? .string : categories.count == 1 ? categories.first : nil
            guard let chosen else { return lastResort(candidates, types) }
            left = left.filter { category($0.arguments[index]) == chosen }
            let preferred = left.filter { isPreferred($0.arguments[index]) }
            if !preferred.isEmpty { left = preferred }
        }
        return single(left) ?? lastResort(left, types)
    }

    /// If all known operands have one type, the unknown ones are assumed to have it, too.
    private static func lastResort(_ candidates: [ScalarFunction], _ types: [DataType?]) -> Outcome {
        let known = Set(types.compactMap { $0 })
        guard known.count == 1, let type = known.first else { return .ambiguous }
        let left = candidates.filter { candidate in
            zip(types, candidate.arguments).allSatisfy { Coercion.isPossible(from: $0 ?? type, to: $1) }
                && zip(types, candidate.arguments).allSatisfy { $0 != nil || $1 == type }
        }
        return single(left) ?? .ambiguous
    }

    /// json has no equality and no order.
    static func checkEquality(of type: DataType?, at location: Int?) throws(Failure) {
        guard let type, (type.element ?? type) == .json else { return }
        throw Failure(
            .undefinedFunction, "could not identify an equality operator for type json", at: location,
            hint: "Cast it to jsonb, or to text.")
    }

    static func checkOrder(of type: DataType?, at location: Int?) throws(Failure) {
        guard let type, (type.element ?? type) == .json else { return }
        throw Failure(
            .undefinedFunction, "could not identify an ordering operator for type json", at: location,
            hint: "Cast it to jsonb, or to text.")
    }

    enum Category { case boolean, number, string, time, span, range, array, other }

    static func category(_ type: DataType) -> Category {
        switch type {
        case .boolean: .boolean
        case .smallint, .integer, .bigint, .numeric, .real, .double: .number
        case .text, .character: .string
        case .date, .time, .timestamp, .timestamptz: .time
        case .interval: .span
        case .bytea, .uuid, .json, .jsonb: .other
        case .range: .range
        case .array: .array
        }
    }

    static func isPreferred(_ type: DataType) -> Bool {
        switch type {
        case .boolean, .double, .text, .timestamptz, .interval: true
        default: false
        }
    }
}

// Finds out, without any data, whether an expression can fail for some row, as a division can. The optimiser must not
// reorder such conditions, and a view needs extra steps to deal with the failed rows, its *dead letters*.

extension Expression {
    /// Whether the expression may fail for some row. The test is simple, and answers true when in doubt.
    package var mayFail: Bool {
        switch self {
        case .column, .literal: return false
        case .call(Expression.attemptKey, _, _): return false
        case .call(let key, let operands, _):
            let name = key.functionName
            let isSafe =
                Self.safeCalls.contains(key) || Self.comparisons.contains(name) || Self.safeNames.contains(name)
                || Self.patternNames.contains(name) && operands[1].isWholePattern
            return !isSafe || operands.contains(where: \.mayFail)
        default: return children.contains(where: \.mayFail)
        }
    }

    /// Functions that only need equality and order, and cannot fail.
    package static let comparisons: Set<String> = [
        "=", "<>", "<", "<=", ">", ">=", "is_distinct", "= any", Expression.listKey.functionName,
    ]

    /// Functions that only extract a part of their argument, measure it or change its case, and the planner's own time
    /// functions.
    private static let safeNames: Set<String> = [
        "->", "->>", "#>", "#>>", "upper", "lower", "length", "btrim", "ltrim", "rtrim", TimeShift.name, "tumble_pane",
    ]

    /// The LIKE and ILIKE operators. They fail where a match reaches an escape character at the pattern's end.
    private static let patternNames: Set<String> = ["~~", "!~~", "~~*", "!~~*"]

    /// The value of a literal. nil for other expressions.
    fileprivate var constant: Datum? { if case .literal(let datum, _) = self { datum } else { nil } }

    /// Whether it is a constant pattern that does not end with an escape character.
    private var isWholePattern: Bool {
        guard case .text(let pattern) = constant else { return false }
        return pattern.utf8.reversed().prefix { $0 == UInt8(ascii: "\\") }.count.isMultiple(of: 2)
    }

    /// Casts to a type that holds all values of the other.
    private static let safeCalls: Set<String> = {
        let numbers: [DataType] = [.smallint, .integer, .bigint, .numeric]
        var keys: Set<String> = []
        for (place, type) in numbers.enumerated() {
            for other in Array(numbers[(place + 1)...]) + [DataType.double] where type != .numeric {
                if let cast = FunctionRegistry.cast(from: type, to: other) { keys.insert(cast.functionKey) }
            }
        }
        return keys
    }()
}

extension Expression {
    package static let checkKey: String = "row_check(boolean,text,text)"

    /// The sub-expressions at which a row waits for the answer of a recorded function.
    package var waits: [Expression] {
        if case .call(Self.attemptKey, _, _) = self { return [] }
        guard case .call(Self.checkKey, let operands, _) = self,
            operands[1].constant == .text(RecordedFunction.waiting.text)
        else { return children.flatMap(\.waits) }
        return [self] + operands.flatMap(\.waits)
    }
}

/// Decides which steps of a plan can turn a row into a dead letter. Each such step costs a view a second evaluation, so
/// this knows more functions than ``Expression/mayFail``, which the optimiser uses to keep the order of conditions.
///
/// A time that is rounded, or moved by a constant, fails only at the ends of its type's range. The true result would
/// lie in no window and equal no other time, so such a row changes no other row.
extension Expression {
    /// Whether the values of a row can make the expression fail, or make it wait for a recorded function.
    package var dependsOnGoodValues: Bool {
        guard case .call(let key, let operands, _) = self else {
            return children.contains(where: \.dependsOnGoodValues)
        }
        guard key != Self.attemptKey else { return false }
        if operands.contains(where: \.dependsOnGoodValues) { return true }
        let call: Expression = with(children: operands.map { $0.constant == nil ? .column(0, type: $0.type) : $0 })
        return call.mayFail && !call.takesAllValues
    }

    /// Whether a row can fail here for another reason than a recorded function.
    package var failsRows: Bool { waits.isEmpty && dependsOnGoodValues }

    /// For a call whose operands are columns and literals: whether no value of the columns makes it fail.
    private var takesAllValues: Bool {
        guard case .call(let key, let operands, let type) = self else { return true }
        let name: String = (ZonedFunctions.split(key)?.key ?? key).functionName
        let types: [DataType] = operands.map(\.type)
        if key == Self.sharingKey || Self.totalFunctions.contains(name) { return true }
        if name.hasPrefix("cast_") {
            return type == .text || types == [.boolean] || Set(types + [type]).isSubset(of: Self.timeTypes)
        }
        if let symbol: Substring = name.split(separator: " ").first, name.contains(" ") {
            return Self.comparisons.contains(String(symbol))
        }
        switch name {
        case "||", "{}": return types.allSatisfy { $0.element == nil }
        case "round", "trunc": return operands.dropFirst().allSatisfy { $0.constant != nil }
        case "+", "-": return Self.timeTypes.contains(type) && worksForSample(of: Self.timeTypes)
        case "/", "%", "mod":
            return operands[1].constant.map(TextFormat.string).map { $0 != "-1" } == true
                && worksForSample(of: [.smallint, .integer, .bigint])
        default:
            return Self.timeFunctions.contains(name) && worksForSample(of: Self.timeTypes)
                || Self.textFunctions.contains(name) && operands[0].constant == nil && worksForSample(of: [.text])
        }
    }

    /// Whether the call reads just one column, which has one of these types, and its constants are valid.
    private func worksForSample(of types: Set<DataType>) -> Bool {
        let columns: [Expression] = children.filter { $0.constant == nil }
        guard columns.count == 1, types.contains(columns[0].type), let sample: Datum = Self.samples[columns[0].type]
        else { return false }
        let operands: [Expression] = children.map { $0.constant == nil ? .literal(sample, type: $0.type) : $0 }
        var errors: [RowError] = []
        do throws(GraphError) {
            _ = try CompiledExpression(with(children: operands)).evaluate([], count: 1, errors: &errors)
        } catch {
            // This build does not have the function.
            return false
        }
        return errors.isEmpty
    }

    private static let timeTypes: Set<DataType> = [.timestamp, .timestamptz, .date]

    private static let samples: [DataType: Datum] = [
        .smallint: .smallint(1), .integer: .integer(1), .bigint: .bigint(1), .text: .text("a"), .date: .date(0),
        .timestamp: .timestamp(0), .timestamptz: .timestamptz(0),
    ]

    /// Functions that have a result for all arguments.
    private static let totalFunctions: Set<String> = [
        "concat", "concat_ws", "left", "right", "reverse", "strpos", "position", "starts_with", "^@", "initcap",
        "translate", "char_length", "character_length", "octet_length", "md5", "sha224", "sha256", "sha384", "sha512",
        "floor", "ceil", "ceiling", "sign", "&", "|", "#", "greatest", "least", "isfinite", "num_nulls", "num_nonnulls",
        "cardinality", "array_length", "array_to_string", "@>", "<@", "&&", "?", "?|", "?&", "jsonb_typeof",
        "jsonb_extract_path", "jsonb_extract_path_text", "tumble_pane",
    ]

    /// Functions of a time that fail only if one of their other arguments is invalid.
    private static let timeFunctions: Set<String> = [
        "tumble_start", "tumble_end", "date_bin", "date_trunc", "date_part", "extract", "to_char", "timezone",
    ]

    /// Functions of a text that fail only if one of their other arguments is invalid.
    private static let textFunctions: Set<String> = [
        "substr", "substring", "split_part", "replace", "~", "~*", "!~", "!~*", "regexp_like", "regexp_match",
        "regexp_replace", "regexp_substr",
    ]
}

extension OperatorKind.Expand {
    /// Whether a function or one of its arguments can fail a row.
    package var failsRows: Bool {
        failedRows == nil
            && functions.contains { call in
                !["unnest(", "hop_", "clock_", "generate_subscripts("].contains(where: call.key.hasPrefix)
                    || call.arguments.contains(where: \.failsRows)
            }
    }
}

extension [AggregateCall] {
    /// Whether ordinary values can make a whole group fail, as a NULL key does in `jsonb_object_agg`.
    package var failGroups: Bool {
        contains { [.jsonObjectAgg, .jsonbObjectAgg, .plugin, .accumulator].contains($0.function) }
    }
}

/// Implements `x op ANY (array)` and `x op ALL (array)`. The operator runs once over the elements of all arrays in a
/// batch. Then each row combines its results with OR or AND.
enum ArrayQuantifiers {
    /// The operators that can be used with ANY and ALL: those with two operands and a boolean result.
    static let operators = [
        "=", "<>", "<", "<=", ">", ">=", "~~", "!~~", "~~*", "!~~*", "~", "~*", "!~", "!~*", "@>", "<@", "?", "^@",
    ]

    /// The registry's name of an operator with ANY or ALL.
    package static func name(_ symbol: String, isAll: Bool) -> String { "\(symbol) \(isAll ? "all" : "any")" }

    static let templates: [FunctionTemplate] = operators.flatMap { symbol in
        [false, true].map { isAll in
            let name = name(symbol, isAll: isAll)
            return FunctionTemplate(
                name, [.any, .any], result: "boolean",
                "Whether the operator holds for \(isAll ? "all elements" : "an element") of the array."
            ) { types in
                guard let element = types[1].element,
                    let function = FunctionRegistry.function(key: FunctionKey.of(symbol, [types[0], element]))
                else { return nil }
                return quantified(name, types, function, isAll)
            }
        }
    }

    /// The function that applies a test of two values to each element of an array.
    static func quantified(
        _ name: String, _ types: [DataType], _ function: ScalarFunction, _ isAll: Bool
    ) -> ScalarFunction {
        // For an empty array, the result is known even if the left side is NULL.
        ScalarFunction(name, types, .boolean, isStrict: false, "The operator on the elements.") {
            columns, count, _, errors in
            let (elements, ends) = columns[1].flattened(nil)
            let total = elements.count
            let left = withUnsafeTemporaryAllocation(of: Int32.self, capacity: total) { indices in
                var element = 0
                for row in 0..<count {
                    while element < ends[row] {
                        indices[element] = Int32(row)
                        element += 1
                    }
                }
                return columns[0].gather(UnsafeBufferPointer(indices))
            }
            let validity = Validity.and(left.validity, elements.validity)
            var failures: [RowError] = []
            let results = function.kernel([left, elements], total, validity, &failures).masked(by: validity)
            var failed: [Int: RowError] = [:]
            for failure in failures where failed[failure.row] == nil { failed[failure.row] = failure }
            var nulls = PooledList<Int32>()
            let column = Column(type: .boolean, count: count) { (out: UnsafeMutableBufferPointer<UInt8>) in
                var element = 0
                for row in 0..<count {
                    let start = element
                    element = ends[row]
                    out[row] = isAll ? 1 : 0
                    if columns[1].isNull(row) {
                        nulls.append(Int32(row))
                        continue
                    }
                    let decision = decide(results, start..<element, isAll, failed)
                    switch decision {
                    case .value(let value): out[row] = value ? 1 : 0
                    case .null: nulls.append(Int32(row))
                    case .failure(let failure):
                        errors.append(RowError(row: row, code: failure.code, message: failure.message))
                        nulls.append(Int32(row))
                    }
                }
            }
            return column.settingNull(nulls)
        }
    }

    private enum Decision {
        case value(Bool)
        case null
        case failure(RowError)
    }

    /// The first deciding element hides the errors of later ones.
    private static func decide(
        _ results: Column, _ range: Range<Int>, _ isAll: Bool, _ failed: [Int: RowError]
    ) -> Decision {
        var hasNull = false
        for element in range {
            if let failure = failed[element] { return .failure(failure) }
            if results.isNull(element) {
                hasNull = true
            } else if (results.withValues(as: UInt8.self) { $0[element] } != 0) != isAll {
                return .value(!isAll)
            }
        }
        return hasNull ? .null : .value(isAll)
    }
}

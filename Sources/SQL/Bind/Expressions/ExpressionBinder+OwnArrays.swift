internal import Dataflow

// Query plans hold network addresses, enums and rows as texts, and the binder remembers the real type as the value's
// *own type*. Array functions such as `array_position` or `@>` compare only the texts, which can be wrong: the rows
// `(1.0)` and `(1.00)` are equal, but their texts differ. So before such a call is compiled, this file converts all
// operands to their common type. Where equal values can still have different texts, or the order counts, it replaces
// the operands by their sort keys.

extension ExpressionBinder {
    private struct ArrayUse {
        enum Comparison {
            case none
            /// It tells only where or whether there are equal elements.
            case finds
            /// It removes or replaces the elements of its first operand that equal its second one.
            case changes
            case orders
        }

        /// For each of the first operands: whether it is an array, and not one element. Further operands have other
        /// types.
        let areArrays: [Bool]
        let comparison: Comparison
    }

    private static let arrayUses: [String: ArrayUse] = [
        "array_append": ArrayUse(areArrays: [true, false], comparison: .none),
        "array_prepend": ArrayUse(areArrays: [false, true], comparison: .none),
        "array_cat": ArrayUse(areArrays: [true, true], comparison: .none),
        "||": ArrayUse(areArrays: [true, true], comparison: .none),
        "array_remove": ArrayUse(areArrays: [true, false], comparison: .changes),
        "array_replace": ArrayUse(areArrays: [true, false, false], comparison: .changes),
        "array_position": ArrayUse(areArrays: [true, false], comparison: .finds),
        "array_positions": ArrayUse(areArrays: [true, false], comparison: .finds),
        "@>": ArrayUse(areArrays: [true, true], comparison: .finds),
        "<@": ArrayUse(areArrays: [true, true], comparison: .finds),
        "&&": ArrayUse(areArrays: [true, true], comparison: .finds),
        "width_bucket": ArrayUse(areArrays: [false, true], comparison: .orders),
    ]

    /// The operands with which a function or an operator of arrays gives the right result for their own type. Those of
    /// other functions and types stay as they are. If the result is such an array too, its type is noted for
    /// `location`.
    func withOwnElements(_ given: [Bound], for name: String, at location: Int) throws(Failure) -> [Bound] {
        guard let use: ArrayUse = Self.arrayUses[name], given.count >= use.areArrays.count else { return given }
        let values: [Bound] = Array(given.prefix(use.areArrays.count))
        // `||` also joins texts.
        guard name != "||" || values.contains(where: { $0.type?.element != nil }),
            values.allSatisfy({ ($0.expression.type.element ?? $0.expression.type) == .text }),
            let common: TypeModifier = .common(of: values.compactMap(\.ownType)),
            common.isAddress || common.enumType != nil || common.recordFields != nil
        else { return given }
        var operands: [Bound] = given
        for (place, isArray) in use.areArrays.enumerated() {
            var value: Expression = given[place].expression
            if given[place].isUnknown {
                value = try Coercion.literal(given[place], as: isArray ? .array(of: .text) : .text, common)
            } else if given[place].ownType != common {
                value = Coercion.applying(common, to: value, isExplicit: false)
            }
            operands[place] = Bound(expression: value, location: given[place].location, ownType: common)
        }
        if use.comparison == .none || use.comparison == .changes { operatorTypes[location] = common }
        let differInText: Bool = values.contains { $0.ownType?.isRowWithSeveralEncodings == true }
        if use.comparison == .orders || use.comparison == .finds && differInText {
            for place in use.areArrays.indices {
                operands[place] = Bound(expression: try operands[place].sortKey, location: given[place].location)
            }
        } else if use.comparison == .changes, differInText, let fields: [RecordField] = common.recordFields,
            operands[0].type?.element != nil, operands[1].type == .text
        {
            operands[0].expression = try RecordValue(operands[0].expression, fields).unified(
                with: operands[1].expression)
        }
        return operands
    }
}

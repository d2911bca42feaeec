// Recognizes and rewrites the expressions that test whether a value, or a row of values, is in a list. A long `IN (…)`
// is bound as one call with constant arrays, and not as many comparisons.

extension Expression {
    /// The key of a call that is not a function: `(a, b) IN (…)` with many constant rows. The first half of its
    /// operands are the fields that are looked up. The second half has, for each field, a constant array with its value
    /// in each row.
    package static let listKey: String = "in_list()"

    /// The most fields of such a call.
    package static let listFieldsMax: Int = 64

    /// The operands of `x = ANY (array)` or of a ``listKey``. nil for other expressions.
    package var list: (subjects: [Expression], arrays: [Expression])? {
        guard case .call(let key, let operands, _) = self else { return nil }
        guard key == Self.listKey || key.hasPrefix("= any(") && operands[0].type == operands[1].type.element else {
            return nil
        }
        return (Array(operands[..<(operands.count / 2)]), Array(operands[(operands.count / 2)...]))
    }

    /// The same expression with an `OR` of equalities in the place of each list of literals.
    package var withListsWrittenOut: Expression {
        rewriting { part in
            guard let (subjects, arrays) = part.list else { return nil }
            let fields: [[Datum]] = arrays.compactMap(\.literalElements)
            guard fields.count == arrays.count, !fields[0].isEmpty else { return nil }
            return .or(
                fields[0].indices.map { row in
                    .and(
                        zip(subjects, fields).map { subject, values in
                            let type: DataType = subject.type
                            let operands: [Expression] = [subject, .literal(values[row], type: type)]
                            return .call("=(\(type.name),\(type.name))", operands, type: .boolean)
                        })
                })
        }
    }

    /// The elements of a literal array. nil for NULL and for other expressions.
    package var literalElements: [Datum]? {
        if case .literal(let value, _) = self { value.elements } else { nil }
    }
}

extension Datum {
    /// The elements of an array in their order, however many dimensions it has. nil for other values.
    package var elements: [Datum]? {
        guard case .array(let parts, _, _) = self else { return nil }
        guard case .array? = parts.first else { return parts }
        return parts.flatMap { $0.elements ?? [] }
    }
}

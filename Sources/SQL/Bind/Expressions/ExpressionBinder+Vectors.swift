internal import Dataflow

// Binds the type `vector` of the extension pgvector, with its distance operators and functions. Plans hold a vector as
// an array of reals. Inside an array, and wherever it is printed, a vector is converted to its text, such as `[1,2,3]`.

extension ExpressionBinder {
    /// pgvector's names, and those in ``VectorFunctions``.
    private static let vectorNames: [String: String] = [
        "<->": "l2", "<+>": "l1", "<#>": "negative_dot", "<=>": "cosine", "+": "plus", "-": "minus", "*": "times",
        "l2_distance": "l2", "l1_distance": "l1", "inner_product": "dot", "cosine_distance": "cosine",
        "vector_dims": "dims", "vector_norm": "norm", "l2_normalize": "unit",
    ]

    /// nil unless the name and the operands are those of vectors.
    static func vector(_ name: String, _ operands: [Bound], _ location: Int) throws(Failure) -> Bound? {
        guard let own: String = vectorNames[name],
            name.count > 3
                || operands.contains(where: {
                    name.count > 1 ? $0.type == VectorFunctions.type : $0.ownType?.isVector == true
                }),
            let function: ScalarFunction = VectorFunctions.all.first(where: { $0.name == VectorFunctions.prefix + own }
            ),
            function.arguments.count == operands.count
        else { return nil }
        var values: [Expression] = []
        for operand in operands {
            guard
                let value: Expression = try Coercion.coerce(
                    operand, to: VectorFunctions.type, .assignment, modifier: .vector(nil))
            else { return nil }
            values.append(value)
        }
        return Bound(
            expression: .call(function.key, values, type: function.result), location: location,
            ownType: function.result == VectorFunctions.type ? .vector(nil) : nil)
    }
}

extension Bound {
    /// Converts a vector to its text, in which it is printed and held in an array. Other values stay as they are.
    var asElement: Bound {
        get throws(Failure) {
            guard ownType?.isVector == true else { return self }
            return Bound(
                expression: try .formula("translate(a::text, '{}', '[]')", expression), location: location,
                ownType: .vectorText)
        }
    }

    /// Converts the text of a vector, as an array holds it, back to a vector. Other values stay as they are.
    var outOfArray: Bound {
        get throws(Failure) {
            guard ownType == .vectorText, type == .text else { return self }
            return Bound(expression: try .formula("a::real[]", expression), location: location, ownType: .vector(nil))
        }
    }
}

extension [Bound] {
    /// The operands of a function or an operator, with vectors as texts where it prints them or has an array of them.
    func withElements(for name: String) throws(Failure) -> [Bound] {
        let isQuoted: Bool = ["quote_literal", "quote_nullable"].contains(name)
        let needsTexts: Bool =
            isQuoted || ["concat", "concat_ws", "format", "array_fill"].contains(name)
            || contains { $0.ownType == .vectorText } || name == "||" && contains { $0.type == .text }
        return try map { own throws(Failure) in
            isQuoted ? try own.asElement.leavingAddress(for: nil) : needsTexts ? try own.asElement : own
        }
    }
}

extension TypeNames {
    /// Resolves the name of a vector type. Returns nil for other types.
    static func vector(_ syntax: TypeSyntax) throws(Failure) -> SQLType? {
        guard syntax.name == "vector" || syntax.name == "public.vector" else { return nil }
        let counts: [Int] = syntax.modifiers.map { if case .integer(let count) = $0.kind { Int(count) } else { 0 } }
        guard counts.count <= 1, counts.allSatisfy((1...VectorBytes.dimensionsMax).contains) else {
            throw Failure(
                .invalidParameterValue, "a vector has 1 to \(VectorBytes.dimensionsMax) dimensions", at: syntax.location
            )
        }
        guard !syntax.isArray else {
            guard counts.isEmpty else {
                throw .unsupported("dimensions in an array of vectors", at: syntax.location, hint: "Write vector[].")
            }
            return SQLType(type: .array(of: .text), modifier: .vectorText)
        }
        return SQLType(type: VectorFunctions.type, modifier: .vector(counts.first))
    }
}

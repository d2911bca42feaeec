internal import Dataflow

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

extension TypeNames {
    /// nil for other types.
    static func vector(_ syntax: TypeSyntax) throws(Failure) -> SQLType? {
        guard syntax.name == "vector" || syntax.name == "public.vector" else { return nil }
        guard !syntax.isArray else { throw .unsupported("an array of vectors", at: syntax.location) }
        let counts: [Int] = syntax.modifiers.map { if case .integer(let count) = $0.kind { Int(count) } else { 0 } }
        guard counts.count <= 1, counts.allSatisfy((1...VectorBytes.dimensionsMax).contains) else {
            throw Failure(
                .invalidParameterValue, "a vector has 1 to \(VectorBytes.dimensionsMax) dimensions", at: syntax.location
            )
        }
        return SQLType(type: VectorFunctions.type, modifier: .vector(counts.first))
    }
}

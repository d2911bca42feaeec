internal import Dataflow

// Binds (type-checks and compiles) the SQL syntax that is special to arrays: the constructor `ARRAY[…]`, subscripts and
// slices (also of `jsonb`), and comparisons with `ANY (array)` or `ALL (array)`. Query plans have no such constructs,
// so `ExpressionBinder` turns each into a call of a built-in function, such as the one named `[]`.

extension ExpressionBinder {
    /// An array of values. If a type is required, as in `ARRAY[…]::text[]`, they are cast to `element`. An array of
    /// arrays has one more dimension.
    func array(
        _ elements: [ExpressionSyntax], element wanted: DataType?, modifier: TypeModifier? = nil, _ location: Int
    ) throws(Failure) -> Expression {
        if elements.isEmpty {
            guard let wanted else {
                throw Failure(
                    .indeterminateDatatype, "cannot determine type of empty array", at: location,
                    hint: "Explicitly cast to the desired type, for example ARRAY[]::integer[].")
            }
            return .literal(.array([], wanted), type: .array(of: wanted))
        }
        var operands: [Bound] = []
        for item in elements {
            if let wanted, case .array(let inner) = item.kind {
                let part = try array(inner, element: wanted, modifier: modifier, item.location)
                operands.append(Bound(expression: part, location: item.location))
            } else {
                let own: Bound = try bind(item)
                // For a vector v, `ARRAY[v]::real[]` holds the numbers of v, so the vector is not converted to its
                // text.
                operands.append(
                    wanted == nil
                        ? try own.asElement : wanted == .text ? try own.asElement.leavingAddress(for: modifier) : own)
            }
        }
        var (values, type): ([Expression], DataType) = ([], wanted ?? .text)
        if let element = wanted {
            let wanted = operands.contains { $0.type?.element != nil } ? DataType.array(of: element) : element
            type = wanted
            for operand in operands {
                guard let value = try Coercion.coerce(operand, to: wanted, .explicit) else {
                    throw Failure(
                        .cannotCoerce, "cannot cast type \(operand.typeName) to \(wanted.name)", at: operand.location)
                }
                values.append(value)
            }
        } else {
            (values, type) = try Coercion.unify(operands, in: "ARRAY")
        }
        let types = [DataType?](repeating: type, count: values.count)
        guard let function = FunctionRegistry.candidates(named: "{}", for: types).first else {
            throw .unsupported("an array of \(values.count) elements", at: location)
        }
        return ConstantFolding.fold(.call(function.key, values, type: function.result))
    }

    /// `a[i]` and `a[i:j]`. For jsonb, also members by key.
    func element(
        _ base: ExpressionSyntax, _ subscripts: [ExpressionSyntax.Subscript], _ location: Int
    ) throws(Failure) -> Expression {
        var value = try bind(base).expression
        if value.type.element != nil { return ConstantFolding.fold(try part(of: value, subscripts, location)) }
        guard value.type == .jsonb else {
            throw Failure(
                .datatypeMismatch, "cannot subscript type \(value.type.name) because it does not support subscripting",
                at: location)
        }
        for item in subscripts {
            guard case .index(let syntax) = item else {
                throw Failure(.featureNotSupported, "jsonb subscript does not support slices", at: location)
            }
            value = ConstantFolding.fold(try member(of: value, try bind(syntax), location))
        }
        return value
    }

    /// An element or a slice of an array. Beside a slice, `[n]` means `[1:n]`.
    private func part(
        of array: Expression, _ subscripts: [ExpressionSyntax.Subscript], _ location: Int
    ) throws(Failure) -> Expression {
        guard subscripts.count <= ArrayBytes.dimensionsMax else {
            let failure = RowFailure.tooManyDimensions(subscripts.count)
            throw Failure(failure.code, failure.message)
        }
        let isSlice = subscripts.contains { if case .slice = $0 { true } else { false } }
        var operands = [array]
        for item in subscripts {
            switch item {
            case .index(let syntax):
                if isSlice { operands.append(.literal(.integer(1), type: .integer)) }
                operands.append(try integer(try bind(syntax)))
            case .slice(let first, let last):
                for (syntax, end) in [(first, Int32.min), (last, Int32.max)] {
                    let written = try syntax.map { (syntax) throws(Failure) in try integer(try bind(syntax)) }
                    operands.append(written ?? .literal(.integer(end), type: .integer))
                }
            }
        }
        return try call(isSlice ? "[:]" : "[]", operands, location)
    }

    /// A subscript of jsonb is a path of one step: a key, or an index.
    private func member(of document: Expression, _ index: Bound, _ location: Int) throws(Failure) -> Expression {
        let base = Bound(expression: document, location: location)
        let isNumber: Bool = index.type == .integer || index.type == .smallint
        guard index.isUnknown || index.type == .text || index.type == .character || isNumber,
            let text = try Coercion.coerce(index, to: .text, .explicit)
        else { return try operation("->", [base, index], location) }
        let path = ConstantFolding.fold(try call("{}", [text], location))
        return try operation("#>", [base, Bound(expression: path, location: location)], location)
    }

    private func integer(_ bound: Bound) throws(Failure) -> Expression {
        guard let value = try Coercion.coerce(bound, to: .integer, .assignment) else {
            throw Failure(.datatypeMismatch, "array subscript must have type integer", at: bound.location)
        }
        return value
    }

    private func call(_ name: String, _ operands: [Expression], _ location: Int) throws(Failure) -> Expression {
        guard let function = FunctionRegistry.candidates(named: name, for: operands.map { $0.type }).first else {
            throw .unsupported("\(name) of type \(operands[0].type.name)", at: location)
        }
        return .call(function.key, operands, type: function.result)
    }

    /// `x = ANY (ARRAY(SELECT …))` as `x IN (SELECT …)`, which looks values up. nil for other expressions.
    private func memberOfSubquery(
        _ symbol: String, _ left: ExpressionSyntax, _ right: ExpressionSyntax, isAll: Bool, _ location: Int
    ) throws(Failure) -> Expression? {
        guard symbol == (isAll ? "<>" : "="), case .arrayOf(let query) = right.kind, left.rowFields == nil,
            !WrittenPlan.isWanted
        else { return nil }
        do throws(Failure) {
            return try Repeats.counting { () throws(Failure) in
                try quantifiedSubquery(left, symbol, isAll: isAll, query, location)
            }
        } catch {
            // The sub-query may give arrays, whose elements are meant.
            guard error.code == .undefinedFunction else { throw error }
            return nil
        }
    }

    /// `x op ANY (array)` and `x op ALL (array)`.
    func quantified(
        _ symbol: String, _ left: ExpressionSyntax, _ right: ExpressionSyntax, isAll: Bool, _ location: Int
    ) throws(Failure) -> Expression {
        if let member: Expression = try memberOfSubquery(symbol, left, right, isAll: isAll, location) { return member }
        var operand = try bind(left)
        var list = try bind(right)
        if let test: Expression = try Self.quantified(symbol, address: operand, list, isAll: isAll) { return test }
        if list.ownType == .vectorText { operand = try operand.asElement }
        if list.isUnknown {
            let type = DataType.array(of: operand.type ?? .text)
            list = Bound(
                expression: try Coercion.literal(list, as: type, operand.enumType.map(TypeModifier.enumeration)),
                location: list.location)
        }
        guard let element = list.expression.type.element else {
            throw Failure(.wrongObjectType, "op ANY/ALL (array) requires array on right side", at: location)
        }
        let sample = Bound(expression: .literal(.null, type: element), location: list.location, ownType: list.ownType)
        let plain = try operation(symbol, [operand, sample], location)
        guard case .call(_, let operands, let type) = plain, type == .boolean else {
            throw Failure(.wrongObjectType, "op ANY/ALL (array) requires operator to yield boolean", at: location)
        }
        let arrayType = DataType.array(of: operands[1].type)
        let isRanked: Bool = element == .text && operands[1].type == .integer
        let upstreamOrder: EnumType? = isRanked ? try UpstreamType.order(comparing: [operand, list]) : nil
        if isRanked, let own: EnumType = upstreamOrder ?? operand.enumType ?? list.enumType {
            list.expression = own.rank(of: list.expression)
        } else if operand.enumType ?? list.enumType == nil, element == .text {
            let others = Bound(
                expression: .literal(.null, type: arrayType), location: location, ownType: operand.ownType)
            if operands[1].type == .text { list = try compared([others, list], by: symbol, at: location)[1] }
        }
        guard let value = try Coercion.coerce(list, to: arrayType) else {
            throw Failure(.cannotCoerce, "cannot cast type \(list.typeName) to \(arrayType.name)", at: list.location)
        }
        let name = "\(symbol) \(isAll ? "all" : "any")"
        guard
            let function = FunctionRegistry.candidates(named: name, for: [operands[0].type, arrayType]).first
        else { throw .unsupported("operator \(symbol) with ANY or ALL", at: location) }
        return .call(function.key, [operands[0], value], type: .boolean)
    }
}

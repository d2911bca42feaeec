internal import Dataflow

/// Computes the constant parts of an expression while a statement is compiled, instead of for each row: `1 + 2` becomes
/// `3`, and `false AND x` becomes `false`. The compiler also uses it to get the value of an expression where SQL
/// demands a constant.
///
/// A call that fails, such as `1 / 0`, is not folded, so that its error arises only for rows that reach the call.
enum ConstantFolding {
    /// Folds one operation with folded operands.
    static func fold(_ expression: Expression) -> Expression {
        switch expression {
        case .column, .slot, .literal: return expression
        case .call(let key, let arguments, _):
            // A plug-in's function may crash. So it runs only for rows that need it, inside the view, where a crash can
            // be attributed to that view.
            guard arguments.allSatisfy({ $0.literalValue != nil }), !key.hasPrefix(PluginSignature.keyPrefix) else {
                return expression
            }
            // A list may be larger than the result of a function may be.
            if expression.isArrayOfScalars { return .array(of: arguments, type: arguments[0].type) }
            return evaluate(expression) ?? expression
        case .not(let operand):
            if case .literal(.boolean(let value), _) = operand { return .literal(.boolean(!value), type: .boolean) }
            return operand.literalValue == .null ? .literal(.null, type: .boolean) : expression
        case .isNull(let operand):
            return operand.literalValue.map { .literal(.boolean($0.isNull), type: .boolean) } ?? expression
        case .and(let operands): return logic(operands, deciding: false)
        case .or(let operands): return logic(operands, deciding: true)
        case .coalesce(let operands, let type):
            var kept: [Expression] = []
            for operand in operands where operand.literalValue != .null {
                kept.append(operand)
                if operand.literalValue != nil { break }
            }
            if kept.isEmpty { return .literal(.null, type: type) }
            return kept.count == 1 ? kept[0] : .coalesce(kept, type: type)
        case .branches(let branches, let otherwise, let type):
            var kept: [Expression.Branch] = []
            for branch in branches {
                if branch.condition.literalValue == .boolean(true) {
                    return kept.isEmpty ? branch.value : .branches(kept, otherwise: branch.value, type: type)
                }
                if branch.condition.literalValue == nil { kept.append(branch) }
            }
            return kept.isEmpty ? otherwise : .branches(kept, otherwise: otherwise, type: type)
        }
    }

    /// Folds a whole tree.
    static func foldAll(_ expression: Expression) -> Expression {
        let children = expression.children
        return children.isEmpty ? expression : fold(expression.with(children: children.map(foldAll)))
    }

    /// The value of an expression without columns; nil if it fails.
    static func evaluate(_ expression: Expression) -> Expression? {
        if expression.readsParameters { return nil }
        return switch value(of: expression) {
        case .success(let datum): .literal(datum, type: expression.type)
        case .failure: nil
        }
    }

    /// Computes an expression without columns. An expression with columns fails. If it has parameters, the plan then
    /// depends on their values.
    static func value(of expression: Expression) -> Result<Datum, RowError> {
        if let datum = expression.literalValue { return .success(datum) }
        guard expression.isConstant else {
            return .failure(
                RowError(
                    row: 0, code: .featureNotSupported, message: "an expression that is not a constant is not supported"
                ))
        }
        return drawn(expression)
    }

    /// Puts the values of the statement's parameters into a constant expression, for a clause that needs a literal.
    static func settled(_ expression: Expression) -> Expression {
        guard expression.readsParameters, expression.isConstant, let parameters = Parameters.current else {
            return expression
        }
        return foldAll(parameters.settled(expression))
    }

    /// Like ``value(of:)``, but the expression may be volatile, as `random()` is.
    static func drawn(_ given: Expression) -> Result<Datum, RowError> {
        let expression: Expression = settled(given)
        guard !expression.readsClock else {
            return .failure(
                RowError(row: 0, code: .featureNotSupported, message: "now() where a constant must be is not supported")
            )
        }
        guard !expression.callsSystem else {
            let message: String = "a function of the catalogue where a constant must be is not supported"
            return .failure(RowError(row: 0, code: .featureNotSupported, message: message))
        }
        do throws(GraphError) {
            var errors: [RowError] = []
            let compiled: CompiledExpression = try CompiledExpression(expression)
            // A call that depends on a zone names it.
            let column: Column = TextStyle.standard.apply { compiled.evaluate([], count: 1, errors: &errors) }
            if let error = errors.first { return .failure(error) }
            return .success(column.datum(at: 0))
        } catch {
            return .failure(RowError(row: 0, code: .internalError, message: error.message))
        }
    }

    private static func logic(_ operands: [Expression], deciding: Bool) -> Expression {
        var kept: [Expression] = []
        for operand in operands {
            // A deciding operand hides errors after it, but not those before it.
            if operand.literalValue == .boolean(deciding) {
                if kept.isEmpty { return operand }
                kept.append(operand)
                break
            }
            if operand.literalValue == .boolean(!deciding) { continue }
            kept.append(operand)
        }
        if kept.isEmpty { return .literal(.boolean(!deciding), type: .boolean) }
        if kept.count == 1 { return kept[0] }
        return deciding ? .or(kept) : .and(kept)
    }
}

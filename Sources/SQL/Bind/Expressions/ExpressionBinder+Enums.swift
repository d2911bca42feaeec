internal import Dataflow

/// A value of an enum is its label. Wherever order counts, the binder puts the label's rank in its place.
extension EnumType {
    private var list: Expression { .literal(.array(labels.map(Datum.text), .text), type: .array(of: .text)) }

    private func call(_ function: String, _ value: Expression, _ result: DataType) -> Expression {
        ConstantFolding.fold(
            .call(
                "\(function)(\(value.type.name),text[],text)", [value, list, .literal(.text(name), type: .text)],
                type: value.type.element == nil ? result : .array(of: result)))
    }

    func checking(_ value: Expression) -> Expression { call(EnumFunctions.cast, value, .text) }

    func rank(of value: Expression) -> Expression { call(EnumFunctions.rank, value, .integer) }

    func label(of rank: Expression) -> Expression { .call("[](text[],integer)", [list, rank], type: .text) }

    /// `enum_range`, `enum_first` and `enum_last`. nil for other calls.
    func function(_ name: String, _ operands: [Bound]) throws(Failure) -> Expression? {
        switch (name, operands.count) {
        case ("enum_range", 1): return list
        case ("enum_first", 1): return .literal(labels.first.map(Datum.text) ?? .null, type: .text)
        case ("enum_last", 1): return .literal(labels.last.map(Datum.text) ?? .null, type: .text)
        case ("enum_range", 2) where operands.allSatisfy({ $0.expression.type == .text }):
            return try .formula(
                "a[coalesce(b, 1):coalesce(c, \(labels.count))]", list, rank(of: operands[0].expression),
                rank(of: operands[1].expression))
        default: return nil
        }
    }
}

extension Bound {
    var enumType: EnumType? { ownType?.enumType }

    /// What it is sorted by.
    var sortKey: Expression { enumType?.rank(of: expression) ?? expression }

    /// The enum whose label the result of a choice by order stands for.
    func chosenEnum(in construct: String) throws(Failure) -> EnumType? {
        guard enumType != nil, expression.type != .text else { return enumType }
        throw .unsupported("\(construct) of arrays of an enum", at: location, hint: "Use ORDER BY with LIMIT 1.")
    }
}

extension ExpressionBinder {
    /// A built-in type, or else an enum. Where no catalog is at hand, only the enums of the columns are known.
    func resolve(_ syntax: TypeSyntax) throws(Failure) -> SQLType {
        try TypeNames.resolve(syntax) { [self] name in
            queries?.enumType(named: name)
                ?? ([assignedType] + scope.columns.map(\.label.modifier)).compactMap { $0?.enumType }.first {
                    $0.name == name.name
                }
        }
    }

    /// The operands of a comparison of enums. Others stay as they are.
    func compared(_ operands: [Bound], by symbol: String, at location: Int) throws(Failure) -> [Bound] {
        guard let own: Bound = operands.first(where: { $0.ownType != nil }),
            ["=", "<>", "<", "<=", ">", ">="].contains(symbol),
            operands.allSatisfy({ Coercion.isPossible(from: $0.type, to: own.expression.type) })
        else { return operands }
        guard operands.allSatisfy({ $0.ownType == nil || $0.enumType?.oid == own.enumType?.oid }) else {
            throw Failure(
                .undefinedFunction,
                "operator does not exist: \(operands.map(\.typeName).joined(separator: " \(symbol) "))", at: location,
                hint: "Cast both to text.")
        }
        return try operands.map { (operand) throws(Failure) in
            guard let value: Expression = try Coercion.coerce(operand, to: own.expression.type, modifier: own.ownType)
            else { return operand }
            let rank: Expression? = symbol == "=" || symbol == "<>" ? nil : own.enumType?.rank(of: value)
            return Bound(expression: rank ?? value, location: operand.location)
        }
    }
}

extension BoundQuery {
    /// For a query whose ORDER BY can name only its columns.
    mutating func orderEnumsByRank() {
        for (place, key) in orderBy.enumerated() {
            guard let type: EnumType = columns[key.column].label.modifier?.enumType else { continue }
            orderBy[place].column = plan.types.count
            plan = .project(plan, plan.columns + [type.rank(of: plan.columns[key.column])])
        }
    }
}

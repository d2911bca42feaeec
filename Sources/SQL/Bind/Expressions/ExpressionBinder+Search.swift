internal import Dataflow

// Binds PostgreSQL's full-text search: `to_tsvector`, `to_tsquery`, `@@` and their relatives. Plans hold `tsvector` and
// `tsquery` values as text, so ordinary overload resolution cannot tell them apart. The binder matches their signatures
// here, and calls the `SearchFunctions`.

/// A function or an operator of full-text search, and the one of ``SearchFunctions`` that computes it.
private struct SearchSignature {
    enum Kind {
        case language, text, vector, query, weights, integer, real, boolean

        var type: SQLType {
            switch self {
            case .language, .text: SQLType(type: .text)
            case .vector: SQLType(type: .text, modifier: .searchVector)
            case .query: SQLType(type: .text, modifier: .searchQuery)
            case .weights: SQLType(type: .array(of: .real))
            case .integer: SQLType(type: .integer)
            case .real: SQLType(type: .real)
            case .boolean: SQLType(type: .boolean)
            }
        }
    }

    let function: String
    let parameters: [Kind]
    let result: Kind

    private init(_ function: String, _ parameters: [Kind], _ result: Kind) {
        (self.function, self.parameters, self.result) = (function, parameters, result)
    }

    static let byName: [String: [SearchSignature]] = [
        "to_tsvector": [.init("document", [.language, .text], .vector)],
        "to_tsquery": [.init("stemmed", [.language, .text], .query)],
        "plainto_tsquery": [.init("words", [.language, .text], .query)],
        "phraseto_tsquery": [.init("phrase", [.language, .text], .query)],
        "websearch_to_tsquery": [.init("box", [.language, .text], .query)],
        "setweight": [.init("weigh", [.vector, .text], .vector)],
        "strip": [.init("strip", [.vector], .vector)],
        "length": [.init("length", [.vector], .integer)],
        "numnode": [.init("steps", [.query], .integer)],
        "ts_rank": [.init("rank", [.weights, .vector, .query, .integer], .real)],
        "@@": [.init("match", [.vector, .query], .boolean)],
        "||": [.init("concat", [.vector, .vector], .vector), .init("or", [.query, .query], .query)],
        "&&": [.init("and", [.query, .query], .query)],
        "<->": [.init("followed", [.query, .query], .query)],
        "!!": [.init("not", [.query], .query)],
    ]

    /// nil if the operands do not fit.
    func call(_ given: [Bound], _ location: Int) throws(Failure) -> Bound? {
        var operands: [Bound] = given
        if parameters[0] == .language, given.count == 1 { operands.insert(.unknown("english", at: location), at: 0) }
        if parameters[0] == .weights {
            if given.count == 2 || given.first?.ownType != nil {
                operands.insert(.unknown("{0.1,0.2,0.4,1}", at: location), at: 0)
            }
            if operands.count == 3 { operands.append(.unknown("0", at: location)) }
        }
        let fits: Bool = operands.elementsEqual(parameters) { operand, kind in
            operand.isUnknown
                || operand.ownType == kind.type.modifier
                    && Coercion.isPossible(
                        from: operand.type, to: kind.type.type, kind == .weights ? .assignment : .implicit)
        }
        guard fits else { return nil }
        var values: [Expression] = []
        for (operand, kind) in zip(operands, parameters) {
            values.append(
                try Coercion.coerce(operand, to: kind.type.type, .assignment, modifier: kind.type.modifier)
                    ?? operand.expression)
        }
        // A view with a wrong language would fail for every row.
        if parameters[0] == .language, values[0].literalValue != nil,
            case .failure(let error) = ConstantFolding.value(of: .search("language", [values[0]]))
        {
            throw Failure(error.code, error.message, at: operands[0].location)
        }
        return Bound(
            expression: .search(function, values, type: result.type.type), location: location,
            ownType: result.type.modifier)
    }
}

extension Expression {
    static func search(_ function: String, _ operands: [Expression], type: DataType = .text) -> Expression {
        let types: String = operands.map(\.type.name).joined(separator: ",")
        return .call("\(SearchFunctions.prefix)\(function)(\(types))", operands, type: type)
    }
}

extension ExpressionBinder {
    static func isSearch(_ name: String) -> Bool { SearchSignature.byName[name] != nil }

    /// nil unless the name and the operands are those of full-text search.
    static func search(_ name: String, _ given: [Bound], _ location: Int) throws(Failure) -> Bound? {
        guard let candidates: [SearchSignature] = SearchSignature.byName[name] else { return nil }
        var operands: [Bound] = name == "@@" && given.first?.ownType == .searchQuery ? given.reversed() : given
        if name == "@@", operands.count == 2, operands[0].type == .text,
            let document: Bound = try search("to_tsvector", [operands[0]], location)
        {
            operands = [document, try search("plainto_tsquery", [operands[1]], location) ?? operands[1]]
            for place in 0...1 { operands[place].expression = ConstantFolding.fold(operands[place].expression) }
        }
        // Other types have these names too.
        if ["@@", "||", "&&", "length"].contains(name), operands.allSatisfy({ $0.ownType == nil }) { return nil }
        for candidate in candidates {
            if let found: Bound = try candidate.call(operands, location) { return found }
        }
        return nil
    }
}

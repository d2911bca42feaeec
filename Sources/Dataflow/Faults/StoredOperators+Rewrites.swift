// Earlier versions of Dataprism had bugs that compiled some SQL statements into plans with another meaning. These plans
// are still stored in the catalog after an upgrade. The predicates here recognise them, so that `KnownFault` can have
// the affected views computed again.

extension StoredOperators {
    /// Whether a join may have kept only the *solved* form of its condition, in which the terms of a subtraction were
    /// moved across the comparison. That form is not equivalent for NULL, NaN or infinite values.
    ///
    /// The plan has lost the written condition, so the SQL text must tell whether there was a subtraction. A single
    /// difference of times or of integers was solved correctly.
    var joinsBySolvedCondition: Bool {
        let hasCondition: Bool = nodes.contains { node in
            switch node.kind {
            case .join(let join): join.condition != nil
            case .lookup(let lookup): lookup.join.condition != nil
            case .asOf: true
            default: false
            }
        }
        guard hasCondition else { return false }
        let text: String = definitions.map(\.statement).joined(separator: " ").lowercased()
        let differences: Set<Set<String>> = Self.differences(in: text)
        let cancelsTime: Bool = differences.count > 1 || !differences.isEmpty && text.contains("+ (")
        let subtractsEpochs: Bool = !differences.isEmpty && text.ranges(of: "epoch").count > 1
        return cancelsTime || subtractsEpochs || !differences.isEmpty && addsFractions
    }

    /// The words on both sides of each minus sign that no constant follows.
    private static func differences(in text: String) -> Set<Set<String>> {
        func isOfName(_ character: Character) -> Bool {
            character.isLetter || character.isNumber || "_.\"".contains(character)
        }
        let parts: [Substring] = text.split(separator: "-")
        var found: Set<Set<String>> = []
        for (before, after) in zip(parts, parts.dropFirst()) {
            let first = String(before.reversed().drop { !isOfName($0) }.prefix(while: isOfName).reversed())
            let second = String(after.drop { $0.isWhitespace || $0 == "(" }.prefix(while: isOfName))
            if second.first?.isNumber == false, second != "interval" { found.insert([first, second]) }
        }
        return found
    }

    /// Whether it adds or subtracts a value of a row that may be NaN.
    private var addsFractions: Bool {
        hasExpression { expression in
            guard case .call(let key, let operands, .numeric) = expression, ["+", "-"].contains(key.functionName) else {
                return false
            }
            return operands.contains(where: \.readsFraction)
        }
    }

    var comparesClockWithFractions: Bool {
        nodes.contains { if case .temporal = $0.kind { true } else { false } } && addsFractions
    }

    var castsTextToDate: Bool {
        hasExpression { expression in
            guard case .call(let key, let operands, let type) = expression, key.contains("cast_"), operands.count == 1
            else { return false }
            let from: DataType = operands[0].type.element ?? operands[0].type
            let to: DataType = type.element ?? type
            return [.text, .character].contains(from) && [.date, .timestamp, .timestamptz].contains(to.bound ?? to)
        }
    }

    /// Whether the versions of a table's rows are cast before a join finds them.
    var looksUpByCast: Bool {
        nodes.contains { node in
            guard case .asOf = node.kind else { return false }
            let right: [GraphNode] = catalog.operators(upTo: [node.inputs[1]])
            return right.contains { if case .versions = $0.kind { true } else { false } }
                && right.contains { $0.kind.expressions.contains(where: \.hasCast) }
        }
    }

    var hasRowValues: Bool { calls(["record_quote", "record_fields"]) }

    var searchesArraysOfAddresses: Bool {
        let inputs: [Relation] = definitions.flatMap(\.dependencies).compactMap { catalog[$0] } + [relation]
        let hasAddresses: Bool =
            inputs.flatMap(\.columns).contains { [.inet, .cidr].contains($0.modifier) }
            || calls(["network_inet", "network_cidr", "network_network"])
        let names: [String] = [
            "array_append", "array_prepend", "array_cat", "||", "array_remove", "array_replace", "array_position",
            "array_positions", "@>", "<@", "&&", "width_bucket", "network_text",
        ]
        return hasAddresses
            && hasExpression { expression in
                guard case .call(let key, let operands, _) = expression else { return false }
                return names.contains(key.functionName) && operands.contains { $0.type.element == .text }
            }
    }

    private func calls(_ names: [String]) -> Bool {
        hasExpression { if case .call(let key, _, _) = $0 { names.contains(key.functionName) } else { false } }
    }
}

extension Expression {
    fileprivate var readsFraction: Bool {
        if case .column(_, let type) = self { return [.numeric, .real, .double].contains(type) }
        return children.contains(where: \.readsFraction)
    }

    fileprivate var hasCast: Bool {
        if case .call(let key, _, _) = self, key.hasPrefix("cast_") { return true }
        return children.contains(where: \.hasCast)
    }
}

internal import CPgQuery

extension TreeReader {
    /// A statement about the session. nil for other statements.
    mutating func sessionCommand(_ node: Node) throws(Failure) -> SessionCommand? {
        if let command: TransactionCommand = try transactionCommand(node) { return .transaction(command) }
        let value = node.pointee
        switch value.node_case {
        case PG_QUERY__NODE__NODE_VARIABLE_SET_STMT:
            let set = value.variable_set_stmt.pointee
            let name = Self.string(set.name)
            switch set.kind {
            case PG_QUERY__VARIABLE_SET_KIND__VAR_SET_VALUE:
                let values = try arguments(Self.list(set.args, set.n_args))
                return .set(name: name, values.map { $0 ?? "" }.joined(separator: ", "))
            case PG_QUERY__VARIABLE_SET_KIND__VAR_SET_DEFAULT, PG_QUERY__VARIABLE_SET_KIND__VAR_RESET:
                return .set(name: name, nil)
            case PG_QUERY__VARIABLE_SET_KIND__VAR_RESET_ALL: return .resetAll
            default: throw .unsupported("this form of SET", at: 0, hint: "SET name = value")
            }
        case PG_QUERY__NODE__NODE_EXECUTE_STMT:
            let execute = value.execute_stmt.pointee
            return .execute(
                name: Self.string(execute.name), try arguments(Self.list(execute.params, execute.n_params)))
        case PG_QUERY__NODE__NODE_DEALLOCATE_STMT:
            let name = Self.string(value.deallocate_stmt.pointee.name)
            return .deallocate(name: name.isEmpty ? nil : name)
        default: return nil
        }
    }

    /// The texts of constants.
    private mutating func arguments(_ nodes: [Node]) throws(Failure) -> [String?] {
        var texts: [String?] = []
        for expression in try expressions(nodes) {
            switch expression.kind {
            case .null: texts.append(nil)
            case .integer(let value): texts.append("\(value)")
            case .unary("-", let operand):
                switch operand.kind {
                case .integer(let value): texts.append("-\(value)")
                case .number(let text): texts.append("-" + text)
                default: throw Self.noConstant(expression)
                }
            case .string(let text), .number(let text): texts.append(text)
            case .boolean(let value): texts.append(value ? "true" : "false")
            default: throw Self.noConstant(expression)
            }
        }
        return texts
    }

    private static func noConstant(_ expression: ExpressionSyntax) -> Failure {
        .unsupported("an argument that is no constant", at: expression.location, hint: "Write its value, in quotes.")
    }
}

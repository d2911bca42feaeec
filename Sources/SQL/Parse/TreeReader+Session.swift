internal import CPgQuery
internal import Dataflow

// Converts the statements that concern the client's session, such as SET, RESET, EXECUTE and DISCARD, from
// libpg_query's parse tree into a `SessionCommand`. It also parses the list of types in PREPARE, and lists of names
// such as a search path.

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
                var values: [String] = try arguments(Self.list(set.args, set.n_args))
                if name.lowercased() == "search_path" {
                    values = values.map { SQLText.name(typed: $0) == $0 ? $0 : SQLText.identifier($0) }
                }
                return .set(name: name, values.joined(separator: ", "), isLocal: set.is_local != 0)
            case PG_QUERY__VARIABLE_SET_KIND__VAR_SET_DEFAULT:
                return .set(name: name, nil, isLocal: set.is_local != 0)
            case PG_QUERY__VARIABLE_SET_KIND__VAR_RESET: return .reset(name: name)
            case PG_QUERY__VARIABLE_SET_KIND__VAR_RESET_ALL: return .reset(name: nil)
            default: throw .unsupported("this form of SET", at: 0, hint: "SET name = value")
            }
        case PG_QUERY__NODE__NODE_EXECUTE_STMT:
            let execute = value.execute_stmt.pointee
            return .execute(
                name: Self.string(execute.name), try expressions(Self.list(execute.params, execute.n_params)))
        case PG_QUERY__NODE__NODE_DEALLOCATE_STMT:
            let name = Self.string(value.deallocate_stmt.pointee.name)
            return .deallocate(name: name.isEmpty ? nil : name)
        case PG_QUERY__NODE__NODE_DISCARD_STMT:
            switch value.discard_stmt.pointee.target {
            case PG_QUERY__DISCARD_MODE__DISCARD_ALL: return .discardAll
            case PG_QUERY__DISCARD_MODE__DISCARD_PLANS: return .nothing(tag: "DISCARD PLANS")
            case PG_QUERY__DISCARD_MODE__DISCARD_SEQUENCES: return .nothing(tag: "DISCARD SEQUENCES")
            default: return .discardTemporary
            }
        case PG_QUERY__NODE__NODE_UNLISTEN_STMT:
            let name: String = Self.string(value.unlisten_stmt.pointee.conditionname)
            return .unlisten(name.isEmpty ? nil : name)
        case PG_QUERY__NODE__NODE_CONSTRAINTS_SET_STMT: return .nothing(tag: "SET CONSTRAINTS")
        default: return nil
        }
    }

    /// The texts of constants.
    private mutating func arguments(_ nodes: [Node]) throws(Failure) -> [String] {
        var texts: [String] = []
        for expression in try expressions(nodes) {
            switch expression.kind {
            case .null: texts.append("")
            case .integer(let value): texts.append("\(value)")
            case .string(let text), .number(let text): texts.append(text)
            case .boolean(let value): texts.append(value ? "true" : "false")
            case .cast(let operand, _):
                // `SET TIME ZONE INTERVAL '…'`.
                guard case .string(let text) = operand.kind else { throw Self.noConstant(expression) }
                texts.append("INTERVAL '\(text)'")
            default: throw Self.noConstant(expression)
            }
        }
        return texts
    }

    private static func noConstant(_ expression: ExpressionSyntax) -> Failure {
        .unsupported("an argument that is no constant", at: expression.location, hint: "Write its value, in quotes.")
    }
}

extension StatementParser {
    /// The list of types in PREPARE, if there is one.
    mutating func parameterTypes() throws(Failure) -> [ColumnSchema] {
        guard sees("(") else { return [] }
        let count: Int = try bracketCount()
        let inside: ArraySlice<Token> = rest.prefix(count - 1).dropFirst()
        let after: ArraySlice<Token> = rest.dropFirst(count - 1)
        var types: [ColumnSchema] = []
        rest = inside
        repeat {
            let cast: ExpressionSyntax = try postgres(self.count(before: [","]), after: "SELECT WHERE NULL::") {
                reader, node throws(Failure) in
                try reader.optional(node.pointee.select_stmt.pointee.where_clause)
                    ?? ExpressionSyntax(kind: .null, location: 0)
            }
            guard case .cast(_, let type) = cast.kind else {
                throw Failure(.syntaxError, "the text is not the name of a type", at: cast.location)
            }
            let isOID: Bool = type.name == "oid" && !type.isArray
            types.append(ColumnSchema(name: "", type: isOID ? .bigint : try TypeNames.resolve(type).type))
        } while take(",")
        rest = after
        try expect(")")
        return types
    }
}

extension SQLText {
    /// The names in a list such as `"$user", public`. nil if it is no such list.
    package static func names(listed text: String, by separator: Unicode.Scalar = ",") -> [String]? {
        var (names, name): ([String], [UInt8]) = ([], [])
        var (isQuoted, isGiven, previous): (Bool, Bool, UInt8) = (false, false, 0)
        for byte in text.utf8 {
            if byte == UInt8(ascii: "\"") {
                if !isQuoted, previous == byte { name.append(byte) }
                (isQuoted, isGiven) = (!isQuoted, true)
            } else if isQuoted {
                name.append(byte)
            } else if byte == UInt8(ascii: separator) {
                guard isGiven else { return nil }
                names.append(String(decoding: name, as: UTF8.self))
                (name, isGiven) = ([], false)
            } else if byte > 0x20 {
                name.append((0x41...0x5A).contains(byte) ? byte | 0x20 : byte)
                isGiven = true
            }
            previous = byte
        }
        guard !isQuoted, isGiven || names.isEmpty else { return nil }
        return (names + [String(decoding: name, as: UTF8.self)]).filter { !$0.isEmpty }
    }
}

internal import CPgQuery

// Converts BEGIN, COMMIT, ROLLBACK, savepoints and SET TRANSACTION from libpg_query's parse tree into a
// `TransactionCommand`, which the session carries out.

extension TreeReader {
    /// A statement about transactions. nil for other statements.
    func transactionCommand(_ node: Node) throws(Failure) -> TransactionCommand? {
        if node.pointee.node_case == PG_QUERY__NODE__NODE_VARIABLE_SET_STMT {
            let set: PgQuery__VariableSetStmt = node.pointee.variable_set_stmt.pointee
            guard set.kind == PG_QUERY__VARIABLE_SET_KIND__VAR_SET_MULTI else { return nil }
            switch Self.string(set.name) {
            case "TRANSACTION": return .set(Self.modes(Self.list(set.args, set.n_args)))
            case "SESSION CHARACTERISTICS": return .setDefault(Self.modes(Self.list(set.args, set.n_args)))
            default: throw .unsupported("SET TRANSACTION SNAPSHOT", at: 0, hint: "SET as_of reads an earlier epoch.")
            }
        }
        guard node.pointee.node_case == PG_QUERY__NODE__NODE_TRANSACTION_STMT else { return nil }
        let statement: PgQuery__TransactionStmt = node.pointee.transaction_stmt.pointee
        let modes: TransactionModes = Self.modes(Self.list(statement.options, statement.n_options))
        let savepoint: String = Self.string(statement.savepoint_name)
        switch statement.kind {
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_BEGIN: return .begin(modes, tag: "BEGIN")
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_START: return .begin(modes, tag: "START TRANSACTION")
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_COMMIT: return .commit(isChained: statement.chain != 0)
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_ROLLBACK: return .rollback(isChained: statement.chain != 0)
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_SAVEPOINT: return .savepoint(savepoint)
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_RELEASE: return .release(savepoint)
        case PG_QUERY__TRANSACTION_STMT_KIND__TRANS_STMT_ROLLBACK_TO: return .rollbackTo(savepoint)
        default: throw .unsupported("a prepared transaction", at: 0, hint: "Use COMMIT or ROLLBACK.")
        }
    }

    /// DEFERRABLE makes no difference: a transaction that only reads never fails because of others.
    private static func modes(_ nodes: [Node]) -> TransactionModes {
        var modes: TransactionModes = TransactionModes()
        for node in nodes where node.pointee.node_case == PG_QUERY__NODE__NODE_DEF_ELEM {
            let element: PgQuery__DefElem = node.pointee.def_elem.pointee
            guard let value: PgQuery__AConst = element.arg?.pointee.a_const?.pointee else { continue }
            switch string(element.defname) {
            case "transaction_isolation":
                modes.isolation = TransactionModes.Isolation(rawValue: string(value.sval?.pointee.sval))
            case "transaction_read_only": modes.isReadOnly = (value.ival?.pointee.ival ?? 0) != 0
            default: break
            }
        }
        return modes
    }
}

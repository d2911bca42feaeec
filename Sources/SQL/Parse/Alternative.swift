internal import CPgQuery

/// Hints about what to use instead of an unsupported statement.
enum Alternative {
    static func hint(_ node: TreeReader.Node) -> String? {
        let value = node.pointee
        switch value.node_case {
        case PG_QUERY__NODE__NODE_UPDATE_STMT:
            let table = name(value.update_stmt.pointee.relation)
            return
                "In a table with a primary key a new row replaces the old one: INSERT INTO \(table) VALUES (…) with the same key."
        case PG_QUERY__NODE__NODE_MERGE_STMT:
            let table = name(value.merge_stmt.pointee.relation)
            return "In a table with a primary key INSERT INTO \(table) VALUES (…) adds a row or replaces it."
        case PG_QUERY__NODE__NODE_DELETE_STMT:
            let table = name(value.delete_stmt.pointee.relation)
            return
                "A record with the key and \"_deleted\": true deletes a row of a table with a primary key: POST /topics/\(table)/records with {\"_deleted\":true,\"id\":1}. Other rows can be left out by a view's WHERE."
        case PG_QUERY__NODE__NODE_TRUNCATE_STMT:
            return "A view's WHERE leaves old rows out; dataprism admin trim deletes old records that no view needs."
        case PG_QUERY__NODE__NODE_INDEX_STMT, PG_QUERY__NODE__NODE_REINDEX_STMT:
            return
                "A materialized view is kept by its key, so reads by that are quick: group by the columns that you look for."
        case PG_QUERY__NODE__NODE_ALTER_TABLE_STMT, PG_QUERY__NODE__NODE_RENAME_STMT,
            PG_QUERY__NODE__NODE_ALTER_OBJECT_SCHEMA_STMT:
            return
                "Create another table over the same records, with WITH (topic = '…'), or change the pipeline's file and run it with --replace."
        case PG_QUERY__NODE__NODE_CLUSTER_STMT:
            return "There is no need to: state is tidied as it changes."
        case PG_QUERY__NODE__NODE_CREATE_FUNCTION_STMT, PG_QUERY__NODE__NODE_DO_STMT, PG_QUERY__NODE__NODE_CALL_STMT:
            return "Write the expression into a view; other views can read that."
        case PG_QUERY__NODE__NODE_CREATE_TRIG_STMT, PG_QUERY__NODE__NODE_RULE_STMT:
            return "A materialized view over the table follows every change."
        case PG_QUERY__NODE__NODE_CREATE_SEQ_STMT:
            return "Events bring their own ids; _offset numbers a partition's records."
        case PG_QUERY__NODE__NODE_CREATE_ENUM_STMT, PG_QUERY__NODE__NODE_CREATE_DOMAIN_STMT: return "Use text."
        case PG_QUERY__NODE__NODE_LISTEN_STMT, PG_QUERY__NODE__NODE_NOTIFY_STMT:
            return "Ask a materialized view again and again: \\watch does it in the console."
        default: return nil
        }
    }

    private static func name(_ relation: UnsafeMutablePointer<PgQuery__RangeVar>?) -> String {
        relation.map { TreeReader.string($0.pointee.relname) } ?? "…"
    }
}

internal import Actors
internal import CMariaDB
internal import Dataflow

// The queries of MySQL's and MariaDB's catalogue. They describe tables in Dataprism's types, and find the settings and
// rights that a source or a sink lacks, each with the statement that mends it.

extension MySQLSession {
    static let noSuchTable: UInt32 = 1146

    func naming(_ table: RemoteTable, schema: String = "table_schema") -> String {
        "\(schema) = \(literal(table.schema)) AND table_name = \(literal(table.name))"
    }

    func tables() throws(ConnectorError) -> [RemoteTable] {
        try query(
            """
            SELECT table_schema, table_name FROM information_schema.tables WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')
            AND table_schema NOT IN ('mysql', 'sys', 'performance_schema') ORDER BY 1, 2
            """
        ).map { RemoteTable(schema: $0[0] ?? "", name: $0[1] ?? "") }
    }

    func describe(_ name: String) throws(ConnectorError) -> RemoteTable? {
        let parts: [String] = RemoteTable.parts(of: name)
        guard parts.count <= 2 else { return nil }
        var table: RemoteTable = RemoteTable(
            schema: parts.count == 2 ? parts[0] : access.database, name: parts[parts.count - 1])
        let found: [[String?]] = try query(
            "SELECT table_schema, table_name, table_type FROM information_schema.tables WHERE \(naming(table))")
        guard let head: [String] = found.first?.map({ $0 ?? "" }) else { return nil }
        (table.schema, table.name) = (head[0], head[1])
        if head[2] != "BASE TABLE" {
            table.obstacle = "\(table.fullName) is a \(head[2].lowercased()): poll it, with the option cursor"
        }
        let seesAll: Bool
        do throws(ConnectorError) {
            seesAll = try may { () throws(ConnectorError) in
                try query("PREPARE trial FROM \(literal("SELECT * FROM \(self.name(of: table))"))")
            }
        } catch {
            guard mysql_errno(handle) == Self.noSuchTable else { throw error }
            return nil
        }
        if !seesAll {
            table.obstacle =
                "the user may see only some columns of \(table.fullName), so they cannot be found in the binary log, which "
                + "shows it all of them anyway: run GRANT SELECT ON \(self.name(of: table)) TO \(try grantee)"
        }
        // MariaDB's JSON is a text with a check.
        let checks: [String?] = Array(
            try query(
                isMariaDB
                    ? "SELECT check_clause FROM information_schema.check_constraints WHERE \(naming(table, schema: "constraint_schema"))"
                    : "SELECT NULL"
            ).joined())
        let rows: [[String?]] = try query(
            """
            SELECT column_name, column_type, character_set_name, numeric_precision, numeric_scale, is_nullable
            FROM information_schema.columns WHERE \(naming(table)) ORDER BY ordinal_position
            """)
        for row in rows {
            var column: RemoteColumn = RemoteColumn(
                name: row[0] ?? "", id: table.columns.count + 1, declared: row[1] ?? "", type: .text)
            (column.type, column.modifier) = Self.type(
                of: column, precision: Int(row[3] ?? "") ?? 0, scale: Int(row[4] ?? "") ?? 0)
            if checks.contains("json_valid(\(quoted(column.name)))") { (column.type, column.modifier) = (.json, nil) }
            column.charset = row[2].flatMap { $0.hasPrefix("utf8") || $0 == "ascii" ? nil : $0 }
            column.isLogged = BinlogValues.canRead(column)
            // The catalogue has a question mark for each character of four bytes.
            if seesAll, row[2] == "utf8mb4", column.declared.utf8.contains(UInt8(ascii: "?")) {
                if isMariaDB {
                    column.labels = try labels(of: column, in: table)
                } else if try self.row("SELECT @@binlog_row_metadata", count: 1)[0] != "FULL" {
                    table.caveat =
                        "emoji in the labels of \"\(column.name)\" of \(table.fullName) come as question marks. If it has "
                        + "any, run SET PERSIST binlog_row_metadata = FULL, and reset the source"
                }
            }
            table.columns.append(column)
        }
        let required: Set<String?> = Set(rows.filter { $0[5] == "NO" }.map { $0[0] })
        table.uniques = try uniqueIndexes(of: table)
        // MariaDB has one for each long unique index, and MySQL for each indexed expression.
        table.hiddenCount =
            try query(
                "SELECT 1 FROM information_schema.statistics WHERE \(naming(table)) "
                    + "AND (index_type = 'HASH' AND seq_in_index = 1 OR column_name IS NULL)"
            ).count
        table.key = table.uniques?.first { $0.allSatisfy(required.contains) } ?? []
        table.identity = table.columns.map(\.name)
        if table.obstacle == nil, let key: String = try unloggedCascade(of: table) {
            table.caveat = "the binary log lacks the changes that the foreign key \(key) makes in \(table.fullName)"
        }
        return table
    }

    /// Has MariaDB turn each number into a value of the column's type: a recursive query has the types of its first
    /// row.
    private func labels(of column: RemoteColumn, in table: RemoteTable) throws(ConnectorError) -> [String] {
        let count: Int = BinlogValues.labels(in: column.declared).count
        try query("SET max_recursive_iterations = 65536")
        return try query(
            """
            WITH RECURSIVE dataprism_labels (n, label) AS (
                SELECT 0, t.\(quoted(column.name)) FROM (SELECT 1) one LEFT JOIN \(name(of: table)) t ON false
                UNION ALL SELECT n + 1, \(column.family == "set" ? "1 << n" : "n + 1") FROM dataprism_labels WHERE n < \(count))
            SELECT label FROM dataprism_labels WHERE n > 0 ORDER BY n
            """
        ).map { $0[0] ?? "" }
    }

    /// The triggers, views, routines and foreign keys that the user may see. Each has the name by which a statement
    /// sets it off.
    func programs() throws(ConnectorError) -> [(name: String, body: LoggedStatement)] {
        // A text in double quotes may be a name.
        let client = ClientSettings(mode: ClientSettings.ansiQuotes, isMariaDB: isMariaDB)
        return try query(
            """
            SELECT event_object_table, action_statement FROM information_schema.triggers
            UNION ALL SELECT table_name, view_definition FROM information_schema.views WHERE table_schema <> 'sys'
            UNION ALL SELECT routine_name, routine_definition FROM information_schema.routines WHERE routine_schema <> 'sys'
            UNION ALL SELECT referenced_table_name, concat('`', replace(table_name, '`', '``'), '`')
            FROM information_schema.referential_constraints
            WHERE update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL')
            """
        ).map { row in
            let tokens: [StatementToken] = StatementLexer.tokens(ofUTF8: Array((row[1] ?? "").utf8), client)
            return (row[0] ?? "", LoggedStatement(tokens, client: client, database: "", foldsNames: true))
        }
    }

    /// Returns the columns of each unique index. The primary key comes first.
    func uniqueIndexes(of table: RemoteTable) throws(ConnectorError) -> [[String]] {
        var indexes: [[String]] = []
        for row in try query(
            """
            SELECT seq_in_index, column_name FROM information_schema.statistics WHERE \(naming(table)) AND non_unique = 0
            ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index
            """)
        {
            if row[0] == "1" || indexes.isEmpty { indexes.append([]) }
            indexes[indexes.count - 1].append(row[1] ?? "")
        }
        return indexes
    }

    private static func type(of column: RemoteColumn, precision: Int, scale: Int) -> (DataType, TypeModifier?) {
        let isUnsigned: Bool = column.declared.contains("unsigned")
        let wide: (DataType, TypeModifier?) = (.numeric, .numeric(NumericModifier(precision: 20, scale: 0)))
        return switch column.family {
        case "tinyint", "year": (.smallint, nil)
        case "smallint": (isUnsigned ? .integer : .smallint, nil)
        case "mediumint": (.integer, nil)
        case "int": (isUnsigned ? .bigint : .integer, nil)
        case "bigint": isUnsigned ? wide : (.bigint, nil)
        case "bit": precision == 64 ? wide : (.bigint, nil)
        case "decimal": (.numeric, .numeric(NumericModifier(precision: precision, scale: scale)))
        case "float": (.real, nil)
        case "double": (.double, nil)
        case "date": (.date, nil)
        case "datetime": (.timestamp, nil)
        case "timestamp": (.timestamptz, nil)
        // It goes from −838 to 838 hours.
        case "time": (.interval, nil)
        case "json": (.jsonb, nil)
        case "uuid": (.uuid, nil)
        case "char", "varchar", "enum", "set", "inet4", "inet6": (.text, nil)
        default: (column.family.hasSuffix("text") ? .text : .bytea, nil)
        }
    }

    var grantee: String {
        get throws(ConnectorError) {
            let parts: [Substring] = try row("SELECT current_user()", count: 1)[0].split(separator: "@")
            return literal(parts.dropLast().joined(separator: "@")) + "@" + literal(String(parts.last ?? ""))
        }
    }

    /// Runs `statement`, and returns false if the server refuses it for a missing right. Any other error is thrown.
    func may(_ statement: () throws(ConnectorError) -> Void) throws(ConnectorError) -> Bool {
        do throws(ConnectorError) { try statement() } catch {
            guard [1044, 1045, 1142, 1143, 1227].contains(mysql_errno(handle)) else { throw error }
            return false
        }
        return true
    }

    func missing(toCapture table: RemoteTable?, _ options: OptionValues) throws(ConnectorError) -> [String] {
        let facts: [String] = try row("SELECT @@log_bin, @@global.binlog_format, @@global.binlog_row_image", count: 3)
        guard facts[0] == "1" else {
            return ["the server has no binary log: start it with log_bin and binlog_format = ROW"]
        }
        var missing: [String] = []
        for (name, value, wanted) in [("binlog_format", facts[1], "ROW"), ("binlog_row_image", facts[2], "FULL")]
        where !value.hasPrefix(wanted) {
            missing.append(
                "\(name) is \(value): run SET GLOBAL \(name) = '\(wanted)', and put that into the server's settings")
        }
        var (status, rights): ([String], [String]) = ([], [])
        if try !may({ () throws(ConnectorError) in status = try logStatus() }) { rights.append("REPLICATION CLIENT") }
        let hosts: [String] = [String(cString: handle.pointee.host)]
        if try !BinlogStream.isAllowed(MySQLSession(access, hosts: hosts)) { rights.append("REPLICATION SLAVE") }
        // MySQL shows other users' commits only with this right.
        if !isMariaDB,
            try !may({ () throws(ConnectorError) in try query("SELECT 1 FROM information_schema.innodb_trx LIMIT 1") })
        {
            rights.append("PROCESS")
        }
        if !rights.isEmpty {
            missing.append(
                "the user lacks rights: run GRANT \(rights.joined(separator: ", ")) ON *.* TO \(try grantee)")
        }
        guard let table, status.count >= 4 else { return missing }
        if table.columns.contains(where: { $0.family == "json" }), !isMariaDB,
            try row("SELECT @@global.binlog_row_value_options", count: 1)[0] == "PARTIAL_JSON"
        {
            missing.append(
                "binlog_row_value_options is PARTIAL_JSON, so the log has only parts of the JSON values of \(table.fullName): "
                    + "run SET PERSIST binlog_row_value_options = ''")
        }
        return missing + (try whyUnlogged(table).map { [$0] } ?? [])
    }

    /// Why the binary log lacks changes of a table. nil if it has all.
    func whyUnlogged(_ table: RemoteTable) throws(ConnectorError) -> String? {
        let lists: [[Substring]] = try logStatus()[2...3].map { $0.split(separator: ",") }
        if !lists[0].isEmpty && !lists[0].contains(table.schema[...]) || lists[1].contains(table.schema[...]) {
            return "the binary log leaves out \(table.schema): change binlog_do_db or binlog_ignore_db"
        }
        return try unloggedReplication().flatMap { $0.isFiltered ? nil : $0.problem }
    }

    /// Reports a replica that does not log its primary's changes. With replication filters, a table may still be
    /// written only by this server.
    func unloggedReplication() throws(ConnectorError) -> (problem: String, isFiltered: Bool)? {
        let word: String = !isMariaDB && mysql_get_server_version(handle) >= 80_026 ? "replica" : "slave"
        guard ["0", "OFF"].contains(try row("SELECT @@log_\(word)_updates", count: 1)[0]) else { return nil }
        let filters: [String?]
        if isMariaDB {
            guard try row("SHOW GLOBAL STATUS LIKE 'Slaves_running'", count: 2)[1] != "0" else { return nil }
            filters = try query("SHOW GLOBAL VARIABLES WHERE variable_name RLIKE '^replicate_.*(do|ignore)_'").map {
                $0[1]
            }
        } else {
            guard
                let status: [String?] = try query("SHOW \(word) STATUS").first(where: {
                    $0.count > 17 && $0[11] == "Yes"
                })
            else { return nil }
            filters = Array(status[12...17])
        }
        return (
            "the server is a replica that does not log its primary's changes: start it with log_\(word)_updates",
            filters.contains { $0?.isEmpty == false }
        )
    }

    func missing(toWrite table: RemoteTable, exists: Bool) throws(ConnectorError) -> [String] {
        let (full, column): (String, String) = (name(of: table), quoted(table.columns.first?.name ?? "a"))
        let tries: [String] =
            exists
            ? [
                "DELETE FROM \(full) WHERE \(column) IS NULL", "UPDATE \(full) SET \(column) = \(column)",
                "INSERT INTO \(full) () VALUES ()",
            ] : ["CREATE TABLE \(full) (a int)"]
        // Preparing a statement checks its rights, and changes nothing.
        for statement in tries
        where try !may({ () throws(ConnectorError) in try query("PREPARE trial FROM \(literal(statement))") }) {
            return [
                "the user may not write \(table.fullName): run GRANT SELECT, INSERT, UPDATE, DELETE"
                    + "\(exists ? "" : ", CREATE") ON \(full) TO \(try grantee)"
            ]
        }
        let plain: [[String?]] = try query(
            "SELECT engine FROM information_schema.tables WHERE \(naming(table)) AND engine IN ('MyISAM', 'Aria', 'MEMORY', 'CSV')"
        )
        return plain.map { _ in "\(table.fullName) has no transactions: run ALTER TABLE \(full) ENGINE = InnoDB" }
    }
}

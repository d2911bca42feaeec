internal import Actors
internal import CMariaDB
internal import Dataflow

/// What the server's catalogue says.
extension MySQLSession {
    private func naming(_ table: RemoteTable, schema: String = "table_schema") -> String {
        "\(schema) = \(literal(table.schema)) AND table_name = \(literal(table.name))"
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
            table.columns.append(column)
        }
        let required: Set<String?> = Set(rows.filter { $0[5] == "NO" }.map { $0[0] })
        table.key = try uniqueIndexes(of: table).first { $0.allSatisfy(required.contains) } ?? []
        table.identity = table.columns.map(\.name)
        let cascades: [[String?]] = try query(
            """
            SELECT constraint_name FROM information_schema.referential_constraints
            WHERE \(naming(table, schema: "constraint_schema"))
            AND (update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL'))
            """)
        if let key: String = cascades.first?[0], isMariaDB || mysql_get_server_version(handle) < 90_600 {
            table.caveat = "the binary log lacks the changes that the foreign key \(key) makes in \(table.fullName)"
        }
        return table
    }

    /// The columns of each. The primary key comes first.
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

    private var grantee: String {
        get throws(ConnectorError) {
            let parts: [Substring] = try row("SELECT current_user()", count: 1)[0].split(separator: "@")
            return literal(parts.dropLast().joined(separator: "@")) + "@" + literal(String(parts.last ?? ""))
        }
    }

    /// Whether the server takes a statement. It throws unless a right is what is missing.
    private func may(_ statement: () throws(ConnectorError) -> Void) throws(ConnectorError) -> Bool {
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
        let lists: [[Substring]] = status[2...3].map { $0.split(separator: ",") }
        if !lists[0].isEmpty && !lists[0].contains(table.schema[...]) || lists[1].contains(table.schema[...]) {
            missing.append("the binary log leaves out \(table.schema): change binlog_do_db or binlog_ignore_db")
        }
        return missing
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

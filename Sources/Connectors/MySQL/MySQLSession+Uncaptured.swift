internal import Actors
internal import CMariaDB
internal import Dataflow
internal import Reading

/// Finds the changes to a MySQL table that a source would silently miss: the cascades of foreign keys, which the binary
/// log may lack, and the updates and deletions of a source without a key. Such a source is refused with a remedy.
extension MySQLSession {
    private static let lacksPrivilege: UInt32 = 1227

    /// Whether the binary log has the rows that foreign keys change. MySQL logs them since 9.6, unless InnoDB is told
    /// to make these changes itself. A replica makes them as its source has, and nothing says how that was.
    func logsCascades() throws(ConnectorError) -> Bool {
        guard !isMariaDB, mysql_get_server_version(handle) >= 90_600 else { return false }
        do throws(ConnectorError) {
            guard try query("SHOW REPLICA STATUS").isEmpty else { return false }
        } catch {
            // A user who only polls or writes needs no such right, and reads no binary log.
            guard mysql_errno(handle) == Self.lacksPrivilege else { throw error }
            return false
        }
        return try query("SHOW GLOBAL VARIABLES LIKE 'innodb_native_foreign_keys'").first?[1] != "ON"
    }

    /// The name of a foreign key whose changes of this table are not in the binary log.
    func unloggedCascade(of table: RemoteTable) throws(ConnectorError) -> String? {
        guard try !logsCascades() else { return nil }
        // MariaDB's information_schema hides foreign keys from a user who may only select.
        let definition: String
        do throws(ConnectorError) { definition = try row("SHOW CREATE TABLE \(name(of: table))", count: 2)[1] } catch {
            guard mysql_errno(handle) == Self.noSuchTable else { throw error }
            return nil
        }
        var items: ArraySlice<StatementToken> = StatementLexer.tokens(
            ofUTF8: Array(definition.utf8), ClientSettings(isMariaDB: isMariaDB)
        ).drop { $0.keyword != "(" }.dropFirst()
        while !items.isEmpty {
            var item: ArraySlice<StatementToken> = items.takeListItem()
            if item.skip("CONSTRAINT"), item.definesCascade { return item.takeName() }
        }
        return nil
    }

    /// Returns why a source would miss updates or deletions of the table, and what to do. It is nil if the source would
    /// miss none, if it asks for inserts only, or if an earlier version of Dataprism has created it.
    func uncapturedChanges(of table: RemoteTable, for source: TableSchema) throws(ConnectorError) -> String? {
        guard source.rules.refusesUnsafeDefinitions, !source.takesInsertsOnly, table.obstacle == nil else {
            return nil
        }
        let alternative = "or give the source inserts_only = true, if it needs only the inserted rows"
        if let key: String = try unloggedCascade(of: table) {
            return
                "the foreign key \(key) changes rows of \(table.fullName) when the row that they refer to changes, and this "
                + "server's binary log may lack such changes. Make the foreign key RESTRICT, or read from a primary of "
                + "MySQL 9.6 or later without innodb_native_foreign_keys, \(alternative)"
        }
        guard source.primaryKey.isEmpty else { return nil }
        let remedy: String =
            table.key.isEmpty
            ? "Declare the column \(TableSchema.numberColumn) uuid PRIMARY KEY and keep copy = true"
            : "Declare PRIMARY KEY (\(table.key.joined(separator: ", ")))"
        return "the source has no key, so it cannot follow the updates and deletions of \(table.fullName). \(remedy), "
            + alternative
    }
}

// A table refuses records that are too large. This file chooses the limit: 1 MB for most tables, and 64 MB for tables
// that copy a database. Tables created by older software keep the lower limit (their *reading rules* say so), because
// reading the log again must refuse the same records.

extension TableSchema {
    /// The most bytes of a record in most tables.
    package static let standardRecordBytesMax: Int = 1 << 20
    /// The most bytes of a record that holds a row of a database. Nobody can ask the database's users for smaller rows.
    package static let databaseRecordBytesMax: Int = 64 << 20

    /// Whether its records are the rows of a table in PostgreSQL or MySQL.
    package var holdsDatabaseRows: Bool { connector == "postgres" || connector == "mysql" }

    /// The most bytes of a record that this table reads. Tables with earlier rules have refused larger records, and a
    /// replay must refuse them again.
    package var recordBytesMax: Int {
        holdsDatabaseRows && rules.allowsLargeDatabaseRows
            ? Self.databaseRecordBytesMax : Self.standardRecordBytesMax
    }
}

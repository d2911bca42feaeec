// The limit on the size of a table's records. It depends on where the records come from, and on the table's reading
// rules.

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

internal import Actors
internal import CPQ

/// Lets a PostgreSQL sink send many rows with `COPY`, which the server reads much faster than a list of values in a
/// statement.
extension PostgresSession {
    private static let temporaryTable: String = "pg_temp._dataprism_rows"
    private static let messageBytes: Int = 256 << 10

    /// Copies rows into a temporary table, and runs a statement over them. Call it within a transaction.
    ///
    /// - Parameters:
    ///   - rows: each has the literals of its values, between commas.
    ///   - columns: a query whose columns have the types of these values.
    ///   - statement: gets a query for the rows.
    func load(_ rows: some Sequence<ArraySlice<UInt8>>, like columns: String, for statement: (String) -> String)
        throws(ConnectorError)
    {
        let table: String = Self.temporaryTable
        // A quote within a literal is doubled, as in CSV.
        try query(
            "CREATE TABLE \(table) AS \(columns) WITH NO DATA; COPY \(table) FROM STDIN (FORMAT csv, QUOTE '''', NULL 'NULL')"
        )
        var lines: [UInt8] = []
        for row in rows {
            lines += row
            lines.append(UInt8(ascii: "\n"))
            guard lines.count >= Self.messageBytes else { continue }
            try send(lines)
            lines.removeAll(keepingCapacity: true)
        }
        try send(lines)
        guard PQputCopyEnd(handle, nil) == 1 else { throw failure }
        try flush()
        _ = try results()
        try query("\(statement("TABLE " + table)); DROP TABLE \(table)")
    }

    private func send(_ lines: [UInt8]) throws(ConnectorError) {
        let isQueued: Bool = lines.withUnsafeBytes {
            PQputCopyData(handle, $0.baseAddress?.assumingMemoryBound(to: CChar.self), Int32($0.count)) == 1
        }
        guard isQueued else { throw failure }
        try flush()
    }
}

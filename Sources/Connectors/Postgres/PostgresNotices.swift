internal import Actors
internal import Dataflow

/// Warns the owner of a PostgreSQL database about the side effects of change data capture, such as a replication slot
/// that can fill the disk. `CREATE SOURCE` and `CHECK CONNECTOR` show these texts.
extension PostgresSession {
    /// Returns the notice for a new source. A table without columns stands for all sources that `CREATE SOURCES` makes.
    /// Returns nil if the source has no key that it could lose, or is polled.
    @Sendable static func notice(of table: TableSchema) -> String? {
        guard table.options["cursor"] == nil else { return nil }
        guard !table.columns.isEmpty else { return lostKeyNotice(nil) }
        return table.primaryKey.isEmpty || table.isNumbered ? nil : lostKeyNotice(table.remoteName)
    }

    private static func lostKeyNotice(_ table: String?) -> String {
        "as with any logical subscriber, PostgreSQL refuses UPDATE and DELETE on \(table ?? "a captured table") after a "
            + "migration has dropped its key, until the source has noticed that or the key is back. To prevent that, run "
            + "ALTER TABLE \(table ?? "name") REPLICA IDENTITY FULL before such a migration. "
            + "PostgreSQL also refuses to make a captured table unlogged"
    }

    /// Returns the notes for a check of a connection, or of one of its sources.
    func captureNotes(_ options: OptionValues, hasTable: Bool) throws(ConnectorError) -> [String] {
        var notes: [String] = hasTable ? [] : [Self.lostKeyNotice(nil)]
        if let size: String = options.text(SlotLimit.option.name), SlotLimit.bytes(options) != nil {
            notes.append(
                "paused or stopped sources give their slot up when the server keeps \(size) of its log for them, and copy "
                    + "their tables again later. The connection's option \(SlotLimit.option.name) sets that limit")
        }
        if try row("SELECT current_setting('max_slot_wal_keep_size', true)", count: 1)[0] == "-1" {
            notes.append(
                "while no node runs, nothing limits the log that the server keeps for a slot, and its disk can fill up: "
                    + "run ALTER SYSTEM SET max_slot_wal_keep_size = '10GB', or another size that the disk has room for"
            )
        }
        if encodingName == ServerEncoding.unchecked {
            notes.append(
                "the database has the encoding \(encodingName), so its texts are read as UTF-8, and other bytes become U+FFFD"
            )
        }
        return notes
    }
}

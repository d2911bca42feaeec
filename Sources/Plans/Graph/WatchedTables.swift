// Some views show a row only once a table's *watermark*, the event time that its input has reached, has passed the row.
// If that table reads a file just once, its watermark stops at the end of the file, and the last rows could wait for
// ever. The code that deals with this case asks the two questions here: which tables' watermarks a plan waits for, and
// whether a table reads its files only once.

extension Sequence<GraphNode> {
    /// The tables whose watermarks decide which rows these nodes show.
    package var watchedTables: Set<RelationID> {
        var tables: Set<RelationID> = []
        for node in self { if case .watermark(let ids) = node.kind { tables.formUnion(ids) } }
        return tables
    }
}

extension TableSchema {
    /// Whether it reads files, and ends with their last records.
    package var readsFilesOnce: Bool { connector == "file" && !followsFiles }

    /// Whether the option `follow` is on. The first versions of Dataprism accepted several words for true.
    package var followsFiles: Bool { ["true", "on", "yes", "1"].contains(options["follow"]) }
}

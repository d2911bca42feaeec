// Two questions about watermarks: which tables' watermarks a graph waits for, and whether a table reads its files only
// once, so that its input comes to an end.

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

    /// Whether it has the option `follow`. The first releases took several words for true.
    package var followsFiles: Bool { ["true", "on", "yes", "1"].contains(options["follow"]) }
}

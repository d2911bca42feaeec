package import Dataflow
package import Log
internal import Synchronization

/// A cache of one reusable object (a *tool*) for each table, such as the decoder that validates the records which
/// clients append. Making a decoder costs as much as decoding a hundred records, which would dominate an append of only
/// a few. A caller takes the tool out while it uses it, so the tool need not be thread-safe.
package final class TableTools<Tool: AnyObject>: Sendable {
    // SAFETY: a tool is either here, or with the one thread that has taken it out.
    private struct Entry: @unchecked Sendable {
        let schema: TableSchema
        let tool: Tool
    }

    private let entries = Mutex<[RelationID: Entry]>([:])

    private static var tablesMax: Int { 64 }
    /// Larger appends get a tool that is not cached, because a tool keeps buffers as large as its last records.
    static var recordBytesMax: Int { 16 << 10 }

    package init() {}

    /// Runs `body` with the cached tool for exactly this schema, or with a new one from `make`.
    package func use<Value>(for records: RecordSet, of schema: TableSchema, make: () -> Tool, _ body: (Tool) -> Value)
        -> Value
    {
        guard records.bytes.count <= Self.recordBytesMax else { return body(make()) }
        let kept: Entry? = entries.withLock { $0.removeValue(forKey: schema.id) }
        let entry: Entry = if let kept, kept.schema == schema { kept } else { Entry(schema: schema, tool: make()) }
        let value = body(entry.tool)
        entries.withLock { entries in
            if entries.count >= Self.tablesMax { entries = [:] }
            entries[schema.id] = entry
        }
        return value
    }
}

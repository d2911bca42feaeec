package import Dataflow

// Finds the views that use a table's metadata columns. These columns tell where and when a record was appended, so
// their values change if the table's rows are written to the log again.

extension Catalog {
    /// The views that name `_partition`, `_offset` or `_append_time` of a table. Call it on a compiler's thread.
    package func views(namingMetadataOf table: Relation) -> [Relation] {
        let places: Range<Int> = table.columns.count..<table.columns.count + TableSchema.metadataColumns.count
        return state.readers(of: table.id).compactMap { entry($0) }.filter { view in
            view.kind != .sink && view.schema == nil && view.function == nil
                && places.contains { view.uses(column: $0, of: table, in: self) }
        }
    }
}

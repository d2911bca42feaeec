package import Dataflow

// Each table has the metadata columns `_partition`, `_offset` and `_append_time`, which tell where and when a row's
// record was appended to the log. If a change writes the table's rows to the log again, these values change, and so do
// the results of views that use them. This file finds those views.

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

/// A table may have many columns of which a query reads only a few. Filling the others in every batch of rows would be
/// wasted work, but leaving them out would shift the columns' positions. This type supplies a placeholder column of
/// NULLs instead. All batches share the same buffers, so the placeholder is never filled or copied again.
package struct UnreadColumn {
    private var nulls: Column

    package init(_ type: DataType) { nulls = Column(nulls: 0, of: type) }

    package mutating func column(count: Int) -> Column {
        if nulls.count < count {
            // The spare rows let small batches be concatenated without new buffers.
            nulls = Column(nulls: max(count, 32), of: nulls.type)
            nulls.values.unreadRows = nulls.count
            nulls.validity?.words.unreadRows = nulls.count
        }
        return nulls.prefix(count)
    }
}

extension Column {
    /// Whether this column comes from an ``UnreadColumn`` whose buffers have room for `rows` rows.
    func isUnread(upTo rows: Int) -> Bool {
        values.unreadRows >= max(rows, 1) && validity?.words.unreadRows ?? 0 >= max(rows, 1)
    }
}

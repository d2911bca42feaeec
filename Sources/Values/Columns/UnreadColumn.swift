/// Supplies NULLs in place of a column that no operator reads. All batches share these NULLs.
package struct UnreadColumn {
    private var nulls: Column

    package init(_ type: DataType) { nulls = Column(nulls: 0, of: type) }

    package mutating func column(count: Int) -> Column {
        if nulls.count < count {
            // The buffers have room for small batches that are joined.
            nulls = Column(nulls: max(count, 32), of: nulls.type)
            nulls.values.unreadRows = nulls.count
            nulls.validity?.words.unreadRows = nulls.count
        }
        return nulls.prefix(count)
    }
}

extension Column {
    /// Whether it is an ``UnreadColumn`` whose buffers suffice for so many rows.
    func isUnread(upTo rows: Int) -> Bool {
        values.unreadRows >= max(rows, 1) && validity?.words.unreadRows ?? 0 >= max(rows, 1)
    }
}

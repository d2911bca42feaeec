/// NULLs that stand in for a column that nobody reads. All batches share them.
package struct UnreadColumn {
    private var nulls: Column

    package init(_ type: DataType) { nulls = Column(nulls: 0, of: type) }

    package mutating func column(count: Int) -> Column {
        if nulls.count < count { nulls = Column(nulls: count, of: nulls.type) }
        return nulls.prefix(count)
    }
}

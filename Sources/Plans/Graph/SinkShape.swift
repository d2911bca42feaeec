/// Columns that a sink had before a release. A batch that was on its way then still has them.
package struct SinkShape: Hashable, Sendable, Codable {
    /// The ``SinkInput/sequence`` of the last input with these columns.
    package var lastInput: Int64
    package var columns: [ColumnSchema]
    package var key: [Int]

    package init(lastInput: Int64, columns: [ColumnSchema], key: [Int]) {
        self.lastInput = lastInput
        self.key = key
        self.columns = columns.map { ColumnSchema(name: $0.name, type: $0.type, isNullable: $0.isNullable) }
    }
}

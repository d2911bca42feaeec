internal import Dataflow

/// The data files of an Iceberg table never change, so other engines may delete rows by adding an *equality delete
/// file*. It lists values of some columns, such as `id = 7`, and deletes the rows with these values from all older data
/// files, which are those with a lower *sequence number*. When Dataprism reads such a table, this type collects the
/// listed values as hashes, and finds the positions of the deleted rows.
package struct EqualityDeletes {
    /// For each hash of values, the highest sequence number of a delete file that has these values.
    private var sequences: [RowHash: Int] = [:]

    package init() {}

    package mutating func add(_ values: [RowHash], sequence: Int) {
        sequences.merge(values.lazy.map { ($0, sequence) }, uniquingKeysWith: max)
    }

    /// Returns the positions of the rows of a data file that are deleted.
    package func positions(among values: [RowHash], from first: Int, sequence: Int) -> [Int64] {
        values.indices.filter { sequences[values[$0]] ?? .min > sequence }.map { Int64(first + $0) }
    }

    /// Returns a hash of the given fields for each row of a row group. It hashes the values' texts, which stay the same
    /// when a column's type is widened.
    ///
    /// - Parameter fields: each field's column index in the file, or else the JSON of its value in all rows.
    package static func values(
        of fields: [(place: Int?, value: String)], group: Int, of footer: ParquetFooter, _ chunks: [FileChunk]
    )
        async throws -> [RowHash]
    {
        let count: Int = footer.outline.groups[group].rows
        var columns: [Column] = []
        for (place, value) in fields {
            guard let place else {
                columns.append(.repeating(.text("{\"\":\(value)}"), type: .text, count: count))
                continue
            }
            let texts: ColumnBuilder = ColumnBuilder(type: .text)
            try await footer.forEachLines(of: group, names: [place: ""], chunks) { lines in
                lines.withUnsafeBytes {
                    for line in $0.split(separator: 0x0A) { texts.append(raw: UnsafeRawBufferPointer(rebasing: line)) }
                }
            }
            guard texts.count == count else { throw LakeError(.lasting, "a column lacks rows") }
            columns.append(texts.finish())
        }
        return RowHash.of(columns, count: count)
    }
}

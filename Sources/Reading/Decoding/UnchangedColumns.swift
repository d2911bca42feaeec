/// Encodes an update that leaves out some columns, as databases do for large values that have not changed. An upsert
/// table then keeps the values that these columns have in the key's stored row.
///
/// The log holds such a record, from ``ReadingRules/origins`` on, as the byte 1, the name of each such column followed
/// by the byte 1, and the row with NULL in these columns.
package struct UnchangedColumns {
    private let names: Slice<UnsafeRawBufferPointer>
    let row: UnsafeRawBufferPointer

    init?(_ record: UnsafeRawBufferPointer) {
        guard record.first == 1, let end: Int = record.lastIndex(of: 1), end > 0 else { return nil }
        (names, row) = (record[..<end], UnsafeRawBufferPointer(rebasing: record[(end + 1)...]))
    }

    /// Whether a record begins with the names of columns that it keeps.
    package static func isPrefix(of record: UnsafeRawBufferPointer) -> Bool { UnchangedColumns(record) != nil }

    /// What stands before the row.
    package static func prefix(_ names: [String]) -> [UInt8] { [1] + names.flatMap { Array($0.utf8) + [1] } }

    func weight(in table: TableSchema) -> Int64 {
        let aliases: [String: String] = table.lineage?.fields.aliases ?? [:]
        let names: [String] = names.split(separator: 1).map { String(decoding: $0, as: UTF8.self) }
        return table.columns.indices.prefix(UpsertWeight.keptColumnsMax)
            .filter { column in names.contains { (aliases[$0] ?? $0) == table.columns[column].name } }
            .reduce(1) { UpsertWeight.keeping($1, $0) }
    }
}

package import Dataflow

/// The contents of Iceberg's position delete files, which delete rows from immutable data files by naming each row's
/// file and position. This type collects the positions from such files, and writes new ones.
package struct PositionDeletes: Sendable {
    /// The sorted positions of the deleted rows, by the address of their data file.
    package var positions: [String: [Int64]] = [:]

    /// The columns of a delete file.
    package static let fields: [LakeField] = [
        ("file_path", DataType.text, 2_147_483_546), ("pos", .bigint, 2_147_483_545),
    ].map {
        var field: LakeField = LakeField(ColumnSchema(name: $0.0, type: $0.1), id: $0.2)
        field.isRequired = true
        return field
    }

    /// The most rows in one group. Each of them repeats its file's address in memory.
    private static let groupRows: Int = 1 << 16

    package init() {}

    /// Adds a row group of a delete file.
    package mutating func add(_ columns: [Column]) {
        var (path, own): (UnsafeRawBufferPointer, [Int64]) = (UnsafeRawBufferPointer(start: nil, count: 0), [])
        columns[1].withValues(as: Int64.self) { values in
            columns[0].forEachValue { row, raw in
                guard let raw else { return }
                if ValueBytes.compare(.bytea, raw, path) != 0 {
                    add(exchange(&own, with: []), of: String(decoding: exchange(&path, with: raw), as: UTF8.self))
                }
                own.append(values[row])
            }
        }
        withExtendedLifetime(columns) { add(own, of: String(decoding: path, as: UTF8.self)) }
    }

    package mutating func add(_ more: [Int64], of path: String) {
        guard !more.isEmpty else { return }
        var last: Int64 = -1
        positions[path] = ((positions[path] ?? []) + more).sorted().filter { exchange(&last, with: $0) != $0 }
    }

    package func write(to file: ParquetWriter) throws {
        for (path, all) in positions.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            for first in stride(from: 0, to: all.count, by: Self.groupRows) {
                let own: [Int64] = Array(all[first...].prefix(Self.groupRows))
                try file.write([.repeating(.text(path), type: .text, count: own.count), .bigints(own)])
            }
        }
    }
}

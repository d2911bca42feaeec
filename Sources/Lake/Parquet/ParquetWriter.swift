internal import CParquet
internal import CXXHash
package import Dataflow

// Writes Parquet files through the Arrow library, for Iceberg tables and for the archive, which keeps a table's old
// records. `ParquetWriter` builds a file in memory, one row group at a time, and collects the file's statistics. For
// each column that it writes, it returns a `Chunk` (a byte range and its hash), so that a reader can detect damage.

/// Some bytes of a file, and their hash.
package struct Chunk: Sendable, Codable {
    let range: Range<Int>
    let hash: UInt64

    init(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
        (range, hash) = (offset..<offset + bytes.count, xxh3_inline(bytes.baseAddress, bytes.count))
    }

    @discardableResult
    func checked(in chunks: [FileChunk]) throws -> ArraySlice<UInt8> {
        let bytes: ArraySlice<UInt8> = chunks.bytes(range)
        guard bytes.withUnsafeBytes({ Chunk($0, at: 0).hash }) == hash else {
            throw LakeError(.lasting, "it is damaged between the bytes \(range.lowerBound) and \(range.upperBound)")
        }
        return bytes
    }
}

/// Makes a Parquet file in memory.
package final class ParquetWriter {
    private let library: ParquetLibrary
    private let writer: OpaquePointer?
    private let fields: [LakeField]
    package private(set) var byteCount: Int = 0
    package private(set) var rowCount: Int = 0
    private var counts = FileStatistics()
    /// The least and the greatest value of each column with an order, as two rows, by the field's id: of the file
    /// without NaN, and of its last row group.
    private var extremes: [Int: Column] = [:]
    private(set) var lastExtremes: [Int: Column] = [:]

    package var statistics: FileStatistics {
        var all: FileStatistics = counts
        for (id, column) in extremes { all.setBounds(of: id, to: column) }
        return all
    }

    /// A file is full with so many bytes. Larger ones take more memory, and longer to write again.
    package static let fullBytes: Int = 32 << 20

    package init(_ fields: [LakeField]) throws {
        library = try ParquetLibrary()
        (writer, self.fields) = (library.rows.new_writer(), fields)
        for field in fields { library.columns.add_field(writer, field.name, field.native) }
    }

    deinit { library.rows.free_writer(writer) }

    /// Writes a row group of ``LakeField/stored(_:lost:)`` columns.
    @discardableResult
    package func write(_ columns: [Column]) throws -> [Chunk] {
        rowCount += columns[0].count
        return try columns.enumerated().map { place, column in
            let id: Int = fields[place].id
            lastExtremes[id] = fields[place].isDocument ? nil : Self.extremes(of: column)
            let lists: Lists? = column.type.element == nil ? nil : Lists(column)
            let flat: Column = lists?.elements ?? column
            let values: ColumnBuffer = flat.arrowValues
            defer { withExtendedLifetime((column, flat, values)) {} }
            let chunk: Chunk = try (lists?.offsets ?? []).withUnsafeBufferPointer { offsets in
                let given: dp_values = dp_values(
                    count: flat.count, valid: flat.validity?.words.base, values: values.base, bytes: flat.bytes?.base,
                    rows: column.count, lists_valid: column.validity?.words.base,
                    list_offsets: lists == nil ? nil : offsets.baseAddress, is_narrow: 0)
                return try adding { library.columns.write_column(writer, Int32(place), given, &$0) }
            }
            if place == 0 { counts.splits.append(chunk.range.lowerBound) }
            let numbers: Column? = counts.count(column, of: fields[place], in: chunk.range)
            if let new: Column = numbers.map(Self.extremes) ?? lastExtremes[id] {
                extremes[id] = Self.extremes(of: .concatenating([extremes[id] ?? new, new]))
            }
            return chunk
        }
    }

    /// Adds bytes between the row groups. The Parquet metadata does not mention them, so other programs never see them.
    func write(aside bytes: [UInt8]) throws -> Chunk {
        try bytes.withUnsafeBytes { raw in
            try adding { library.columns.write_aside(writer, dp_parquet_bytes(raw), &$0) }
        }
    }

    package func finish(note: String = "") throws -> [UInt8] {
        var file: dp_parquet_bytes = dp_parquet_bytes()
        try library.check(library.columns.finish(writer, note, &file))
        return withExtendedLifetime(self) { Array(file.raw) }
    }

    private func adding(_ call: (inout dp_piece) -> UnsafePointer<CChar>?) throws -> Chunk {
        var chunk: dp_piece = dp_piece()
        try library.check(call(&chunk))
        byteCount = Int(chunk.offset) + chunk.bytes.count
        return Chunk(chunk.bytes.raw, at: Int(chunk.offset))
    }

    private static func extremes(of column: Column) -> Column? {
        guard column.type.element == nil, var least: Int = (0..<column.count).first(where: { !column.isNull($0) })
        else { return nil }
        var most: Int = least
        for row in least..<column.count where !column.isNull(row) {
            if RowOrder.compareValues(column, row, column, most) >= 0 {
                most = row
            } else if RowOrder.compareValues(column, row, column, least) < 0 {
                least = row
            }
        }
        return [Int32(least), Int32(most)].withUnsafeBufferPointer { column.gather($0) }
    }
}

extension Column {
    /// Its values in Arrow's layout. Of numerics, these are the mantissas.
    var arrowValues: ColumnBuffer {
        if type == .boolean {
            return withValues(as: UInt8.self) { values in Validity(count: values.count) { values[$0] != 0 }.words }
        }
        if type == .uuid { return swappedUUIDs.values }
        guard type == .numeric else { return values }
        var mantissas = ByteWriter(capacity: 16 * count)
        withValues(as: Decimal.self) {
            for row in $0.indices { mantissas.append(isNull(row) ? 0 : $0[row].mantissa) }
        }
        return mantissas.buffer
    }

    /// Converts UUIDs between Dataprism's two words and Parquet's 16 bytes, in either direction.
    var swappedUUIDs: Column {
        mapped(to: .uuid) { (own: UUIDValue) in UUIDValue(high: own.high.byteSwapped, low: own.low.byteSwapped) }
    }
}

internal import CParquet
package import Dataflow
internal import Reading

/// Encodes the rows of a query's result in Apache Arrow's IPC stream format, for clients that ask for this format over
/// HTTP. Each call of ``write(_:)`` turns one batch of rows into the next bytes of the stream.
///
/// A column whose SQL type has no matching Arrow type is sent as text. Each field names its SQL type in the metadata
/// `sql_type`.
package final class ArrowStreamWriter {
    package static let mediaType: String = "application/vnd.apache.arrow.stream"

    /// Whether a header `Content-Type` has this format, or a header `Accept` begins with it.
    package static func isNamed(in header: String) -> Bool { header.lowercased().hasPrefix(mediaType) }

    private let library: ParquetLibrary
    private let writer: OpaquePointer?
    private let columns: [ColumnSchema]
    /// For each column, the field that converts it. nil for those that this type converts itself.
    private let fields: [LakeField?]

    package init(_ columns: [ColumnSchema], typeName: (ColumnSchema) -> String) throws {
        library = try ParquetLibrary()
        writer = library.rows.new_writer()
        self.columns = columns
        fields = columns.map { column in
            let field = LakeField(column, id: 0)
            return field.type.element == nil && field.type == column.type ? field : nil
        }
        for (column, field) in zip(columns, fields) {
            var native: dp_type_of_field = field?.native ?? dp_type_of_field()
            if field == nil { native.kind = CChar(UInt8(ascii: Self.kinds[column.type] ?? "s")) }
            library.columns.add_stream_field(writer, column.name, native, typeName(column))
        }
    }

    deinit { library.rows.free_writer(writer) }

    /// The letters by which the C wrapper of the Arrow library knows the types that Parquet files do not use.
    private static let kinds: [DataType: Unicode.Scalar] = [.smallint: "h", .interval: "I"]

    /// The stream's next bytes. Call it within the ``TextStyle`` of the reader.
    ///
    /// - Parameter batch: nil ends the stream.
    /// - Throws: a ``LakeError`` that is `lasting` for a value that Arrow's type does not have.
    package func write(_ batch: Delta?) throws -> [UInt8] {
        let converted: [Column] = try (batch?.columns ?? []).enumerated().map { try convert($1, at: $0) }
        let buffers: [ColumnBuffer] = converted.map(\.arrowValues)
        defer { withExtendedLifetime((converted, buffers, self)) {} }
        let values: [dp_values] = zip(converted, buffers).map { column, buffer in
            dp_values(
                count: column.count, valid: column.validity?.words.base, values: buffer.base, bytes: column.bytes?.base,
                rows: column.count, lists_valid: nil, list_offsets: nil, is_narrow: 0)
        }
        var bytes = dp_parquet_bytes()
        try library.check(library.columns.write_stream(writer, values, Int64(batch?.count ?? -1), &bytes))
        return Array(bytes.raw)
    }

    private func convert(_ column: Column, at place: Int) throws -> Column {
        var schemaMismatches: Set<Int> = []
        func check<Value: FixedWidthValue>(_ fits: (Value) -> Bool) {
            column.withValues(as: Value.self) { values in
                for row in 0..<column.count where !fits(values[row]) && !column.isNull(row) {
                    schemaMismatches.insert(row)
                }
            }
        }
        var converted: Column = fields[place]?.stored(column, lost: &schemaMismatches) ?? column
        switch column.type {
        case .date: check(DateValue.isFinite)
        case .timestamp, .timestamptz: check(Calendar.isFinite)
        case .time: check { (time: Int64) in time < Timestamp.microsecondsPerDay }
        case .interval:
            check { (span: Interval) in Self.microseconds(of: span) != nil }
            converted = column.mapped(to: .bigint) { (span: Interval) in Self.microseconds(of: span) ?? 0 }
        case .smallint, .character, .json: break
        default:
            let isVector: Bool = columns[place].modifier?.isVector == true
            if fields[place] == nil { converted = column.texts { if isVector { VectorBytes.bracket(&$0) } } }
        }
        guard let row: Int = schemaMismatches.min() else { return converted }
        throw LakeError(
            .lasting,
            "column \"\(columns[place].name)\" does not fit into Arrow's type: it has the value \(TextFormat.string(column.datum(at: row)))"
        )
    }

    /// nil if the interval has months, or is too long.
    private static func microseconds(of span: Interval) -> Int64? {
        guard span.months == 0 else { return nil }
        return Int64(exactly: Int128(span.days) * Int128(Timestamp.microsecondsPerDay) + Int128(span.microseconds))
    }
}

internal import Dataflow
internal import Reading

/// Dataprism stores values in Parquet files as text if the format has no fitting type, above all `jsonb` documents.
/// When such a file is read, this type parses the texts back into a column of the SQL type. For speed, it first tries
/// the fast JSON parser that reads incoming records, and gives only the remaining values to the general parser.
///
/// It also tells the writer whether a `jsonb` column still holds unparsed JSON text, which can be stored as it is.
enum Documents {
    /// How many texts are copied for the reader at once. They are few enough to stay in the core's cache.
    private static let rowsAtOnce: Int = 128

    /// Whether a value of jsonb with this first byte is still its text (``SourceDecoder/keepDocumentsAsWritten()``).
    static func isWritten(_ first: UInt8) -> Bool { first > JSONB.Kind.object.rawValue }

    static func areWritten(_ column: Column) -> Bool {
        column.withText { offsets, bytes in
            (0..<column.count).allSatisfy { offsets[$0] == offsets[$0 + 1] || isWritten(bytes[Int(offsets[$0])]) }
        }
    }

    static func parse(_ texts: Column, as type: DataType, need: Need) throws -> Column {
        let quick: Column =
            [.jsonb, .numeric, .uuid].contains(type)
            ? parseOrdinary(texts, type, need) : Column(nulls: texts.count, of: type)
        guard quick.validity != nil, (0..<texts.count).contains(where: { quick.isNull($0) && !texts.isNull($0) }) else {
            return quick
        }
        let builder: ColumnBuilder = ColumnBuilder(type: type, capacity: texts.count)
        try texts.withText { offsets, bytes in
            for row in 0..<texts.count {
                let text = UnsafeBufferPointer(
                    start: bytes + Int(offsets[row]), count: Int(offsets[row + 1] - offsets[row]))
                if texts.isNull(row) {
                    builder.appendNull()
                } else if !quick.isNull(row) {
                    quick.withRaw(row) { builder.append(raw: $0) }
                } else {
                    let scratch: Int = DecimalScratch.count
                    defer { DecimalScratch.release(to: scratch) }
                    builder.append(try TextFormat.parse(text, as: type))
                }
            }
        }
        return builder.finish()
    }

    /// Wraps each text in a record `{"v":…}`, and gives it to the fast path of the JSON record parser. A value that the
    /// fast path does not accept comes back as NULL.
    private static func parseOrdinary(_ texts: Column, _ type: DataType, _ need: Need) -> Column {
        let table: TableSchema = TableSchema(
            name: "", topic: "", columns: [ColumnSchema(name: "v", type: type)], format: .json, connector: "",
            rules: ReadingRules.lenient)
        let parser: any RecordParser = table.logForm.parser(for: table)
        parser.build([need])
        parser.begin(appendTime: 0)
        let quote: String = type == .uuid ? "\"" : ""
        let (head, tail, none): ([UInt8], [UInt8], [UInt8]) = (
            Array("{\"v\":\(quote)".utf8), Array("\(quote)}".utf8), Array("{\"v\":null}".utf8)
        )
        var records: ByteWriter = ByteWriter(capacity: 0)
        let lengths: UnsafeMutablePointer<Int32> = .allocate(capacity: 2 * rowsAtOnce)
        defer { lengths.deallocate() }
        texts.withText { offsets, bytes in
            for first in stride(from: 0, to: texts.count, by: rowsAtOnce) {
                let count: Int = min(rowsAtOnce, texts.count - first)
                let room: Int = Int(offsets[first + count] - offsets[first]) + none.count * count
                if room > records.buffer.capacity { records = ByteWriter(capacity: 2 * room) }
                records.count = 0
                for row in 0..<count {
                    let (start, size): (Int, Int) = (
                        records.count, Int(offsets[first + row + 1] - offsets[first + row])
                    )
                    if size == 0 {
                        none.withUnsafeBytes { records.append(bytes: $0) }
                    } else {
                        head.withUnsafeBytes { records.append(bytes: $0) }
                        records.append(
                            bytes: UnsafeRawBufferPointer(start: bytes + Int(offsets[first + row]), count: size))
                        for byte in tail { records.append(byte) }
                    }
                    (lengths[2 * row], lengths[2 * row + 1]) = (-1, Int32(records.count - start))
                }
                let all = RawRecords(
                    bytes: records.buffer.base, lengths: lengths, count: count, firstOffset: 0, appendTime: 0)
                var (row, position): (Int, Int) = (0, 0)
                while row < count {
                    row += parser.addOrdinary(all, from: row, size: records.count, position: &position)
                    guard row < count else { break }
                    _ = none.withUnsafeBytes { parser.add($0, readable: $0.count, isTombstone: false) }
                    (position, row) = (position + Int(lengths[2 * row + 1]), row + 1)
                }
            }
        }
        return withExtendedLifetime(records) { parser.finish()[0] }
    }
}

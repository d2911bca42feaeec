internal import Dataflow
internal import Reading

/// Values that are stored as their text: documents above all.
enum Documents {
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

    /// Gives each text to the quick reader of records, as the only field of one. What that does not take is NULL.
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
        var records: ByteWriter = ByteWriter(capacity: texts.byteCount + none.count * texts.count)
        var lengths: [Int32] = Array(repeating: -1, count: 2 * texts.count)
        texts.forEachValue { row, raw in
            let start: Int = records.count
            (raw == nil ? none : head).withUnsafeBytes { records.append(bytes: $0) }
            if let raw {
                records.append(bytes: raw)
                tail.withUnsafeBytes { records.append(bytes: $0) }
            }
            lengths[2 * row + 1] = Int32(records.count - start)
        }
        lengths.withUnsafeBytes { sizes in
            guard let first: UnsafeRawPointer = sizes.baseAddress else { return }
            let all = RawRecords(
                bytes: records.buffer.base, lengths: first, count: texts.count, firstOffset: 0, appendTime: 0)
            var (row, position): (Int, Int) = (0, 0)
            while row < all.count {
                row += parser.addOrdinary(all, from: row, size: records.count, position: &position)
                guard row < all.count else { break }
                _ = none.withUnsafeBytes { parser.add($0, readable: $0.count, isTombstone: false) }
                (position, row) = (position + Int(lengths[2 * row + 1]), row + 1)
            }
        }
        return withExtendedLifetime(records) { parser.finish()[0] }
    }
}

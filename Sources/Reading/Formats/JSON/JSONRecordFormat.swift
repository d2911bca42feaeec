/// Implements `format = 'json'`, the default for tables and sinks, in which each row is one JSON object. The file has
/// the reader that prepares incoming objects for the log, and the writer for sinks, which marks a removed row with
/// `"_deleted": true`. The log itself stores records as JSON, so this type also supplies their parser and encoder.
package struct JSONRecordFormat: LogForm {
    package init() {}

    package var description: FormatDescription { Self.description }

    private static let description = FormatDescription(
        name: "json", title: "JSON",
        help: "One object for each row. A removed row has `\"_deleted\": true`.",
        output: .init(mediaType: "application/x-ndjson", ending: ".ndjson"))

    package func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        let finder = JSONLayoutFinder(sample, isWhole: isWhole, for: table.received)
        return finder.objects().map(finder.notingNames)
    }

    package func reader(_ input: FormatInput) -> any RecordReader { JSONReader(input) }

    package func writer(_ output: FormatOutput) -> (any RowWriter)? { JSONWriter(output) }

    // MARK: In the log

    package func parser(for table: TableSchema) -> any RecordParser {
        TextRecordParser(table, ReadingOptions(table.options), readsFields: false)
    }

    package func keyTable(of table: TableSchema) -> TableSchema {
        var reduced = table
        reduced.columns = table.primaryKey.map { table.columns[$0] }
        reduced.primaryKey = Array(table.primaryKey.indices)
        return reduced
    }

    package func recordWriter(of table: TableSchema, _ indexes: [Int], _ columns: [Column]) -> RecordWriter {
        let names = indexes.map { table.columns[$0].name }
        let arrays = columns.filter { $0.type.element != nil }
        return { row, bytes in
            guard arrays.contains(where: { $0.datum(at: row).hasShape }) else {
                return JSONFormat.appendRow(names, columns, row: row, to: &bytes)
            }
            // A JSON array has no first index, and in a `jsonb[]` no further dimension. The array's text has both.
            let fields = columns.map { column in
                let value = column.datum(at: row)
                return value.hasShape
                    ? Column.repeating(.text(TextFormat.string(value)), type: .text, count: 1)
                    : Column.repeating(value, type: column.type, count: 1)
            }
            JSONFormat.appendRow(names, fields, row: 0, to: &bytes)
        }
    }

    package func firstLayout(hasHeader: Bool) -> InputLayout {
        var layout = InputLayout(.lines, .asIs)
        layout.skipped = hasHeader ? 1 : 0
        return layout
    }
}

final class JSONReader: RecordReader {
    private let cutter: JSONCutter
    private let knowsRegistries: Bool
    let keepsObjectLines: Bool

    init(_ input: FormatInput) {
        cutter = JSONCutter(input.layout)
        knowsRegistries = input.layout == nil && input.table.rules.recognizesRegistryPrefix
        keepsObjectLines =
            input.layout.map { $0.shape == .lines && $0.lineEnd == 0x0A && ($0.form == .object || $0.form == .asIs) }
            ?? false
    }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        cutter.next(in: text, from: start, isLast: isLast)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        guard knowsRegistries, record.first == 0 else { return builder.addObject(record) }
        let object = RegistryPrefix.json(in: record)
        if let reason = RegistryPrefix.refusal(of: object, as: "JSON") {
            return builder.addRefusal(record, because: reason)
        }
        return builder.addObject(object)
    }

    func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
        builder.addDeletion(key: knowsRegistries ? builder.withoutRegistryPrefix(key) : key)
    }
}

private final class JSONWriter: RowWriter {
    /// What comes before each value, such as `,"total":`.
    private let heads: [[UInt8]]
    private let mark: [UInt8]
    private let markColumn: Int?

    private static let endOfRemoved: [UInt8] = Array(",\"\(TombstoneMarker.otherName)\":true}".utf8)
    private static let endOfKept: [UInt8] = Array(",\"\(TombstoneMarker.otherName)\":false}".utf8)

    init(_ output: FormatOutput) {
        heads = output.columns.enumerated().map { place, column in
            var head: [UInt8] = place == 0 ? [] : [UInt8(ascii: ",")]
            Array(column.name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &head) }
            return head + [UInt8(ascii: ":")]
        }
        markColumn = output.markColumn
        mark = Array(("\"\(TombstoneMarker.name)\":true" + (heads.isEmpty ? "" : ",")).utf8)
    }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        let start = bytes.count
        bytes.append(UInt8(ascii: "{"))
        for place in columns.indices {
            bytes += heads[place]
            JSONFormat.append(columns[place], row: row, to: &bytes)
        }
        bytes.append(UInt8(ascii: "}"))
        guard let markColumn else {
            if isRemoved { bytes.insert(contentsOf: mark, at: start + 1) }
            return
        }
        let column: Column = columns[markColumn]
        let looksKept: Bool = column.isNull(row) || column.type == .boolean && column.datum(at: row) == .boolean(false)
        guard isRemoved || !looksKept else { return }
        bytes.removeLast()
        bytes.append(contentsOf: isRemoved ? Self.endOfRemoved : Self.endOfKept)
    }
}

/// Implements `format = 'csv'` for tables and sinks: RFC 4180, and the variants that people write. This type declares
/// the format's options, and chooses the classes that do the work: detecting a file's dialect, converting input for the
/// log, parsing the log's records, and writing rows for sinks.
///
/// A table keeps the parsing rules of the software that created it. *The first rules* are the oldest and strictest.
package struct CSVRecordFormat: LogForm {
    package init() {}

    package var description: FormatDescription { Self.description }

    private static let description = FormatDescription(
        name: "csv", title: "CSV",
        help:
            "Fields between commas or other delimiters. Sinks write a header, and a last column `_deleted` if rows can be removed.",
        options: [
            ConnectorOption("delimiter", .delimiter, "The character between fields, or `tab`."),
            ConnectorOption("quote", .quote, "The mark around fields, or `none`."),
            ConnectorOption(
                "escape", .oneOf(["\\"]),
                "What stands before a quote inside a quoted field. By default, the quote is doubled."),
            ConnectorOption("null", .text, "The text that stands for NULL."),
            ConnectorOption(
                "blank_lines", .oneOf(["skip", "read"]), "Whether a line whose fields are all blank is a row.",
                standard: "skip"),
        ],
        endings: [".csv", ".tsv"],
        output: .init(
            mediaType: "text/csv", ending: ".csv",
            options: [
                ConnectorOption(
                    "spreadsheet", .boolean,
                    "For CSV: puts `'` before each text and name that [spreadsheets](#spreadsheets) would run as a formula. By default, it is on."
                )
            ]), logForm: .csv
    ) { (table, given) throws(OptionProblem) in
        guard table.columns.suffix(given.count).allSatisfy({ given.contains($0.name) }) else {
            throw OptionProblem(
                "columns that options name must be the last ones of a table in CSV",
                hint: "The others are the fields of a record, in their order.")
        }
    }

    package func assumedLayout(for table: TableSchema) -> InputLayout {
        Self.layout(table.received.columns, table.options)
    }

    static func layout(_ columns: [ColumnSchema], _ options: [String: String]) -> InputLayout {
        var layout = InputLayout(.fields, .fields)
        layout.escape = options["escape"]?.utf8.first
        if options["blank_lines"] == "read" { layout.readsBlankLines = true }
        let options = ReadingOptions(options)
        layout.delimiter = options.delimiter ?? layout.delimiter
        layout.quote = options.quote ?? layout.quote
        layout.null = options.null
        layout.dateOrder = options.dateOrder
        layout.decimal = options.decimal ?? (layout.delimiter == 0x2C ? 0x2E : 0)
        layout.columns = columns.enumerated().map { .init(field: $0, kind: .init($1.type)) }
        return layout
    }

    package func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        var finder = CSVLayoutFinder(sample, isWhole: isWhole, for: table.received)
        return finder.fields()
    }

    package func reader(_ input: FormatInput) -> any RecordReader {
        let lines: any RecordReader = lineReader(input)
        return input.table.lineage?.fields.ofLines == nil ? lines : NamingReader(lines, input.table)
    }

    private func lineReader(_ input: FormatInput) -> any RecordReader {
        guard let layout = input.layout else { return CSVMessageReader(input) }
        return switch layout.shape {
        case .fields: CSVReader(layout, rules: input.table.rules)
        case .evenQuotes: FirstCSVReader(layout)
        // By the first rules, requests are lines, whatever the format.
        case .lines, .documents: JSONReader(input)
        }
    }

    package func writer(_ output: FormatOutput) -> (any RowWriter)? { CSVWriter(output) }

    // MARK: In the log

    /// A record in the log that begins with this byte continues as a JSON object, and not as a line of CSV.
    package static var objectMark: UInt8 { NamedFields.mark }

    package func parser(for table: TableSchema) -> any RecordParser {
        guard table.rules.isLenient else { return FirstCSVParser(table) }
        var options = ReadingOptions(table.options)
        // In the log, numbers have a decimal point.
        if options.decimal == 0x2C { options.decimal = nil }
        return TextRecordParser(table, options, readsFields: true)
    }

    package func keyTable(of table: TableSchema) -> TableSchema {
        if table.lineage?.fields.ofLines != nil { return JSONRecordFormat().keyTable(of: table) }
        var reduced = table
        for index in table.columns.indices where !table.primaryKey.contains(index) {
            reduced.columns[index] = ColumnSchema(name: table.columns[index].name, type: .text)
        }
        return reduced
    }

    package func recordWriter(of table: TableSchema, _ indexes: [Int], _ columns: [Column]) -> RecordWriter {
        guard table.rules.isLenient else {
            return JSONRecordFormat().recordWriter(of: table, indexes, columns)
        }
        if table.lineage?.fields.ofLines != nil {
            let write: RecordWriter = JSONRecordFormat().recordWriter(of: table, indexes, columns)
            return { row, bytes in
                bytes.append(NamedFields.mark)
                write(row, &bytes)
            }
        }
        let fields = table.columns.indices.filter(table.isField).map { index in
            indexes.firstIndex(of: index).map { columns[$0] }
        }
        return { row, bytes in CSVReader.append(fields, row: row, to: &bytes) }
    }

    package func firstLayout(hasHeader: Bool) -> InputLayout {
        var layout = InputLayout(.evenQuotes, .asIs)
        layout.skipped = hasHeader ? 1 : 0
        return layout
    }
}

/// Reads files by the first rules, which change nothing.
private final class FirstCSVReader: RecordReader {
    private let cutter: CSVCutter

    init(_ layout: InputLayout) { cutter = CSVCutter(layout) }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        cutter.evenQuotes(in: text, from: start, isLast: isLast)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        builder.bytes.append(contentsOf: record)
        return .value
    }
}

/// Saves users from writing `CREATE TABLE` by hand for a file, as in `dataprism describe`. From a sample of the file's
/// beginning, this type detects JSON, CSV or plain lines, and proposes columns, types and options, with findings to
/// show the user. Callers can then widen the types if later rows do not fit. The guessing for each format is in
/// `InputDescription+CSV.swift` and `InputDescription+JSON.swift`.
package struct InputDescription: Sendable {
    package struct Column: Sendable {
        /// The name as a statement writes it, with quotes if needed.
        package var name: String
        package var type: DataType
        /// Why it has this type, if that may surprise a reader.
        package var reason: String?
    }

    package var columns: [Column] = []
    /// A table with these columns and the newest reading rules. Its options are the given ones and those that the text
    /// probably needs. The caller sets its name, topic and connector.
    package var schema: TableSchema
    package var layout: InputLayout
    /// What was found, in one short sentence each.
    package var findings: [String] = []

    /// nil if the text has no record.
    package init?(_ text: UnsafeRawBufferPointer, isWhole: Bool, options: [String: String] = [:]) {
        schema = TableSchema(
            name: "", topic: "", columns: [], format: .json, connector: "file", options: options,
            rules: ReadingRules.newest)
        layout = InputLayout(linesOf: schema)
        guard let first = text.first(where: { $0 > 0x20 }) else { return nil }
        let isOpen: Bool = ["format", "delimiter", "header"].allSatisfy { options[$0] == nil }
        if options["format"] == "raw" || isOpen && LogLines.fill(text) {
            readLines()
            findings = ["each line is one text: take it apart in a view"]
            return
        }
        let isJSON: Bool = options["format"].map { $0 == "json" } ?? (first == 0x7B || first == 0x5B)
        guard isJSON ? readObjects(text, isWhole) : readFields(text, isWhole) else { return nil }
        if layout.lineEnd == 0x0D { findings.insert("lines end with a carriage return alone", at: 0) }
    }

    /// For input whose schema has these columns.
    package init(_ known: [ColumnSchema], options: [String: String]) {
        schema = TableSchema(
            name: "", topic: "", columns: [], format: .json, connector: "file", options: options,
            rules: ReadingRules.newest)
        layout = InputLayout(linesOf: schema)
        for column in known { add(column.name, written: ColumnName.written(column.name), column.type, nil) }
    }

    /// Describes the text as lines, each of which is one value.
    package mutating func readLines() {
        (columns, schema.columns, schema.format) = ([], [], .json)
        schema.options = schema.options.filter { $0.key == "encoding" }
        schema.options["format"] = "raw"
        add("line", written: "line", .text, nil)
        layout = InputLayout(linesOf: schema)
        findings = ["the lines have no fields in common, so each is one text: take it apart in a view"]
    }

    /// Gives a column that has refused a value a type that takes more. Returns false if it takes any text already.
    package mutating func widen(_ index: Int, because reason: String) -> Bool {
        guard columns[index].type != .text else { return false }
        retype(index, to: columns[index].type == .bigint ? .numeric : .text, because: reason)
        return true
    }

    private mutating func retype(_ index: Int, to type: DataType, because reason: String) {
        columns[index].type = type
        columns[index].reason = Self.oneLine(reason)
        schema.columns[index].type = type
    }

    /// The same description with only columns of text. Its rows show each value as the file spells it.
    package var withTextColumns: InputDescription {
        var texts: InputDescription = self
        for index in columns.indices where columns[index].type != .jsonb {
            texts.schema.columns[index].type = .text
            if index < layout.columns.count { texts.layout.columns[index].kind = .text }
        }
        return texts
    }

    /// Gives another type to each column that would accept one of these values and change it, as a number makes 8 of
    /// `008`. Returns whether a column has got another type.
    ///
    /// - Parameter rows: rows of ``withTextColumns``.
    package mutating func keepValues(of rows: Delta) -> Bool {
        let before: [ColumnSchema] = schema.columns
        let isJSON: Bool = schema.format == .json
        for index in columns.indices where ![.text, .jsonb].contains(columns[index].type) {
            rows.columns[index].withText { offsets, bytes in
                for row in 0..<rows.count where !rows.columns[index].isNull(row) {
                    let text = UnsafeBufferPointer(
                        start: bytes + Int(offsets[row]), count: Int(offsets[row + 1] - offsets[row]))
                    while let (type, reason) = ValueGuess.type(
                        keeping: text, insteadOf: columns[index].type, mayHaveExponent: isJSON)
                    {
                        retype(index, to: type, because: reason)
                    }
                }
            }
        }
        return schema.columns != before
    }

    /// A reason becomes a comment of one line, although the value or the title in it may have several.
    private static func oneLine(_ reason: String) -> String {
        String(reason.prefix(300).map { $0.isNewline ? " " : $0 })
    }

    /// Finds the layout by which a table with the columns reads the text. In CSV, the table must find the delimiter and
    /// the header of the present ``layout``. It gets options for those that it would miss, as when all its columns have
    /// become text.
    package mutating func findLayout(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) {
        func found(for table: TableSchema) -> InputLayout {
            table.logForm.layout(of: text, isWhole: isWhole, for: table) ?? table.logForm.assumedLayout(for: table)
        }
        let meant: InputLayout = layout
        layout = found(for: schema)
        guard schema.format == .csv else { return }
        if layout.delimiter != meant.delimiter, columns.count > 1 {
            schema.options["delimiter"] = meant.delimiter == 0x09 ? "tab" : String(Unicode.Scalar(meant.delimiter))
            layout = found(for: schema)
        }
        if layout.skipped < meant.skipped, schema.options["header"] == nil {
            schema.options["header"] = "true"
            layout = found(for: schema)
        }
    }

    mutating func add(_ name: String, written: String, _ type: DataType, _ reason: String?) {
        columns.append(Column(name: written, type: type, reason: reason.map(Self.oneLine)))
        schema.columns.append(ColumnSchema(name: name, type: type))
    }
}

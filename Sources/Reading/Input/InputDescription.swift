/// What the first text of a file shows: a table for it, and how it would be read.
package struct InputDescription: Sendable {
    package struct Column: Sendable {
        /// As a statement writes it, with quotes if needed.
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
        let type: DataType = columns[index].type == .bigint ? .numeric : .text
        (columns[index].type, columns[index].reason) = (type, reason)
        schema.columns[index].type = type
        return true
    }

    /// Finds the layout by which a table with the columns reads the text.
    package mutating func findLayout(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) {
        let format = schema.logForm
        layout = format.layout(of: text, isWhole: isWhole, for: schema) ?? format.assumedLayout(for: schema)
    }

    mutating func add(_ name: String, written: String, _ type: DataType, _ reason: String?) {
        columns.append(Column(name: written, type: type, reason: reason))
        schema.columns.append(ColumnSchema(name: name, type: type))
    }
}

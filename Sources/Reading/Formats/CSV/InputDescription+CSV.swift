// Proposes a table for a CSV file from a sample of it: finds the delimiter and the header, and guesses each column's
// name and type.

extension InputDescription {
    mutating func readFields(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) -> Bool {
        schema.format = .csv
        if schema.options["escape"] == nil, Self.hasEscapes(text) {
            schema.options["escape"] = "\\"
            findings.append("a backslash stands before quotes inside fields")
        }
        var best: (records: [[FieldText]], width: Int, share: Double, delimiter: UInt8)?
        let given = ReadingOptions(schema.options).delimiter.map { [$0] }
        for delimiter in given ?? [0x2C, 0x3B, 0x09, 0x7C] {
            var layout = CSVRecordFormat().assumedLayout(for: schema)
            layout.delimiter = delimiter
            layout.lineEnd = RecordCutter.lineEnd(of: text, isWhole: isWhole)
            let records = Self.records(text, layout, isWhole)
            // The number of fields that most records have.
            var counts: [Int: Int] = [:]
            for record in records { counts[record.count, default: 0] += 1 }
            guard let most = counts.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }) else { continue }
            let share = most.key == 1 ? 0 : Double(most.value) / Double(records.count)
            if best.map({ share > $0.share || share == $0.share && most.key >= max($0.width, 2) }) ?? true {
                best = (records, most.key, share, delimiter)
            }
        }
        guard let best,
            let header = HeaderGuess(best.records, width: best.width, hasHeader: ReadingOptions(schema.options).header)
        else { return false }
        let hasHeader: Bool = !header.rows.isEmpty
        let data: [[FieldText]] = header.data
        let titles: [String] = header.titles
        let names: [String] = ColumnName.inferred(from: titles)
        // Whether there is a number like 1,234.
        var hasUnclearNumber = false
        for index in 0..<best.width {
            let values = data.map { $0[index] }
            // A separator at the end of each line gives an unnamed column without values.
            if hasHeader, titles[index].allSatisfy(\.isWhitespace), values.allSatisfy(\.isBlank) { continue }
            let name = names[index]
            let (type, reason) = ValueGuess.type(of: values, named: name)
            if type != .text { assumeOrder(of: values) }
            if type == .numeric {
                let isUnclear = values.contains {
                    $0.bytes.withUnsafeBufferPointer { Numerals.read($0, decimal: nil) } == .ambiguous
                }
                hasUnclearNumber = hasUnclearNumber || isUnclear
            }
            let isRenamed: Bool = !titles[index].isEmpty && HeaderMatch.word(name) != HeaderMatch.word(titles[index])
            let remarks: [String?] = [reason, isRenamed ? "the file calls it: \(titles[index])" : nil]
            let remark: String = remarks.compactMap { $0 }.joined(separator: "; ")
            add(name, written: ColumnName.written(name), type, remark.isEmpty ? nil : remark)
        }
        // A table takes a single word for a value.
        if hasHeader, columns.map(\.type) == [.text] { schema.options["header"] = "true" }
        guard !columns.isEmpty else { return false }
        if !hasHeader, given == nil, schema.options["format"] == nil, columns.allSatisfy({ $0.type == .text }),
            columns.count == 1 || data.allSatisfy({ $0[0].bytes.count { $0 == 0x20 } >= 3 })
        {
            // A log's lines may have a few commas or semicolons, too.
            readLines()
            return true
        }
        layout.delimiter = best.delimiter
        layout.skipped = hasHeader ? header.rows.upperBound : 0
        findLayout(text, isWhole)
        if hasUnclearNumber, layout.delimiter == 0x2C, layout.decimal == 0x2E, layout.hasProvenPoint == nil,
            schema.options["decimal"] == nil
        {
            // Most files with commas between their fields have decimal points.
            schema.options["decimal"] = "."
            findings.append("commas are taken to separate thousands: check the numbers below")
        }
        describeFields()
        if header.rows.count == 2 { findings.append("if the second row is data, use --option header=true") }
        return true
    }

    /// Whether a quote follows a backslash and does not end its field, and none is doubled inside a word.
    private static func hasEscapes(_ text: UnsafeRawBufferPointer) -> Bool {
        let ends: [UInt8] = [0x2C, 0x3B, 0x09, 0x7C, 0x0A, 0x0D, 0x22]
        func has(_ mark: UInt8) -> Bool {
            text.indices.dropFirst().dropLast(2).contains {
                text[$0] == mark && text[$0 + 1] == 0x22 && !ends.contains(text[$0 + 2])
                    && (mark != 0x22 || !ends.contains(text[$0 - 1]) && text[$0 - 1] != 0x5C)
            }
        }
        return has(0x5C) && !has(0x22)
    }

    private mutating func describeFields() {
        let names: [UInt8: String] = [0x2C: "commas", 0x3B: "semicolons", 0x09: "tabs", 0x7C: "bars"]
        let delimiter = names[layout.delimiter] ?? "\"\(Character(Unicode.Scalar(layout.delimiter)))\""
        findings.append("fields between \(delimiter)")
        if layout.skipped > 0 {
            findings.append("a header names the columns")
        }
        if layout.decimal == 0x2C { findings.append("numbers with a decimal comma") }
        if layout.decimal == 0, columns.contains(where: { $0.type == .numeric }) {
            findings.append("it is not clear whether numbers have a decimal comma: set decimal = ',' or decimal = '.'")
        }
        if let order = layout.dateOrder {
            findings.append("dates with the \(order == .dayFirst ? "day" : "month") first")
        }
        if let null = layout.null { findings.append("\(null) stands for NULL") }
        findings += layout.notes
    }

    /// Most dates like 05.01.26 begin with the day.
    private mutating func assumeOrder(of values: [FieldText]) {
        let date = values.first { $0.bytes.withUnsafeBufferPointer { SpelledDate($0)?.isShortWithPoints == true } }
        guard let date, schema.options["date_order"] == nil else { return }
        schema.options["date_order"] = DateOrder.dayFirst.rawValue
        findings.append("\(date.string) is taken to begin with the day: check the dates below")
    }

    private static func records(
        _ text: UnsafeRawBufferPointer, _ layout: InputLayout, _ isWhole: Bool
    ) -> [[FieldText]] {
        let reader = CSVReader(layout)
        var records: [[FieldText]] = []
        var position = 0
        while records.count < 200, let chunk = reader.next(in: text, from: position, isLast: isWhole) {
            position = chunk.end
            if !chunk.record.isEmpty, let fields = reader.texts(chunk.record) { records.append(fields) }
        }
        return records
    }
}

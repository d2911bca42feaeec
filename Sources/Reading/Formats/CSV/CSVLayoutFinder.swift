/// Detects how a CSV file or request is written, from the beginning of its text: the delimiter, the header, the decimal
/// mark and the order of dates. So users need not state these as options. The result is an ``InputLayout``.
struct CSVLayoutFinder {
    private let schema: TableSchema
    private let options: ReadingOptions
    private let sample: UnsafeRawBufferPointer
    private let isWhole: Bool
    private var layout: InputLayout

    /// How many records to look at.
    private static let recordsMax = 200
    /// The most records above the names of the columns, such as a title.
    private static let titleMax = 30

    init(_ sample: UnsafeRawBufferPointer, isWhole: Bool, for schema: TableSchema) {
        self.schema = schema
        self.sample = sample
        self.isWhole = isWhole
        options = ReadingOptions(schema.options)
        layout = CSVRecordFormat().assumedLayout(for: schema)
        layout.lineEnd = RecordCutter.lineEnd(of: sample, isWhole: isWhole)
    }

    /// How well one delimiter fits the sample.
    private struct Trial {
        var layout: InputLayout
        var records: [[FieldText]]
        var header: HeaderMatch?
        /// How many records the header has.
        var headerRows = 1
        /// The number of the first record with data.
        var first = 0
        /// Records with the right number of fields of the right kinds.
        var good = 0
    }

    /// nil if there is no complete line yet.
    mutating func fields() -> InputLayout? {
        var skipped = 0
        if let delimiter = delimiterLine() {
            layout.delimiter = delimiter
            skipped = 1
        }
        let given = options.delimiter ?? (skipped > 0 ? layout.delimiter : nil)
        var best: Trial?
        for delimiter in given.map({ [$0] }) ?? [0x2C, 0x3B, 0x09, 0x7C] {
            var layout = layout
            layout.delimiter = delimiter
            guard let trial = trial(layout, skipping: skipped) else { return nil }
            let isBetter = best.map { best in
                // A delimiter that never occurs would make a header of a title.
                if best.good > 0, schema.columns.count > 1, !sample.contains(delimiter) { return false }
                let (mine, others) = (trial.header?.count ?? 0, best.header?.count ?? 0)
                if mine != others { return mine > others }
                return trial.good == best.good ? hasDecimalCommas(trial) : trial.good > best.good
            }
            if isBetter ?? true { best = trial }
            // No other delimiter can do better than one that fits all names and records.
            if trial.good > 0, trial.first + trial.good == trial.records.count,
                trial.header?.missing.isEmpty ?? !sample.contains(where: { $0 == 0x3B || $0 == 0x09 || $0 == 0x7C })
            {
                break
            }
        }
        guard var trial = best else { return layout }
        settleColumns(&trial)
        settleValues(&trial)
        trial.layout.skipped = skipped + trial.first
        if trial.layout.skipped == 1, mayHaveNullRows { trial.layout.readsBlankLines = true }
        return trial.layout
    }

    /// Whether a line of empty fields is a row, because the text begins just as sinks and `COPY` write it. People also
    /// leave such lines, but hardly right below the header.
    private var mayHaveNullRows: Bool {
        guard schema.rules.readsNullRowsInCSV, schema.options["blank_lines"] == nil, !schema.columns.isEmpty,
            schema.columns.allSatisfy(\.isNullable)
        else { return false }
        let row: String = options.header == true ? "" : String(repeating: ",", count: schema.columns.count - 1) + "\n"
        return sample.starts(with: (schema.columns.map(\.name).joined(separator: ",") + "\n" + row).utf8)
    }

    /// Whether commas stand inside numbers. `Ada;12,50` has two fields between commas, too, but these are not meant.
    private func hasDecimalCommas(_ trial: Trial) -> Bool {
        guard trial.good > 0, trial.header == nil else { return false }
        return trial.records.contains { record in
            zip(record, schema.columns).contains { field, column in
                column.type.isNumeric && field.bytes.contains(0x2C)
                    && field.bytes.withUnsafeBufferPointer { Numerals.read($0, decimal: 0x2C) } != .other
            }
        }
    }

    /// Reads `sep=;`, the first line that tells spreadsheets the delimiter.
    private func delimiterLine() -> UInt8? {
        let line = sample.prefix { $0 != layout.lineEnd && $0 != 0x0D }
        guard line.count == 5, line.prefix(4).elementsEqual("sep=".utf8), let last = line.last else { return nil }
        return last
    }

    private func trial(_ given: InputLayout, skipping skipped: Int) -> Trial? {
        var trial = Trial(layout: given, records: [])
        // If the first line has a blank behind each delimiter, the blanks belong to the delimiters.
        let line = sample.prefix { $0 != given.lineEnd }
        var blanks = (with: 0, without: 0)
        for index in line.indices where line[index] == given.delimiter {
            if index + 1 < line.endIndex, line[index + 1] == 0x20 { blanks.with += 1 } else { blanks.without += 1 }
        }
        trial.layout.isSpaced = blanks.with > 0 && blanks.without == 0
        let reader = CSVReader(trial.layout)
        var position = 0
        while trial.records.count < Self.recordsMax + skipped,
            let chunk = reader.next(in: sample, from: position, isLast: isWhole)
        {
            position = chunk.end
            if !chunk.record.isEmpty { trial.records.append(reader.texts(chunk.record) ?? []) }
        }
        guard isWhole || trial.records.count > skipped else { return nil }
        trial.records.removeFirst(min(skipped, trial.records.count))
        findHeader(&trial)
        if trial.header == nil, trial.layout.isSpaced {
            // Without column names to confirm it, blanks belong to the fields.
            trial.layout.isSpaced = false
            for index in trial.records.indices {
                for field in trial.records[index].indices.dropFirst() where !trial.records[index][field].isQuoted {
                    trial.records[index][field].bytes.insert(0x20, at: 0)
                }
            }
        }
        let names = trial.header.flatMap { $0.isInPlace ? nil : $0 }
        trial.good = trial.records[min(trial.first, trial.records.count)...].count { record in
            fits(record, count: names?.names.count, fields: names?.fields)
        }
        return trial
    }

    /// Looks for the record that names the columns.
    private func findHeader(_ trial: inout Trial) {
        guard options.header != false else { return }
        var isBelowData = false
        for (index, record) in trial.records.prefix(Self.titleMax).enumerated() {
            if isData(record) {
                isBelowData = true
                continue
            }
            let match: HeaderMatch = match(record.map(\.string))
            // A title may have the name of a column, too. The line with more of them wins.
            guard match.count > trial.header?.count ?? 0 else { continue }
            let isClear = match.count > 1 && 2 * match.count > record.count { !$0.isBlank }
            if isBelowData {
                // The lines above are records if they can be read just as those below.
                guard isClear, !match.isInPlace || options.header == true else { continue }
            } else {
                guard isClear || mayBeHeader(match, at: index, of: trial.records) else { continue }
            }
            trial.header = match
            trial.first = index + 1
            if isClear || match.missing.isEmpty { break }
        }
        if schema.rules.infersCSVHeaders { findHeaderOfTwoRows(&trial) }
        guard trial.header == nil, let record = trial.records.first else { return }
        if isData(record) {
            guard options.header == true else { return }
            trial.layout.notes.append("header = 'true', but the first line holds values: it is read as a record")
        } else if options.header == true {
            trial.first = 1
            trial.layout.notes.append("the header names no column: the fields are read by position")
        } else if match(record.map(\.string)).count > 0 {
            trial.layout.notes.append("the first line is read as a record: if it names columns, set header = 'true'")
        }
    }

    private func match(_ titles: [String]) -> HeaderMatch {
        HeaderMatch(
            titles, schema.columns, aliases: schema.lineage?.fields.aliases ?? [:],
            infersNames: schema.rules.infersCSVHeaders)
    }

    /// Takes two records for the header if together they name more columns than any single one, as `Sales` above `Q1`
    /// names `sales_q1`.
    private func findHeaderOfTwoRows(_ trial: inout Trial) {
        for index in trial.records.indices.dropLast().prefix(Self.titleMax) {
            let upper: [FieldText] = trial.records[index]
            let lower: [FieldText] = trial.records[index + 1]
            // Years above H1 and H2 look like data too, so the first records are always tried.
            if trial.header?.missing.isEmpty == true || index > 3 && isData(upper) && isData(lower) { return }
            let titles: [String] = HeaderMatch.titles(upper: upper.map(\.string), lower: lower.map(\.string))
            let both: HeaderMatch = match(titles)
            guard both.count > trial.header?.count ?? 0, 2 * both.count > schema.columns.count,
                [upper, lower].allSatisfy({ both.count > match($0.map(\.string)).count })
            else { continue }
            trial.header = both
            trial.headerRows = 2
            trial.first = index + 2
        }
    }

    /// Whether a line is the header although few of its fields name columns. They may also be values.
    private func mayBeHeader(_ match: HeaderMatch, at index: Int, of records: [[FieldText]]) -> Bool {
        if options.header == true, index == 0 { return true }
        if match.others.isEmpty { return match.count > 1 || schema.columns.contains { $0.type != .text } }
        let record = records[index]
        if fits(record, count: nil, fields: nil) { return false }
        if match.count > 1 { return true }
        return index + 1 < records.count && records[index + 1].count == record.count
            && !record.contains { Self.looksLike(.numeric, $0) && !$0.isBlank }
    }

    /// Whether a record has values that fit columns of types other than text.
    private func isData(_ record: [FieldText]) -> Bool {
        guard fits(record, count: nil, fields: nil) else { return false }
        let values: [FieldText] = zip(record, schema.columns).filter { !$0.isBlank && $1.type != .text }.map(\.0)
        if values.isEmpty { return false }
        if options.header == true,
            ColumnName.inferred(from: record.map(\.string)).starts(with: schema.columns.map(\.name))
        {
            return false
        }
        let hasNumberAsName: Bool = schema.columns.contains { HeaderMatch.word($0.name).first?.isNumber == true }
        if !hasNumberAsName, values.contains(where: { $0.bytes[0] &- 0x30 <= 9 }) { return true }
        // Names may look like values: `q1` like a number, and `paid` like a boolean. `2026` is one, unless a header is
        // expected.
        let columns: [String] = schema.columns.map(\.name) + (schema.lineage?.fields.aliases ?? [:]).keys
        let words: Set<String> = Set(columns.map(HeaderMatch.word)).subtracting([""])
        var names: Set<String> = Set(record.map(\.string)).filter { words.contains(HeaderMatch.word($0)) }
        if options.header != true, names.count < 2 || !names.joined().contains(where: \.isLetter) { names = [] }
        if options.header == true, 2 * names.count > record.count { return false }
        return values.contains { !names.contains($0.string) }
    }

    /// Whether a record may belong to the table, judging by the number and the look of its fields.
    private func fits(_ record: [FieldText], count: Int?, fields: [Int?]?) -> Bool {
        let expected = count ?? schema.columns.count
        guard record.count >= expected, record[expected...].allSatisfy(\.isBlank) else { return false }
        for (index, column) in schema.columns.enumerated() {
            guard let number = fields == nil ? index : fields?[index], number < record.count else { continue }
            if !Self.looksLike(column.type, record[number]) { return false }
        }
        return true
    }

    private static func looksLike(_ type: DataType, _ field: FieldText) -> Bool {
        if field.isBlank || nulls.contains(field.string) { return true }
        let first = field.bytes.first { $0 != 0x20 } ?? 0
        switch type {
        case .smallint, .integer, .bigint, .numeric, .real, .double:
            let letters = field.bytes.count { $0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A }
            return letters < 2 && field.bytes.contains { $0 &- 0x30 <= 9 }
                || ["nan", "inf", "infinity"].contains(field.string.lowercased())
        case .date, .time, .timestamp, .timestamptz:
            return first &- 0x30 <= 9
                || field.bytes.withUnsafeBufferPointer { SpelledDate($0, takesHourForYear: true) != nil }
        case .boolean: return field.bytes.count <= 5 && !field.bytes.contains { $0 == 0x2C || $0 == 0x3B }
        case .uuid: return field.bytes.count >= 32
        default: return true
        }
    }

    // MARK: settling

    /// Finds the field of each column, by name or by position.
    private func settleColumns(_ trial: inout Trial) {
        guard let header = trial.header else { return }
        let others = InputLayout.list(header.others.map { header.names[$0] })
        let missing = InputLayout.list(header.missing.map(\.name))
        if trial.headerRows == 2 { trial.layout.notes.append("the header has two rows") }
        if case let above = trial.first - trial.headerRows, above > 0 {
            let lines = above == 1 ? "1 line" : "\(above) lines"
            trial.layout.notes.append("\(lines) above the header: left out")
        }
        // If all known names are in their places, the others are translations.
        if header.isInPlace, header.deletion == nil, !header.missing.isEmpty {
            let pairs = schema.columns.indices.filter { header.fields[$0] == nil }.map {
                "\"\(header.names[$0])\" as \"\(schema.columns[$0].name)\""
            }
            trial.layout.notes.append("read by position: " + pairs.joined(separator: ", "))
            return
        }
        if let name = header.repeated {
            trial.layout.refusal = "the header has the name \"\(name)\" twice"
        } else if !header.others.isEmpty, !header.missing.isEmpty {
            trial.layout.refusal =
                "the header has \(others), and the table \(missing): give the columns the same names, in any order"
        } else if let column = header.missing.first(where: { !$0.isNullable }) {
            trial.layout.refusal = "the header has no column \"\(column.name)\", which must not be null"
        }
        guard trial.layout.refusal == nil else { return }
        if !header.others.isEmpty { trial.layout.notes.append("no column is named \(others): left out") }
        if !header.missing.isEmpty { trial.layout.notes.append("the header does not name \(missing): NULL") }
        let isSame = header.others.isEmpty && header.deletion == nil && header.missing.isEmpty && header.isInPlace
        if isSame { return }
        trial.layout.fieldCount = header.fieldCount
        trial.layout.deletion = header.deletion
        for index in schema.columns.indices { trial.layout.columns[index].field = header.fields[index] }
    }

    /// Finds what stands for NULL, which mark is the decimal one, and whether dates begin with the day.
    private func settleValues(_ trial: inout Trial) {
        var marks: Set<UInt8> = []
        var orders: Set<DateOrder> = []
        for record in trial.records[min(trial.first, trial.records.count)...] {
            for column in trial.layout.columns {
                guard let number = column.field, number < record.count else { continue }
                let field = record[number]
                // A text may be the word NULL, but hardly \N.
                let isNull = column.kind == .text ? field.string == "\\N" : Self.nulls.contains(field.string)
                if isNull, trial.layout.null == nil, !field.isQuoted { trial.layout.null = field.string }
                field.bytes.withUnsafeBufferPointer { text in
                    switch column.kind {
                    case .number: if let mark = Numerals.provenMark(text) { marks.insert(mark) }
                    case .time: if let order = SpelledDate(text)?.provenOrder { orders.insert(order) }
                    case .text, .other: break
                    }
                }
            }
        }
        trial.layout.dateOrder = options.dateOrder ?? (orders.count == 1 ? orders.first : nil)
        if let decimal = options.decimal {
            trial.layout.decimal = decimal
        } else if let mark = marks.first, marks.count == 1 {
            trial.layout.decimal = mark
            if mark == 0x2E { trial.layout.hasProvenPoint = true }
        } else {
            // If commas separate fields, numbers have decimal points.
            trial.layout.decimal = trial.layout.delimiter == 0x2C ? 0x2E : 0
        }
    }

    /// The texts that databases write for NULL.
    private static let nulls: Set<String> = ["\\N", "NULL", "null"]
}

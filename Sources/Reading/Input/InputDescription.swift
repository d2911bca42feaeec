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

    /// Whether there is a number like 1,234.
    private var hasUnclearNumber = false

    /// nil if the text has no record.
    package init?(_ text: UnsafeRawBufferPointer, isWhole: Bool, options: [String: String] = [:]) {
        schema = TableSchema(
            name: "", topic: "", columns: [], format: .json, connector: "file", options: options,
            rules: ReadingRules.newest)
        layout = InputLayout.unseen(schema)
        let first = text.first { $0 > 0x20 }
        let isRead = first == 0x7B || first == 0x5B ? readObjects(text, isWhole) : readFields(text, isWhole)
        guard isRead else { return nil }
        let found = LayoutFinder.layout(of: text, isWhole: isWhole, for: schema)
        layout = found ?? InputLayout.unseen(schema)
        if hasUnclearNumber, layout.delimiter == 0x2C, layout.decimal == 0x2E, layout.hasProvenPoint == nil,
            schema.options["decimal"] == nil
        {
            // Most files with commas between their fields have decimal points.
            schema.options["decimal"] = "."
            findings.append("commas are taken to separate thousands: check the numbers below")
        }
        describe()
    }

    private mutating func describe() {
        if layout.lineEnd == 0x0D { findings.append("lines end with a carriage return alone") }
        guard schema.format == .csv else {
            findings.append(
                layout.shape == .documents ? "JSON objects in an array or of several lines" : "one JSON object a line")
            return
        }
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

    // MARK: CSV

    private mutating func readFields(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) -> Bool {
        schema.format = .csv
        var best: (records: [[RecordForm.FieldText]], width: Int, share: Double)?
        let given = ReadingOptions(schema.options).delimiter.map { [$0] }
        for delimiter in given ?? [0x2C, 0x3B, 0x09, 0x7C] {
            var layout = InputLayout.unseen(schema)
            layout.delimiter = delimiter
            layout.lineEnd = LayoutFinder.lineEnd(of: text, isWhole: isWhole)
            let records = Self.records(text, layout, isWhole)
            guard !records.isEmpty else { return false }
            // The number of fields that most records have.
            var counts: [Int: Int] = [:]
            for record in records { counts[record.count, default: 0] += 1 }
            guard let most = counts.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }) else { continue }
            let share = most.key == 1 ? 0 : Double(most.value) / Double(records.count)
            if best.map({ share > $0.share || share == $0.share && most.key >= max($0.width, 2) }) ?? true {
                best = (records, most.key, share)
            }
        }
        guard let best else { return false }
        let records = Array(best.records.drop { $0.count != best.width || $0.count { !$0.isBlank } * 2 < best.width })
        guard let first = records.first else { return false }
        let hasHeader = ReadingOptions(schema.options).header ?? Self.isHeader(records)
        let data = records.dropFirst(hasHeader ? 1 : 0).filter { $0.count >= best.width }
        var taken: Set<String> = []
        for index in 0..<best.width {
            let title = hasHeader ? first[index].string : ""
            let values = data.map { $0[index] }
            // A separator at the end of each line gives an unnamed column without values.
            if hasHeader, first[index].isBlank, values.allSatisfy(\.isBlank) { continue }
            var name = ColumnName.folded(title)
            if name.isEmpty || taken.contains(name) { name = "column_\(index + 1)" }
            taken.insert(name)
            let (type, reason) = ValueGuess.type(of: values, named: name)
            if type != .text { assumeOrder(of: values) }
            if type == .numeric {
                let isUnclear = values.contains {
                    $0.bytes.withUnsafeBufferPointer { Numerals.read($0, decimal: nil) } == .ambiguous
                }
                hasUnclearNumber = hasUnclearNumber || isUnclear
            }
            add(name, written: ColumnName.written(name), type, reason)
        }
        // A table takes a single word for a value.
        if hasHeader, columns.map(\.type) == [.text] { schema.options["header"] = "true" }
        return !columns.isEmpty
    }

    /// Most dates like 05.01.26 begin with the day.
    private mutating func assumeOrder(of values: [RecordForm.FieldText]) {
        let date = values.first { $0.bytes.withUnsafeBufferPointer { SpelledDate($0)?.isShortWithPoints == true } }
        guard let date, schema.options["date_order"] == nil else { return }
        schema.options["date_order"] = DateOrder.dayFirst.rawValue
        findings.append("\(date.string) is taken to begin with the day: check the dates below")
    }

    private static func records(
        _ text: UnsafeRawBufferPointer, _ layout: InputLayout, _ isWhole: Bool
    ) -> [[RecordForm.FieldText]] {
        let (cutter, form) = (RecordCutter(layout), RecordForm(layout))
        var records: [[RecordForm.FieldText]] = []
        var position = 0
        while records.count < 200, let piece = cutter.next(in: text, from: position, isLast: isWhole) {
            position = piece.end
            if form.holds(piece.record), let fields = form.texts(piece.record) { records.append(fields) }
        }
        return records
    }

    /// A header has only words, all different, and some values below it are not words.
    private static func isHeader(_ records: [[RecordForm.FieldText]]) -> Bool {
        guard let first = records.first else { return false }
        let names = first.filter { !$0.isBlank }
        guard !names.isEmpty, Set(names.map(\.string)).count == names.count,
            names.allSatisfy({ ValueGuess.type(of: [$0], named: "").0 == .text })
        else { return false }
        let data = records.dropFirst()
        let hasValues = first.indices.contains { index in
            let values = data.compactMap { index < $0.count ? $0[index] : nil }
            return values.contains { !$0.isBlank } && ValueGuess.type(of: values, named: "").0 != .text
        }
        return hasValues || names.allSatisfy { $0.bytes.count <= 40 && !ColumnName.folded($0.string).isEmpty }
    }

    private mutating func add(_ name: String, written: String, _ type: DataType, _ reason: String?) {
        columns.append(Column(name: written, type: type, reason: reason))
        schema.columns.append(ColumnSchema(name: name, type: type))
    }

    // MARK: JSON

    private mutating func readObjects(_ text: UnsafeRawBufferPointer, _ isWhole: Bool) -> Bool {
        guard let layout = LayoutFinder.layout(of: text, isWhole: isWhole, for: schema) else { return false }
        let (cutter, form) = (RecordCutter(layout), RecordForm(layout))
        var names: [String] = []
        var values: [String: [(text: [UInt8], kind: JSONB.Kind)]] = [:]
        var position = 0
        var count = 0
        while count < 200, let piece = cutter.next(in: text, from: position, isLast: isWhole) {
            position = piece.end
            guard form.holds(piece.record), let object = Self.object(piece.record) else { continue }
            count += 1
            for (name, text, kind) in object {
                if values[name] == nil { names.append(name) }
                values[name, default: []].append((text, kind))
            }
        }
        for name in names where !["_deleted", "__deleted"].contains(name) {
            let found = values[name] ?? []
            let kinds = Set(found.map(\.kind)).subtracting([.null])
            let texts = found.filter { $0.kind != .null }.map { RecordForm.FieldText(bytes: $0.text, isQuoted: false) }
            var (type, reason) = ValueGuess.type(of: texts, named: name)
            if kinds.contains(.object) || kinds.contains(.array) { (type, reason) = (.jsonb, nil) }
            let isWord = ColumnName.isWord(name)
            add(
                isWord ? name.lowercased() : name, written: isWord ? ColumnName.written(name) : ColumnName.quoted(name),
                type, reason)
        }
        return !columns.isEmpty
    }

    /// The position of a key, so that columns get the order of the text. A key with escapes comes last.
    private static func place(of key: UnsafeBufferPointer<UInt8>, in record: UnsafeRawBufferPointer) -> Int {
        let quoted = [0x22] + Array(key) + [0x22]
        return record.indices.first { record[$0] == 0x22 && record[$0...].starts(with: quoted) } ?? record.count
    }

    private static func object(_ record: UnsafeRawBufferPointer) -> [(String, [UInt8], JSONB.Kind)]? {
        do throws(RowFailure) {
            let bytes = try JSONBParser.parse(record.bindMemory(to: UInt8.self))
            return bytes.withUnsafeBufferPointer { bytes in
                let json = JSONB(bytes)
                guard json.kind == .object else { return nil }
                let fields = (0..<json.count).map { index -> (place: Int, (String, [UInt8], JSONB.Kind)) in
                    let value = json.value(index)
                    var text: [UInt8] = []
                    if value.kind == .string { text = Array(value.text) } else { value.append(to: &text) }
                    let key = json.key(index)
                    return (place(of: key, in: record), (String(decoding: key, as: UTF8.self), text, value.kind))
                }
                return fields.sorted { $0.place < $1.place }.map(\.1)
            }
        } catch {
            return nil
        }
    }
}

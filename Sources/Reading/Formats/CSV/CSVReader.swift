internal import CRecords
internal import Glibc

/// Users send CSV in many dialects: with semicolons, decimal commas, local dates, or columns in another order. The log
/// stores only one: comma-separated values in the order of the table's columns, with decimal points and ISO dates. This
/// reader converts each incoming record to that form before it is appended, following the ``InputLayout`` that was
/// detected for the file or request. A record that cannot be converted is stored as refused, with the reason.
final class CSVReader: RecordReader {
    typealias Outcome = RecordBuilder.Outcome

    private let layout: InputLayout
    private let cutter: CSVCutter
    /// Whether records are appended unchanged.
    private let isPlain: Bool
    /// The fields of the last record are the first `fieldCount`.
    private var fields: UnsafeMutableBufferPointer<dp_field> = .allocate(capacity: 0)
    private var fieldCount: Int = 0
    /// The log's form of the last record is the first `rowBytes`.
    private var row: UnsafeMutableBufferPointer<UInt8> = .allocate(capacity: 0)
    private var rowBytes: Int = 0
    /// Whether numbers may have other marks than a decimal point.
    private let convertsNumbers: Bool
    private let null: [UInt8]?
    /// The last record that had escapes, without them.
    private var unescaped: [UInt8] = []
    /// The last date that was converted.
    private var dateText: [UInt8] = []
    private let takesHourForYear: Bool
    /// For each column without a field: the value that a folder gives it. Empty if folders give none.
    private let folderTexts: [[UInt8]?]
    /// If only delimiters and numbers differ from the log's form: whether each field is a number to convert. Else it is
    /// empty.
    private var respelled: [Bool] = []
    /// The same conversion, described for the vectorized code in C. nil if that code cannot handle the layout.
    private var spelling: dp_spelling?

    init(_ layout: InputLayout, rules: ReadingRules = .newest) {
        self.layout = layout
        takesHourForYear = rules.takesHourForYear
        cutter = CSVCutter(layout)
        folderTexts = layout.folderTexts
        isPlain =
            layout.delimiter == 0x2C && layout.quote == 0x22 && !layout.isSpaced && layout.fieldCount == 0
            && layout.null == nil && layout.decimal == 0x2E && layout.dateOrder == nil && layout.refusal == nil
        null = layout.null.map { Array($0.utf8) }
        convertsNumbers = layout.decimal != 0x2E || layout.hasProvenPoint == true
        guard layout.quote == 0x22 || layout.quote == 0, !layout.isSpaced, layout.null == nil,
            layout.dateOrder == nil, layout.deletion == nil, !isPlain,
            [0, layout.columns.count].contains(layout.fieldCount),
            layout.columns.indices.allSatisfy({ layout.columns[$0].field == $0 })
        else { return }
        respelled = layout.columns.map { convertsNumbers && $0.kind == .number }
        guard !respelled.dropFirst(64).contains(true), layout.delimiter != 0x22 else { return }
        spelling = dp_spelling(
            delimiter: CChar(truncatingIfNeeded: layout.delimiter), decimal: CChar(truncatingIfNeeded: layout.decimal),
            has_quotes: layout.quote != 0, count: respelled.count,
            numbers: respelled.reversed().reduce(0) { $0 << 1 | ($1 ? 1 : 0) })
    }

    deinit {
        fields.deallocate()
        row.deallocate()
    }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        cutter.next(in: text, from: start, isLast: isLast)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> Outcome {
        append(record, to: &builder.bytes)
    }

    func note(onLast record: UnsafeRawBufferPointer) -> String? {
        guard !record.isEmpty, let fields = texts(record), let label = fields.first(where: { !$0.isBlank }) else {
            return nil
        }
        if fields[0].isBlank, fields.allSatisfy({ $0.isBlank || ValueGuess.isNumber($0) }) {
            return "the last line has only numbers after an empty field, and is read as a record: "
                + "if it has totals, delete it"
        }
        guard label.bytes.count <= 20, Self.totals.contains(HeaderMatch.word(label.string)) else { return nil }
        return "the last line begins with \"\(label.string)\" and is read as a record: if it has totals, delete it"
    }

    private static let totals: Set<String> = [
        "total", "totals", "grandtotal", "sum", "summe", "gesamt", "gesamtsumme", "totale", "totaal", "somme", "suma",
    ]

    func append(_ record: UnsafeRawBufferPointer, to bytes: inout [UInt8]) -> Outcome {
        guard layout.escape != nil, unescape(record) else { return appendUnescaped(record, to: &bytes) }
        return unescaped.withUnsafeBytes { appendUnescaped($0, to: &bytes) }
    }

    /// Sets ``unescaped`` to the record with doubled quotes in place of escaped ones. Returns false if it has no
    /// escapes.
    private func unescape(_ record: UnsafeRawBufferPointer) -> Bool {
        guard let escape = layout.escape, record.contains(escape) else { return false }
        unescaped.removeAll(keepingCapacity: true)
        var (position, isQuoted, mayOpen) = (0, false, true)
        while position < record.count {
            let byte = record[position]
            position += 1
            if isQuoted, byte == escape, position < record.count,
                record[position] == escape || record[position] == layout.quote
            {
                if record[position] == layout.quote { unescaped.append(layout.quote) }
                unescaped.append(record[position])
                position += 1
                continue
            }
            unescaped.append(byte)
            if byte == layout.quote, isQuoted || mayOpen {
                // The second of two quotes opens the field again.
                (isQuoted, mayOpen) = (!isQuoted, true)
            } else {
                mayOpen = byte == layout.delimiter || mayOpen && layout.isSpaced && byte == 0x20
            }
        }
        return true
    }

    @inline(__always)
    private func appendUnescaped(_ record: UnsafeRawBufferPointer, to bytes: inout [UInt8]) -> Outcome {
        guard !isPlain || mayGroup(record), record.count <= SourceDecoder.recordBytesMax else {
            bytes.append(contentsOf: record)
            return .value
        }
        do throws(RowFailure) {
            let outcome: Outcome = try makeRow(record)
            bytes.append(contentsOf: UnsafeBufferPointer(rebasing: row[..<rowBytes]))
            return outcome
        } catch {
            RefusedRecord.append(record, because: error.message, to: &bytes)
            return .value
        }
    }

    /// Whether a record may have commas between thousands, which only quoted fields can.
    private func mayGroup(_ record: UnsafeRawBufferPointer) -> Bool {
        guard layout.hasProvenPoint == true, let start = record.baseAddress else { return false }
        return memchr(start, 0x22, record.count) != nil
    }

    // MARK: fields

    private func makeRow(_ record: UnsafeRawBufferPointer) throws(RowFailure) -> Outcome {
        if let refusal = layout.refusal { throw RowFailure(.badCopyFileFormat, refusal) }
        if respell(record) { return .value }
        guard split(record) else {
            throw RowFailure(.badCopyFileFormat, "a quoted field is not closed, or text follows its closing quote")
        }
        let expected = layout.fieldCount == 0 ? layout.columns.count : layout.fieldCount
        while fieldCount > expected, fields[fieldCount - 1].start == fields[fieldCount - 1].end { fieldCount -= 1 }
        guard fieldCount == expected else {
            let place = layout.fieldCount == 0 ? "the table has \(expected) columns" : "the header has \(expected)"
            throw RowFailure(
                .badCopyFileFormat, "\(fieldCount) \(fieldCount == 1 ? "field" : "fields"), where \(place)")
        }
        rowBytes = 0
        var lacking: Int = 0
        for column in layout.columns {
            if let number = column.field {
                try add(fields[number], column.kind, of: record)
            } else if lacking < folderTexts.count {
                if let text: [UInt8] = folderTexts[lacking] { add(text) }
                lacking += 1
            }
            room(1).pointee = 0x2C
            rowBytes &+= 1
        }
        rowBytes = max(rowBytes - 1, 0)
        guard let deletion = layout.deletion else { return .value }
        switch String(decoding: record[fields[deletion].start..<fields[deletion].end], as: UTF8.self).lowercased() {
        case "true", "t", "1", "yes": return .deletion
        case "", "false", "f", "0", "no": return .value
        default: throw RowFailure(.invalidTextRepresentation, "the deletion mark must be true, false, 1 or 0")
        }
    }

    /// Makes the row in one pass, if the record is simple.
    private func respell(_ record: UnsafeRawBufferPointer) -> Bool {
        guard !respelled.isEmpty, let text: UnsafeRawPointer = record.baseAddress else { return false }
        rowBytes = 0
        let target: UnsafeMutablePointer<UInt8> = room(dp_respell_room(record.count, respelled.count))
        if var spelling: dp_spelling = spelling { rowBytes = dp_translate(text, record.count, &spelling, target) }
        if rowBytes > 0 { return true }
        rowBytes = dp_respell(
            text, record.count, CChar(truncatingIfNeeded: layout.delimiter), CChar(truncatingIfNeeded: layout.decimal),
            respelled, respelled.count, target)
        return rowBytes > 0
    }

    /// Makes room for `size` more bytes in the row, and returns where they go.
    @inline(__always)
    private func room(_ size: Int) -> UnsafeMutablePointer<UInt8> {
        if rowBytes &+ size >= row.count { grow(to: 2 * (rowBytes + size) + 256) }
        return row.baseAddress.unsafelyUnwrapped + rowBytes
    }

    private func grow(to size: Int) {
        let grown: UnsafeMutableBufferPointer<UInt8> = .allocate(capacity: size)
        _ = grown.initialize(fromContentsOf: row[..<rowBytes])
        row.deallocate()
        row = grown
    }

    @inline(__always)
    private func add(
        _ field: dp_field, _ kind: InputLayout.Column.Kind, of record: UnsafeRawBufferPointer
    ) throws(RowFailure) {
        let text: UnsafeBufferPointer<UInt8> = UnsafeBufferPointer(
            start: record.baseAddress.unsafelyUnwrapped.assumingMemoryBound(to: UInt8.self) + field.start,
            count: field.end &- field.start)
        if text.count == null?.count, isNull(text), !field.is_quoted || kind != .text { return }
        if kind == .number, convertsNumbers, !text.isEmpty {
            if Numerals.writeSimple(text, decimal: layout.decimal, to: room(text.count)) {
                return rowBytes &+= text.count
            }
            if try addSpelled(number: text) { return }
        }
        if kind == .time, let order = layout.dateOrder, try addSpelled(date: text, order) { return }
        guard field.is_plain else {
            return rowBytes += Self.writeQuoted(
                text, doubled: field.is_quoted ? layout.quote : 0, room(2 * text.count + 2))
        }
        // A copy of a fixed size needs no call.
        if text.count <= 16, record.count &- field.start >= 16 {
            memcpy(room(16), text.baseAddress.unsafelyUnwrapped, 16)
        } else {
            memcpy(room(text.count), text.baseAddress.unsafelyUnwrapped, text.count)
        }
        rowBytes &+= text.count
    }

    private func isNull(_ text: UnsafeBufferPointer<UInt8>) -> Bool { null?.elementsEqual(text) == true }

    /// Returns false if the text is no such number.
    private func addSpelled(number text: UnsafeBufferPointer<UInt8>) throws(RowFailure) -> Bool {
        switch Numerals.read(text, decimal: layout.decimal == 0 ? nil : layout.decimal) {
        case .plain(let plain): add(plain)
        case .other: return false
        case .ambiguous: throw Numerals.ambiguity(text)
        }
        return true
    }

    /// Returns false if the text is no such date.
    private func addSpelled(date text: UnsafeBufferPointer<UInt8>, _ order: DateOrder) throws(RowFailure) -> Bool {
        guard let date: SpelledDate = SpelledDate(text, takesHourForYear: takesHourForYear) else { return false }
        // The column's type decides about it.
        if date.mayEndWithHour, !takesHourForYear { return false }
        dateText.removeAll(keepingCapacity: true)
        try date.append(order, to: &dateText)
        add(dateText)
        return true
    }

    private func add(_ text: [UInt8]) {
        text.withUnsafeBufferPointer { rowBytes += Self.write($0, room(2 * $0.count + 2)) }
    }

    /// Appends a row of values as a record of fields; nil stands for NULL.
    static func append(_ columns: [Column?], row: Int, to bytes: inout [UInt8]) {
        var text: [UInt8] = []
        for (index, column) in columns.enumerated() {
            if index > 0 { bytes.append(0x2C) }
            guard let column, !column.isNull(row) else { continue }
            text.removeAll(keepingCapacity: true)
            TextFormat.append(column, row: row, to: &text)
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 2 * text.count + 2) { field in
                let count: Int = text.withUnsafeBufferPointer { write($0, field.baseAddress.unsafelyUnwrapped) }
                bytes.append(contentsOf: field[..<count])
            }
        }
    }

    /// Writes a field, in quotes if it needs them. Returns its length.
    private static func write(_ text: UnsafeBufferPointer<UInt8>, _ target: UnsafeMutablePointer<UInt8>) -> Int {
        guard let source: UnsafePointer<UInt8> = text.baseAddress, !text.isEmpty,
            !text.contains(where: { $0 == 0x2C || $0 == 0x22 || $0 == 0x0A || $0 == 0x0D })
        else { return writeQuoted(text, doubled: 0, target) }
        target.update(from: source, count: text.count)
        return text.count
    }

    /// - Parameter doubled: the character that stands twice for each one in the text; 0 for none.
    private static func writeQuoted(
        _ text: UnsafeBufferPointer<UInt8>, doubled: UInt8, _ target: UnsafeMutablePointer<UInt8>
    ) -> Int {
        var (position, count): (Int, Int) = (0, 1)
        target[0] = 0x22
        if let source: UnsafePointer<UInt8> = text.baseAddress, doubled == 0 || doubled == 0x22,
            doubled == 0x22 || memchr(source, 0x22, text.count) == nil
        {
            (target + 1).update(from: source, count: text.count)
            (position, count) = (text.count, text.count + 1)
        }
        while position < text.count {
            let byte: UInt8 = text[position]
            position += doubled != 0 && byte == doubled ? 2 : 1
            (target[count], target[count + 1]) = (byte, byte)
            count += byte == 0x22 ? 2 : 1
        }
        target[count] = 0x22
        return count + 1
    }

    /// Finds the fields; false if the quoting is broken.
    private func split(_ record: UnsafeRawBufferPointer) -> Bool {
        while true {
            fieldCount = dp_split(
                record.baseAddress?.assumingMemoryBound(to: CChar.self), record.count,
                CChar(truncatingIfNeeded: layout.delimiter), CChar(truncatingIfNeeded: layout.quote), layout.isSpaced,
                fields.baseAddress, fields.count)
            if fieldCount <= fields.count { return fieldCount > 0 }
            fields.deallocate()
            fields = .allocate(capacity: fieldCount)
        }
    }

    /// The fields of a record as text; nil if the quoting is broken.
    func texts(_ record: UnsafeRawBufferPointer) -> [FieldText]? {
        unescape(record) ? unescaped.withUnsafeBytes(unescapedTexts) : unescapedTexts(record)
    }

    private func unescapedTexts(_ record: UnsafeRawBufferPointer) -> [FieldText]? {
        guard split(record) else { return nil }
        return fields[..<fieldCount].map { field in
            var text: [UInt8] = []
            var position = field.start
            while position < field.end {
                text.append(record[position])
                position += field.is_quoted && record[position] == layout.quote ? 2 : 1
            }
            return FieldText(bytes: text, isQuoted: field.is_quoted)
        }
    }
}

internal import Dataflow
internal import Reading

/// Converts CSV records to JSON lines, so that `dataprism push` can send a CSV file to a table that reads JSON. An
/// empty field is left out, so its column gets its default.
struct CSVConverter {
    /// The record as the log would hold it: with commas and doubled quotes, in the order of the columns.
    private var line: RecordBuilder
    private let columns: [(name: [UInt8], isText: Bool, isJSON: Bool)]
    private let deletionMark: [UInt8]
    private var field: [UInt8] = []

    init(_ input: FormatInput) {
        line = RecordBuilder(input)
        deletionMark = Array("\"\(TombstoneMarker.name(among: input.table.columns))\":true".utf8)
        columns = input.table.columns.map {
            (
                Array((JSON($0.name).text + ":").utf8), [.text, .character].contains($0.type),
                [.json, .jsonb].contains($0.type)
            )
        }
    }

    mutating func append(_ record: UnsafeRawBufferPointer, readBy reader: any RecordReader, to body: inout [UInt8]) {
        line.bytes.removeAll(keepingCapacity: true)
        let (outcome, start): (RecordBuilder.Outcome, Int) = (reader.read(record, key: nil, into: &line), body.count)
        if line.bytes.first == 0 {
            body += line.bytes
        } else if let problem: String = appendObject(isDeleted: outcome == .deletion, to: &body) {
            body.removeSubrange(start...)
            RefusedRecord.append(record, because: problem, to: &body)
        }
        // Documents and refused records may contain line ends, which become blanks so that each record stays on one
        // line.
        for place in start..<body.count where body[place] == 0x0A || body[place] == 0x0D { body[place] = 0x20 }
        body.append(0x0A)
    }

    /// Appends the current line as a JSON object. Returns what is wrong with the line, or nil.
    private mutating func appendObject(isDeleted: Bool, to body: inout [UInt8]) -> String? {
        body.append(UInt8(ascii: "{"))
        let (first, text): (Int, [UInt8]) = (body.count, line.bytes)
        if isDeleted { body += deletionMark }
        var (position, count, hasSurplus): (Int, Int, Bool) = (0, 0, false)
        while position <= text.count {
            let isQuoted: Bool = position < text.count && text[position] == 0x22
            guard readField(text, &position, isQuoted) else {
                return "a quoted field is not closed, or text follows its closing quote"
            }
            defer { (position, count) = (position + 1, count + 1) }
            hasSurplus = hasSurplus || count >= columns.count && !field.isEmpty
            guard count < columns.count, !field.isEmpty || isQuoted && columns[count].isText else { continue }
            if body.count > first { body.append(0x2C) }
            body += columns[count].name
            if columns[count].isJSON {
                do { _ = try TextFormat.parse(String(decoding: field, as: UTF8.self), as: .json) } catch {
                    return "field \(count + 1) is not JSON"
                }
                body += field
            } else {
                field.withUnsafeBufferPointer { JSONFormat.appendString($0, to: &body) }
            }
        }
        body.append(UInt8(ascii: "}"))
        guard count < columns.count || hasSurplus else { return nil }
        return "\(count) \(count == 1 ? "field" : "fields"), where the table has \(columns.count) columns"
    }

    /// Reads up to the next comma. Returns false if the quoting is broken.
    private mutating func readField(_ text: [UInt8], _ position: inout Int, _ isQuoted: Bool) -> Bool {
        field.removeAll(keepingCapacity: true)
        guard isQuoted else {
            field += text[position...].prefix { $0 != 0x2C }
            position += field.count
            return true
        }
        while let end: Int = text[(position + 1)...].firstIndex(of: 0x22) {
            field += text[position + 1..<end]
            position = end + 1
            guard position < text.count, text[position] != 0x2C else { return true }
            guard text[position] == 0x22 else { return false }
            field.append(0x22)
        }
        return false
    }
}

/// Splits the text of a JSON file or request into records, without parsing them. Usually each line is one record. If
/// the ``InputLayout`` says that objects span several lines or stand in an array, the cutter matches braces instead,
/// and after a broken object it goes on with the next one.
package struct JSONCutter: Sendable {
    package typealias Chunk = RecordCutter.Chunk

    private let cutter: RecordCutter
    private let isDocuments: Bool
    /// By the first rules, a line of blanks in a file is a record.
    private let keepsBlanks: Bool

    package init(_ layout: InputLayout?) {
        cutter = RecordCutter(lineEnd: layout?.lineEnd ?? 0x0A)
        isDocuments = layout?.shape == .documents
        keepsBlanks = layout?.form == .asIs
    }

    /// See ``RecordReader/next(in:from:isLast:)``.
    @inline(__always)
    package func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> Chunk? {
        guard start < text.count,
            let chunk = isDocuments ? document(text, start, isLast) : cutter.line(in: text, from: start, isLast: isLast)
        else { return nil }
        return keepsBlanks || chunk.record.contains { $0 > 0x20 } ? chunk : chunk.withoutRecord
    }

    /// Reads a JSON value. Skips blanks, commas and the brackets of an array around all values.
    private func document(_ text: UnsafeRawBufferPointer, _ start: Int, _ isLast: Bool) -> Chunk? {
        var begin = start
        while begin < text.count, Self.isBetweenDocuments(text[begin]) { begin += 1 }
        guard begin < text.count else {
            return Chunk(record: UnsafeRawBufferPointer(rebasing: text[start..<start]), end: text.count)
        }
        let limit = min(text.count, begin + RecordCutter.recordBytesMax)
        if let end = Self.documentEnd(text, begin, limit) {
            return Chunk(record: UnsafeRawBufferPointer(rebasing: text[begin..<end]), end: end)
        }
        guard isLast || limit < text.count else { return nil }
        // The objects inside a broken one are no records. The next record is not indented further than this one.
        let indent = text[start..<begin].reversed().prefix { $0 != cutter.lineEnd }.count
        for end in begin..<text.count where text[end] == cutter.lineEnd {
            let first = text[(end + 1)...].prefix(indent + 1).first { !Self.isBetweenDocuments($0) }
            if first == 0x7B { return cutter.chunk(text, begin, end) }
        }
        return isLast ? cutter.chunk(text, begin, text.count) : nil
    }

    private static func isBetweenDocuments(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte >= 0x09 && byte <= 0x0D || byte == 0x2C || byte == 0x5B || byte == 0x5D
    }

    /// Where the JSON object that begins at `start` ends; any other value ends at the next comma or line end. nil if
    /// the end is not before `limit`, or if a string contains a line end, which JSON forbids.
    static func documentEnd(_ text: UnsafeRawBufferPointer, _ start: Int, _ limit: Int) -> Int? {
        guard text[start] == 0x7B else {
            return text[start..<limit].firstIndex { $0 == 0x2C || $0 == 0x0A || $0 == 0x0D || $0 == 0x5D }
        }
        var depth = 0
        var isString = false
        var position = start
        while position < limit {
            switch text[position] {
            case 0x5C where isString: position += 1
            case 0x0A where isString: return nil
            case 0x22: isString.toggle()
            case 0x7B where !isString, 0x5B where !isString: depth += 1
            case 0x7D where !isString, 0x5D where !isString:
                depth -= 1
                if depth == 0 { return position + 1 }
            default: break
            }
            position += 1
        }
        return nil
    }
}

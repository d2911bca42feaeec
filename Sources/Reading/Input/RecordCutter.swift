internal import Glibc

/// Finds where the records of a text begin and end.
package struct RecordCutter: Sendable {
    private let layout: InputLayout
    /// A longer record means that a quote or a bracket was not closed, so it is cut at a line end.
    private static let recordBytesMax = SourceDecoder.recordBytesMax

    package init(_ layout: InputLayout) {
        self.layout = layout
    }

    package struct Piece {
        /// The record without its line end.
        package var record: UnsafeRawBufferPointer
        /// Where the next record begins.
        package var end: Int
    }

    /// The record that begins at `start`, empty for an empty line; nil if it does not end in `text` and more may come.
    @inline(__always)
    package func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> Piece? {
        guard start < text.count, let base = text.baseAddress else { return nil }
        let line = lineEnd(base, start, text.count)
        switch layout.shape {
        case .lines: break
        case .evenQuotes:
            var isQuoted = false
            var (from, end) = (start, line)
            while let found = end {
                for index in from..<found where text[index] == 0x22 { isQuoted.toggle() }
                if !isQuoted { return piece(text, start, found) }
                from = found + 1
                end = lineEnd(base, from, text.count)
            }
            return isLast ? piece(text, start, text.count) : nil
        case .fields:
            if layout.quote != 0, let quote: Int = find(layout.quote, base, start, line ?? text.count),
                !closesQuotes(base, start, quote, line)
            {
                return quoted(text, start, line, isLast)
            }
        case .documents: return document(text, start, line, isLast)
        }
        if let line { return piece(text, start, line) }
        return isLast ? piece(text, start, text.count) : nil
    }

    @inline(__always)
    private func lineEnd(_ base: UnsafeRawPointer, _ start: Int, _ count: Int) -> Int? {
        find(layout.lineEnd, base, start, count)
    }

    @inline(__always)
    private func find(_ byte: UInt8, _ base: UnsafeRawPointer, _ start: Int, _ end: Int) -> Int? {
        guard start < end, let found = memchr(base + start, Int32(byte), end - start) else { return nil }
        return UnsafeRawPointer(found) - base
    }

    /// Whether a line is a whole record, as most are: each quote from `first` on opens or closes a field, or is doubled.
    private func closesQuotes(_ base: UnsafeRawPointer, _ start: Int, _ first: Int, _ line: Int?) -> Bool {
        guard let line, line - start < Self.recordBytesMax else { return false }
        var (next, closed): (Int?, Int) = (first, start - 1)
        while let opening: Int = next {
            guard opening == closed + 1 || base.load(fromByteOffset: opening - 1, as: UInt8.self) == layout.delimiter,
                let closing: Int = find(layout.quote, base, opening + 1, line)
            else { return false }
            (next, closed) = (find(layout.quote, base, closing + 1, line), closing)
        }
        return true
    }

    /// The record up to a line end, or to the end of the text.
    @inline(__always)
    private func piece(_ text: UnsafeRawBufferPointer, _ start: Int, _ end: Int) -> Piece {
        var stop = end
        if stop > start, text[stop - 1] == 0x0D { stop -= 1 }
        // On Windows, some programs double the carriage return.
        if layout.shape == .fields, stop > start, text[stop - 1] == 0x0D { stop -= 1 }
        return Piece(record: UnsafeRawBufferPointer(rebasing: text[start..<stop]), end: min(end + 1, text.count))
    }

    /// Reads a record with quotes, which may contain line ends.
    private func quoted(_ text: UnsafeRawBufferPointer, _ start: Int, _ line: Int?, _ isLast: Bool) -> Piece? {
        var position = start
        let limit = min(text.count, start + Self.recordBytesMax)
        var isAtField = true
        var hasClosed = false
        var isQuoted = false
        while position < limit {
            let byte = text[position]
            if isQuoted {
                if byte == layout.quote {
                    if position + 1 < text.count, text[position + 1] == byte { position += 1 } else { isQuoted = false }
                    hasClosed = !isQuoted
                }
            } else if byte == layout.lineEnd {
                return piece(text, start, position)
            } else if byte == layout.quote, isAtField {
                isQuoted = true
                isAtField = false
            } else if let line, position > line, hasClosed, byte != layout.delimiter, byte != 0x0D {
                // That quote opens a field of a later record. So the first one was never closed.
                return piece(text, start, line)
            } else {
                hasClosed = false
                isAtField = byte == layout.delimiter || isAtField && layout.isSpaced && byte == 0x20
            }
            position += 1
        }
        let isTooLong = limit < text.count
        guard isLast || isTooLong else { return nil }
        if !isQuoted, !isTooLong { return piece(text, start, text.count) }
        return piece(text, start, line ?? text.count)
    }

    /// Reads a JSON value. Skips blanks, commas and the brackets of an array around all values.
    private func document(_ text: UnsafeRawBufferPointer, _ start: Int, _ line: Int?, _ isLast: Bool) -> Piece? {
        var begin = start
        while begin < text.count, Self.isBetweenDocuments(text[begin]) { begin += 1 }
        guard begin < text.count else {
            return Piece(record: UnsafeRawBufferPointer(rebasing: text[start..<start]), end: text.count)
        }
        let limit = min(text.count, begin + Self.recordBytesMax)
        if let end = Self.documentEnd(text, begin, limit) {
            return Piece(record: UnsafeRawBufferPointer(rebasing: text[begin..<end]), end: end)
        }
        guard isLast || limit < text.count else { return nil }
        // The objects inside a broken one are no records. The next record is not indented further than this one.
        let indent = text[start..<begin].reversed().prefix { $0 != layout.lineEnd }.count
        for end in begin..<text.count where text[end] == layout.lineEnd {
            let first = text[(end + 1)...].prefix(indent + 1).first { !Self.isBetweenDocuments($0) }
            if first == 0x7B { return piece(text, begin, end) }
        }
        return isLast ? piece(text, begin, text.count) : nil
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

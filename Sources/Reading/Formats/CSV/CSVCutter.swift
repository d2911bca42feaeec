/// Splits CSV text into records. It cannot simply split at line ends, because a quoted field may contain them.
struct CSVCutter {
    typealias Chunk = RecordCutter.Chunk

    private let cutter: RecordCutter
    private let delimiter: UInt8
    private let quote: UInt8
    private let escape: UInt8?
    private let isSpaced: Bool
    private let hasSeveralColumns: Bool
    private let readsBlankLines: Bool

    /// A table of all 256 bytes, in which each byte is at the index of its value.
    // SAFETY: it never changes.
    nonisolated(unsafe) private static let allBytes: UnsafeRawBufferPointer = {
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: 256, alignment: 1)
        bytes.copyBytes(from: UInt8.min...UInt8.max)
        return UnsafeRawBufferPointer(bytes)
    }()

    init(_ layout: InputLayout) {
        cutter = RecordCutter(lineEnd: layout.lineEnd)
        (delimiter, quote, isSpaced) = (layout.delimiter, layout.quote, layout.isSpaced)
        escape = layout.escape
        hasSeveralColumns = layout.columns.count > 1
        readsBlankLines = layout.readsBlankLines == true
    }

    /// See ``RecordReader/next(in:from:isLast:)``. By default, separators with nothing between them are no record.
    @inline(__always)
    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> Chunk? {
        guard let chunk = record(text, start, isLast) else { return nil }
        if readsBlankLines {
            guard chunk.record.isEmpty, !hasSeveralColumns else { return chunk }
            // A record has bytes, and a delimiter at its end adds no field.
            return Chunk(
                record: UnsafeRawBufferPointer(rebasing: Self.allBytes[Int(delimiter)...].prefix(1)), end: chunk.end)
        }
        let isBlank = hasSeveralColumns && chunk.record.allSatisfy { $0 == delimiter || $0 == quote || $0 == 0x20 }
        return isBlank ? chunk.withoutRecord : chunk
    }

    @inline(__always)
    private func record(_ text: UnsafeRawBufferPointer, _ start: Int, _ isLast: Bool) -> Chunk? {
        guard start < text.count, let base = text.baseAddress else { return nil }
        let line = cutter.find(cutter.lineEnd, base, start, text.count)
        if quote != 0, let first: Int = cutter.find(quote, base, start, line ?? text.count),
            !closesQuotes(base, start, first, line)
        {
            return quoted(text, start, line, isLast)
        }
        if let line { return chunk(text, start, line) }
        return isLast ? chunk(text, start, text.count) : nil
    }

    /// On Windows, some programs double the carriage return.
    @inline(__always)
    private func chunk(_ text: UnsafeRawBufferPointer, _ start: Int, _ end: Int) -> Chunk {
        var chunk = cutter.chunk(text, start, end)
        if chunk.record.last == 0x0D { chunk.record = UnsafeRawBufferPointer(rebasing: chunk.record.dropLast()) }
        return chunk
    }

    /// Whether a line is a whole record, as most are: each quote from `first` on opens or closes a field, or is
    /// doubled.
    private func closesQuotes(_ base: UnsafeRawPointer, _ start: Int, _ first: Int, _ line: Int?) -> Bool {
        guard escape == nil, let line, line - start < RecordCutter.recordBytesMax else { return false }
        var (next, closed): (Int?, Int) = (first, start - 1)
        while let opening: Int = next {
            guard opening == closed + 1 || base.load(fromByteOffset: opening - 1, as: UInt8.self) == delimiter,
                let closing: Int = cutter.find(quote, base, opening + 1, line)
            else { return false }
            (next, closed) = (cutter.find(quote, base, closing + 1, line), closing)
        }
        return true
    }

    /// Reads a record with quotes, which may contain line ends.
    private func quoted(_ text: UnsafeRawBufferPointer, _ start: Int, _ line: Int?, _ isLast: Bool) -> Chunk? {
        var position = start
        let limit = min(text.count, start + RecordCutter.recordBytesMax)
        var isAtField = true
        var hasClosed = false
        var isQuoted = false
        while position < limit {
            let byte = text[position]
            if isQuoted {
                if byte == escape, position + 1 < text.count, text[position + 1] == quote || text[position + 1] == byte
                {
                    position += 1
                } else if byte == quote {
                    if position + 1 < text.count, text[position + 1] == byte { position += 1 } else { isQuoted = false }
                    hasClosed = !isQuoted
                }
            } else if byte == cutter.lineEnd {
                return chunk(text, start, position)
            } else if byte == quote, isAtField {
                isQuoted = true
                isAtField = false
            } else if let line, position > line, hasClosed, byte != delimiter, byte != 0x0D {
                // That quote opens a field of a later record. So the first one was never closed.
                return chunk(text, start, line)
            } else {
                hasClosed = false
                isAtField = byte == delimiter || isAtField && isSpaced && byte == 0x20
            }
            position += 1
        }
        let isTooLong = limit < text.count
        guard isLast || isTooLong else { return nil }
        if !isQuoted, !isTooLong { return chunk(text, start, text.count) }
        return chunk(text, start, line ?? text.count)
    }

    /// By the first rules, a record ends at a line end once an even number of quotes has been read.
    func evenQuotes(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> Chunk? {
        guard start < text.count, let base = text.baseAddress else { return nil }
        var (from, isQuoted) = (start, false)
        while let found = cutter.find(cutter.lineEnd, base, from, text.count) {
            for index in from..<found where text[index] == 0x22 { isQuoted.toggle() }
            if !isQuoted { return cutter.chunk(text, start, found) }
            from = found + 1
        }
        return isLast ? cutter.chunk(text, start, text.count) : nil
    }
}

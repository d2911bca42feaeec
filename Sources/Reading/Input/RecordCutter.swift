internal import Glibc

/// Input from a file or a request arrives as a buffer of bytes, which must be cut into records before they can be
/// decoded, and which may end in the middle of a record. This type finds where each record begins and ends. This file
/// has the simplest rule, one record for each line, and detects which byte ends a line. Formats whose records can span
/// lines add their rules in extensions.
package struct RecordCutter: Sendable {
    let lineEnd: UInt8
    /// A longer record means that a quote or a bracket was not closed, so it is cut at a line end.
    static let recordBytesMax = SourceDecoder.recordBytesMax

    package init(lineEnd: UInt8 = 0x0A) { self.lineEnd = lineEnd }

    package struct Chunk {
        /// The record without its line end. Empty for text that is no record, such as an empty line.
        package var record: UnsafeRawBufferPointer
        /// Where the next record begins.
        package var end: Int

        package init(record: UnsafeRawBufferPointer, end: Int) { (self.record, self.end) = (record, end) }

        var withoutRecord: Chunk { Chunk(record: UnsafeRawBufferPointer(start: nil, count: 0), end: end) }
    }

    /// The line that begins at `start`. nil if it does not end in `text` and more may come.
    @inline(__always)
    package func line(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> Chunk? {
        guard start < text.count, let base = text.baseAddress else { return nil }
        if let end = find(lineEnd, base, start, text.count) { return chunk(text, start, end) }
        return isLast ? chunk(text, start, text.count) : nil
    }

    @inline(__always)
    func find(_ byte: UInt8, _ base: UnsafeRawPointer, _ start: Int, _ end: Int) -> Int? {
        guard start < end, let found = memchr(base + start, Int32(byte), end - start) else { return nil }
        return UnsafeRawPointer(found) - base
    }

    /// The record up to a line end, or to the end of the text.
    @inline(__always)
    func chunk(_ text: UnsafeRawBufferPointer, _ start: Int, _ end: Int) -> Chunk {
        let stop = end > start && text[end - 1] == 0x0D ? end - 1 : end
        return Chunk(record: UnsafeRawBufferPointer(rebasing: text[start..<stop]), end: min(end + 1, text.count))
    }

    /// Guesses from a sample which byte ends the lines: a carriage return if lines end with that alone, and otherwise a
    /// line feed. A text of the first kind may still have line feeds inside quoted fields.
    static func lineEnd(of sample: UnsafeRawBufferPointer, isWhole: Bool) -> UInt8 {
        let line = sample.prefix { $0 != 0x0A }
        guard let first = line.firstIndex(of: 0x0D) else { return 0x0A }
        let hasMore = line[first...].contains { $0 != 0x0D }
        if line.count == sample.count { return isWhole || hasMore ? 0x0D : 0x0A }
        func isQuoted(at end: Int) -> Bool { line[..<end].count { $0 == 0x22 } % 2 == 1 }
        return hasMore && !isQuoted(at: first) && isQuoted(at: line.endIndex) ? 0x0D : 0x0A
    }
}

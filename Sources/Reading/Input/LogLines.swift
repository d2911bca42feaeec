/// When a user points Dataprism at a file without declaring its columns, ``InputDescription`` guesses the format from a
/// sample and proposes a table. A program's log, with lines such as `WARN disk low, 3% left`, could be mistaken for CSV
/// or JSON. This type recognizes such a log by how its lines begin, so that the proposed table holds each line as one
/// text.
enum LogLines {
    private typealias Line = Slice<UnsafeRawBufferPointer>

    private static let delimiters: [UInt8] = [0x2C, 0x3B, 0x09, 0x7C]
    private static let levels: [String] = ["TRACE", "DEBUG", "INFO", "NOTICE", "WARN", "ERROR", "FATAL", "CRITICAL"]

    /// Whether log entries fill the text, judged by its first 200 lines. Only lines that begin with the same character
    /// as the first line count, since other lines may continue the entry above them, as a stack trace does.
    static func fill(_ text: UnsafeRawBufferPointer) -> Bool {
        let lines: [Line] = text.split(maxSplits: 200) { $0 == 0x0A || $0 == 0x0D }.prefix(200).map { $0.prefix(400) }
        guard let first: Line = lines.first, isEntry(first) else { return false }
        let alike: [Line] = lines.filter { $0.first == first.first }
        let entries: Int = alike.count(where: isEntry)
        // One entry alone proves nothing, because it may be the title above a table.
        return entries >= min(2, lines.count) && entries * 4 > alike.count * 3
    }

    private static func isEntry(_ line: Line) -> Bool {
        guard line.first == 0x5B else { return line.first != 0x7B && (beginsWithTime(line) || beginsWithWord(line)) }
        // As in `[main] started`. An array of JSON has objects or strings, or nothing behind its end.
        guard let end: Int = line.firstIndex(of: 0x5D), !line[..<end].contains(where: { $0 == 0x7B || $0 == 0x22 }),
            let next: UInt8 = line[(end + 1)...].first(where: { $0 != 0x20 })
        else { return false }
        return next != 0x5D && !delimiters.contains(next)
    }

    /// As in `WARN disk low`, `level=info msg=…` or syslog's `Mar 17 10:20:30 host sshd: …`.
    private static func beginsWithWord(_ line: Line) -> Bool {
        let words: [Line] = line.split(separator: 0x20, maxSplits: 5)
        guard words.count > 1, !words[0].contains(where: delimiters.contains) else { return false }
        if levels.contains(where: { words[0].elementsEqual($0.utf8) }) { return true }
        if words.prefix(2).allSatisfy({ $0.contains(0x3D) }) { return true }
        return words.count > 4 && words[2].count == 8 && has("00:00:00", at: words[2]) && words[4].last == 0x3A
    }

    /// Whether a time is followed by a blank and a message, and not by further fields.
    private static func beginsWithTime(_ line: Line) -> Bool {
        let start: Line = line.prefix(32).prefix { !delimiters.contains($0) && $0 != 0x22 }
        guard let colon: Int = start.firstIndex(of: 0x3A), has(":00:00", at: line[colon...]) else { return false }
        let rest: Line = line[(colon + 6)...]
        let message: Line = rest.drop { $0 != 0x20 }.drop { $0 == 0x20 }
        guard let first: UInt8 = message.first, !delimiters.contains(first) else { return false }
        if has(",000 ", at: rest) { return true }
        guard !rest[..<message.startIndex].contains(where: delimiters.contains) else { return false }
        let word: Line = message.drop { $0 == 0x5B || $0 == 0x2D || $0 == 0x20 }
        return levels.contains { word.starts(with: $0.utf8) }
            || message.contains(0x20) && !message.contains(where: delimiters.contains)
    }

    /// Whether the text begins with the pattern `shape`, in which a 0 stands for any digit.
    private static func has(_ shape: String, at text: Line) -> Bool {
        text.starts(with: shape.utf8) { $1 == 0x30 ? $0 &- 0x30 <= 9 : $0 == $1 }
    }
}

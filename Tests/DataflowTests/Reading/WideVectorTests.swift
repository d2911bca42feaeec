// The code for AVX2 against plain code that does the same.
import CRecords
import Testing

@Suite(.enabled(if: dp_is_wide(), "the processor has no AVX2")) struct WideVectorTests {
    /// The log's form of a line, field by field. nil if a byte would have to move, or the line is broken.
    private func expected(_ line: [CChar], _ spelling: dp_spelling) -> [CChar]? {
        var fields = [dp_field](repeating: dp_field(), count: line.count + 1)
        let count = dp_split(
            line, line.count, spelling.delimiter, spelling.has_quotes ? 0x22 : 0, false, &fields, fields.count)
        guard count >= spelling.count, fields[spelling.count..<count].allSatisfy({ $0.is_plain && $0.start == $0.end })
        else { return nil }
        var row: [CChar] = []
        for (index, field) in fields[..<spelling.count].enumerated() {
            var text = Array(field.is_quoted ? line[field.start - 1...field.end] : line[field.start..<field.end])
            if spelling.numbers >> index & 1 == 1, !text.isEmpty {
                let parts = text.dropFirst(text[0] == 0x2D ? 1 : 0).split(
                    separator: spelling.decimal, omittingEmptySubsequences: false)
                guard parts.count <= 2, !parts[0].isEmpty, parts.joined().allSatisfy({ $0 >= 0x30 && $0 <= 0x39 })
                else { return nil }
                text = text.map { $0 == spelling.decimal ? 0x2E : $0 }
            } else if !field.is_quoted, !field.is_plain {
                return nil
            }
            row += text + [0x2C]
        }
        return row.dropLast()
    }

    @Test func linesGetTheSpellingOfTheLog() throws {
        var rng = EngineRandom(seed: 69)
        var translated = 0
        for _ in 0..<TestTier.size(1_000, 20_000) {
            let delimiter = rng.pick([",", ";", "|", "\t"])
            let decimal = rng.pick([".", ".", ",", "\0"])
            let isNumber = (0..<rng.pick([1, 2, 5, 16, 70])).map { $0 < 64 && rng.chance(40) }
            let spelling = dp_spelling(
                delimiter: delimiter.utf8CString[0], decimal: decimal.utf8CString[0], has_quotes: rng.chance(90),
                count: isNumber.count, numbers: isNumber.reversed().reduce(0) { $0 << 1 | ($1 ? 1 : 0) })
            let fields: [String] = isNumber.map { isNumber in
                let run = String(repeating: "09", count: rng.pick([0, 0, 1, 3, 40]))
                let mark = decimal == "," ? "," : "."
                return isNumber
                    ? rng.pick([run, "-1\(run)", "7\(mark)\(run)"])
                    : rng.pick([run, "ä-.\(run)", "\"\(run)\"", "\"a\(delimiter)\"\"\(run),\n\""])
            }
            let text =
                fields.joined(separator: delimiter) + String(repeating: delimiter, count: rng.pick([0, 0, 1, 3]))
            var line = Array(text.utf8CString.dropLast())
            if !line.isEmpty, rng.chance(50) {
                line[rng.below(line.count)] = rng.pick(Array("\",;|.-/:5 \r\n".utf8CString.dropLast()))
            }
            var row = [CChar](
                repeating: rng.pick([0x22, 0x2C, 0x31]), count: dp_respell_room(line.count, fields.count))
            let size = dp_translate(line, line.count, [spelling], &row)
            let wanted = expected(line, spelling) ?? []
            try #require(Array(row[..<size]) == wanted, "\(spelling): \(line)")
            if size > 0 { translated += 1 }
        }
        #expect(translated > TestTier.size(300, 8_000))
    }

    @Test func textsAreCountedAndChangeTheirCase() {
        var rng = EngineRandom(seed: 69)
        for count in 32..<400 {
            let letters = Array(rng.chance(50) ? "@AMZ[`amz{ 0" : "aZ äÖ€😀")
            let text = String((0..<count).map { _ in rng.pick(letters) })
            let bytes = Array(text.utf8)
            #expect(dp_text_characters(bytes, bytes.count) == count)
            for (isUpper, wanted) in [(true, text.uppercased()), (false, text.lowercased())] {
                var target = bytes
                let isDone = dp_text_case(bytes, bytes.count, isUpper, &target)
                #expect(isDone ? target == Array(wanted.utf8) : bytes.count > count)
            }
        }
    }
}

/// Parses and prints PostgreSQL's text form of ranges: `[1,5)`, `(,"2024-01-01 00:00:00"]`, `empty`.
enum RangeText {
    static func append(_ range: RangeBytes, to text: inout [UInt8]) {
        if range.isEmpty { return text.append(contentsOf: "empty".utf8) }
        text.append(UInt8(ascii: range.lower.isInclusive ? "[" : "("))
        append(range.lower.value, range.type, to: &text)
        text.append(UInt8(ascii: ","))
        append(range.upper.value, range.type, to: &text)
        text.append(UInt8(ascii: range.upper.isInclusive ? "]" : ")"))
    }

    /// Only a blank needs quotes, because no bound's text has brackets, commas or quotes.
    private static func append(_ bound: UnsafeRawBufferPointer?, _ type: DataType, to text: inout [UInt8]) {
        guard let bound else { return }
        var cell: [UInt8] = []
        TextFormat.append(type, bound, to: &cell)
        let isQuoted = cell.contains(0x20)
        if isQuoted { text.append(UInt8(ascii: "\"")) }
        text.append(contentsOf: cell)
        if isQuoted { text.append(UInt8(ascii: "\"")) }
    }

    /// Reads the input text of a range, and returns its bytes for a column. Errors have the row 0.
    static func parse(_ text: UnsafeBufferPointer<UInt8>, of type: DataType, isRecord: Bool = false) throws(RowError)
        -> [UInt8]
    {
        var reader = Reader(text: text)
        var writer = RangeBytes.Writer(of: type)
        guard let parts = try reader.read() else {
            writer.setEmpty()
            return writer.bytes
        }
        func value(_ cell: [UInt8]?) throws(RowError) -> Datum {
            guard let cell else { return .null }
            return try cell.withUnsafeBufferPointer { bytes throws(RowError) in
                try TextFormat.parse(bytes, as: type, isRecord: isRecord)
            }
        }
        let bounds = Datum.array([try value(parts.lower), try value(parts.upper)], type)
        let failure = ValueBytes.withRaw(of: bounds) { raw -> RowFailure? in
            let values = ArrayBytes(raw, element: type)
            do throws(RowFailure) {
                try writer.set(
                    .init(value: values.raw(0), isInclusive: parts.hasLower, isLower: true),
                    .init(value: values.raw(1), isInclusive: parts.hasUpper, isLower: false))
                return nil
            } catch {
                return error
            }
        }
        if let failure { throw RowError(row: 0, failure) }
        return writer.bytes
    }

    /// The bounds' texts, and whether the range includes them. A missing bound is nil.
    private typealias Parts = (lower: [UInt8]?, upper: [UInt8]?, hasLower: Bool, hasUpper: Bool)

    private struct Reader {
        let text: UnsafeBufferPointer<UInt8>
        var position = 0

        init(text: UnsafeBufferPointer<UInt8>) { self.text = text }

        private var malformed: RowError {
            let shown = String(decoding: text.prefix(200), as: UTF8.self)
            return RowError(row: 0, code: .invalidTextRepresentation, message: "malformed range literal: \"\(shown)\"")
        }

        private var peek: UInt8? { position < text.count ? text[position] : nil }

        private mutating func skipBlanks() {
            while let byte = peek, byte == 0x20 || byte >= 9 && byte <= 13 { position += 1 }
        }

        private mutating func end() throws(RowError) {
            skipBlanks()
            if position < text.count { throw malformed }
        }

        /// Returns the parts of the range, or nil for an empty range.
        mutating func read() throws(RowError) -> Parts? {
            skipBlanks()
            if text[position...].prefix(5).elementsEqual("empty".utf8, by: { $0 | 0x20 == $1 }) {
                position += 5
                try end()
                return nil
            }
            let open = peek
            guard open == UInt8(ascii: "[") || open == UInt8(ascii: "(") else { throw malformed }
            position += 1
            let lower = try bound()
            guard peek == UInt8(ascii: ",") else { throw malformed }
            position += 1
            let upper = try bound()
            let close = peek
            guard close == UInt8(ascii: "]") || close == UInt8(ascii: ")") else { throw malformed }
            position += 1
            try end()
            return (lower, upper, open == UInt8(ascii: "["), close == UInt8(ascii: "]"))
        }

        private mutating func bound() throws(RowError) -> [UInt8]? {
            func isEnd(_ byte: UInt8) -> Bool {
                byte == UInt8(ascii: ",") || byte == UInt8(ascii: ")") || byte == UInt8(ascii: "]")
            }
            if let byte = peek, isEnd(byte) { return nil }
            var cell: [UInt8] = []
            var isQuoted = false
            while let byte = peek, isQuoted || !isEnd(byte) {
                position += 1
                switch byte {
                case UInt8(ascii: "\\"):
                    guard let escaped = peek else { throw malformed }
                    cell.append(escaped)
                    position += 1
                case UInt8(ascii: "\"") where isQuoted && peek == UInt8(ascii: "\""):
                    cell.append(byte)
                    position += 1
                case UInt8(ascii: "\""): isQuoted.toggle()
                default: cell.append(byte)
                }
            }
            if peek == nil { throw malformed }
            return cell
        }
    }
}

/// SQL can treat several values as one, as in `ROW(1, 'a b', NULL)`. At run time, Dataprism holds such a *row value* as
/// a text in PostgreSQL's form: `(1,"a b",)`. The SQL compiler inserts calls of these internal functions to build that
/// text, to split it into fields, and to compare and sort rows by the values of their fields and not by their text.
package enum RecordFunctions {
    /// The name of the function that quotes a field's text for use in a row.
    package static let quote: String = "record_quote"
    /// The name of the function that returns the texts of all fields, as the text of an array.
    package static let fields: String = "record_fields"
    /// The name of the function that returns a row's sort key as a text. Its second argument has a letter for each
    /// field: see ``letter(for:)``.
    package static let rank: String = "record_rank"

    /// The name of the function that lets equal rows in an array be compared as texts, although they may be spelt
    /// differently, like `(1.0)` and `(1.00)`. It replaces each element of its first argument that equals the third
    /// argument by the text of the third. The second argument is as for ``rank``.
    package static let unify: String = "record_unify"

    private static let sorted: [DataType] = [.text, .numeric, .double, .timestamptz, .interval]

    /// Returns the letter that says how a field of this type is compared, or nil if it cannot be compared.
    package static func letter(for type: DataType) -> String? {
        switch type {
        case .text, .boolean, .uuid, .bytea, .time: "0"
        case .smallint, .integer, .bigint, .numeric: "1"
        case .real, .double: "2"
        case .date, .timestamp, .timestamptz: "3"
        case .interval: "4"
        default: nil
        }
    }

    static let all: [ScalarFunction] = [
        RowKernels.bytes(quote, [.text], "") { (row, out) throws(RowFailure) in
            let text: UnsafeBufferPointer<UInt8> = row.text(0)
            guard text.isEmpty || text.contains(where: "\"\\(), \t\n\r\u{B}\u{C}".utf8.contains) else {
                return out.append(text)
            }
            out.append([0x22] + text.flatMap { $0 == 0x22 || $0 == 0x5C ? [$0, $0] : [$0] } + [0x22])
        },
        RowKernels.bytes(fields, [.text], "") { (row, out) throws(RowFailure) in
            let items: [[UInt8]] = split(row.text(0)).map { field in
                guard let field else { return Array("NULL".utf8) }
                return [0x22] + field.flatMap { $0 == 0x22 || $0 == 0x5C ? [0x5C, $0] : [$0] } + [0x22]
            }
            out.append([0x7B] + items.joined(separator: [0x2C]) + [0x7D])
        },
        ranking, ModifierFunctions.array(ranking), ModifierFunctions.array(unifying),
    ]

    private static let ranking: ScalarFunction = RowKernels.bytes(rank, [.text, .text], "") {
        (row, out) throws(RowFailure) in
        out.append(try rank(of: row.text(0), letters: row.text(1)))
    }

    private static let unifying: ScalarFunction = RowKernels.bytes(unify, [.text, .text, .text], "") {
        (row, out) throws(RowFailure) in
        let letters: UnsafeBufferPointer<UInt8> = row.text(1)
        let areEqual: Bool = try rank(of: row.text(0), letters: letters) == rank(of: row.text(2), letters: letters)
        out.append(row.text(areEqual ? 2 : 0))
    }

    private static func rank(of row: UnsafeBufferPointer<UInt8>, letters: UnsafeBufferPointer<UInt8>) throws(RowFailure)
        -> [UInt8]
    {
        var bytes: [UInt8] = []
        for (field, letter) in zip(split(row), letters) {
            bytes.append(field == nil ? 1 : 0)
            if let field { bytes += try key(field, as: sorted[Int(letter - 0x30)]) }
        }
        return bytes.flatMap { [0x41 + $0 >> 4, 0x41 + $0 & 15] }
    }

    private static func split(_ text: UnsafeBufferPointer<UInt8>) -> [[UInt8]?] {
        var fields: [[UInt8]?] = [nil]
        var rest: Slice<UnsafeBufferPointer<UInt8>> = text.dropFirst().dropLast()
        var isQuoted: Bool = false
        while let byte: UInt8 = rest.popFirst() {
            if byte == 0x2C, !isQuoted {
                fields.append(nil)
                continue
            }
            if fields[fields.count - 1] == nil { fields[fields.count - 1] = [] }
            let escapes: Bool = byte == 0x5C || byte == 0x22 && isQuoted && rest.first == byte
            if byte == 0x22, !escapes {
                isQuoted.toggle()
            } else {
                fields[fields.count - 1]?.append(escapes ? rest.popFirst() ?? byte : byte)
            }
        }
        return fields
    }

    private static func key(_ number: some FixedWidthInteger & SignedInteger) -> [UInt8] {
        withUnsafeBytes(of: (number ^ .min).bigEndian) { Array($0) }
    }

    private static func key(_ text: [UInt8], as type: DataType) throws(RowFailure) -> [UInt8] {
        if type == .numeric { return key(ofNumber: text) }
        let value: Datum
        do { value = try TextFormat.parse(String(decoding: text, as: UTF8.self), as: type) } catch {
            throw RowFailure(error.code, error.message)
        }
        switch value {
        case .timestamptz(let time): return key(time)
        case .interval(let interval): return key(interval.span)
        case .double(let number):
            let size = Int64(abs(number).bitPattern)
            return key(number < 0 ? -size : size)
        default: return text + [0]
        }
    }

    private static func key(ofNumber text: [UInt8]) -> [UInt8] {
        let isNegative: Bool = text.first == UInt8(ascii: "-")
        var digits: ArraySlice<UInt8> = text.dropFirst(isNegative ? 1 : 0)
        if digits.contains(UInt8(ascii: ".")) { while digits.last == 0x30 { digits.removeLast() } }
        // Infinity and NaN come last, in this order.
        let whole: Int32 = digits.first ?? 0 > 0x39 ? .max : Int32(digits.prefix { $0 >= 0x30 }.count)
        let size: [UInt8] = key(whole) + digits.filter { $0 >= 0x30 } + [0]
        return isNegative ? size.map(~) : size
    }
}

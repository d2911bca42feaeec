package import Dataflow
internal import Glibc
package import SQL
package import Session

/// Parses the data that a PostgreSQL client uploads with `COPY … FROM STDIN`, in the text, CSV or binary format, into
/// batches of typed columns. The data arrives in chunks that may end in the middle of a row, so the reader keeps the
/// unfinished row until the next chunk. Errors name the line and the column, as PostgreSQL's do.
package final class CopyReader {
    static let signature: [UInt8] = Array("PGCOPY\n".utf8) + [0xFF, 13, 10, 0]
    /// The letters that stand for the bytes 8 to 13 behind a backslash.
    static let controlLetters: [UInt8] = Array("btnvfr".utf8)
    private static let backslash: UInt8 = 0x5C
    private static let rowBytesMax: Int = MessageDecoder.messageBytesMax
    /// A batch ends with so many bytes of data, even if it has few rows.
    private static let batchBytesMax: Int = 4 << 20

    private struct Target {
        let builder: ColumnBuilder
        let type: WireType
        let isNeverNull: Bool
        /// Whether the text for NULL counts even in quotes.
        let isNullInQuotes: Bool
    }

    private let table: String
    private let columns: [ColumnSchema]
    private let targets: [Target]
    private let options: CopyOptions
    /// The beginning of a row whose end has not come.
    private var pending: [UInt8] = []
    /// How many bytes of `pending` were searched for the row's end, and whether the search stopped inside quotes.
    private var searched: (count: Int, isQuoted: Bool) = (0, false)
    /// A value without its quotes and escapes.
    private var scratch: [UInt8] = []
    private var line: Int = 0
    private var awaitsHeader: Bool
    /// Whether the data's end marker has been read.
    private var isOver: Bool = false
    private var batch: (rows: Int, bytes: Int) = (0, 0)
    private var finished: [Delta] = []
    private var growth = SeriesGrowth()

    package init(table: String, _ columns: [ColumnSchema], _ options: CopyOptions) throws(SessionError) {
        (self.table, self.columns, self.options) = (table, columns, options)
        let neverNull: [Bool] = try columns.marking(options.forceNotNull, for: "FORCE_NOT_NULL")
        let nullInQuotes: [Bool] = try columns.marking(options.forceNull, for: "FORCE_NULL")
        targets = columns.indices.map {
            Target(
                builder: ColumnBuilder(type: columns[$0].type), type: WireType(columns[$0]), isNeverNull: neverNull[$0],
                isNullInQuotes: nullInQuotes[$0])
        }
        awaitsHeader = options.format == .binary || options.header != .absent
    }

    package var heldBytes: Int { pending.count }

    /// Reads a chunk, and returns the batches that it has filled. After an error, the reader is of no more use.
    package func read(_ chunk: Bytes) throws(SessionError) -> [Delta] {
        if pending.isEmpty {
            let used: Int = try readRows(chunk)
            pending.append(contentsOf: Bytes(rebasing: chunk[used...]))
        } else {
            var bytes: [UInt8] = exchange(&pending, with: [])
            bytes.append(contentsOf: chunk)
            let used: Int = try bytes.withUnsafeBufferPointer { bytes throws(SessionError) in try readRows(bytes) }
            bytes.removeFirst(used)
            pending = bytes
        }
        guard pending.count <= Self.rowBytesMax else {
            line += 1
            let hint: String? = searched.isQuoted ? "A quote may lack its end." : nil
            throw failure("a row has more than \(Self.rowBytesMax) bytes", code: .programLimitExceeded, hint: hint)
        }
        return exchange(&finished, with: [])
    }

    /// Call this when the data has ended. Returns the last batches.
    package func finish() throws(SessionError) -> [Delta] {
        if options.format == .binary {
            if awaitsHeader { throw failure("COPY file signature not recognized") }
            line += 1
            if !pending.isEmpty { throw failure("unexpected EOF in COPY data") }
        } else if !pending.isEmpty {
            let last: [UInt8] = pending
            try last.withUnsafeBufferPointer { bytes throws(SessionError) in try readLine(bytes) }
        }
        if batch.rows > 0 { endBatch() }
        return exchange(&finished, with: [])
    }

    /// Reads all complete rows, and returns how many bytes they take.
    private func readRows(_ bytes: Bytes) throws(SessionError) -> Int {
        var start: Int = 0
        while start < bytes.count {
            let rest: Bytes = Bytes(rebasing: bytes[start...])
            if options.format == .binary {
                guard let length: Int = try readTuple(UnsafeRawBufferPointer(rest)) else { break }
                start += length
            } else {
                if isOver { return bytes.count }
                guard let end: Int = lineEnd(rest) else { break }
                searched = (0, false)
                try readLine(Bytes(rebasing: rest[..<end]))
                start += end + 1
            }
        }
        return start
    }

    private func endRow(bytes: Int) {
        batch = (batch.rows + 1, batch.bytes + bytes)
        if batch.rows >= Delta.rowsMax || batch.bytes >= Self.batchBytesMax { endBatch() }
    }

    private func endBatch() {
        finished.append(Delta(columns: targets.map { $0.builder.finish() }, count: batch.rows))
        batch = (0, 0)
    }

    // MARK: Text and CSV

    @inline(__always)
    private static func find(_ byte: UInt8, in bytes: Bytes, _ range: Range<Int>) -> Int? {
        guard let base: UnsafePointer<UInt8> = bytes.baseAddress,
            let found: UnsafeMutableRawPointer = memchr(base + range.lowerBound, Int32(byte), range.count)
        else { return nil }
        return UnsafeRawPointer(found) - UnsafeRawPointer(base)
    }

    /// The place of the newline that ends the first row.
    private func lineEnd(_ bytes: Bytes) -> Int? {
        let isCSV: Bool = options.format == .csv
        let (quote, escape): (UInt8, UInt8) = isCSV ? (options.quote, options.escape) : (Self.backslash, Self.backslash)
        var (place, isQuoted): (Int, Bool) = searched
        if place == 0, let end: Int = Self.find(10, in: bytes, 0..<bytes.count),
            Self.find(quote, in: bytes, 0..<end) == nil
        {
            return end
        }
        while place < bytes.count {
            let byte: UInt8 = bytes[place]
            if byte == escape, !isCSV || isQuoted && escape != quote {
                guard place + 1 < bytes.count else { break }
                place += 1
            } else if byte == quote {
                isQuoted.toggle()
            } else if byte == 10, !isQuoted {
                return place
            }
            place += 1
        }
        searched = (place, isQuoted)
        return nil
    }

    private func readLine(_ whole: Bytes) throws(SessionError) {
        line += 1
        let bytes: Bytes = whole.last == 13 ? Bytes(rebasing: whole.dropLast()) : whole
        if bytes.count == 2, bytes[0] == Self.backslash, bytes[1] == UInt8(ascii: ".") {
            isOver = true
            return
        }
        if let wrong: RowFailure = UTF8Check.failure(in: bytes) { throw failure(wrong.message, code: wrong.code) }
        if awaitsHeader { return try readHeader(bytes) }
        var place: Int = 0
        for index in targets.indices {
            guard place <= bytes.count else {
                throw failure("missing data for column \"\(columns[index].name)\"", row: bytes)
            }
            let start: Int = place
            let isPlain: Bool = try field(bytes, &place)
            let written: Bytes = Bytes(rebasing: bytes[start..<place])
            place += 1
            if written.count == options.null.count, written.elementsEqual(options.null), !targets[index].isNeverNull {
                targets[index].builder.appendNull()
            } else if isPlain {
                try append(written, to: index)
            } else if targets[index].isNullInQuotes, scratch == options.null {
                targets[index].builder.appendNull()
            } else {
                try scratch.withUnsafeBufferPointer { value throws(SessionError) in try append(value, to: index) }
            }
        }
        guard place > bytes.count || bytes.isEmpty else {
            throw failure("extra data after last expected column", row: bytes)
        }
        endRow(bytes: bytes.count)
    }

    private func readHeader(_ bytes: Bytes) throws(SessionError) {
        awaitsHeader = false
        guard options.header == .matching else { return }
        var (names, place): ([String], Int) = ([], 0)
        while place <= bytes.count, names.count <= columns.count {
            let start: Int = place
            names.append(
                String(decoding: try field(bytes, &place) ? Array(bytes[start..<place]) : scratch, as: UTF8.self))
            place += 1
        }
        guard names.count == columns.count else {
            throw failure(
                "wrong number of fields in header line: got \(names.count), expected \(columns.count)", row: bytes)
        }
        guard let index: Int = names.indices.first(where: { names[$0] != columns[$0].name }) else { return }
        throw failure(
            "column name mismatch in header line field \(index + 1): got \"\(names[index])\", expected \"\(columns[index].name)\"",
            row: bytes)
    }

    /// Moves to the end of a field. Returns true if the field's bytes are its value. Otherwise the value is in
    /// ``scratch``.
    @inline(__always)
    private func field(_ bytes: Bytes, _ place: inout Int) throws(SessionError) -> Bool {
        let (start, delimiter): (Int, UInt8) = (place, options.delimiter)
        let special: UInt8 = options.format == .csv ? options.quote : Self.backslash
        while place < bytes.count, bytes[place] != delimiter {
            if bytes[place] == special || bytes[place] == 13 {
                scratch.removeAll(keepingCapacity: true)
                scratch.append(contentsOf: Bytes(rebasing: bytes[start..<place]))
                if options.format == .csv { try unquote(bytes, &place) } else { try unescape(bytes, &place) }
                return false
            }
            place &+= 1
        }
        return true
    }

    private func unquote(_ bytes: Bytes, _ place: inout Int) throws(SessionError) {
        let (quote, escape, delimiter): (UInt8, UInt8, UInt8) = (options.quote, options.escape, options.delimiter)
        var isQuoted: Bool = false
        while place < bytes.count, isQuoted || bytes[place] != delimiter {
            let byte: UInt8 = bytes[place]
            place += 1
            if isQuoted, byte == escape, place < bytes.count, bytes[place] == quote || bytes[place] == escape {
                scratch.append(bytes[place])
                place += 1
            } else if byte == quote {
                isQuoted.toggle()
            } else if byte == 13, !isQuoted {
                throw failure(
                    "unquoted carriage return found in data", hint: "Use quoted CSV field to represent carriage return."
                )
            } else {
                scratch.append(byte)
            }
        }
        if isQuoted { throw failure("unterminated CSV quoted field", row: bytes) }
    }

    private func unescape(_ bytes: Bytes, _ place: inout Int) throws(SessionError) {
        /// Reads up to so many digits. nil if none is there.
        func number(base: Int, digitsMax: Int, _ place: inout Int) -> UInt8? {
            var value: Int?
            for byte in bytes[place...].prefix(digitsMax) {
                guard let digit: Int = Character(Unicode.Scalar(byte)).hexDigitValue, digit < base else { break }
                value = (value ?? 0) * base + digit
                place += 1
            }
            return value.map { UInt8(truncatingIfNeeded: $0) }
        }
        while place < bytes.count, bytes[place] != options.delimiter {
            let byte: UInt8 = bytes[place]
            place += 1
            if byte == 13 {
                throw failure(
                    "literal carriage return found in data", hint: "Use \"\\r\" to represent carriage return.")
            }
            guard byte == Self.backslash else {
                scratch.append(byte)
                continue
            }
            guard place < bytes.count else { break }
            let next: UInt8 = bytes[place]
            if next & 0xF8 == 0x30, let value: UInt8 = number(base: 8, digitsMax: 3, &place) {
                scratch.append(value)
                continue
            }
            place += 1
            if next == UInt8(ascii: "x") {
                scratch.append(number(base: 16, digitsMax: 2, &place) ?? next)
            } else {
                scratch.append(Self.controlLetters.firstIndex(of: next).map { UInt8($0 + 8) } ?? next)
            }
        }
        if let wrong: RowFailure = scratch.withUnsafeBufferPointer({ UTF8Check.failure(in: $0) }) {
            throw failure(wrong.message, code: wrong.code)
        }
    }

    /// The usual values of the usual types take no detour through a ``Datum``.
    @inline(__always)
    private func append(_ text: Bytes, to index: Int) throws(SessionError) {
        let builder: ColumnBuilder = targets[index].builder
        switch builder.type {
        case .text, .character: return builder.append(utf8: text)
        case .integer, .bigint, .numeric, .double: if PlainNumber(text)?.append(to: builder) == true { return }
        case .smallint:
            if let number = PlainNumber(text), number.scale == 0, let value = Int16(exactly: number.mantissa) {
                return builder.append(value)
            }
        case .boolean where text.count == 1 && (text[0] == UInt8(ascii: "t") || text[0] == UInt8(ascii: "f")):
            return builder.append(text[0] == UInt8(ascii: "t") ? 1 : 0 as UInt8)
        case .timestamp: if let value: Int64 = TimeText.parseTimestamp(text) { return builder.append(value) }
        case .timestamptz:
            if let value: Int64 = Self.instant(text) ?? TimeText.parseZoned(text) { return builder.append(value) }
        case .uuid: if let value: UUIDValue = UUIDText.parse(text) { return builder.append(value) }
        case .date where text.count == 10:
            if let value: Int32 = Self.date(text) { return builder.append(value) }
        case .jsonb:
            do throws(RowFailure) {
                let value: [UInt8] = try JSONBParser.parse(text)
                try growth.count(inputBytes: text.count, decodedBytes: value.count)
                return value.withUnsafeBufferPointer { builder.append(utf8: $0) }
            } catch { throw failure(error.message, code: error.code, column: index, row: text) }
        default: break
        }
        let value: Datum
        do throws(RowError) {
            value = try TextFormat.parse(text, as: builder.type, modifier: columns[index].modifier)
        } catch {
            throw failure(error.message, code: error.code, column: index, row: text)
        }
        do throws(RowFailure) { try growth.count(inputBytes: text.count, decodedTo: value) } catch {
            throw failure(error.message, code: error.code, column: index, row: text)
        }
        builder.append(value)
    }

    /// Reads ten bytes as `2026-01-31`. nil if the general reader must decide.
    private static func date(_ text: Bytes) -> Int32? {
        var digits: Int = 0
        for place in 0..<10 where place != 4 && place != 7 {
            guard text[place] &- 0x30 <= 9 else { return nil }
            digits = digits * 10 + Int(text[place] & 15)
        }
        let (year, month, day): (Int, Int, Int) = (digits / 10_000, digits / 100 % 100, digits % 100)
        guard text[4] == UInt8(ascii: "-"), text[7] == text[4], year > 0, month >= 1, month <= 12, day >= 1,
            day <= Calendar.daysInMonth(year: year, month: month)
        else { return nil }
        return Int32(Calendar.days(year: year, month: month, day: day))
    }

    /// Reads `2026-01-31 10:00:00.5+01`, as PostgreSQL prints it. nil if the general reader must decide.
    private static func instant(_ text: Bytes) -> Int64? {
        let end: Int = text.count - 3
        guard end >= 19, text[end] == UInt8(ascii: "+") || text[end] == UInt8(ascii: "-"),
            text[16] == UInt8(ascii: ":"),
            text[17..<end].allSatisfy({ $0 &- 0x30 <= 9 || $0 == UInt8(ascii: ".") }), date(text) != nil,
            let hours: PlainNumber = PlainNumber(Bytes(rebasing: text[(end + 1)...])),
            (0...15).contains(hours.mantissa),
            let local: Int64 = TimeText.parseTimestamp(Bytes(rebasing: text[..<end]))
        else { return nil }
        return local + (text[end] == UInt8(ascii: "+") ? -hours.mantissa : hours.mantissa) * 3_600_000_000
    }

    // MARK: Binary

    /// Reads the header or a row, and returns its size. nil until all of it has come.
    private func readTuple(_ bytes: UnsafeRawBufferPointer) throws(SessionError) -> Int? {
        func number(at place: Int) -> Int {
            Int(Int32(bigEndian: bytes.loadUnaligned(fromByteOffset: place, as: Int32.self)))
        }
        if isOver { throw failure("received copy data after EOF marker") }
        if awaitsHeader {
            guard zip(bytes, Self.signature).allSatisfy({ $0 == $1 }) else {
                throw failure("COPY file signature not recognized")
            }
            guard bytes.count >= 19 else { return nil }
            guard number(at: 11) >> 16 == 0 else { throw failure("unrecognized critical flags in COPY file header") }
            guard number(at: 15) >= 0 else { throw failure("invalid COPY file header (missing length)") }
            guard bytes.count >= 19 + number(at: 15) else { return nil }
            awaitsHeader = false
            return 19 + number(at: 15)
        }
        guard bytes.count >= 2 else { return nil }
        let count: Int = Int(Int16(bigEndian: bytes.loadUnaligned(as: Int16.self)))
        if count == -1 {
            isOver = true
            return 2
        }
        var end: Int = 2
        for _ in targets.indices where count == targets.count {
            guard end + 4 <= bytes.count else { return nil }
            end += 4 + max(number(at: end), 0)
        }
        guard end <= bytes.count else { return nil }
        line += 1
        guard count == targets.count else { throw failure("row field count is \(count), expected \(targets.count)") }
        var place: Int = 2
        for index in targets.indices {
            let (length, builder): (Int, ColumnBuilder) = (number(at: place), targets[index].builder)
            place += 4
            guard length >= 0 else {
                guard length == -1 else { throw failure("invalid field size", column: index) }
                builder.appendNull()
                continue
            }
            do throws(RowFailure) {
                let value: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: bytes[place..<place + length])
                var decodedBytes: Int = 0
                try BinaryFormat.read(value, as: targets[index].type) { raw in
                    builder.append(raw: raw)
                    decodedBytes = builder.type == .numeric ? Self.byteCount(ofNumeric: raw) : raw.count
                }
                try growth.count(inputBytes: length, decodedBytes: decodedBytes)
            } catch {
                throw failure(error.message, code: error.code, column: index)
            }
            place += length
        }
        endRow(bytes: end)
        return end
    }

    /// The bytes of the digits that lie outside of a numeric's own bytes.
    private static func byteCount(ofNumeric raw: UnsafeRawBufferPointer) -> Int {
        let number = ValueBytes.load(raw, as: Decimal.self)
        return number.isWide ? number.block.count : 0
    }

    /// An error with its place in the data. `row` is the row's text, or the column's.
    func failure(
        _ message: String, code: SQLState = .badCopyFileFormat, hint: String? = nil, column: Int? = nil,
        row: Bytes? = nil
    ) -> SessionError {
        var error: SessionError = SessionError(.execution, code, message, hint: hint)
        var context: String = "COPY \(table), line \(line)"
        if let column { context += ", column \(columns[column].name)" }
        if let row {
            context += ": \"\(String(decoding: row.prefix(100), as: UTF8.self))\(row.count > 100 ? "..." : "")\""
        }
        error.context = context
        return error
    }
}

internal import Actors
internal import Dataflow
internal import Glibc

/// Decodes the rows of one table from the row events of MySQL's binary log.
///
/// A source first copies a table with queries, and then follows its changes in the binary log, where values have a
/// packed binary form. Each value is converted to the text that a query would give, so that a row from the log equals
/// the same row from the copy. ``BinlogEvents`` makes an instance from each *table map* event, which lists the columns'
/// types.
final class BinlogValues {
    let table: CapturedTable
    let takesInsertsOnly: Bool
    private let columns: [Column]
    /// For the columns that need them: the names of an `enum` or a `set`, and the converter of a character set.
    private var labels: [[[UInt8]]] = []
    private var converters: [iconv_t] = []
    private var maps: [CharacterMap] = []
    /// The texts of the row before and after its change, and where each field's is.
    private var text: [UInt8] = []
    private var spans: [(cell: UnsafeMutablePointer<RowEncoder.Cell>, start: Int, end: Int)] = []

    var count: Int { columns.count }

    /// The types as the log numbers them.
    private enum Wire: UInt8 {
        case tiny = 1
        case short, long, float, double
        case longLong = 8
        case medium, date
        case year = 13
        case varchar = 15
        case bit, timestamp, datetime, time
        case packedBlob = 140
        case packedVarchar
        case vector = 242
        case json = 245
        case decimal, enumeration, set
        case blob = 252
        case string = 254
        case geometry
    }

    private enum Form { case plain, unsigned, padded, mapped, converted, gb18030, uuid, address }

    private struct Column {
        var wire: Wire
        /// The size of the value, or of its length prefix, in bytes. For a decimal, this is the number of digits.
        var size: Int = 0
        /// The number of digits after the point, or the most bytes of a `binary`.
        var detail: Int = 0
        var form: Form = .plain
        /// The index of the column's field, or −1 if the source's table lacks the column.
        var field: Int = -1
        /// The column's index among the labels, the converters or the maps.
        var extra: Int = 0
    }

    private static let wires: [Substring: Wire] = [
        "tinyint": .tiny, "smallint": .short, "mediumint": .medium, "int": .long, "bigint": .longLong, "float": .float,
        "double": .double, "date": .date, "year": .year, "varchar": .varchar, "varbinary": .varchar, "bit": .bit,
        "timestamp": .timestamp, "datetime": .datetime, "time": .time, "vector": .vector, "json": .json,
        "decimal": .decimal, "enum": .enumeration, "set": .set, "char": .string, "binary": .string, "uuid": .string,
        "inet4": .string, "inet6": .string,
    ]

    /// The encodings of all of Unicode, with the names that iconv has for them. Other sets have a ``CharacterMap``.
    static let encodings: [String: String] = [
        "ucs2": "UTF-16BE", "utf16": "UTF-16BE", "utf16le": "UTF-16LE", "utf32": "UTF-32BE", "gb18030": "GB18030",
    ]

    private static func converter(from charset: String) -> iconv_t? {
        iconv_open("UTF-8", encodings[charset] ?? charset).flatMap { Int(bitPattern: $0) == -1 ? nil : $0 }
    }

    /// False for MariaDB's compressed columns and times of its old format, and for an encoding that the system lacks.
    static func canRead(_ column: RemoteColumn) -> Bool {
        guard !column.declared.hasSuffix("*/") else { return false }
        guard let charset: String = column.charset, encodings[charset] != nil else { return true }
        return converter(from: charset).map { iconv_close($0) } != nil
    }

    /// Prepares the decoding from the parts of a table map event. Returns nil if the event does not fit the table's
    /// description from the catalogue. The server's hidden columns come last.
    init?(
        _ table: CapturedTable, types: [UInt8], details: WireCursor, extras: WireCursor,
        charsets: [String: CharacterMap]
    ) {
        let described: [RemoteColumn] = table.remote?.columns ?? []
        var (details, columns): (WireCursor, [Column]) = (details, [])
        for type in types {
            guard let column: Column = Self.column(type, &details) else { return nil }
            columns.append(column)
        }
        guard !details.isBroken, (0...(table.remote?.hiddenCount ?? .max)).contains(columns.count - described.count)
        else { return nil }
        for (place, remote) in described.enumerated() where remote.isLogged {
            let wire: Wire = columns[place].wire
            let isLarge: Bool = Self.wires[remote.family] == nil && (wire == .blob || wire == .geometry)
            guard isLarge || wire == Self.wires[remote.family] || remote.family == "vector" else { return nil }
        }
        for (field, remote) in table.rows.fields.map(\.remote).enumerated() {
            guard let place: Int = described.firstIndex(where: { $0.id == remote.id }), columns[place].field < 0
            else { continue }
            columns[place].field = field
            switch remote.family {
            case "enum", "set":
                columns[place].extra = labels.count
                let told: [[UInt8]]? = remote.charset == nil ? Self.labels(at: place, of: columns, in: extras) : nil
                labels.append(told ?? remote.labels?.map { Array($0.utf8) } ?? Self.labels(in: remote.declared))
            case "binary": columns[place].form = .padded
            case "uuid": columns[place].form = .uuid
            case "inet4", "inet6": columns[place].form = .address
            default:
                if remote.declared.contains("unsigned") { columns[place].form = .unsigned }
                if let map: CharacterMap = remote.charset.flatMap({ charsets[$0] }) {
                    (columns[place].form, columns[place].extra) = (.mapped, maps.count)
                    maps.append(map)
                    continue
                }
                guard let converter: iconv_t = remote.charset.flatMap(Self.converter) else { continue }
                (columns[place].form, columns[place].extra) = (
                    remote.charset == "gb18030" ? .gb18030 : .converted, converters.count
                )
                converters.append(converter)
            }
        }
        (self.table, self.columns) = (table, columns)
        takesInsertsOnly = table.fed.schema.takesInsertsOnly
    }

    deinit { for converter in converters { iconv_close(converter) } }

    private static func column(_ type: UInt8, _ details: inout WireCursor) -> Column? {
        guard let wire: Wire = Wire(rawValue: type) else { return nil }
        switch wire {
        case .tiny, .year: return Column(wire: wire, size: 1)
        case .short: return Column(wire: wire, size: 2)
        case .medium, .date: return Column(wire: wire, size: 3)
        case .long: return Column(wire: wire, size: 4)
        case .longLong: return Column(wire: wire, size: 8)
        case .float, .double, .blob, .packedBlob, .geometry, .json, .vector:
            return Column(wire: wire, size: min(details.length(1), 8))
        case .varchar, .packedVarchar: return Column(wire: wire, size: details.length(2) > 255 ? 2 : 1)
        case .bit: return Column(wire: wire, size: min(details.length(1), 1) + details.length(1))
        case .timestamp, .datetime, .time: return Column(wire: wire, detail: min(details.length(1), 6))
        case .decimal: return Column(wire: wire, size: details.length(1), detail: details.length(1))
        case .string, .enumeration, .set:
            // Two bits of the real type are the high bits of the length.
            let (real, low): (UInt8, Int) = (details.byte(), details.length(1))
            if let listed: Wire = Wire(rawValue: real), listed == .enumeration || listed == .set {
                return Column(wire: listed, size: low)
            }
            let length: Int = low | Int(~real & 0x30) << 4
            return Column(wire: .string, size: length > 255 ? 2 : 1, detail: length)
        }
    }

    /// With `binlog_row_metadata = FULL`, a map ends with fields that have the texts of all sets (5) and enums (6).
    private static func labels(at place: Int, of columns: [Column], in start: WireCursor) -> [[UInt8]]? {
        var extras: WireCursor = start
        while extras.remaining > 0 {
            let kind: UInt8 = extras.byte()
            var field: WireCursor = WireCursor(extras.bytes(extras.packed()))
            guard kind == (columns[place].wire == .set ? 5 : 6) else { continue }
            var labels: [[UInt8]] = []
            for column in columns[...place] where column.wire == columns[place].wire {
                labels = (0..<field.packed() & 0xFFFF).map { _ in Array(field.bytes(field.packed())) }
            }
            return field.isBroken ? nil : labels
        }
        return nil
    }

    /// Returns the labels of a declaration such as `enum('a','it''s')`.
    static func labels(in declared: String) -> [[UInt8]] {
        var (labels, rest): ([[UInt8]], ArraySlice<UInt8>) = ([], Array(declared.utf8)[...])
        while let quote: Int = rest.firstIndex(of: 0x27) {
            rest = rest[(quote + 1)...]
            var label: [UInt8] = []
            while var byte: UInt8 = rest.popFirst(), byte != 0x27 || rest.first == 0x27 {
                if byte == 0x27 { rest.removeFirst() }
                if byte == 0x5C, let next: UInt8 = rest.popFirst() {
                    byte = [0x6E: 10, 0x72: 13, 0x30: 0][next] ?? next
                }
                label.append(byte)
            }
            labels.append(label)
        }
        return labels
    }

    // MARK: Rows

    /// Adds the rows of an event to the table. Returns false if they cannot be read.
    func add(_ event: WireCursor, changes: Bool, deletes: Bool, noting partitions: EmptyPartitions?) -> Bool {
        var (event, text): (WireCursor, [UInt8]) = (event, exchange(&self.text, with: []))
        defer { if text.capacity < 1 << 20 { self.text = text } }
        let rows: RowEncoder = table.rows
        while event.remaining > 0 {
            text.removeAll(keepingCapacity: true)
            spans.removeAll(keepingCapacity: true)
            if changes || deletes { read(&event, into: rows.former, &text) }
            if !deletes { read(&event, into: rows.cells, &text) }
            guard !event.isBroken else { return false }
            text.withUnsafeBufferPointer { text in
                for span in spans {
                    span.cell.pointee = RowEncoder.Cell(
                        start: text.baseAddress.map { $0 + span.start }, count: span.end - span.start)
                }
                rows.fillDuplicates()
                if !deletes { partitions?.noteRow(in: rows) }
                if deletes {
                    rows.addDeletion()
                } else if changes {
                    rows.addUpdate(hasFormer: true)
                } else {
                    rows.add()
                }
            }
        }
        return true
    }

    private func read(
        _ event: inout WireCursor, into cells: UnsafeMutablePointer<RowEncoder.Cell>, _ text: inout [UInt8]
    ) {
        let nulls: UnsafeBufferPointer<UInt8> = event.bytes((columns.count + 7) / 8)
        guard !event.isBroken else { return }
        for (index, column) in columns.enumerated() {
            let start: Int = text.count
            let value: RowEncoder.Cell? =
                nulls[index >> 3] >> (index & 7) & 1 == 1 ? .null : read(column, &event, &text)
            guard column.field >= 0 else { continue }
            if let value {
                cells[column.field] = value
            } else {
                spans.append((cells + column.field, start, text.count))
            }
        }
    }

    /// Reads one value. Returns a cell if the event has the value's text as it is. Otherwise appends to `text`, and
    /// returns nil.
    private func read(_ column: Column, _ event: inout WireCursor, _ text: inout [UInt8]) -> RowEncoder.Cell? {
        switch column.wire {
        case .tiny, .short, .medium, .long, .longLong:
            let (bits, shift): (UInt64, Int) = (event.little(column.size), 64 - 8 * column.size)
            if column.form == .unsigned {
                IntegerText.append(bits, to: &text)
            } else {
                IntegerText.append(Int64(bitPattern: bits << shift) >> shift, to: &text)
            }
        case .year:
            let year: UInt64 = event.little(1)
            IntegerText.append(year == 0 ? 0 : year + 1900, to: &text)
        case .bit: IntegerText.append(event.big(column.size), to: &text)
        case .float: DoubleText.append(Double(Float(bitPattern: UInt32(event.little(4)))), to: &text)
        case .double: DoubleText.append(Double(bitPattern: event.little(8)), to: &text)
        case .decimal: BinlogText.appendDecimal(&event, precision: column.size, scale: column.detail, to: &text)
        case .date:
            let date: Int = event.length(3)
            BinlogText.appendDate(year: date >> 9, month: date >> 5 & 15, day: date & 31, to: &text)
        case .datetime:
            let whole: Int = Int(event.big(5)) - 0x80_0000_0000
            BinlogText.append(
                datetime: whole << 24 | Self.fraction(&event, column.detail), digits: column.detail, to: &text)
        case .timestamp:
            let (seconds, fraction): (Int, Int) = (Int(event.big(4)), Self.fraction(&event, column.detail))
            guard seconds != 0 || fraction != 0 else {
                BinlogText.append(datetime: 0, digits: column.detail, to: &text)
                break
            }
            let date: (year: Int, month: Int, day: Int) = Calendar.date(days: seconds / 86_400)
            BinlogText.appendDate(year: date.year, month: date.month, day: date.day, to: &text)
            text.append(0x20)
            let clock: Int = (seconds % 86_400 / 3600) << 12 | (seconds % 3600 / 60) << 6 | seconds % 60
            BinlogText.append(time: clock << 24 | fraction, digits: column.detail, to: &text)
        case .time:
            // The fraction of a negative time counts from the other end, so the whole is one number.
            let extra: Int = (column.detail + 1) / 2
            let number: Int = Int(event.big(3 + extra)) - 0x80_0000 << (8 * extra)
            let fraction: Int = (abs(number) & (1 << (8 * extra) - 1)) * Self.unit(extra)
            BinlogText.append(
                time: number.signum() * ((abs(number) >> (8 * extra)) << 24 | fraction), digits: column.detail,
                to: &text)
        case .enumeration, .set:
            let number: UInt64 = event.little(column.size)
            guard column.field >= 0 else { return .null }
            var isFirst: Bool = true
            for (index, label) in labels[column.extra].enumerated()
            where column.wire == .set ? number >> index & 1 == 1 : number == index + 1 {
                if !exchange(&isFirst, with: false) { text.append(UInt8(ascii: ",")) }
                text += label
            }
        default:
            let bytes: UnsafeBufferPointer<UInt8> = event.bytes(event.length(column.size))
            guard column.field >= 0 else { return .null }
            guard column.wire == .json || column.form != .plain else {
                return RowEncoder.Cell(start: bytes.baseAddress, count: bytes.count)
            }
            if column.wire != .json {
                append(bytes, column, to: &text)
            } else if !BinaryJSON.append(bytes, to: &text) {
                event.fail()
            }
        }
        return nil
    }

    /// The microseconds of the last digit of a fraction with so many bytes.
    private static func unit(_ bytes: Int) -> Int { bytes == 1 ? 10_000 : bytes == 2 ? 100 : 1 }

    private static func fraction(_ event: inout WireCursor, _ digits: Int) -> Int {
        Int(event.big((digits + 1) / 2)) * unit((digits + 1) / 2)
    }

    private func append(_ bytes: UnsafeBufferPointer<UInt8>, _ column: Column, to text: inout [UInt8]) {
        let start: Int = text.count
        switch column.form {
        case .mapped: maps[column.extra].append(bytes, to: &text)
        case .converted, .gb18030:
            var (left, free): (Int, Int) = (bytes.count, 4 * bytes.count)
            text += repeatElement(0, count: free)
            text.withUnsafeMutableBytes { text in
                var from = UnsafeMutableRawPointer(mutating: bytes.baseAddress)?.assumingMemoryBound(to: CChar.self)
                var to = text.baseAddress?.advanced(by: start).assumingMemoryBound(to: CChar.self)
                while left > 0, iconv(converters[column.extra], &from, &left, &to, &free) == -1, left > 0, free > 0 {
                    // A query gives a question mark for a character of GB18030 without a meaning. For half a surrogate
                    // pair, it gives bytes that are no UTF-8, and the row is refused.
                    let hasFourBytes: Bool = left >= 4 && (0x30...0x39).contains(bytes[bytes.count - left + 1])
                    let width: Int = column.form == .gb18030 ? min(hasFourBytes ? 4 : 2, left) : left
                    to?.pointee = column.form == .gb18030 ? 0x3F : CChar(truncatingIfNeeded: 0xFF)
                    from = from?.advanced(by: width)
                    to = to?.successor()
                    left -= width
                    free -= 1
                }
            }
            text.removeLast(free)
        default:
            // The log leaves out the zeros at the end.
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: max(column.detail, bytes.count, 16)) { whole in
                whole.initialize(repeating: 0)
                _ = whole.update(fromContentsOf: bytes)
                switch column.form {
                case .uuid: BinlogText.append(uuid: UnsafeBufferPointer(whole), to: &text)
                case .address:
                    BinlogText.append(address: UnsafeBufferPointer(whole), isShort: column.detail == 4, to: &text)
                default: text += whole.prefix(column.detail)
                }
            }
        }
    }
}

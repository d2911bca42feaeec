internal import Actors
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading

/// Turns the rows of a database into records of one table. Put the text of each field into ``cells``, then ``add``.
final class RowEncoder {
    /// A value's text, as SQL reads it. A binary value of MySQL is the bytes themselves.
    struct Cell {
        var start: UnsafePointer<UInt8>?
        var count: Int

        static var null: Cell { Cell(start: nil, count: -1) }
        /// The row keeps the value that it has.
        static var kept: Cell { Cell(start: nil, count: -2) }

        var isKept: Bool { count == -2 }
        var bytes: UnsafeBufferPointer<UInt8> { UnsafeBufferPointer(start: start, count: max(count, 0)) }
    }

    private enum Form: UInt8 { case text, number, boolean, document, exactDocument, bytes, calendar }

    private struct Column {
        /// Where `"name":` is among the names.
        var (start, count): (Int, Int)
        var form: Form
        var isKey: Bool
    }

    private(set) var fields: [TableBinding.Field] = []
    /// The row to add, and what it was before.
    private(set) var (cells, former): (UnsafeMutablePointer<Cell>, UnsafeMutablePointer<Cell>) = (
        .allocate(capacity: 1), .allocate(capacity: 1)
    )
    private(set) var hasKey: Bool = false
    /// Whether ``RowNumbers`` gives the records their keys afterwards.
    var isNumbered: Bool = false
    /// Takes records away when a query has too many. Returns whether that may go on.
    var makeRoom: ((RowEncoder) -> Bool)?
    /// Set it before the first row of a chunk.
    var keys: ChunkKeys?
    private var columns: [Column] = []
    private var names: [UInt8] = []
    private var frozen: [String] = []
    private var frozenPrefix: [UInt8] = []
    /// The fields that read the same column as an earlier one.
    private var twins: [(first: Int, later: Int)] = []
    /// Of the key's fields whose values may not fit.
    private var limits: [(index: Int, limit: KeyLimit)] = []
    /// The fields whose rows are refused if MySQL has a zero date there.
    private var strictDates: [Int] = []
    private var buffer: UnsafeMutablePointer<UInt8> = malloc(1).assumingMemoryBound(to: UInt8.self)
    private var capacity: Int = 1
    private(set) var size: Int = 0
    private var lengths: [RecordSet.Lengths] = []

    /// A place between two records.
    typealias Mark = (count: Int, size: Int)
    var mark: Mark { (lengths.count, size) }

    /// A buffer that has grown beyond this is not kept.
    private static let keptBytesMax: Int = 8 << 20
    /// Hashes of the keys of rows that were too large. The database does not send their long values again.
    var refused: Set<UInt64> = []
    private static let refusedMax: Int = 10_000
    static let sizeAdvice: String = "declare the table without its largest column"

    /// - Parameter isMySQL: binary values are not spelled out, and a date may have zeros for "none".
    init(_ fields: [TableBinding.Field] = [], isMySQL: Bool) {
        self.isMySQL = isMySQL
        use(fields)
    }

    private let isMySQL: Bool

    deinit {
        cells.deallocate()
        former.deallocate()
        free(buffer)
    }

    /// For the records of a source.
    convenience init(_ binding: TableBinding, for schema: TableSchema, isMySQL: Bool) {
        self.init(isMySQL: isMySQL)
        use(binding.loggedFields(of: schema), frozen: binding.frozen ?? [])
    }

    /// The records so far stay.
    ///
    /// - Parameter frozen: the names of further columns, which each row leaves as they are.
    func use(_ fields: [TableBinding.Field], frozen: [String] = []) {
        self.frozen = frozen
        frozenPrefix = frozen.isEmpty ? [] : KeptColumns.prefix(frozen)
        twins = fields.indices.compactMap { index in
            fields[..<index].firstIndex { $0.remote.id == fields[index].remote.id }.map { ($0, index) }
        }
        cells.deallocate()
        former.deallocate()
        (cells, former) = (.allocate(capacity: fields.count + 1), .allocate(capacity: fields.count + 1))
        cells.initialize(repeating: .null, count: fields.count)
        former.initialize(repeating: .null, count: fields.count)
        (self.fields, hasKey, columns, names) = (fields, fields.contains(where: \.isKey), [], [])
        limits = fields.enumerated().compactMap { index, field in
            guard field.isKey, field.remote.schema().isWider(than: field.own) else { return nil }
            return KeyLimit(field.own).map { (index, $0) }
        }
        // A new column refuses no row yet. The log keeps its text for the time when the table reads it.
        strictDates = fields.indices.filter { fields[$0].place != .max }.filter { index in
            isMySQLDate(fields[index]) && !fields[index].nullsZeroDates && fields[index].own.type != .text
        }
        for field in fields {
            let start: Int = names.count
            Array(field.own.name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &names) }
            names.append(UInt8(ascii: ":"))
            columns.append(Column(start: start, count: names.count - start, form: form(of: field), isKey: field.isKey))
        }
    }

    /// Only a text that the database has checked goes into a record without quotes.
    private func form(of field: TableBinding.Field) -> Form {
        let (own, remote): (DataType, DataType) = (field.own.type, field.remote.type)
        return switch remote {
        case .json, .jsonb: own != .json && own != .jsonb ? .text : field.keepsJSONNull ? .exactDocument : .document
        case .boolean: own == .boolean ? .boolean : .text
        case .bytea where isMySQL: .bytes
        case _ where isMySQLDate(field) && field.nullsZeroDates: .calendar
        default: remote.isNumeric && own.isNumeric ? .number : .text
        }
    }

    private func isMySQLDate(_ field: TableBinding.Field) -> Bool {
        isMySQL && [.date, .timestamp, .timestamptz].contains(field.remote.type)
    }

    /// Whether the year, the month or the day of a date of MySQL is zero.
    @inline(__always)
    private static func isZeroDate(_ cell: Cell) -> Bool {
        guard cell.count >= 10, let text: UnsafePointer<UInt8> = cell.start else { return false }
        return text[5] | text[6] == 0x30 || text[8] | text[9] == 0x30 || memcmp(text, "0000", 4) == 0
    }

    // MARK: Adding

    /// A stream fills only the first field of each column. Call this afterwards.
    @inline(__always)
    func fillTwins() {
        for (first, later) in twins {
            cells[later] = cells[first]
            former[later] = former[first]
        }
    }

    /// Adds ``cells`` as a row.
    func add() {
        keys?.add(cells)
        add(cells, onlyKey: false)
    }

    /// Adds a row that replaces ``former``. Without a key, that is a dead letter.
    func addUpdate(hasFormer: Bool) {
        if isNumbered {
            addDeletion()
            return add()
        }
        guard hasKey else { return refuse(cells, "a row was changed in the database, but the table has no key") }
        if hasFormer, hasKeyChanged { add(former, onlyKey: true) }
        // The new version will be refused, and the former one must not stay in its place.
        if strictDates.contains(where: { !columns[$0].isKey && Self.isZeroDate(cells[$0]) }) {
            add(cells, onlyKey: true)
        }
        add()
    }

    /// Deletes ``former``.
    func addDeletion() {
        if isNumbered {
            let start: Int = size
            add(former, onlyKey: false)
            if buffer[start] == UInt8(ascii: "{") {
                lengths[lengths.count - 1] = .init(key: Int32(size - start), value: -1)
            }
            return
        }
        guard hasKey else { return refuse(former, "a row was deleted in the database, but the table has no key") }
        add(former, onlyKey: true)
    }

    var hasKeyChanged: Bool {
        columns.indices.contains { index in
            columns[index].isKey
                && (cells[index].count != former[index].count || !cells[index].bytes.elementsEqual(former[index].bytes))
        }
    }

    func addTruncation() { add(RecordSet(marks: [.truncate])) }

    func addRefusal(_ record: [UInt8] = [], because reason: String) {
        var bytes: [UInt8] = []
        record.withUnsafeBytes { RefusedRecord.append($0, because: reason, to: &bytes) }
        add(RecordSet(bytes: bytes, lengths: [.init(key: -1, value: Int32(bytes.count))]))
    }

    func add(_ records: RecordSet) {
        reserve(records.bytes.count)
        (buffer + size).update(from: records.bytes, count: records.bytes.count)
        size += records.bytes.count
        lengths += records.lengths
    }

    private func refuse(_ row: UnsafeMutablePointer<Cell>, _ reason: String) {
        let start: Mark = mark
        for index in columns.indices where row[index].isKept { row[index] = .null }
        add(row, onlyKey: false)
        addRefusal(take(from: start).bytes, because: reason)
    }

    private func add(_ row: UnsafeMutablePointer<Cell>, onlyKey: Bool) {
        for (index, limit) in limits where !limit.admits(row[index].bytes) {
            let (start, own): (Mark, ColumnSchema) = (mark, fields[index].own)
            encode(row, onlyKey: true)
            return addRefusal(
                take(from: start).bytes, because: "the key does not fit \"\(own.name)\", which is \(own.typeName)")
        }
        for index in strictDates where Self.isZeroDate(row[index]) && (!onlyKey || columns[index].isKey) {
            let start: Mark = mark
            encode(row, onlyKey: onlyKey)
            return addRefusal(
                take(from: start).bytes,
                because:
                    "column \"\(fields[index].own.name)\": \(String(decoding: row[index].bytes, as: UTF8.self)) is no date. "
                    + "Correct it in MySQL, declare the column as text, or give the connection zero_dates = 'null' and reset the source"
            )
        }
        encode(row, onlyKey: onlyKey)
    }

    private func hash(ofKey row: UnsafeMutablePointer<Cell>) -> UInt64 {
        Origin(
            name: columns.indices.filter { columns[$0].isKey }.map { String(decoding: row[$0].bytes, as: UTF8.self) }
                .joined(separator: "\0")
        ).id
    }

    private func encode(_ row: UnsafeMutablePointer<Cell>, onlyKey: Bool) {
        let (columns, names): ([Column], [UInt8]) = (columns, names)
        var (values, keeps): (Int, Bool) = (0, false)
        for index in columns.indices where !onlyKey || columns[index].isKey {
            (values, keeps) = (values &+ max(row[index].count, 0), keeps || row[index].isKept)
        }
        guard values <= SourceDecoder.recordBytesMax else {
            if refused.count < Self.refusedMax, hasKey { refused.insert(hash(ofKey: row)) }
            return refuseLarge(row, values, onlyKey: onlyKey)
        }
        if !refused.isEmpty, !onlyKey, case let key = hash(ofKey: row), refused.contains(key) {
            guard !keeps else {
                let start: Mark = mark
                encode(row, onlyKey: true)
                return addRefusal(
                    take(from: start).bytes,
                    because:
                        "it keeps long values of a version that was too large; write these again, as with SET body = body || ''"
                )
            }
            refused.remove(key)
        }
        let prefix: [UInt8] =
            keeps
            ? KeptColumns.prefix(frozen + fields.indices.filter { row[$0].isKept }.map { fields[$0].own.name })
            : onlyKey ? [] : frozenPrefix
        reserve(prefix.count &+ names.count &+ 6 &* values &+ 8 &* columns.count &+ 32)
        let start: UnsafeMutablePointer<UInt8> = buffer + size
        var out: UnsafeMutablePointer<UInt8> = start
        if !prefix.isEmpty { Self.put(prefix, prefix.count, &out) }
        var separator: UInt8 = UInt8(ascii: "{")
        names.withUnsafeBufferPointer { names in
            for index in columns.indices where !onlyKey || columns[index].isKey {
                let column: Column = columns[index]
                Self.put(separator, &out)
                separator = UInt8(ascii: ",")
                Self.put(names.baseAddress.unsafelyUnwrapped + column.start, column.count, &out)
                Self.put(row[index], as: column.form, &out)
            }
        }
        Self.put(UInt8(ascii: "}"), &out)
        let length: Int32 = Int32(truncatingIfNeeded: out - start)
        size &+= out - start
        lengths.append(onlyKey ? .init(key: length, value: -1) : .init(key: -1, value: length))
    }

    /// The dead letter names the row by its key.
    private func refuseLarge(_ row: UnsafeMutablePointer<Cell>, _ bytes: Int, onlyKey: Bool) {
        let start: Mark = mark
        if hasKey, !onlyKey { add(row, onlyKey: true) }
        addRefusal(
            take(from: start).bytes,
            because: "the row has \(bytes) bytes; the limit is \(SourceDecoder.recordBytesMax): "
                + Self.sizeAdvice)
    }

    private func reserve(_ count: Int) {
        guard size &+ count > capacity else { return }
        resize(to: max(size + count, capacity * 2, 16 << 10))
    }

    private func resize(to count: Int) {
        // A large buffer grows without a copy, and keeps its pages.
        (buffer, capacity) = (realloc(buffer, count).assumingMemoryBound(to: UInt8.self), count)
    }

    // MARK: Taking

    func records(from start: Mark) -> RecordSet {
        RecordSet(
            bytes: Array(UnsafeBufferPointer(start: buffer + start.size, count: size - start.size)),
            lengths: Array(lengths[start.count...]))
    }

    /// Removes the records.
    func take(from start: Mark = (0, 0)) -> RecordSet {
        let records: RecordSet = records(from: start)
        lengths.removeLast(lengths.count - start.count)
        size = start.size
        if size == 0, capacity > Self.keptBytesMax {
            resize(to: 1)
            lengths = []
        }
        return records
    }

    // MARK: Values

    private typealias Out = UnsafeMutablePointer<UInt8>

    @inline(__always)
    private static func put(_ byte: UInt8, _ out: inout Out) {
        out.pointee = byte
        out += 1
    }

    @inline(__always)
    private static func put(_ bytes: UnsafePointer<UInt8>, _ count: Int, _ out: inout Out) {
        memcpy(out, bytes, count)
        out += count
    }

    @inline(__always)
    private static func put(_ word: StaticString, _ out: inout Out) {
        put(word.utf8Start, word.utf8CodeUnitCount, &out)
    }

    @inline(__always)
    private static func put(hexadecimal byte: UInt8, _ out: inout Out) {
        let digits: UnsafePointer<UInt8> = ("0123456789abcdef" as StaticString).utf8Start
        put(digits[Int(byte >> 4)], &out)
        put(digits[Int(byte & 15)], &out)
    }

    @inline(__always)
    private static func put(_ cell: Cell, as form: Form, _ out: inout Out) {
        guard cell.count >= 0 else { return put("null", &out) }
        guard cell.count > 0, let text: UnsafePointer<UInt8> = cell.start else { return put("\"\"", &out) }
        switch form {
        case .exactDocument where cell.count >= 4 && cell.bytes.first(where: { $0 > 0x20 }) == UInt8(ascii: "n"):
            put(JSONNull.written, JSONNull.written.utf8.count, &out)
        // NaN and Infinity need quotes.
        case .number where text[cell.count &- 1] &- 0x30 <= 9, .document, .exactDocument: put(text, cell.count, &out)
        case .boolean: put(text[0] == UInt8(ascii: "t") ? "true" : "false", &out)
        case .calendar where isZeroDate(cell): put("null", &out)
        case .bytes:
            put("\"\\\\x", &out)
            for index in 0..<cell.count { put(hexadecimal: text[index], &out) }
            put(UInt8(ascii: "\""), &out)
        default: put(quoted: text, cell.count, &out)
        }
    }

    private static func put(quoted text: UnsafePointer<UInt8>, _ count: Int, _ out: inout Out) {
        put(UInt8(ascii: "\""), &out)
        JSONFormat.escape(UnsafeBufferPointer(start: text, count: count)) { piece in
            if let start: UnsafePointer<UInt8> = piece.baseAddress { put(start, piece.count, &out) }
        }
        put(UInt8(ascii: "\""), &out)
    }
}

extension TableSchema {
    /// Whether MySQL's zero dates become NULL in this table. Otherwise their rows are refused.
    var nullsZeroDates: Bool { options["zero_dates"].map { $0 == "null" } ?? (rules < ReadingRules.unambiguous) }
}

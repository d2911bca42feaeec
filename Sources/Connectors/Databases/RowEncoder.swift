internal import Actors
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading

/// Turns the rows that a source reads from PostgreSQL or MySQL into the JSON records that Dataprism's log stores for
/// one table. Change streams, table copies and polls all use it.
///
/// The caller puts the text of each field into ``cells`` and calls ``add()``, or fills ``former`` and calls
/// ``addDeletion()``. The records collect in the encoder until the caller removes them with ``take(from:)``.
///
/// A row that the table cannot hold is *refused*: it becomes a dead letter. The encoder finds such rows beforehand with
/// a ``RowValidator`` ("judging"), so that it can delete the key's outdated row as well.
final class RowEncoder {
    /// A value's text, as SQL reads it. A binary value of MySQL is the bytes themselves.
    struct Cell {
        var start: UnsafePointer<UInt8>?
        var count: Int

        static var null: Cell { Cell(start: nil, count: -1) }
        /// The cell for a value that the database has left out because it did not change. The row keeps its value.
        static var kept: Cell { Cell(start: nil, count: -2) }

        var isKept: Bool { count == -2 }
        var bytes: UnsafeBufferPointer<UInt8> { UnsafeBufferPointer(start: start, count: max(count, 0)) }
    }

    private enum Form: UInt8 { case text, number, boolean, document, exactDocument, bytes, calendar }

    private struct Column {
        /// The range of this field's `"name":` in the buffer of names.
        var (start, count): (Int, Int)
        var form: Form
        var isKey: Bool
    }

    private(set) var fields: [TableBinding.Field] = []
    /// The cells of the row to add, and the cells of that row before the change.
    private(set) var (cells, former): (UnsafeMutablePointer<Cell>, UnsafeMutablePointer<Cell>) = (
        .allocate(capacity: 1), .allocate(capacity: 1)
    )
    private(set) var hasKey: Bool = false
    /// Whether ``RowNumbers`` gives the records their keys afterwards.
    var isNumbered: Bool = false
    /// Is called when a query's records grow too large, to take some away. It returns whether the query may go on.
    var makeRoom: ((RowEncoder) -> Bool)?
    /// Collects the keys of a chunk's rows. Set it before the chunk's first row.
    var keys: ChunkKeys?
    private var columns: [Column] = []
    private var names: [UInt8] = []
    private var frozen: [String] = []
    private var frozenPrefix: [UInt8] = []
    /// The fields that read the same column as an earlier one.
    private var duplicates: [(first: Int, later: Int)] = []
    /// The limits of the key fields whose values may not fit their columns.
    private var limits: [(index: Int, limit: KeyLimit)] = []
    /// The fields whose rows are refused if MySQL has a zero date there.
    private var strictDates: [Int] = []
    private var buffer: UnsafeMutablePointer<UInt8> = malloc(1).assumingMemoryBound(to: UInt8.self)
    private var capacity: Int = 1
    private(set) var size: Int = 0
    private var lengths: [RecordSet.Lengths] = []

    /// The size limit of a record. A larger row becomes a dead letter.
    var recordBytesMax: Int = TableSchema.databaseRecordBytesMax
    /// Whether a deletion of its key comes before each row that the table refuses. A copy of the whole table needs no
    /// such deletions, because its end removes all rows that it has not replaced.
    var removesFormerRows: Bool = false
    /// The keys whose newest rows were refused. The set is up to date right after records were taken.
    var refused = RefusedKeys()
    /// Validates the rows. It is nil unless the records are for a table with a key.
    private var validator: RowValidator?
    private var keyFields: [Int] = []
    var labels = KnownLabels()
    /// The records before this position have been validated.
    private var judged: Position = (0, 0)
    /// The records that replace each refused record when the records are taken, by the refused record's index.
    private var substitutes: [Int: RecordSet] = [:]

    /// A position between two records: the number and the size of the records before it.
    typealias Position = (count: Int, size: Int)
    var mark: Position { (lengths.count, size) }

    /// A buffer that has grown beyond this is not kept.
    private static let keptBytesMax: Int = 8 << 20
    /// From this size on, a row's values are measured before room is reserved for them.
    private static let measuredBytesMin: Int = 1 << 20
    /// ``RowNumbers`` adds at most so many bytes to a record.
    private static let numberBytesMax: Int = 64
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

    /// Makes an encoder for the records of a source.
    convenience init(_ binding: TableBinding, for schema: TableSchema, isMySQL: Bool) {
        self.init(isMySQL: isMySQL)
        use(binding.loggedFields(of: schema), frozen: binding.frozen ?? [])
        write(for: schema)
    }

    /// Sets the schema of the table that reads the records from now on.
    func write(for schema: TableSchema) {
        judgeRows()
        validator = schema.primaryKey.isEmpty ? nil : RowValidator(for: schema)
        recordBytesMax = min(schema.recordBytesMax, schema.use?.recordBytesMax ?? .max)
    }

    /// Sets the fields of the next rows. The records that were already added stay.
    ///
    /// - Parameter frozen: the names of further columns, which each row leaves as they are.
    func use(_ fields: [TableBinding.Field], frozen: [String] = []) {
        judgeRows()
        keyFields = fields.indices.filter { fields[$0].isKey }
        labels = KnownLabels(of: fields)
        self.frozen = frozen
        frozenPrefix = frozen.isEmpty ? [] : UnchangedColumns.prefix(frozen)
        duplicates = fields.indices.compactMap { index in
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

    /// Fills the fields that read the same database column as an earlier field. Call it after a stream has filled the
    /// first field of each column.
    @inline(__always)
    func fillDuplicates() {
        for (first, later) in duplicates {
            cells[later] = cells[first]
            former[later] = former[first]
        }
    }

    /// Adds ``cells`` as a row.
    func add() {
        keys?.add(cells)
        labels.look(at: cells)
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
        add()
    }

    /// Adds a record that deletes the row in ``former``.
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
        let start: Position = mark
        for index in columns.indices where row[index].isKept { row[index] = .null }
        add(row, onlyKey: false)
        addRefusal(remove(from: start).bytes, because: reason)
    }

    /// Adds one record: the row, the deletion of its key, or a refusal.
    private func add(_ row: UnsafeMutablePointer<Cell>, onlyKey: Bool) {
        let lacksKeptValues: Bool = !onlyKey && columns.indices.contains { row[$0].isKept } && mayLackRow()
        // MySQL always sends whole rows, so its refused keys need not be known.
        if hasKey, removesFormerRows || !isMySQL { validator?.expect(record: lengths.count, row, keyFields: keyFields) }
        guard lacksKeptValues else { return encodeOrRefuse(row, onlyKey: onlyKey) }
        refuse(
            keyOf: row,
            because:
                "it keeps long values of a version that was refused; write these again, as with SET body = body || ''")
    }

    /// Adds a dead letter that names the row by its key.
    private func refuse(keyOf row: UnsafeMutablePointer<Cell>, because reason: String) {
        let start: Position = mark
        if hasKey { encode(row, onlyKey: true) }
        addRefusal(remove(from: start).bytes, because: reason)
    }

    private func encodeOrRefuse(_ row: UnsafeMutablePointer<Cell>, onlyKey: Bool) {
        for (index, limit) in limits where !limit.admits(row[index].bytes) {
            let own: ColumnSchema = fields[index].own
            return refuse(keyOf: row, because: "the key does not fit \"\(own.name)\", which is \(own.typeName)")
        }
        for index in strictDates where Self.isZeroDate(row[index]) && (!onlyKey || columns[index].isKey) {
            let start: Position = mark
            encode(row, onlyKey: onlyKey)
            return addRefusal(
                remove(from: start).bytes,
                because:
                    "column \"\(fields[index].own.name)\": \(String(decoding: row[index].bytes, as: UTF8.self)) is no date. "
                    + "Correct it in MySQL, declare the column as text, or give the connection zero_dates = 'null' and reset the source"
            )
        }
        encode(row, onlyKey: onlyKey)
    }

    private func encode(_ row: UnsafeMutablePointer<Cell>, onlyKey: Bool) {
        let (columns, names): ([Column], [UInt8]) = (columns, names)
        var (values, keeps): (Int, Bool) = (0, false)
        for index in columns.indices where !onlyKey || columns[index].isKey {
            (values, keeps) = (values &+ max(row[index].count, 0), keeps || row[index].isKept)
        }
        let prefix: [UInt8] =
            keeps
            ? UnchangedColumns.prefix(frozen + fields.indices.filter { row[$0].isKept }.map { fields[$0].own.name })
            : onlyKey ? [] : frozenPrefix
        let frame: Int = prefix.count &+ names.count &+ columns.count &+ 1 &+ (isNumbered ? Self.numberBytesMax : 0)
        // A byte takes up to six in JSON.
        var room: Int = frame &+ 6 &* values &+ 8 &* columns.count
        if room > min(recordBytesMax, Self.measuredBytesMin) {
            room = columns.indices.filter { !onlyKey || columns[$0].isKey }.reduce(frame) {
                $0 + Self.length(of: row[$1], as: columns[$1].form)
            }
            guard room <= recordBytesMax else {
                let reason: String = "the row has \(room) bytes; the limit is \(recordBytesMax): " + Self.sizeAdvice
                return onlyKey ? addRefusal(because: reason) : refuse(keyOf: row, because: reason)
            }
        }
        reserve(room &+ 32)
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

    private func reserve(_ count: Int) {
        guard size &+ count > capacity else { return }
        resize(to: max(size + count, capacity * 2, 16 << 10))
    }

    private func resize(to count: Int) {
        // A large buffer grows without a copy, and keeps its pages.
        (buffer, capacity) = (realloc(buffer, count).assumingMemoryBound(to: UInt8.self), count)
    }

    // MARK: Judging

    /// Whether the table may have no row with the key of ``cells``, because it has refused the last one.
    func mayLackRow() -> Bool {
        judgeRows()
        return !refused.isEmpty && refused.mayContain(keyFields.map { Array(cells[$0].bytes) })
    }

    /// Judges the rows that were added since the last call. The records stay where they are, so all marks remain valid.
    private func judgeRows() {
        let first: Position = exchange(&judged, with: mark)
        guard let validator, validator.hasWaitingRows else { return }
        let verdicts: [RowValidator.Verdict] = lengths[first.count...].withUnsafeBytes { sizes in
            let records = RawRecords(
                bytes: buffer + first.size, lengths: sizes.baseAddress.unsafelyUnwrapped,
                count: lengths.count - first.count, firstOffset: Int64(first.count), appendTime: WallClock.microseconds)
            return validator.validate(records, includesAccepted: !refused.isEmpty)
        }
        var next: Position = first
        for verdict in verdicts {
            guard let refusal = verdict.refusal else {
                refused.remove(verdict.key)
                continue
            }
            let start: Int = lengths[next.count..<verdict.record].reduce(next.size) { $0 + Self.byteCount($1) }
            next = (verdict.record, start)
            guard let deletion: RecordSet = deletion(of: verdict.key), validator.accepts(deletion) else { continue }
            if !isMySQL { refused.insert(verdict.key) }
            guard removesFormerRows, lengths[verdict.record].value >= 0 else { continue }
            var record = Array(
                UnsafeBufferPointer(start: buffer + start, count: Self.byteCount(lengths[verdict.record])))
            // If such a dead letter were accepted later, the unchanged values that it relies on would be gone.
            if record.withUnsafeBytes({ UnchangedColumns.isPrefix(of: $0) }) {
                record = []
                Array(refusal.text.utf8).withUnsafeBytes {
                    RefusedRecord.append($0, because: refusal.message, to: &record)
                }
            }
            substitutes[verdict.record] = deletion
            substitutes[verdict.record]?.append(value: record)
        }
    }

    private static func byteCount(_ record: RecordSet.Lengths) -> Int {
        Int(max(record.key, 0)) + Int(max(record.value, 0))
    }

    /// The record that deletes a key's row. nil if the table cannot have such a key.
    private func deletion(of key: [[UInt8]?]) -> RecordSet? {
        let start: Position = mark
        var row: [Cell] = Array(repeating: .null, count: fields.count)
        key.flatMap { $0 ?? [] }.withUnsafeBufferPointer { bytes in
            var next: UnsafePointer<UInt8>? = bytes.baseAddress
            for case (let field, let text?) in zip(keyFields, key) {
                row[field] = Cell(start: next, count: text.count)
                next = next.map { $0 + text.count }
            }
            encodeOrRefuse(&row, onlyKey: true)
        }
        let record: RecordSet = remove(from: start)
        return record.lengths[0].value < 0 ? record : nil
    }

    // MARK: Taking

    /// Takes all records, and gives each a *place*, its number in the order of commits. A refused row and its key's
    /// deletion share a place.
    ///
    /// - Parameter places: one for each record that was added.
    func take(placedAt places: [Int32]) -> RecordSet {
        judgeRows()
        let all: [Int32] =
            substitutes.isEmpty
            ? places : places.enumerated().flatMap { repeatElement($1, count: substitutes[$0]?.count ?? 1) }
        return take().with(places: all)
    }

    func records(from start: Position) -> RecordSet {
        judgeRows()
        guard substitutes.keys.contains(where: { $0 >= start.count }) else { return addedRecords(from: start) }
        var records = RecordSet()
        var number: Int = start.count
        addedRecords(from: start).forEachRecord { key, value in
            if let substitute: RecordSet = substitutes[number] {
                records.append(contentsOf: substitute)
            } else {
                records.append(key: key, value: value)
            }
            number += 1
        }
        return records
    }

    /// Removes the records from `start` on, and returns them.
    func take(from start: Position = (0, 0)) -> RecordSet {
        let records: RecordSet = records(from: start)
        substitutes = substitutes.filter { $0.key < start.count }
        judged = start
        cut(at: start)
        return records
    }

    private func addedRecords(from start: Position) -> RecordSet {
        RecordSet(
            bytes: Array(UnsafeBufferPointer(start: buffer + start.size, count: size - start.size)),
            lengths: Array(lengths[start.count...]))
    }

    /// Takes back records that were only encoded to be quoted in a dead letter or returned separately.
    private func remove(from start: Position) -> RecordSet {
        defer { cut(at: start) }
        return addedRecords(from: start)
    }

    private func cut(at start: Position) {
        lengths.removeLast(lengths.count - start.count)
        size = start.size
        if size == 0, capacity > Self.keptBytesMax {
            resize(to: 1)
            lengths = []
        }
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

    /// The most bytes that ``put(_:as:_:)`` writes for a cell.
    private static func length(of cell: Cell, as form: Form) -> Int {
        guard cell.count > 0 else { return 4 }
        switch form {
        case .exactDocument: return max(cell.count, JSONNull.written.utf8.count)
        case .document: return cell.count
        case .boolean: return 5
        case .bytes: return 2 * cell.count + 5
        case .text, .number, .calendar:
            var length: Int = 2
            JSONFormat.escape(cell.bytes) { length += $0.count }
            return length
        }
    }

    private static func put(quoted text: UnsafePointer<UInt8>, _ count: Int, _ out: inout Out) {
        put(UInt8(ascii: "\""), &out)
        JSONFormat.escape(UnsafeBufferPointer(start: text, count: count)) { chunk in
            if let start: UnsafePointer<UInt8> = chunk.baseAddress { put(start, chunk.count, &out) }
        }
        put(UInt8(ascii: "\""), &out)
    }
}

extension TableSchema {
    /// Whether MySQL's zero dates become NULL in this table. Otherwise their rows are refused.
    var nullsZeroDates: Bool { options["zero_dates"].map { $0 == "null" } ?? rules.nullsZeroDatesByDefault }
}

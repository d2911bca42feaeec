internal import CRecords

// The interface through which a table's decoder parses records into columns, and its main implementation, which wraps
// the JSON and CSV decoder that is written in C.

/// Turns the bytes of records into columns, and says what is wrong with each bad record.
package protocol RecordParser: AnyObject {
    /// Starts a batch of records with this append time.
    func begin(appendTime: Int64)
    /// From the next batch on, only this of each column must be built. Records are checked all the same.
    func build(_ needs: [Need])
    /// Appends rows for the records from `first` on, as long as they are valid and quick to read. Returns how many, and
    /// moves `position` behind their bytes. All records together have `size` bytes.
    func addOrdinary(_ records: RawRecords, from first: Int, size: Int, position: inout Int) -> Int
    /// Appends a row for any record, or returns why there is none. It may read `readable` bytes from the record's
    /// start.
    func add(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) -> String?
    /// The columns of the rows since ``begin(appendTime:)``.
    func finish() -> [Column]
}

/// Parses one JSON object per record. By the lenient rules, a record may also be a line of
/// comma-separated values in the order of the columns.
final class TextRecordParser: RecordParser {
    private let decoder: OpaquePointer
    private let columns: [ColumnSchema]
    private let reader: JSONValueReader
    private let readsFields: Bool
    /// nil unless lines of fields have other columns than the table.
    private var lines: NamedFields?
    private let isLenient: Bool
    /// Whether a record may grow only in proportion to its size, and only up to the limit of its table.
    private let limitsGrowth: Bool
    private let recordBytesMax: Int
    /// nil for the columns that somebody reads.
    private var unread: [UnreadColumn?]
    /// The defaults that depend on the append time, by column.
    private let clockDefaults: [(Int, Expression)]

    init(_ table: TableSchema, _ options: ReadingOptions, readsFields: Bool) {
        var schema: TableSchema = table
        for place in schema.columns.indices { schema.columns[place].modifier = table.columns[place].valueModifier }
        columns = schema.columns
        recordBytesMax = schema.recordBytesMax
        let defaults = columns.enumerated().compactMap { index, column in column.defaultValue.map { (index, $0) } }
        clockDefaults = defaults.filter { $0.1.readsClock }
        self.readsFields = readsFields
        let isLenient = schema.rules.isLenient
        self.isLenient = isLenient
        unread = schema.columns.map { _ in nil }
        precondition(isLenient || !readsFields, "fields by the first rules have a parser of their own")
        let isUnambiguous: Bool = schema.rules.refusesAmbiguousInput
        limitsGrowth = isUnambiguous
        let timeUnit: dp_time_unit = TimeUnit.code(options.timeUnit, rules: schema.rules)
        reader = JSONValueReader(schema.columns, lenient: isLenient ? InputText(options, rules: schema.rules) : nil)
        if readsFields { lines = schema.lineage?.fields.ofLines.map { NamedFields($0, of: schema) } }
        // The decoder gets a column's other names behind its own.
        let aliases: [String: String] = schema.lineage?.fields.aliases ?? [:]
        let names: [[CChar]] = schema.columns.map { column in
            let all: [String] = [column.name] + aliases.filter { $0.value == column.name }.keys.sorted()
            return all.joined(separator: "\0").utf8.map { CChar(bitPattern: $0) }
        }
        let flat = names.flatMap { $0 }
        let context = Unmanaged.passUnretained(reader).toOpaque()
        decoder = flat.withUnsafeBufferPointer { text in
            var position = 0
            let specs = schema.columns.enumerated().map { index, column -> dp_column in
                defer { position += names[index].count }
                let isKey = schema.primaryKey.contains(index)
                let (detail, limit): (dp_detail, Int) = Self.detail(column)
                return dp_column(
                    name: text.baseAddress.map { $0 + position }, name_length: names[index].count,
                    type: Self.type(column), detail: detail, limit: limit, stride: column.type.storage.stride,
                    is_nullable: column.isNullable && (!isKey || schema.hasNullKeys == true) ? 1 : 0,
                    is_key: isKey ? 1 : 0,
                    precision: Int32(column.numeric?.precision ?? 0), scale: Int32(column.numeric?.scale ?? 0))
            }
            let parseTime: dp_parse_time = { text, length, kind, out in
                guard let text, let out else { return 0 }
                let bytes = UnsafeBufferPointer(
                    start: UnsafeRawPointer(text).assumingMemoryBound(to: UInt8.self), count: length)
                if kind == DP_INTERVAL {
                    guard let value = TimeText.parseInterval(bytes) else { return 0 }
                    out.storeBytes(of: value, as: Interval.self)
                } else {
                    let value =
                        kind == DP_TIMESTAMP ? TimeText.parseTimestamp(bytes) : TimeText.parseZoned(bytes)
                    guard let value else { return 0 }
                    out.storeBytes(of: value, as: Int64.self)
                }
                return 1
            }
            let parseValue: dp_parse_value = { context, column, isString, text, length, out, outLength in
                guard let context, let text, let out, let outLength else { return nil }
                let reader = Unmanaged<JSONValueReader>.fromOpaque(context).takeUnretainedValue()
                let bytes = UnsafeBufferPointer(
                    start: UnsafeRawPointer(text).assumingMemoryBound(to: UInt8.self), count: length)
                if let problem = reader.read(bytes, isString: isString != 0, column: column) { return problem }
                out.pointee = UnsafeRawPointer(reader.bytes)
                outLength.pointee = reader.count
                return nil
            }
            guard
                let made = dp_decoder_new(
                    specs, specs.count, parseTime, parseValue, context, isLenient ? DP_LENIENT : DP_STRICT, timeUnit)
            else {
                preconditionFailure("dp_decoder_new gave nothing")
            }
            return made
        }
        // A record need not have a field for any of the columns that were added after it.
        if isUnambiguous, columns.contains(where: { $0.isTolerant != true }) { dp_decoder_check_names(decoder) }
        for (index, value) in defaults where !value.readsClock { setDefault(index, value) }
    }

    deinit { dp_decoder_free(decoder) }

    /// The types that the decoder reads itself. The value reader handles the others.
    private static func type(_ column: ColumnSchema) -> dp_type {
        // The decoder handles a numeric's modifier if it is an ordinary one.
        let isOrdinary =
            column.numeric.map { $0.scale >= 0 && $0.scale <= $0.precision && $0.precision <= Decimal.digitsMax }
            ?? (column.modifier == nil)
        if !isOrdinary { return column.type.storage == .bytes ? DP_BYTES : DP_FIXED }
        return switch column.type {
        case .boolean: DP_BOOLEAN
        case .smallint: DP_INT16
        case .integer: DP_INT32
        case .bigint: DP_INT64
        case .numeric: DP_NUMERIC
        case .real: DP_REAL
        case .double: DP_DOUBLE
        case .text: DP_TEXT
        case .timestamp: DP_TIMESTAMP
        case .timestamptz: DP_TIMESTAMPTZ
        case .interval: DP_INTERVAL
        case .json, .jsonb: DP_JSON
        case .character, .bytea, .range, .array: DP_BYTES
        case .date: DP_DATE
        case .uuid, .time: DP_FIXED
        }
    }

    /// Those of the other types whose usual values the decoder reads itself.
    private static func detail(_ column: ColumnSchema) -> (dp_detail, limit: Int) {
        let arrays: [DataType?: dp_detail] = [
            .integer: DP_INT32_ARRAY, .bigint: DP_INT64_ARRAY, .real: DP_REAL_ARRAY, .double: DP_DOUBLE_ARRAY,
            .text: DP_TEXT_ARRAY,
        ]
        return switch (column.type, column.modifier) {
        case (.jsonb, nil): (DP_JSONB, 0)
        case (.json, nil): (DP_JSON_TEXT, 0)
        case (.uuid, nil): (DP_UUID, 0)
        case (.text, .length(let length)): (DP_VARCHAR, length)
        case (.character, .length(let length)) where length <= paddedMax: (DP_CHAR, length)
        case (.timestamp, .fraction(let digits)): (DP_ROUNDED_TIMESTAMP, min(digits, 6))
        case (.timestamptz, .fraction(let digits)): (DP_ROUNDED_TIMESTAMPTZ, min(digits, 6))
        case (.array, nil): (arrays[column.type.element] ?? DP_NO_DETAIL, 0)
        default: (DP_NO_DETAIL, 0)
        }
    }

    /// With more blanks, a batch of short records could outgrow its column.
    private static let paddedMax: Int = GrowthBudget.smallPadding

    func build(_ needs: [Need]) {
        for (index, column) in columns.enumerated() {
            Self.set(dp_decoder_need(decoder, index), to: needs[index])
            unread[index] = needs[index] == .nothing ? UnreadColumn(column.type) : nil
            reader.isUnread[index] = needs[index] == .nothing
        }
    }

    func useNarrowVectors() { dp_decoder_narrow(decoder) }

    /// See ``SourceDecoder/keepDocumentsAsWritten()``.
    func keepDocumentsAsWritten() {
        for index in columns.indices where columns[index].type == .jsonb {
            dp_need_set(dp_decoder_need(decoder, index), DP_WRITTEN)
        }
    }

    private static func set(_ target: OpaquePointer?, to need: Need) {
        switch need {
        case .nothing: dp_need_set(target, DP_NOTHING)
        case .whole: dp_need_set(target, DP_WHOLE)
        case .parts(let members, let elements):
            dp_need_set(target, DP_PARTS)
            for (key, member) in members {
                set(dp_need_add_member(target, key.map { CChar(truncatingIfNeeded: $0) }, key.count), to: member)
            }
            if elements != .nothing { set(dp_need_add_elements(target), to: elements) }
        }
    }

    func addOrdinary(_ records: RawRecords, from first: Int, size: Int, position: inout Int) -> Int {
        guard isLenient, lines == nil else { return 0 }
        // A record that grows is not ordinary: only the general reader adds up its values.
        reader.budget = GrowthBudget(limit: 0)
        return dp_decoder_add_ordinary(
            decoder, readsFields ? 1 : 0, records.bytes.assumingMemoryBound(to: CChar.self), size, &position,
            records.lengths.assumingMemoryBound(to: Int32.self) + 2 * first, records.count - first,
            recordBytesMax)
    }

    func begin(appendTime: Int64) {
        dp_decoder_begin(decoder)
        for (index, value) in clockDefaults { setDefault(index, value.at(clock: .timestamptz(appendTime))) }
    }

    /// Sets a column's value for records without a field for it. The expression cannot fail, because it was tried at
    /// the CREATE.
    private func setDefault(_ column: Int, _ expression: Expression) {
        var errors: [RowError] = []
        do throws(GraphError) {
            let value = try CompiledExpression(expression).evaluate([], count: 1, errors: &errors)
            if value.isNull(0) { return }
            value.withRaw(0) { dp_decoder_set_default(decoder, column, $0.baseAddress, $0.count) }
        } catch {
            preconditionFailure("a default that no plan can hold: \(error.message)")
        }
    }

    /// Whether the last record was refused for its decoded size.
    var wasTooLarge: Bool { reader.budget.isExceeded }

    func add(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) -> String? {
        let decodedBytesMax: Int = limitsGrowth ? recordBytesMax : GrowthBudget.storedBytes
        reader.budget =
            limitsGrowth
            ? GrowthBudget(limit: decodedBytesMax, proportionalTo: record.count)
            : GrowthBudget(limit: decodedBytesMax, used: record.count)
        guard let problem: String = decode(record, readable: readable, isTombstone: isTombstone) else { return nil }
        guard wasTooLarge else { return problem }
        if reader.budget.isOutOfProportion {
            return "the record grows to more than \(GrowthBudget.digitsPerByte) times its size once its exponents are "
                + "written out: write the digits out, or read the numbers into a column of type text or json"
        }
        return "the record has more than \(decodedBytesMax) bytes once its exponents are written out and its values "
            + "are padded: send smaller values, or read them into a column of type text or json"
    }

    private func decode(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) -> String? {
        if readsFields, record.first == NamedFields.mark {
            return add(object: UnsafeRawBufferPointer(rebasing: record[1...]), isTombstone: isTombstone)
        }
        if let object: [UInt8] = lines?.object(of: record) {
            return object.withUnsafeBytes { add(object: $0, isTombstone: isTombstone) }
        }
        let start = record.baseAddress?.assumingMemoryBound(to: CChar.self)
        let problem =
            readsFields
            ? dp_decoder_add_fields(decoder, start, record.count, isTombstone ? 1 : 0)
            : dp_decoder_add(decoder, start, record.count, readable, isTombstone ? 1 : 0)
        return problem.map { String(cString: $0) }
    }

    private func add(object: UnsafeRawBufferPointer, isTombstone: Bool) -> String? {
        let start: UnsafePointer<CChar>? = object.baseAddress?.assumingMemoryBound(to: CChar.self)
        return dp_decoder_add(decoder, start, object.count, object.count, isTombstone ? 1 : 0).map {
            String(cString: $0)
        }
    }

    /// Fields of JSON objects that match no column, and how many records had each.
    var unknownFields: [String: Int64] {
        var fields: [String: Int64] = [:]
        var length = 0
        var records: Int64 = 0
        while let name = dp_decoder_unknown(decoder, fields.count, &length, &records) {
            let bytes = UnsafeRawBufferPointer(start: name, count: length)
            fields[String(decoding: bytes, as: UTF8.self)] = records
        }
        return fields
    }

    func finish() -> [Column] {
        let rows = dp_decoder_rows(decoder)
        return Column.list(columns.count, rows: rows) { index in
            let type = columns[index].type
            if let nulls: Column = unread[index]?.column(count: rows) { return nulls }
            var validity: Validity?
            if dp_decoder_has_nulls(decoder, index) != 0, let valid = dp_decoder_valid(decoder, index) {
                validity = Validity(count: rows) { valid[$0] != 0 }
            }
            let stride = type.storage.stride
            let isText = type.storage == .bytes
            let values = ColumnBuffer(capacity: (rows + (isText ? 1 : 0)) * stride)
            if isText { values.base.storeBytes(of: 0, as: UInt32.self) }
            if rows > 0, let source = dp_decoder_values(decoder, index) {
                (values.base + (isText ? 4 : 0)).copyMemory(from: source, byteCount: rows * stride)
            }
            guard isText else {
                let column = Column(type: type, count: rows, validity: validity, values: values, bytes: nil)
                return type == .numeric && DecimalScratch.count > 0 ? column.owningWides() : column
            }
            var length = 0
            let text = dp_decoder_text(decoder, index, &length)
            let bytes = ColumnBuffer(capacity: length)
            if let text, length > 0 { bytes.base.copyMemory(from: text, byteCount: length) }
            return Column(type: type, count: rows, validity: validity, values: values, bytes: bytes)
        }
    }
}

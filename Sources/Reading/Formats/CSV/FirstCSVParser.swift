/// The strict CSV parser for tables that were created by the earliest versions of Dataprism. A table keeps its original
/// parsing rules, so that reading its log again gives the same rows. Newer tables use ``TextRecordParser``.
///
/// A record is one line of comma-separated values in the order of the columns, with quotes as in RFC 4180. An empty
/// field without quotes is NULL.
final class FirstCSVParser: RecordParser {
    private let columns: [ColumnSchema]
    private let primaryKey: [Int]
    private var builders: [ColumnBuilder]

    init(_ schema: TableSchema) {
        columns = schema.columns
        primaryKey = schema.primaryKey
        builders = columns.map { ColumnBuilder(type: $0.type) }
    }

    func begin(appendTime: Int64) { builders = columns.map { ColumnBuilder(type: $0.type) } }

    func build(_ needs: [Need]) {}

    func addOrdinary(_ records: RawRecords, from first: Int, size: Int, position: inout Int) -> Int { 0 }

    func finish() -> [Column] { builders.map { $0.finish() } }

    func add(_ record: UnsafeRawBufferPointer, readable: Int, isTombstone: Bool) -> String? {
        guard let fields = Self.split(record) else {
            return "a quoted field is not closed, or text follows its closing quote"
        }
        if fields.count != columns.count {
            return "\(fields.count) fields, where the table has \(columns.count) columns"
        }
        var values: [Datum] = []
        for (index, field) in fields.enumerated() {
            let column = columns[index]
            if field.bytes.isEmpty, !field.isQuoted {
                if !column.isNullable || primaryKey.contains(index) {
                    return "column \"\(column.name)\": must not be null"
                }
                values.append(.null)
                continue
            }
            guard String(validating: field.bytes, as: UTF8.self) != nil else {
                return "column \"\(column.name)\": not valid UTF-8"
            }
            if field.bytes.contains(0) { return "column \"\(column.name)\": holds a zero byte, which text cannot" }
            do throws(RowError) {
                let value = try field.bytes.withUnsafeBufferPointer { bytes throws(RowError) -> Datum in
                    try TextFormat.parse(bytes, as: column.type, modifier: column.modifier, isRecord: true)
                }
                if value.hasWideNumeric { return "column \"\(column.name)\": out of range" }
                guard let modifier = column.modifier else {
                    values.append(value)
                    continue
                }
                do throws(RowFailure) {
                    values.append(try modifier.applied(to: value, isExplicit: false))
                } catch {
                    let isNumeric = column.numeric != nil
                    return "column \"\(column.name)\": \(isNumeric ? "out of range" : error.message)"
                }
            } catch {
                return "column \"\(column.name)\": \(error.message)"
            }
        }
        for (builder, value) in zip(builders, values) { builder.append(value) }
        return nil
    }

    /// nil if the quotes are not balanced.
    static func split(_ record: UnsafeRawBufferPointer) -> [(bytes: [UInt8], isQuoted: Bool)]? {
        var fields: [(bytes: [UInt8], isQuoted: Bool)] = []
        var position = 0
        var end = record.count
        if end > 0, record[end - 1] == 0x0D { end -= 1 }
        while true {
            var field: [UInt8] = []
            let isQuoted = position < end && record[position] == 0x22
            if isQuoted {
                position += 1
                while true {
                    guard position < end else { return nil }
                    if record[position] == 0x22 {
                        guard position + 1 < end, record[position + 1] == 0x22 else {
                            break
                        }
                        position += 1
                    }
                    field.append(record[position])
                    position += 1
                }
                position += 1
                if position < end, record[position] != 0x2C { return nil }
            } else {
                while position < end, record[position] != 0x2C {
                    field.append(record[position])
                    position += 1
                }
            }
            fields.append((field, isQuoted))
            if position >= end { return fields }
            position += 1
        }
    }
}

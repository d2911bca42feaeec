/// The log stores a CSV record without column names, so its fields only make sense for the columns that the table had
/// at first. After a user adds, drops or renames columns, old and new versions of the table must still read the same
/// log.
///
/// So a plain line always means the first version's columns, and a version with other columns writes the byte ``mark``
/// and a JSON object instead. This class converts a line into such an object, with a name for each field.
final class NamedFields {
    /// The first byte of a record that is a JSON object. No UTF-8 text begins with this byte.
    static let mark: UInt8 = 0xFE

    private let splitter: CSVReader = CSVReader(CSVRecordFormat.layout([], [:]))
    /// The column of each field of a line, or nil for a field that no column reads.
    private let columns: [ColumnSchema?]

    init(_ names: [String], of table: TableSchema) {
        columns = names.map { name in table.columns.first { $0.name == name } }
    }

    /// nil if the line does not have these fields.
    func object(of line: UnsafeRawBufferPointer) -> [UInt8]? {
        guard var fields: [FieldText] = line.isEmpty ? [FieldText(bytes: [], isQuoted: false)] : splitter.texts(line)
        else { return nil }
        while fields.count > columns.count, fields.last?.bytes.isEmpty == true { fields.removeLast() }
        guard fields.count == columns.count else { return nil }
        var object: [UInt8] = [UInt8(ascii: "{")]
        for case (let column?, let field) in zip(columns, fields) {
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            Array(column.name.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &object) }
            object.append(UInt8(ascii: ":"))
            if field.bytes.isEmpty, !field.isQuoted || column.type != .text && column.type != .character {
                object += "null".utf8
            } else if column.type == .json || column.type == .jsonb {
                object += field.bytes
            } else {
                field.bytes.withUnsafeBufferPointer { JSONFormat.appendString($0, to: &object) }
            }
        }
        return object + [UInt8(ascii: "}")]
    }
}

/// Wraps a CSV reader, and turns each line that it makes into a JSON object with the names of the fields.
final class NamingReader: RecordReader {
    private let reader: any RecordReader
    private let fields: NamedFields

    init(_ reader: any RecordReader, _ table: TableSchema) {
        self.reader = reader
        fields = NamedFields(table.columns.map(\.name), of: table)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        naming(&builder) { reader.read(record, key: key, into: &$0) }
    }

    func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
        naming(&builder) { reader.read(onlyKey: key, into: &$0) }
    }

    /// A line with another number of fields stays as it is: its sender may still have the first columns.
    private func naming(
        _ builder: inout RecordBuilder, _ add: (inout RecordBuilder) -> RecordBuilder.Outcome
    ) -> RecordBuilder.Outcome {
        let start: Int = builder.bytes.count
        let outcome: RecordBuilder.Outcome = add(&builder)
        guard outcome != .nothing, builder.bytes[start...].first != 0,
            let object: [UInt8] = builder.bytes[start...].withUnsafeBytes(fields.object)
        else { return outcome }
        builder.bytes.replaceSubrange(start..., with: [NamedFields.mark] + object)
        return outcome
    }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        reader.next(in: text, from: start, isLast: isLast)
    }

    func note(onLast record: UnsafeRawBufferPointer) -> String? { reader.note(onLast: record) }
}

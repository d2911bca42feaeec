/// Reads the messages of a bus such as Kafka when each message is one line of CSV. The columns that the connector fills
/// itself, such as the message's key, are appended after the line's fields.
final class CSVMessageReader: RecordReader {
    private let table: TableSchema
    private let reader: CSVReader
    /// The indexes of the columns that the connector fills, in the table's order.
    private let givenOrder: [Int]
    /// Reads a key of several columns, which is a line of its own. nil if the table's rules refuse that.
    private let keyReader: CSVReader?

    init(_ input: FormatInput) {
        let table = input.table
        self.table = table
        reader = CSVReader(CSVRecordFormat.layout(input.columns, table.options), rules: table.rules)
        givenOrder = table.columns.compactMap { column in input.given.firstIndex { $0.name == column.name } }
        guard table.primaryKey.count > 1, table.rules.readsCSVKeys else {
            keyReader = nil
            return
        }
        var layout = CSVRecordFormat.layout(table.columns, table.options)
        layout.fieldCount = table.primaryKey.count
        let key = table.primaryKey.sorted()
        for index in table.columns.indices { layout.columns[index].field = key.firstIndex(of: index) }
        keyReader = CSVReader(layout, rules: table.rules)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        if table.rules.recognizesRegistryPrefix, let reason = RegistryPrefix.refusal(of: record, as: "CSV") {
            return builder.addRefusal(record, because: reason)
        }
        var end = record.count
        while end > 0, record[end - 1] == 0x0A || record[end - 1] == 0x0D { end -= 1 }
        let start = builder.bytes.count
        let outcome = reader.append(UnsafeRawBufferPointer(rebasing: record[..<end]), to: &builder.bytes)
        // A zero byte begins what was refused.
        guard outcome == .value, start == builder.bytes.count || builder.bytes[start] != 0 else { return outcome }
        for index in givenOrder {
            builder.bytes.append(UInt8(ascii: ","))
            if !builder.given[index].isNull { CSVWriter.appendQuoted(builder.given[index].value, to: &builder.bytes) }
        }
        return .value
    }

    func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
        guard let key else { return .nothing }
        if let keyReader {
            let start = builder.bytes.count
            _ = keyReader.append(key, to: &builder.bytes)
            return builder.bytes[start] == 0 ? .value : .deletion
        }
        guard table.primaryKey.count == 1 else {
            return builder.addRefusal(key, because: "a key of several columns cannot be read beside CSV")
        }
        let isNull: Bool = table.hasNullKeys == true && key.count == 1 && key[0] == CSVWriter.nullKey
        for index in table.columns.indices {
            if index > 0 { builder.bytes.append(UInt8(ascii: ",")) }
            if index == table.primaryKey[0], !isNull { CSVWriter.appendQuoted(key, to: &builder.bytes) }
        }
        return .deletion
    }
}

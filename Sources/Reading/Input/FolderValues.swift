// Fills columns from the folder names in a file's path, as in `day=2026-03-01/part-0.csv`. Files that are partitioned
// in this way (the layout of Hive) often lack the column itself.

/// What a folder such as `day=2026-03-01` gives to the records of its files that lack the column.
struct FolderValue: Hashable, Sendable, Codable {
    let column: Int
    let name: String
    /// The value's text, or nil for NULL.
    let text: String?
}

extension RecordFormat {
    /// The layout of a file whose folders have these values, by names in lower case.
    package func layout(
        of sample: UnsafeRawBufferPointer, isWhole: Bool, for whole: TableSchema, folders: [String: String?]
    ) -> InputLayout? {
        let table: TableSchema = whole.received
        guard let plain: InputLayout = layout(of: sample, isWhole: isWhole, for: table) else { return nil }
        var values: [FolderValue] = table.columns.enumerated().compactMap { index, column in
            folders[column.name.lowercased()].map { FolderValue(column: index, name: column.name, text: $0) }
        }
        if plain.shape == .fields, !values.isEmpty {
            let names: [String] = plain.firstFields(of: sample)
            let header: HeaderMatch = HeaderMatch(names, table.columns)
            values.removeAll {
                header.fields[$0.column] != nil || plain.skipped == 0 && names.count >= table.columns.count
            }
        }
        guard !values.isEmpty else { return plain }
        var rest: TableSchema = table
        for value in values.reversed() { rest.columns.remove(at: value.column) }
        (rest.primaryKey, rest.eventTime) = ([], nil)
        guard var found: InputLayout = layout(of: sample, isWhole: isWhole, for: rest) else { return nil }
        (found.form, found.folderValues) = (plain.form, values)
        guard found.shape == .fields else { return found }
        if found.fieldCount == 0 { found.fieldCount = max(1, rest.columns.count) }
        for value in values { found.columns.insert(.init(field: nil, kind: .other), at: value.column) }
        return found
    }
}

extension InputLayout {
    /// Returns the fields of the CSV's header, or else those of its first record.
    fileprivate func firstFields(of sample: UnsafeRawBufferPointer) -> [String] {
        let reader: CSVReader = CSVReader(self)
        var (position, count): (Int, Int) = (0, 0)
        while let chunk: RecordCutter.Chunk = reader.next(in: sample, from: position, isLast: true) {
            position = chunk.end
            count = count + (chunk.record.isEmpty ? 0 : 1)
            if count >= max(skipped, 1) { return reader.texts(chunk.record)?.map(\.string) ?? [] }
        }
        return []
    }

    var folderTexts: [[UInt8]?] {
        guard let folderValues else { return [] }
        return columns.indices.filter { columns[$0].field == nil }.map { column in
            folderValues.first { $0.column == column }?.text.map { Array($0.utf8) }
        }
    }

    /// The reader of CSV adds them itself.
    package func addingFolderValues(to reader: any RecordReader) -> any RecordReader {
        guard let folderValues, shape != .fields else { return reader }
        return FolderReader(reader, folderValues)
    }
}

/// Adds the values to the objects that another reader makes.
private final class FolderReader: RecordReader {
    private let reader: any RecordReader
    private let members: [(name: [UInt8], text: [UInt8])]
    private var fields: JSONFields = JSONFields()
    private var added: [UInt8] = []

    init(_ reader: any RecordReader, _ values: [FolderValue]) {
        func quoted(_ text: String) -> [UInt8] {
            var bytes: [UInt8] = []
            Array(text.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &bytes) }
            return bytes
        }
        self.reader = reader
        members = values.map { value in
            let text: [UInt8] = value.text.map(quoted) ?? Array("null".utf8)
            return (Array(value.name.utf8), quoted(value.name) + [UInt8(ascii: ":")] + text)
        }
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        let start: Int = builder.bytes.count
        let outcome: RecordBuilder.Outcome = reader.read(record, key: key, into: &builder)
        added.removeAll(keepingCapacity: true)
        builder.bytes.withUnsafeBytes { all in
            guard all.last == UInt8(ascii: "}"), fields.read(UnsafeRawBufferPointer(rebasing: all[start...])) else {
                return
            }
            for member in members {
                let isOwn: Bool = fields.fields.contains {
                    $0.name.elementsEqual(member.name) { $0 | 0x20 == $1 | 0x20 }
                }
                if isOwn { continue }
                if !added.isEmpty || !fields.fields.isEmpty { added.append(UInt8(ascii: ",")) }
                added.append(contentsOf: member.text)
            }
        }
        if !added.isEmpty { builder.bytes.insert(contentsOf: added, at: builder.bytes.count - 1) }
        return outcome
    }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        reader.next(in: text, from: start, isLast: isLast)
    }
}

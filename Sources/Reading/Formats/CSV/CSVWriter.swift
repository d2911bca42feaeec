/// Encodes the rows of a sink with `format = 'csv'`, so that Dataprism's tables and PostgreSQL's `COPY` can read them
/// back. NULL is an empty field. If rows can be removed, a last column says whether each line is a removal. The writer
/// also makes the header and the keys of messages, and can keep spreadsheets from running texts as formulas.
final class CSVWriter: RowWriter {
    private let output: FormatOutput
    /// The places of the key's columns within the key, in the order of the columns.
    private let keyOrder: [Int]
    private var field: [UInt8] = []
    private let isForSpreadsheets: Bool

    /// The key of a message whose only key column is NULL. No text has this byte.
    static let nullKey: UInt8 = 0

    /// Readers would take these texts for NULL or for the end of the data, unless they are quoted.
    private static let words: [[UInt8]] = ["\\N", "NULL", "null", "\\."].map { Array($0.utf8) }

    init(_ output: FormatOutput) {
        self.output = output
        isForSpreadsheets = output.options?.isOn("spreadsheet") == true
        keyOrder = output.key.indices.sorted { output.key[$0] < output.key[$1] }
    }

    var header: [UInt8] {
        let mark: String = output.markColumn == nil ? TombstoneMarker.name : TombstoneMarker.otherName
        let names = output.columns.map(\.name) + (output.hasRemovals ? [mark] : [])
        var text: [UInt8] = []
        for (index, name) in names.enumerated() {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            field = Array(name.utf8)
            appendField(isGuarded: isForSpreadsheets, to: &text)
        }
        return text + rowEnd
    }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        for index in columns.indices {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            append(columns[index], row, isGuarded: isForSpreadsheets, to: &bytes)
        }
        if output.hasRemovals { bytes.append(contentsOf: (isRemoved ? ",true" : ",false").utf8) }
    }

    /// The text of the only column, or else a line of the key's columns.
    func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
        guard columns.count > 1 else {
            if columns[0].isNull(row) { return bytes.append(Self.nullKey) }
            return TextFormat.append(columns[0], row: row, to: &bytes)
        }
        for (index, place) in keyOrder.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            append(columns[place], row, isGuarded: false, to: &bytes)
        }
    }

    private func append(_ column: Column, _ row: Int, isGuarded: Bool, to bytes: inout [UInt8]) {
        guard !column.isNull(row) else { return }
        field.removeAll(keepingCapacity: true)
        TextFormat.append(column, row: row, to: &field)
        appendField(isGuarded: isGuarded && !column.type.isNumeric, to: &bytes)
    }

    private func appendField(isGuarded: Bool, to text: inout [UInt8]) {
        if isGuarded, SpreadsheetText.isFormula(field) { field.insert(SpreadsheetText.mark, at: 0) }
        let needsQuotes =
            field.isEmpty || field.contains { $0 == 0x22 || $0 == 0x2C || $0 == 0x0A || $0 == 0x0D }
            || field.first == 0x20 || field.last == 0x20
            || isGuarded && field.contains(where: SpreadsheetText.isDelimiter)
            || field.count <= 4 && !output.repeatsOldBatch && Self.words.contains(field)
        if needsQuotes { Self.appendQuoted(field, to: &text) } else { text.append(contentsOf: field) }
    }

    static func appendQuoted(_ field: some Sequence<UInt8>, to text: inout [UInt8]) {
        text.append(0x22)
        for byte in field {
            if byte == 0x22 { text.append(byte) }
            text.append(byte)
        }
        text.append(0x22)
    }
}

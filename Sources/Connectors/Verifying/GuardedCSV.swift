internal import Actors
internal import Dataflow
internal import Reading

/// Reads back the CSV files of a sink with the option `spreadsheet`, so that the statement `VERIFY` can compare them
/// with the sink's rows. Such a sink puts the mark `'` before each value that a spreadsheet would run as a formula, so
/// `=1+1` is written as `'=1+1`. This format removes these marks again.
///
/// A value that itself begins with such a mark looks the same in the file. So a comparison removes the mark from
/// Dataprism's own rows, too.
struct GuardedCSV: RecordFormat {
    private let inner = CSVRecordFormat()

    var description: FormatDescription { inner.description }

    func reader(_ input: FormatInput) -> any RecordReader { Reader(inner.reader(input)) }

    func assumedLayout(for table: TableSchema) -> InputLayout { inner.assumedLayout(for: table) }

    /// The header has marks as well. Without them, the sample is shorter, but has the same lines.
    func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        Self.unmarked(sample).withUnsafeBytes { inner.layout(of: $0, isWhole: isWhole, for: table) }
    }

    private static func isMarked(_ text: some Collection<UInt8>) -> Bool {
        text.first == SpreadsheetText.mark && SpreadsheetText.isFormula(text.dropFirst())
    }

    private static func unmarked(_ lines: UnsafeRawBufferPointer) -> [UInt8] {
        var text: [UInt8] = []
        var fieldStart: Int = 0
        var isQuoted: Bool = false
        for (index, byte) in lines.enumerated() {
            if index == fieldStart, isMarked(lines[index...].prefix { isQuoted || $0 != 0x0A }) { continue }
            text.append(byte)
            if byte == UInt8(ascii: "\"") {
                if !isQuoted, index == fieldStart { fieldStart += 1 }
                isQuoted.toggle()
            } else if !isQuoted, byte == UInt8(ascii: ",") || byte == 0x0A {
                fieldStart = index + 1
            }
        }
        return text
    }

    /// Our rows as this format reads them back.
    static func unmarked(_ rows: [Delta]) -> [Delta] {
        rows.map { delta in
            var delta: Delta = delta
            delta.columns = delta.columns.map { column in
                guard column.type == .text || column.type == .character else { return column }
                let builder = ColumnBuilder(type: column.type, capacity: column.count)
                for row in 0..<column.count {
                    guard !column.isNull(row) else {
                        builder.appendNull()
                        continue
                    }
                    column.withRaw(row) { raw in
                        let text = UnsafeRawBufferPointer(rebasing: raw.dropFirst(isMarked(raw) ? 1 : 0))
                        builder.append(utf8: text.assumingMemoryBound(to: UInt8.self))
                    }
                }
                return builder.finish()
            }
            return delta
        }
    }

    private final class Reader: RecordReader {
        private let inner: any RecordReader

        init(_ inner: any RecordReader) { self.inner = inner }

        func read(_ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder)
            -> RecordBuilder.Outcome
        {
            GuardedCSV.unmarked(record).withUnsafeBytes { inner.read($0, key: key, into: &builder) }
        }

        func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
            inner.read(onlyKey: key, into: &builder)
        }

        func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
            inner.next(in: text, from: start, isLast: isLast)
        }
    }
}

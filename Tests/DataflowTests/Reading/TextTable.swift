import Reading
import Testing

import Dataflow

/// Reads a text as a table would: what a file or a request of these bytes gives.
struct TextTable {
    var schema: TableSchema

    init(_ columns: [ColumnSchema], _ format: TableSchema.Format, key: [Int] = [], options: [String: String] = [:]) {
        schema = TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: key, format: format, connector: "file",
            options: options, rules: ReadingRules.newest)
    }

    /// Orders as people keep them.
    static func orders(_ format: TableSchema.Format = .csv, _ options: [String: String] = [:]) -> TextTable {
        TextTable(
            [
                ColumnSchema(name: "id", type: .bigint, isNullable: false), ColumnSchema(name: "customer", type: .text),
                ColumnSchema(
                    name: "total", type: .numeric, modifier: .numeric(NumericModifier(precision: 10, scale: 2))),
                ColumnSchema(name: "ordered_on", type: .date), ColumnSchema(name: "is_paid", type: .boolean),
            ], format, options: options)
    }

    struct Result: Equatable {
        /// Each with its values between bars.
        var rows: [String] = []
        /// Messages.
        var refused: [String] = []
        var deleted: [String] = []
    }

    func notes(_ text: String) -> [String]? {
        Array(text.utf8).withUnsafeBytes { schema.logForm.layout(of: $0, isWhole: true, for: schema) }?.notes
    }

    func read(_ text: String) throws -> Result { try read(Array(text.utf8)) }

    func read(_ bytes: [UInt8]) throws -> Result {
        let text = try TextEncoding.utf8(bytes, schema.options["encoding"].flatMap { TextEncoding($0) })
        let (bytes, lengths) = text.withUnsafeBytes { text -> ([UInt8], [Int32]) in
            let layout =
                schema.logForm.layout(of: text, isWhole: true, for: schema) ?? schema.logForm.assumedLayout(for: schema)
            return cut(text, layout)
        }
        let decoder = SourceDecoder(schema: schema, partition: 0)
        let batch = lengths.withUnsafeBytes { lengths in
            (bytes + [0]).withUnsafeBytes { bytes -> SourceBatch? in
                guard let lengthBase = lengths.baseAddress, let base = bytes.baseAddress else { return nil }
                return decoder.decode(
                    RawRecords(
                        bytes: base, lengths: lengthBase, count: lengths.count / 8, firstOffset: 0, appendTime: 0))
            }
        }
        var result = Result()
        guard let batch else { return result }
        for row in 0..<batch.rows.count {
            let values = schema.columns.indices.map { index in
                batch.rows.columns[index].isNull(row)
                    ? "-" : TextFormat.string(batch.rows.columns[index].datum(at: row))
            }
            let isDeleted = batch.rows.weights?.datum(at: row) == .bigint(-1)
            if isDeleted {
                result.deleted.append(values.joined(separator: "|"))
            } else {
                result.rows.append(values.joined(separator: "|"))
            }
        }
        for row in 0..<batch.dead.count {
            result.refused.append(TextFormat.string(batch.dead.columns[5].datum(at: row)))
        }
        return result
    }

    private func cut(_ text: UnsafeRawBufferPointer, _ layout: InputLayout) -> ([UInt8], [Int32]) {
        let input = FormatInput(schema, layout: layout)
        let reader = schema.logForm.reader(input)
        var (builder, lengths): (RecordBuilder, [Int32]) = (RecordBuilder(input), [])
        var (position, toSkip) = (0, layout.skipped)
        while let chunk = reader.next(in: text, from: position, isLast: true) {
            position = chunk.end
            guard !chunk.record.isEmpty else { continue }
            guard toSkip == 0 else {
                toSkip -= 1
                continue
            }
            let before = builder.bytes.count
            let outcome = reader.read(chunk.record, key: nil, into: &builder)
            let length = Int32(builder.bytes.count - before)
            lengths += outcome == .value ? [-1, length] : [length, -1]
        }
        return (builder.bytes, lengths)
    }
}

import Actors
import Connectors
import Dataflow
import Log
import Reading

/// What a table makes of records: each row with bars between its values, `-` and the key of each deletion, and then
/// `refused: ` and the message of each dead letter.
struct ReadRecords {
    private(set) var lines: [String] = []

    init(_ records: RecordSet, _ table: TableSchema) {
        guard records.count > 0 else { return }
        let batch = records.lengths.withUnsafeBytes { lengths in
            (records.bytes + [0]).withUnsafeBytes { bytes in
                SourceDecoder(schema: table, partition: 0).decode(
                    RawRecords(
                        bytes: bytes.baseAddress.unsafelyUnwrapped, lengths: lengths.baseAddress.unsafelyUnwrapped,
                        count: records.count, firstOffset: 0,
                        appendTime: 0))
            }
        }
        for row in 0..<batch.rows.count {
            let isDeleted = batch.rows.weight(at: row) < 0
            let shown = isDeleted ? table.primaryKey : Array(table.columns.indices)
            lines.append((isDeleted ? "-" : "") + Self.line(shown.map { batch.rows.columns[$0] }, row))
        }
        lines += (0..<batch.dead.count).map { "refused: " + TextFormat.string(batch.dead.columns[5].datum(at: $0)) }
    }

    init(messages: [(key: [UInt8]?, value: [UInt8]?)], _ table: TableSchema, _ format: any RecordFormat) {
        var found = KafkaRecords()
        for (number, message) in messages.enumerated() {
            found.records.append(key: message.key, value: message.value)
            found.offsets.append(Int64(number))
            found.times.append(0)
        }
        self.init(KafkaMessages(table, format).records(found, partition: 0), table)
    }

    /// A whole file or request.
    init(text: [UInt8], _ table: TableSchema, _ format: any RecordFormat) {
        let records = text.withUnsafeBytes { text in
            let layout = format.layout(of: text, isWhole: true, for: table) ?? format.assumedLayout(for: table)
            let input = FormatInput(table, layout: layout)
            let reader = format.reader(input)
            var (builder, lengths, position, toSkip) = (RecordBuilder(input), [RecordSet.Lengths](), 0, layout.skipped)
            while let chunk = reader.next(in: text, from: position, isLast: true) {
                position = chunk.end
                guard !chunk.record.isEmpty else { continue }
                toSkip -= 1
                if toSkip < 0 { lengths.append(.init(reading: chunk.record, key: nil, with: reader, into: &builder)) }
            }
            return RecordSet(bytes: builder.bytes, lengths: lengths)
        }
        self.init(records, table)
    }

    static func line(_ columns: [Column], _ row: Int) -> String {
        columns.map { $0.isNull(row) ? "NULL" : TextFormat.string($0.datum(at: row)) }.joined(separator: "|")
    }
}

/// SplitMix64.
struct SeededRandom: RandomNumberGenerator {
    private var state: UInt64

    init(seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        let mixed = (state ^ state >> 30) &* 0xBF58_476D_1CE4_E5B9
        let again = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
        return again ^ again >> 31
    }

    mutating func pick<Value>(_ values: [Value]) -> Value { values[Int.random(in: values.indices, using: &self)] }
}

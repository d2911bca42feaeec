/// A table refuses a record that is malformed, too large, late, or dated too far ahead. Such a record is not lost: it
/// becomes a *dead letter*, which users can query together with the reason. ``SourceDecoder`` collects the dead letters
/// of one batch here, as rows with the columns ``TableSchema/deadLetterColumns``.
final class DeadLetters {
    enum Reason: String {
        case malformed, skew, late
        case tooLarge = "too_large"
    }

    private let source: String
    private let partition: Int
    private var firstOffset: Int64
    private var appendTime: Int64
    private var builders: [ColumnBuilder] = []
    private var count = 0
    private(set) var late = 0
    private(set) var skewed = 0
    /// How many records could be decoded but have no event time.
    private(set) var withoutEventTime = 0

    init(_ source: String, _ partition: Int, _ records: RawRecords) {
        self.source = source
        self.partition = partition
        firstOffset = records.firstOffset
        appendTime = records.appendTime
    }

    /// Goes on with another batch. It must have no letters.
    func restart(_ records: RawRecords) {
        firstOffset = records.firstOffset
        appendTime = records.appendTime
    }

    func add(_ index: Int, _ reason: Reason, _ message: String, _ record: UnsafeRawBufferPointer) {
        if builders.isEmpty { builders = TableSchema.deadLetterColumns.map { ColumnBuilder(type: $0.type) } }
        builders[0].append(Int32(partition))
        builders[1].append(firstOffset + Int64(index))
        builders[2].append(appendTime)
        builders[3].append(source)
        builders[4].append(reason.rawValue)
        builders[5].append(message)
        builders[6].append(String(decoding: record.prefix(SourceDecoder.deadRecordBytesMax), as: UTF8.self))
        count += 1
        switch reason {
        case .malformed, .tooLarge: break
        case .skew: skewed += 1
        case .late: late += 1
        }
    }

    func noteWithoutEventTime() { withoutEventTime += 1 }

    static let none: Delta = Delta(
        columns: TableSchema.deadLetterColumns.map { Column(nulls: 0, of: $0.type) }, count: 0)

    func finish() -> Delta { count == 0 ? Self.none : Delta(columns: builders.map { $0.finish() }, count: count) }
}

internal import Dataflow
internal import Log

/// Supplies a worker with the rows of a table whose data is generated, such as test data, and is not stored in the log
/// (a ``ComputedTopic``). In each step, the worker calls ``advance(to:into:)``, which computes the next records of one
/// partition on the worker's thread, pushes their rows into the operators, and updates the tables' counters.
///
/// A range of records is computed once for all tables that read the topic. Records that give a table no row count as
/// skipped.
final class ComputedFeed: SourceFeed {
    private final class Input {
        let table: SourceTable
        /// The feed skips records below this offset.
        var start: Int64
        var counters: SourceCounters
        var highestEventTime: Int64?

        init(_ table: SourceTable) {
            self.table = table
            start = table.start
            counters = table.known?.counters ?? SourceCounters()
            highestEventTime = table.known?.highestEventTime
        }
    }

    let partition: TopicPartition
    private let generator: any RowGenerator
    private var inputs: [Input]
    private(set) var position: Int64
    private(set) var bytesRead = 0

    init(
        partition: TopicPartition, start: Int64, topic: any ComputedTopic, tables: [SourceTable]
    ) {
        self.partition = partition
        generator = topic.generator()
        position = start
        inputs = tables.map { Input($0) }
    }

    func advance(to bound: SourceBound, into worker: Worker) -> FeedProgress {
        guard position < bound.end else { return .done }
        var count = Int(min(Int64(Delta.rowsMax), bound.end - position))
        for input in inputs where input.start > position { count = min(count, Int(input.start - position)) }
        let reading = inputs.filter { $0.start <= position }
        let began: Int64 = MonotonicClock.nanoseconds
        let batch = generator.rows(
            in: partition.partition, from: position, count: count, for: reading.map(\.table.schema))
        if let first: Input = reading.first {
            worker.noteDecoding(
                of: first.table.node, nanoseconds: MonotonicClock.nanoseconds - began, whole: nil, width: 0)
        }
        for (input, rows) in zip(reading, batch) {
            let applied = rows?.count ?? 0
            input.counters.read += Int64(count)
            input.counters.applied += Int64(applied)
            input.counters.skipped += Int64(count - applied)
            guard let rows, applied > 0 else { continue }
            if let eventTime = input.table.schema.eventTime {
                input.highestEventTime = max(
                    input.highestEventTime ?? .min, Self.highest(rows.columns[eventTime.column]))
            }
            worker.push(rows, source: input.table.node)
        }
        position += Int64(count)
        return .advanced
    }

    private static func highest(_ column: Column) -> Int64 {
        column.withValues(as: Int64.self) { values in
            var highest = Int64.min
            for value in values { highest = max(highest, value) }
            return highest
        }
    }

    var failure: String? { nil }

    func receive(_ result: FetchResult) {
        preconditionFailure("a computed topic reads nothing, but \(partition) got \(result)")
    }

    var reports: [SourceReport] {
        inputs.map { input in
            SourceReport(
                table: input.table.schema.id, partition: partition, position: position, counters: input.counters,
                highestEventTime: input.highestEventTime)
        }
    }

    func adopt(_ tables: Set<RelationID>, from other: any SourceFeed) {
        guard let other = other as? ComputedFeed else { preconditionFailure("feeds of \(partition) differ in kind") }
        precondition(other.position >= position, "adopting tables at \(other.position), behind \(position)")
        for input in other.inputs where tables.contains(input.table.schema.id) {
            input.start = max(input.start, other.position)
            inputs.append(input)
        }
    }

    func remove(_ tables: Set<RelationID>) -> Bool {
        inputs.removeAll { tables.contains($0.table.schema.id) }
        return !inputs.isEmpty
    }

    /// Does nothing, because a computed feed never has a pending read.
    func move(to dataflow: DataflowID) {}
}

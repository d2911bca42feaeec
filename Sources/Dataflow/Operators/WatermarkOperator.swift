/// Some operators must wait until no earlier row can arrive, for example to close a time window. They need a table's
/// *watermark*, the event time up to which it has been read. But each *worker* thread reads only some of the table's
/// partitions. So in every *epoch* (a step of the pipeline), this operator reports its worker's progress, as one row
/// with a watermark for each table. The waiting operators combine the reports of all workers with a ``WatermarkTally``.
///
/// A value is the least watermark of the worker's partitions. It is `Int64.min` while one of them has none, and
/// `Int64.max` if the worker reads no partition of the table. The rows are messages, not changes of a relation.
final class WatermarkOperator: Operator {
    let watched: [RelationID]
    /// The watermark of each table. The worker sets it before each flush.
    var reached: [RelationID: Int64] = [:]

    init(_ tables: [RelationID]) { watched = tables }

    override func flush(_ emit: (Delta) -> Void) {
        let marks: [Int64] = watched.map { table in reached[table].map { min($0, .max - 1) } ?? .max }
        reached = [:]
        emit(Delta(columns: marks.map { Column.bigints([$0]) }, count: 1))
    }
}

/// Finds the watermark of an epoch in the rows of all workers' ``WatermarkOperator``.
struct WatermarkTally {
    private var least: [Int64] = []

    mutating func add(_ rows: Delta) {
        if least.isEmpty { least = rows.columns.map { _ in .max } }
        for (table, column) in rows.columns.enumerated() {
            least[table] = column.withValues(as: Int64.self) { $0.reduce(least[table], min) }
        }
    }

    /// Returns the least watermark of all tables, and resets the tally. The result is `Int64.min` if a table has no
    /// watermark, or if no worker reads it.
    mutating func take() -> Int64 {
        defer { least = [] }
        return least.contains(.max) ? .min : least.min() ?? .min
    }
}

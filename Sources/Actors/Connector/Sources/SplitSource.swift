package import Dataflow

/// The protocol that a connector implements to read an external system (the *other side*) into tables, in parallel.
///
/// The input consists of *splits*: partitions, files, objects, chunks of a table, parameters of an API, or consumers of
/// a queue. The source runs as several *tasks*, spread over all nodes. Each task lists the splits, as often as it
/// likes, and reads those that it owns. With the records it stores each split's *position*, which says where to
/// continue after a restart.
///
/// What to do for:
/// - records and positions: put both into a `TaskBatch`. `append` returns after the sync. `submit` returns at once,
///   and calls back after it.
/// - other splits' positions: `task.positions()` has those of all tasks. Remove the ones that are no longer needed.
/// - splits that must not make each other late: `announce` their origins, and add records `from:` one.
/// - tables that share a position: give them the same `group(of:)`. One batch may span them.
/// - the status: `report` the lag, and `note` or `show` what users should know.
/// - `RESET` and `DROP`: implement `reset` and `drop`. No task runs meanwhile, and they are called again after a
///   crash.
/// - `CREATE CONNECTION`: list its options in the description's `connection`. Connect only to what `OutboundAccess`
///   gives.
/// - checks, and sources without columns: implement `probe`.
/// - `plan stop`: make it a `RetentionReportingConnector`, which says for how long the other side keeps records.
/// - tests: write a `Side` for `testbed/conformance.py`.
package protocol SplitSource: Sendable {
    /// Runs one task, until its splits have ended, an error occurs or it is cancelled. After an error, it is called
    /// again.
    ///
    /// It has a thread of its own (``DedicatedThread``), so it may block in a C library. It must notice
    /// `Task.isCancelled` within a moment: tasks are cancelled and run anew when they move, and when a table joins or
    /// leaves their group.
    func run(_ task: SourceTask) async throws(ConnectorError)

    /// Lets a table begin again, as if it were new. By default, all positions are removed.
    ///
    /// No task runs meanwhile. After a crash, it is called again.
    func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError)

    /// Removes what was made for a dropped table on the other side, such as a slot. `task.tables` are those that stay.
    /// By default, it does nothing. Positions that it leaves are there for a later table of the same topic, whose
    /// records also stay.
    ///
    /// No task runs meanwhile. It is called until it has succeeded, also after a crash.
    func drop(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError)
}

extension SplitSource {
    package func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await task.removePositions()
    }

    package func drop(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {}
}

/// A table that a source feeds.
package struct FedTable: Sendable {
    /// The table's schema. Its options include those of its connection. Identify a table by `schema.topic`, which stays
    /// the same when the table is renamed or its definition is changed.
    package var schema: TableSchema
    package let context: SourceContext
    package let partitionCount: Int

    package init(schema: TableSchema, context: SourceContext, partitionCount: Int) {
        (self.schema, self.context, self.partitionCount) = (schema, context, partitionCount)
    }
}

/// How far a task is behind. Each figure is nil if it is not known.
package struct SourceLag: Sendable, Hashable, Codable {
    /// The records that wait on the other side.
    package var records: Int64?
    /// The age of the oldest of them, or 0 if none waits.
    package var microseconds: Int64?
    /// What the other side must keep because of this source, such as a write-ahead log.
    package var heldBytes: Int64?

    package init(records: Int64? = nil, microseconds: Int64? = nil, heldBytes: Int64? = nil) {
        (self.records, self.microseconds, self.heldBytes) = (records, microseconds, heldBytes)
    }
}

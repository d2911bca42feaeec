package import Dataflow
package import Log
package import Reading

// A source can first load a table's *history* from files, and then go on with its live input, such as a Kafka topic.
// The two overlap, so live records that the files already had must be left out. This file has the hooks for that: a
// filter between a source and the log, a way to preview a source's records without appending them, and stored entries
// that survive a reset of the source. A source's *position* says how far it has read.

/// Stands between a ``ConnectorSource`` and the log, and decides which of the source's records are appended.
package protocol RecordFilter: Sendable {
    /// The records to append in place of these. An error ends the source's run.
    func screen(_ records: RecordSet) throws(ConnectorError) -> RecordSet

    /// The source has reported how far it is behind.
    func note(_ lag: SourceLag)
}

/// The connector that lets the sources of other connectors load a ``SourceHistory`` before their own input.
package protocol HistoryLoader: ConnectorKind {
    /// The description with the options of a history, if the connector's sources can have one.
    func extending(_ description: ConnectorDescription) -> ConnectorDescription

    /// A source that loads the table's history, and then runs `live`.
    func source(
        loading history: SourceHistory, before live: any DividedSource, _ table: FedTable, _ registry: ConnectorRegistry
    )
        -> any SplitSource
}

extension [any ConnectorKind] {
    var historyLoader: (any HistoryLoader)? { lazy.compactMap { $0 as? any HistoryLoader }.first }
}

extension ConnectorSource {
    /// Runs one task, and appends only the records that pass the filter.
    package func run(_ task: SourceTask, through screen: any RecordFilter) async throws(ConnectorError) {
        try await run(ConnectorWriter(task, task.tables[0], isWhole: task.count == 1, screen: screen))
    }

    /// Shows the filter the records of all splits from the source's position on. It appends nothing and moves no
    /// position.
    package func preview(_ task: SourceTask, through screen: any RecordFilter) async throws(ConnectorError) {
        let writer = try await ConnectorWriter(task, task.tables[0], isWhole: true, screen: screen, isPreview: true)
        var failure: ConnectorError?
        do throws(ConnectorError) { try await run(writer) } catch { failure = error }
        await writer.progress.close()
        if let failure { throw failure }
    }
}

extension SourceTask {
    /// An entry among the source's positions that stays when the source is reset, or gets another number of tasks.
    package func lastingEntry(_ name: String) async throws(ConnectorError) -> [UInt8]? {
        _ = try await positions()
        return await stored.own(name)
    }
}

extension TaskBatch {
    /// Sets a ``SourceTask/lastingEntry(_:)``.
    package mutating func set(lastingEntry name: String, to value: [UInt8]) {
        set(PositionLog.ownPrefix + name, to: value)
    }

    package mutating func mark(_ mark: RecordMarker, inAllPartitionsOf table: FedTable) {
        for partition in 0..<table.partitionCount {
            add(marks: RecordSet(marks: [mark]), to: table.schema.topic, partition: partition)
        }
    }
}

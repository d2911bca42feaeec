package import Actors
package import Dataflow
internal import Log
internal import Reading

extension Coordinator {
    /// Reads the newest records of a table's topic as each of these tables would. They need not be in the catalog.
    /// Returns also how many records the topic has.
    package func tryReading(
        _ id: RelationID, as schemas: [TableSchema], atMost most: Int64
    ) async throws(CoordinationError) -> (trials: [TableTrial], records: Int64) {
        try served.check()
        let frontier: Frontier = served.serving?.frontier ?? Frontier()
        let (topic, table, release) = try await reads.tableReads.holdRecords(of: id)
        let (starts, lane): ([Int: Int64], LaneID) = (topic.start(of: table), reads.tableReads.newLane())
        let ranges: [Range<Int64>] = topic.partitions.map {
            min(starts[$0.partition] ?? 0, frontier[$0])..<frontier[$0]
        }
        let records: Int64 = ranges.reduce(0) { $0 + Int64($1.count) }
        let share: Double = min(Double(most) / Double(max(records, 1)), 1)
        let parts: [TableLog.Part] = ranges.enumerated().map { number, range in
            let first: Int64 = range.upperBound - Int64((Double(range.count) * share).rounded())
            return TableLog.Part(partition: number, offsets: first..<range.upperBound, origins: Origins())
        }
        var (trials, failure): ([TableTrial], QueryError?) = ([], nil)
        for schema in schemas where failure == nil {
            var source: TableLog = TableLog(
                schema, node: table.node, topic: topic.frontierName, topic.plan.origin, log: context.log, lane: lane)
            // A generator refuses nothing.
            source.parts = topic.plan.origin.computed == nil ? parts : []
            do throws(QueryError) { trials.append(try await TableTrial(of: source)) } catch { failure = error }
        }
        await context.connectors.close(lane: lane)
        await release()
        if let failure { throw CoordinationError(.sourceFailed, failure.message) }
        return (trials, records)
    }
}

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

    /// Runs copies of operators over the first records of their tables. They need not be in the catalog.
    ///
    /// - Parameter tables: for source nodes, their table, and one of the catalog that reads the same topic.
    package func tryBuilding(
        _ graph: [GraphNode], tables: [OperatorID: (schema: TableSchema, like: RelationID)]
    ) async throws(CoordinationError) -> BuildTrial {
        try served.check()
        let (frontier, lane): (Frontier, LaneID) = (served.serving?.frontier ?? Frontier(), reads.tableReads.newLane())
        var (inputs, releases): ([BuildTrial.Input], [@Sendable () async -> Void]) = ([], [])
        for (source, own) in tables.sorted(by: { $0.key < $1.key }) {
            do throws(CoordinationError) {
                let (topic, table, release) = try await reads.tableReads.holdRecords(of: own.like)
                releases.append(release)
                let starts: [Int: Int64] = topic.start(of: table)
                var log: TableLog = TableLog(
                    own.schema, node: table.node, topic: topic.frontierName, topic.plan.origin, log: context.log,
                    lane: lane)
                log.parts = topic.partitions.map {
                    let offsets: Range<Int64> = min(starts[$0.partition] ?? 0, frontier[$0])..<frontier[$0]
                    return TableLog.Part(partition: $0.partition, offsets: offsets, origins: Origins())
                }
                inputs.append(BuildTrial.Input(source: source, log: log))
            } catch {
                // The table was dropped meanwhile. Nothing is known of its readers then.
                continue
            }
        }
        let trial: BuildTrial = await BuildTrial.run(graph, inputs)
        await context.connectors.close(lane: lane)
        for release in releases { await release() }
        return trial
    }
}

package import Actors
package import Dataflow
internal import Control
internal import Log
internal import Reading

// Tries planned tables and views on existing records, without changing the catalog. A dry run uses the results to
// predict which records a new definition would refuse, and what building its views would cost.

extension NodeRuntime {
    /// Reads the newest records of a table's topic as each of `schemas` would, which need not be in the catalog. Also
    /// returns the topic's number of records. Returns nil if no epoch is committed yet.
    package func tryReading(
        _ id: RelationID, as schemas: [TableSchema], atMost most: Int64, findsReplaced: Bool
    ) async throws(CoordinationError) -> (trials: [TableTrial], records: Int64)? {
        try served.check()
        guard let frontier: Frontier = served.serving?.frontier else { return nil }
        let held: HeldRecords = try await replays.records(of: id)
        let starts: [Int: Int64] = held.topic.start(of: held.table)
        let ranges: [Range<Int64>] = held.topic.partitions.map {
            min(starts[$0.partition] ?? 0, frontier[$0])..<frontier[$0]
        }
        let records: Int64 = ranges.reduce(0) { $0 + Int64($1.count) }
        let share: Double = min(Double(most) / Double(max(records, 1)), 1)
        let parts: [TableLog.Part] = ranges.enumerated().map { number, range in
            let first: Int64 = range.upperBound - Int64((Double(range.count) * share).rounded())
            return TableLog.Part(partition: number, offsets: first..<range.upperBound, origins: Origins())
        }
        var trials: [TableTrial] = []
        var failure: QueryError?
        for schema in schemas where failure == nil {
            var source: TableLog = held.log(as: schema.endingSchemaVersions(of: held.topic))
            // A generator's records are never refused, so none need to be read.
            source.parts = held.topic.plan.origin.computed == nil ? parts : []
            do throws(QueryError) {
                trials.append(try await TableTrial(of: source, findsReplaced: findsReplaced))
            } catch { failure = error }
        }
        await held.release()
        if let failure { throw CoordinationError(.sourceFailed, failure.message) }
        return (trials, records)
    }

    /// Runs copies of operators over the first records of their tables, which need not be in the catalog.
    ///
    /// - Parameter tables: for each source node, its schema, and a table of the catalog that reads the same topic.
    package func tryBuilding(
        _ graph: [GraphNode], tables: [OperatorID: (schema: TableSchema, like: RelationID)]
    ) async throws(CoordinationError) -> BuildTrial {
        try served.check()
        guard let frontier: Frontier = served.serving?.frontier else { throw served.catchingUp }
        return await BuildTrial(setup(of: graph, tables), until: frontier, replays)
    }

    func setup(of graph: [GraphNode], _ tables: [OperatorID: (schema: TableSchema, like: RelationID)]) -> DataflowSetup
    {
        var setup = DataflowSetup(nodes: graph, sources: [])
        // A table that was dropped meanwhile has no topic here, so its source is left out.
        for topic in control.state.topics(of: tables.values.map(\.like)) {
            var source = DataflowSetup.Source(topic, tables: [])
            for (node, own) in tables.sorted(by: { $0.key < $1.key }) {
                guard let like = topic.tables.first(where: { $0.schema.id == own.like }) else { continue }
                let schema: TableSchema = own.schema.endingSchemaVersions(of: topic)
                source.tables.append(
                    .init(schema: schema, node: node, start: topic.start(of: like), keepsDeadLetters: false))
            }
            setup.sources.append(source)
        }
        return setup
    }
}

extension TableSchema {
    /// Returns the table with its open schema versions extended over all records of the topic. A version that is only
    /// planned has such a schema version without an end.
    fileprivate func endingSchemaVersions(of topic: ControlState.Topic) -> TableSchema {
        var table: TableSchema = self
        for (place, schemaVersion) in (lineage?.schemaVersions ?? []).enumerated() where schemaVersion.ends == nil {
            table.lineage?.schemaVersions[place].ends = Dictionary(topic.partitions.map { ($0.partition, .max) }) { $1 }
        }
        return table
    }
}

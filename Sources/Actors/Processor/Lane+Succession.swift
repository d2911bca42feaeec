internal import Dataflow
internal import Log
internal import Reading

/// New versions of tables that keep the verdicts of their former versions: see ``Succession``.
extension Lane {
    /// Before a step: these tables have begun or ceased to serve.
    func catchUp(withBorders borders: [RelationID: [[Int: Int64]]]) {
        for (topic, tables) in storedTables {
            for (index, table) in tables.enumerated() {
                guard let own: [[Int: Int64]] = borders[table.schema.id] else { continue }
                storedTables[topic]?[index].schema.catchUp(withBorders: own)
            }
        }
        for case let feed as StoredFeed in feeds.values {
            for input in feed.inputs {
                if let own: [[Int: Int64]] = borders[input.table.schema.id] { input.catchUp(withBorders: own) }
            }
        }
    }

    /// How a table that is being installed reads a partition. With a predecessor, it goes on where that one is now.
    func sourceTable(_ table: LaneSetup.Table, in partition: TopicPartition, dead: ViewShard?) -> SourceTable {
        var start: Int64 = table.start[partition.partition] ?? 0
        var known: SourceReport? = table.known?[partition.partition]
        if let feed = feeds[partition] as? StoredFeed,
            let index: Int = feed.inputs.firstIndex(where: { $0.table.schema.id == table.predecessor })
        {
            let former: TableInput = feed.inputs[index]
            var report: SourceReport = feed.reports[index]
            report.origins = former.decoder.origins
            report.map = former.map
            report.unknownFields = table.schema.unknown(among: former.unknownFields)
            known = report
            start = max(former.start, feed.position)
        }
        return SourceTable(schema: table.schema, node: table.node, start: start, dead: dead, known: known)
    }

    /// Gives the tables that were just installed the dead letters of their predecessors.
    func copyDeadLetters(for tables: [LaneSetup.Table]) {
        for table in tables {
            guard let former: ViewShard = table.predecessor.flatMap({ shards.deadLetters[$0] }),
                let own: ViewShard = shards.deadLetters[table.schema.id]
            else { continue }
            for rows in former.assumeIsolated({ $0.newestRows() }) { own.assumeIsolated { $0.adopt(rows) } }
        }
    }
}

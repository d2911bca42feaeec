internal import Dataflow
internal import Log
internal import Reading

// When a user changes a table's definition, for example by adding a column, reading all its records again would be
// slow. This file lets the new version continue where the former version (its *predecessor*) stands on this worker:
// with the same read position, the same refused records (*dead letters*) and, for a table with a key, the same rows,
// which it *borrows* at first and takes over later. Old records stay accepted or refused as they were. A *border* is an
// offset at which one version's rules take over from the other's. See `Succession`.

extension WorkerDataflow {
    /// Gives new borders to the tables that have begun or ceased to serve. Call it before a step.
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

    /// Describes how a newly installed table reads a partition. A table with a predecessor starts at that table's
    /// position.
    func sourceTable(_ table: DataflowSetup.Table, in partition: TopicPartition, dead: ViewShard?) -> SourceTable {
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
        return SourceTable(
            schema: table.schema, node: table.node, start: start, dead: dead, known: known,
            loadedFrom: table.loadedAt?.dropFirst(partition.partition).first)
    }

    /// Gives newly installed tables the dead letters of their predecessors, and lends keyed tables their rows. A
    /// backfill postpones this until the main dataflow adopts it.
    func succeed(with tables: [DataflowSetup.Table]) {
        guard id == .main else { return borrowingTables = tables.filter { $0.lease != nil } }
        for table in tables {
            guard let former: ViewShard = table.predecessor.flatMap({ shards.deadLetters[$0] }),
                let own: ViewShard = shards.deadLetters[table.schema.id]
            else { continue }
            let letters: [Delta] =
                own.assumeIsolated { $0.newestRows { $0.negated() } } + former.assumeIsolated { $0.newestRows() }
            for rows in letters { own.assumeIsolated { $0.adopt(rows) } }
            // If the lender has gone meanwhile, the driver ends the lease before anybody reads the borrower.
            guard let lease: StateLease = table.lease, let columns: ColumnOrigins = lease.rows?.columns,
                let node: OperatorID = lease.equivalents.keys.first, let lender: ViewShard = shards.tables[lease.lender]
            else { continue }
            shards.tables[table.schema.id]?.assumeIsolated { $0.borrow(from: lender, as: columns) }
            worker.beginBorrowing(at: node, as: columns)
        }
    }

    /// Makes a table the owner of the rows that it has borrowed. Call it between two steps. It ignores the lease of a
    /// view.
    func takeRows(for table: RelationID, by lease: StateLease) throws(GraphError) {
        guard let rows: TableLease = lease.rows else { return }
        guard let (node, equivalent) = lease.equivalents.first, let epoch: Epoch = finishedEpoch,
            let own: ViewShard = shards.tables[table], let lender: ViewShard = shards.tables[lease.lender],
            let borrowed: BorrowedRows = own.assumeIsolated({ $0.borrowed })
        else { throw GraphError("\"\(lease.lender.label)\" has no rows to share") }
        let left: BorrowedRows = try worker.moveRows(
            borrowed, from: equivalent, to: node, after: epoch.rawValue, hasOwnValues: rows.hasOwnValues)
        own.assumeIsolated { $0.takeRows(of: lender, leaving: left) }
        // In earlier epochs, the added columns had only their constant defaults, so those epochs must not be read here.
        if rows.hasOwnValues { own.assumeIsolated { $0.begin(after: epoch - 1) } }
    }
}

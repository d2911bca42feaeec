package import Actors
package import Dataflow
package import Log
internal import Reading

// Retention deletes a table's oldest records. Such a table is called *cut*: its views can no longer be computed again
// from the log, because the state from the deleted records exists only in snapshots. This file answers which tables are
// cut and what can still be built from them, so that a recovery or a statement can choose a snapshot or be refused with
// a reason. It also finds where the reading of a cut table begins.
//
// A view that is created later begins with the records that are left, and with all rows of an upsert table (a table
// with a primary key). No more records are deleted until every kept snapshot has that view, so until then the view can
// be built again with the same rows.

extension ControlState {
    /// Whether a table that somebody needs has lost records, so that a start needs a snapshot.
    package var hasCutTables: Bool { orderedTopics.contains(where: needsSnapshot) }

    func needsSnapshot(_ topic: Topic) -> Bool {
        !topic.trimmed.isEmpty && topic.tables.contains { topic.isCut($0) && isNeeded(table: $0.schema.id) }
    }

    /// The shortest retention of all tables, in microseconds. nil if none has one.
    package var retention: Int64? { orderedTopics.compactMap(\.retention).min() }

    /// Whether the table's first records may be gone.
    package func isCut(_ id: RelationID) -> Bool {
        guard let schema = schema(of: id), let topic = topics[schema.topic] else { return false }
        return topic.tables.contains { $0.schema.id == id && topic.isCut($0) }
    }

    private func schema(of table: RelationID) -> TableSchema? {
        if let schema: TableSchema = catalog[table]?.schema { schema } else { nil }
    }

    /// Whether any rows depend on the table's deleted records.
    private func isNeeded(table id: RelationID) -> Bool {
        if let schema = schema(of: id), !schema.primaryKey.isEmpty,
            schema.retention != nil || !reads(stored: schema.topic)
        {
            return true
        }
        return catalog.hasConsumers([id])
    }

    /// A table whose deleted records these relations would need, if they had to be built now.
    package func cutTable(neededFor ids: Set<RelationID>) -> RelationID? {
        guard hasCutTables else { return nil }
        let idle = idle
        return ids.sorted().first { isCut($0) && isNeeded(table: $0) && !canBuildAgain(table: $0) }
            ?? cutTable(neededBy: missing(ids.subtracting(idle), beside: idle), catalog)
    }

    /// Returns a table whose deleted records these operators would need. Their inputs are in `catalog`.
    /// - Parameter successors: relations that take the row versions of tables from their own former versions.
    package func cutTable(
        neededBy nodes: [GraphNode], _ catalog: CatalogState, besides successors: Set<RelationID> = []
    )
        -> RelationID?
    {
        guard orderedTopics.contains(where: { !$0.trimmed.isEmpty }) else { return nil }
        // A snapshot has the rows of an upsert table, but not its versions. A new lookup begins with the rows of the
        // oldest one. Once a snapshot has the lookup, the oldest one may go, and the lookup could not be built again
        // with the same rows.
        for node in nodes where !successors.contains(node.owner) {
            guard case .records(let table) = node.kind, isCut(table) else { continue }
            let isNew: Bool = self.catalog[node.owner].map { owner in !snapshots.contains { $0.keeps(owner) } } ?? true
            if !isNew || catalog[table]?.schema?.eventTime != nil || !takesPhases { return table }
        }
        let tables = GraphInputs(of: nodes, catalog).tables
        let keyed = cutUpsertTables(among: tables)
        if !keyed.isEmpty, snapshots(withRowsOf: keyed).isEmpty { return keyed.min() }
        return tables.sorted().first { id in
            guard isCut(id), let cut = self.catalog[id]?.lostRows else { return false }
            let older = nodes.filter { cut.wasSeen(by: $0.id) }
            return GraphInputs(of: older, catalog).tables.contains(id)
        }
    }

    func cutUpsertTables(among tables: Set<RelationID>) -> Set<RelationID> {
        tables.filter { isCut($0) && schema(of: $0)?.primaryKey.isEmpty == false }
    }

    /// Returns the snapshots that have these tables' rows, and after which the log has all their records, the newest
    /// last.
    package func snapshots(withRowsOf tables: Set<RelationID>) -> [(epoch: Epoch, frontier: Frontier)] {
        snapshots.compactMap { snapshot in
            guard let frontier = Frontier(token: snapshot.frontier) else { return nil }
            let hasAll = tables.allSatisfy { id in
                guard let table = catalog[id], begins(table, with: snapshot),
                    let topic = schema(of: id).flatMap({ topics[$0.topic] })
                else {
                    return false
                }
                return topic.trimmed.allSatisfy { frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value }
            }
            return hasAll ? (snapshot.epoch, frontier) : nil
        }
    }

    /// Chooses the snapshot from which these tables take their rows, which is usually the newest. But the rows of a
    /// former version get only the default value of an added column. A table that must take such rows therefore takes
    /// the oldest snapshot, and finds the values in the records after it.
    fileprivate func bestSnapshot(among epochs: [Epoch], for tables: Set<RelationID>) -> Epoch? {
        let given: [SnapshotManifest] = snapshots.filter { epochs.contains($0.epoch) }
        let widened: [Relation] = tables.compactMap { catalog[$0] }.filter(\.addsColumns)
        let kept: [Relation] = widened.filter { table in given.contains { $0.keeps(table) } }
        let fitting: [SnapshotManifest] = given.filter { kept.allSatisfy($0.keeps) }
        return (kept.count == widened.count ? fitting.last : fitting.first)?.epoch ?? epochs.last
    }

    /// Returns the error message for a statement that needs a table's deleted records.
    package func cutReason(_ table: RelationID) -> String {
        let remedy =
            cutUpsertTables(among: [table]).isEmpty
            ? "drop the view and create it again"
            : "no snapshot has its \(snapshots(withRowsOf: [table]).isEmpty ? "rows" : "versions"), so create another table over its topic"
        return
            "the first records of \"\(catalog.name(of: table))\" were deleted; \(remedy): it begins with the records that are left"
    }
}

extension Relation {
    /// Whether this is a table's new version with columns for which the former version's rows have no values.
    var addsColumns: Bool { inheritance?.sameColumns?.contains(nil) == true }
}

extension ControlState.Topic {
    /// How long the log keeps a record, in microseconds, or nil if it keeps records for ever.
    package var retention: Int64? {
        let all = tables.compactMap(\.schema.retention)
        return all.count == tables.count ? all.max() : nil
    }

    /// Where reading of each partition begins for a table.
    package func start(of table: Table) -> [Int: Int64] {
        trimmed.isEmpty ? table.first : table.first.merging(trimmed, uniquingKeysWith: max)
    }

    /// Returns what a reader that begins at ``start(of:)`` must know of the deleted records, by partition.
    package func known(of table: Table) -> [Int: SourceReport]? {
        var known: [Int: SourceReport] = [:]
        for number in 0..<partitionCount where table.highest?[number] != nil || table.origins?[number] != nil {
            known[number] = SourceReport(
                table: table.schema.id, partition: TopicPartition(frontierName, number), position: trimmed[number] ?? 0,
                counters: SourceCounters(), highestEventTime: table.highest?[number])
            known[number]?.origins = table.origins?[number]
        }
        return known.isEmpty ? nil : known
    }

    fileprivate func isCut(_ table: Table) -> Bool { trimmed.contains { $0.value > table.first[$0.key] ?? 0 } }
}

extension ControlState.Topic.Table {
    /// Where the table's records begin in each partition, whether they are still there or not.
    package var first: [Int: Int64] {
        schema.amendments == nil ? start : start.merging(schema.truncatedBelow, uniquingKeysWith: max)
    }
}

extension DataflowSetup {
    /// Makes the upsert tables whose first records are gone begin with a snapshot below `frontier`. The snapshots in
    /// `avoid` are tried last. Returns one of these tables if there is no such snapshot.
    mutating func takeRows(
        of tables: Set<RelationID>, in dataflow: DataflowID, below frontier: Frontier, avoid: Set<Epoch>,
        _ controlState: ControlState
    ) -> RelationID? {
        let tables = controlState.cutUpsertTables(among: tables)
        guard !tables.isEmpty else { return nil }
        let partitions = starts.keys
        let usable = controlState.snapshots(withRowsOf: tables).filter { snapshot in
            partitions.allSatisfy { snapshot.frontier[$0] <= frontier[$0] }
        }
        let preferred: [Epoch] = usable.map(\.epoch).filter { !avoid.contains($0) }
        let candidates: [Epoch] = preferred.isEmpty ? usable.map(\.epoch) : preferred
        // The oldest snapshot gives a lookup join the most row versions.
        let epoch: Epoch? =
            nodes.lookedUpTables.isDisjoint(with: tables)
            ? controlState.bestSnapshot(among: candidates, for: tables) : candidates.first
        guard let snapshot = usable.first(where: { $0.epoch == epoch }) else { return tables.min() }
        var rows = SnapshotRows(epoch: snapshot.epoch, tables: tables, dataflow: dataflow)
        rows.successors = controlState.snapshots.first { $0.epoch == snapshot.epoch }.flatMap {
            controlState.successors(among: tables, of: $0)
        }
        var own: DataflowSetup.Replay = replay ?? DataflowSetup.Replay()
        own.start = own.start.with(rows: rows)
        replay = own
        for (place, source) in sources.enumerated() {
            for index in source.tables.indices where tables.contains(source.tables[index].schema.id) {
                for partition in 0..<source.partitionCount {
                    let end = snapshot.frontier[TopicPartition(source.name, partition)]
                    sources[place].tables[index].start[partition] = max(end, source.tables[index].start[partition] ?? 0)
                }
            }
        }
        return nil
    }

    /// Where reading of each partition begins.
    package var starts: [TopicPartition: Int64] {
        var starts: [TopicPartition: Int64] = [:]
        for source in sources {
            for partition in 0..<source.partitionCount {
                starts[TopicPartition(source.name, partition)] =
                    source.tables.map { $0.start[partition] ?? 0 }.min() ?? 0
            }
        }
        return starts
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Reading

// Repairs a source's table after `VERIFY` has found that it differs from the table that it copies from another system.
// Either the differing rows are appended, or the source reads everything again.

extension NodeRuntime {
    /// Repairs a source's table: appends the remote rows of the keys that differ, and deletes the keys that the remote
    /// side lacks. That may race with the task's own append, so the caller must compare again.
    func repair(_ differences: [Delta], in member: SourceGroup.Member) async throws(LogError) {
        let (table, comparison): (TableSchema, RowComparison) = (
            member.schema.present, RowComparison(key: member.schema.primaryKey)
        )
        let theirs: [UInt64: UInt64] = comparison.digests(of: differences.filter { $0.weight(at: 0) < 0 })
        var sets: [RecordSet] = [RecordSet()]
        for delta in differences {
            let deletes: Bool = delta.weight(at: 0) > 0
            let written: [Int] = deletes ? table.primaryKey : table.columns.indices.filter(table.isField)
            let columns: [Column] = written.map {
                table.format == .json ? delta.columns[$0].markingJSONNulls() : delta.columns[$0]
            }
            let write = table.logForm.recordWriter(of: table, written, columns)
            comparison.forEachHash(of: delta) { row, key, _ in
                guard !deletes || theirs[key] == nil else { return }
                var bytes: [UInt8] = []
                write(row, &bytes)
                if sets[sets.count - 1].bytes.count > 1 << 20 { sets.append(RecordSet()) }
                sets[sets.count - 1].append(key: deletes ? bytes : nil, value: deletes ? nil : bytes)
            }
        }
        let placement: KeyPlacement = KeyPlacement(table, partitionCount: member.partitionCount)
        let appends: [PartitionAppend] = sets.flatMap { placement.place($0).appends(to: table.topic) }
        _ = try await context.log.openWriter(context.log.ownTopic("_dataprism.task.repair." + table.topic)).append(
            appends, idempotency: nil)
    }

    /// Orders a source to read everything again.
    func reset(_ source: Relation) async throws(CoordinationError) {
        let version: Int64 = control.state.catalogVersion
        var orders: SinkOrders = control.state.catalog[source.id]?.orders ?? SinkOrders()
        orders.resetAt = version
        _ = try await change([.order(source.id, orders)], after: version)
    }
}

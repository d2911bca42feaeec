internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// Changes of a table's primary key.
///
/// The next version reads all records again under its own key. A deletion names only the key under which it was written, and a
/// replaced row may differ from its successor in the new key. Both rows would come back. So a key may change only while every
/// record that the table has accepted is one of its rows.
extension Releaser {
    /// Refuses a change of the key that would bring rows back. No consent allows that.
    func checkKey(of change: TableChange) async throws(SessionError) {
        guard change.changesKey else { return }
        let subject: String = "the primary key of \"\(change.name)\" cannot change"
        try await services.catchUp(beforeAmending: change.servingSchema)
        let count: Int64 = try await replacedRecords(of: change)
        guard count == 0 else {
            throw SessionError.refusal(
                "\(subject), because rows that were deleted or replaced would come back: \(count) of its records "
                    + "\(count == 1 ? "is" : "are") no longer among its rows",
                hint: isPushed(change.servingSchema)
                    ? "Create a table with another name and that key, and copy the rows with INSERT … SELECT."
                    : "Give the source that key and another name or topic, so that it reads its rows anew.")
        }
        // A connector that runs on would go on placing records by the former key.
        guard isStored(change.servingSchema), !isPushed(change.servingSchema),
            await services.sourceGroup(of: change.serving.id)?.isPaused == false
        else { return }
        throw SessionError.refusal(
            "\(subject) while its source is running",
            hint: "Run ALTER SOURCE \(SQLText.typed(change.serving)) PAUSE first, and RESUME it afterwards.")
    }

    /// Counts the accepted records that are not rows of the version that serves: deletions, and the rows that they or later
    /// records have taken away.
    func replacedRecords(of change: TableChange) async throws(SessionError) -> Int64 {
        guard !change.serving.key.isEmpty else { return 0 }
        let trial: TableTrial = try await readRecords(of: change.serving, as: change.servingSchema)
        let rows: Int64 = try await countRows(of: change.serving) { offset, partition in
            trial.ranges[partition]?.contains(offset) == true
        }
        return max(trial.changes - rows, 0)
    }

    /// Whether an earlier release may have changed the key of a table that had records. Nothing stores the former key itself,
    /// so nothing says whether that has brought rows back.
    func hasHadAnotherKey(_ table: Relation) async throws(SessionError) -> Bool {
        guard let schema: TableSchema = table.schema, let topic: ControlState.Topic = await services.topic(of: schema),
            let own: ControlState.Topic.Table = topic.tables.first(where: { $0.schema.id == table.id })
        else { return false }
        // A version takes the rows of the one before it, unless it has another key or cannot convert them.
        if let last: Inheritance = table.inheritance, last.values == nil { return true }
        // The ends of a topic with several partitions were noted whenever its tables differed in the names of their keys.
        let isRenamed: Bool = table.key.contains { schema.lineage?.firstNames?[table.columns[$0].name] != nil }
        let isOnlyTable: Bool = await services.tables(of: schema.topic).count == 1
        let hadRecords: Bool = topic.keyChanges.contains { ends in
            ends.indices.contains { ends[$0] > own.start[$0] ?? 0 }
        }
        if hadRecords, isOnlyTable, !isRenamed { return true }
        return try await hasRefusedDeletion(table, schema)
    }

    /// A deletion names only the key under which it was written, so a version with another key mostly refuses it.
    private func hasRefusedDeletion(_ table: Relation, _ schema: TableSchema) async throws(SessionError) -> Bool {
        guard isStored(schema) else { return false }
        var refused: [Int: [Int64]] = [:]
        for row in try await rows(of: "SELECT _partition, _offset FROM \(table.deadRows) LIMIT 100000") {
            guard case .integer(let partition) = row[0], case .bigint(let offset) = row[1] else { continue }
            refused[Int(partition), default: []].append(offset)
        }
        let offsets = OffsetSet(offsets: refused)
        var isFound: Bool = false
        do {
            try await services.forEachBatch(of: schema.topic, at: offsets) { batch, partition in
                for (place, lengths) in batch.records.lengths.enumerated() where lengths.value < 0 {
                    let offset: Int64 = batch.firstOffset + Int64(place)
                    isFound = isFound || offsets.ranges[partition]?.contains { $0.contains(offset) } == true
                }
            }
        } catch { throw SessionError(reading: error) }
        return isFound
    }

    func isPushed(_ table: TableSchema) -> Bool {
        services.connectors.descriptions.contains { $0.name == table.connector && $0.source?.isPushed == true }
    }
}

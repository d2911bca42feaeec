internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// Checks that a release (a deployed change of the pipeline's SQL) may change a table's primary key, and refuses it if
// the present rows do not fit the new key.
//
// The table's next version reads all logged records again under the new key, which could bring old rows back: a
// deletion names only the old key, and a replaced row may differ from its successor in the new key. So the next version
// may have to begin with copies of the present rows, which Releaser+RowCopies.swift makes. This file refuses the change
// where such copies are needed but impossible. For `UpgradeCorrections`, it also tells whether a table has had another
// key in the past.

extension Releaser {
    /// Refuses a change of the key that the present rows do not fit, or that would bring rows back. No consent allows
    /// either.
    func checkKey(of change: TableChange) async throws(SessionError) {
        guard change.changesKey else { return }
        let subject: String = "the primary key of \"\(change.name)\" cannot change"
        try await services.catchUp(beforeAmending: change.servingSchema)
        if let obstacle: (reason: String, hint: String) = await obstacle(toCopying: change) {
            let count: Int64 = try await replacedRecords(of: change)
            guard count == 0, change.serving.cut == nil || change.next.cut != nil else {
                let danger: String =
                    count == 0
                    ? "the rows of deleted records would be lost" : "rows that were deleted or replaced would come back"
                throw SessionError.refusal("\(subject) \(obstacle.reason), because \(danger)", hint: obstacle.hint)
            }
        } else {
            try await checkRowsFitKey(of: change)
            let catalog: Catalog = await backend.catalog().0
            // Once the next version is built, only a comparison tells whether the rows must be copied.
            if catalog[change.next.id] == nil, let refusal: SessionError = try await refusal(toCopy: change, catalog),
                try await mayHaveOtherRows(change)
            {
                throw refusal
            }
        }
        // A connector that runs on would go on placing records by the former key.
        guard isStored(change.servingSchema), !isPushed(change.servingSchema),
            await services.sourceGroup(of: change.serving.id)?.isPaused == false
        else { return }
        throw SessionError.refusal(
            "\(subject) while its source is running",
            hint: "Run ALTER SOURCE \(SQLText.typed(change.serving)) PAUSE first, and RESUME it afterwards.")
    }

    /// Returns an error if a view would be harmed by copying the rows, and otherwise nil. Copies have other offsets and
    /// append times than their originals, and come without the rows' former versions.
    func refusal(toCopy change: TableChange, _ catalog: Catalog) async throws(SessionError) -> SessionError? {
        let ofPlaces: [RelationID]
        do throws(SQLError) {
            ofPlaces = try await SQLCompiler.binding { catalog.views(namingMetadataOf: change.serving).map(\.id) }
        } catch { throw SessionError(error) }
        let versions = Set(catalog.state.nodes.filter { $0.kind == .records(table: change.serving.id) }.map(\.id))
        let ofVersions: [RelationID] = versions.isEmpty ? [] : catalog.state.nodes(from: versions).map(\.owner)
        guard let reader: RelationID = (ofVersions + ofPlaces).filter({ !catalog.standsBy($0) }).min() else {
            return nil
        }
        let need: String =
            ofVersions.contains(reader)
            ? "the former versions of its rows" : "the offsets or the append times of its records"
        return SessionError.refusal(
            "the primary key of \"\(change.name)\" cannot change, because its rows would have to be copied, and \"\(catalog.name(of: reader))\" depends on \(need)",
            hint:
                "Create a table with another name and that key, and copy the rows with INSERT … SELECT. Or drop \"\(catalog.name(of: reader))\" first."
        )
    }

    /// Why the table's topic cannot take copies of its rows. nil if it can.
    func obstacle(toCopying change: TableChange) async -> (reason: String, hint: String)? {
        if await !services.keepsHistory {
            return ("while a node runs a release before 0.7.0", "Upgrade all nodes first.")
        }
        let isForeign: Bool = await services.reasonToKeep(topic: change.servingSchema.topic) != nil
        if !isStored(change.servingSchema) || isForeign {
            return (
                "while another system keeps its records",
                "Create a table with another name and that key, and copy the rows with INSERT … SELECT."
            )
        }
        guard change.nextKeyColumns == nil else { return nil }
        return ("to a column that is new", "Add the column and fill it first. Then change the key.")
    }

    /// Gives PostgreSQL's errors for rows that have NULL in the next key, or that share it.
    private func checkRowsFitKey(of change: TableChange) async throws(SessionError) {
        guard let columns: [Int] = change.nextKeyColumns, !columns.isEmpty else { return }
        let table: String = SQLText.typed(change.serving)
        var values: [String] = []
        for (former, own) in zip(
            columns.map { change.serving.columns[$0] }, change.next.key.map { change.next.columns[$0] })
        {
            let name: String = SQLText.typed(former.name)
            let isComparable: Bool = former.typeName == own.typeName && former.modifier?.upstreamType == nil
            values.append(isComparable ? name : "CAST(\(name) AS \(own.typeName))")
            guard former.isNullable, !own.isNullable,
                try await !rows(of: "SELECT 1 FROM \(table) WHERE \(name) IS NULL LIMIT 1").isEmpty
            else { continue }
            throw SessionError(
                .statement, .notNullViolation,
                "column \"\(own.name)\" of relation \"\(change.serving.localName)\" contains null values",
                hint: "Update or delete those rows first.")
        }
        let isWider: Bool = !change.serving.key.isEmpty && Set(change.serving.key).isSubset(of: columns)
        if isWider, !values.contains(where: { $0.hasPrefix("CAST(") }) { return }
        let list: String = values.joined(separator: ", ")
        let query: String = "SELECT \(list) FROM \(table) GROUP BY \(list) HAVING count(*) > 1"
        guard try await !rows(of: query + " LIMIT 1").isEmpty else { return }
        let stored: String? = change.next.constraints?.first { $0.kind == .primaryKey }?.name
        throw SessionError(
            .statement, .uniqueViolation,
            "could not create unique index \"\(stored ?? change.serving.localName + "_pkey")\"",
            hint: "Several rows have the same key. Update or delete them first. This finds them: \(query)")
    }

    /// Counts the accepted records that are not rows of the version that serves: deletions, and the rows that they or
    /// later records have taken away.
    func replacedRecords(of change: TableChange) async throws(SessionError) -> Int64 {
        guard !change.serving.key.isEmpty else { return 0 }
        let trial: TableTrial = try await readRecords(of: change.serving, as: change.servingSchema)
        let tests: [String] = trial.ranges.map {
            "_partition = \($0.key) AND _offset >= \($0.value.lowerBound) AND _offset < \($0.value.upperBound)"
        }
        let rows: Int64 = try await number(
            of: "SELECT count(*) FROM \(SQLText.typed(change.serving)) WHERE "
                + (["false"] + tests).joined(separator: " OR "))
        return max(trial.changes - rows, 0)
    }

    /// Whether an earlier release may have changed the key of a table that had records. Nothing stores the former key
    /// itself, so nothing says whether that has brought rows back.
    func hasHadAnotherKey(_ table: Relation) async throws(SessionError) -> Bool {
        guard let schema: TableSchema = table.schema, let topic: ControlState.Topic = await services.topic(of: schema),
            let own: ControlState.Topic.Table = topic.tables.first(where: { $0.schema.id == table.id })
        else { return false }
        if schema.amendments?.contains(where: { $0.kind == .rekey }) == true { return false }
        // A version takes the rows of the one before it, unless it has another key or cannot convert them.
        if let last: Inheritance = table.inheritance, last.values == nil { return true }
        // The ends of a topic with several partitions were noted whenever its tables differed in the names of their
        // keys.
        let isRenamed: Bool = table.key.contains { schema.lineage?.firstNames?[table.columns[$0].name] != nil }
        let isOnlyTable: Bool = await services.tables(of: schema.topic).count == 1
        let hadRecords: Bool = topic.keyChanges.contains { ends in
            ends.indices.contains { ends[$0] > own.start[$0] ?? 0 }
        }
        if hadRecords, isOnlyTable, !isRenamed { return true }
        return try await hasRefusedDeletion(table, schema)
    }

    /// Whether the table has refused a deletion, which hints at a former key: a deletion names only the key under which
    /// it was written, so a version with another key mostly refuses it.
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

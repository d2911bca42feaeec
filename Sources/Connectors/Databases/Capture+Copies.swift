internal import Actors
internal import Dataflow
internal import Log
internal import Reading

// A database's change stream has only new changes, so change data capture must also *copy* the rows that a table
// already has. A copy is read in *chunks* (ranges of keys) while the stream keeps running. This part of the `Capture`
// loop starts the readers of chunks, and adds each chunk to the next batch for the log once the stream has passed the
// chunk's snapshot.
//
// A first copy goes straight into the log. A later copy, as after missed changes, is collected in a `SecondCopy`, and
// only its difference from the table is appended.

extension Capture {
    /// Adds the chunks that the stream has passed, or the difference that a second copy has found.
    func addChunks(of table: CapturedTable, _ tables: CapturedTables, to batch: inout TaskBatch)
        async throws(ConnectorError)
    {
        if let second: SecondCopy = table.copy?.second {
            return try await addChunks(of: table, to: second, tables, &batch)
        }
        while let chunk: TableCopy.Ready = takeChunk(of: table), let copy: CaptureState.Copy = table.state?.copy {
            table.state?.copy?.after = chunk.end
            if chunk.rows.isLent { table.state?.copy?.lentRows = (copy.lentRows ?? 0) + Int64(chunk.rows.count) }
            if table.rows.isNumbered { return try addNumbered(chunk, of: table, copy, tables, to: &batch) }
            batch.append(chunk.rows.batch)
            try tables.add(chunk.rows.records, chunk.rows.spooled, of: table, to: &batch)
            for changes in chunk.changes { try tables.add(changes, [], of: table, to: &batch) }
            guard chunk.end == nil else { continue }
            if table.rows.hasKey, table.followsDeletions, copy.only == nil {
                batch.sweep(table.fed, below: copy.ends ?? [])
            }
            if let rows: Int64 = copy.lentRows {
                tables.note("other nodes have read \(rows) rows of its copy", of: table)
            }
            endCopy(of: table, &batch)
        }
        if let copy: TableCopy = table.copy { table.state?.copy?.mayRevive = copy.mayRevive ? true : nil }
    }

    private func takeChunk(of table: CapturedTable) -> TableCopy.Ready? {
        guard let chunk: TableCopy.Ready = table.copy?.ready(at: stream.position.offset) else { return nil }
        idle.append(chunk.link)
        table.state?.copy?.rows += Int64(chunk.rows.count)
        table.storeRefusedKeys(adding: chunk.rows.refused)
        if let schemaMismatch: SchemaMismatch = chunk.rows.schemaMismatch { table.state?.misfit = schemaMismatch }
        return chunk
    }

    private func endCopy(of table: CapturedTable, _ batch: inout TaskBatch) {
        let ended: CaptureState.Copy? = table.state?.copy
        table.copy = nil
        table.state?.copy = ended?.repeats == true ? CaptureState.Copy() : nil
        markComplete(table, in: &batch)
    }

    /// Collects the ready chunks in a second copy, and starts the comparison after the last chunk. Once that has ended,
    /// it adds the difference to the batch.
    private func addChunks(
        of table: CapturedTable, to second: SecondCopy, _ tables: CapturedTables, _ batch: inout TaskBatch
    ) async throws(ConnectorError) {
        while let chunk: TableCopy.Ready = takeChunk(of: table) {
            second.lastKey = chunk.end
            try second.add(chunk.rows.records, chunk.rows.spooled)
            for changes in chunk.changes { try second.add(changes) }
            guard chunk.end == nil else { continue }
            // The records that are still in the batch reach the log later. The copy has these changes too, and would
            // repeat them.
            try await task.flush()
            return try second.compare(with: table.fed, removes: table.followsDeletions, task)
        }
        guard let difference: CopyDifference = try second.takeDifference() else { return }
        if table.isHeld { batch.mark(.copy, inAllPartitionsOf: table.fed) }
        try tables.add(
            RecordSet(), difference.records, of: table, to: &batch,
            commit: table.fed.schema.hasCommitOrder ? tables.commitNumber : nil)
        batch.sweep(table.fed, below: difference.sweptBelow ?? [])
        endCopy(of: table, &batch)
    }

    /// Adds the copy of a table without a key, whose rows ``RowNumbers`` numbers. Such a table is one chunk, which
    /// replaces all rows or none.
    private func addNumbered(
        _ chunk: TableCopy.Ready, of table: CapturedTable, _ copy: CaptureState.Copy, _ tables: CapturedTables,
        to batch: inout TaskBatch
    ) throws(ConnectorError) {
        endCopy(of: table, &batch)
        guard chunk.rows.schemaMismatch == nil else {
            table.numbers = nil
            table.state?.numbering = nil
            return
        }
        if table.numbers == nil || table.state?.numbering == nil {
            table.numbers = RowNumbers()
            table.state?.numbering = RowNumbers.Start(
                ends: copy.ends ?? [], rows: copy.rows, columns: RowNumbers.signature(of: table.rows.fields))
            batch.add(RecordSet(marks: [.truncate]), to: table.fed)
        }
        table.numbers?.beginCopy()
        try tables.add(chunk.rows.records, chunk.rows.spooled, of: table, to: &batch)
        batch.add(table.numbers?.endCopy() ?? RecordSet(), to: table.fed)
        for changes in chunk.changes { try tables.add(changes, [], of: table, to: &batch) }
    }

    /// Gives the ``FirstCopyMarker`` to the tables that are already complete, such as those that an earlier version of
    /// Dataprism has copied.
    func markComplete(_ tables: [CapturedTable], in batch: inout TaskBatch) {
        for table in tables where table.state != nil && table.state?.copy?.keepsRowsRight != false {
            markComplete(table, in: &batch)
        }
    }

    private func markComplete(_ table: CapturedTable, in batch: inout TaskBatch) {
        if !exchange(&table.wasComplete, with: true) { FirstCopyMarker.set(for: table.fed, in: &batch) }
    }

    /// Gives work to the readers that have none. Returns whether a table is being copied.
    func readChunks(of tables: CapturedTables) async throws(ConnectorError) -> Bool {
        let copied: [CapturedTable] = tables.all.filter {
            $0.state?.copy != nil && $0.trouble == nil && !tables.awaitsStream($0)
        }
        guard !copied.isEmpty else {
            idle = []
            return false
        }
        var free: Int = copied.map { $0.number("tasks") }.max() ?? 1
        for table in copied { free -= table.copy?.chunkCount ?? 0 }
        // A reader that waits for one table's lock must not hold up the others.
        if free <= 0, copied.allSatisfy({ $0.copy?.chunkCount ?? 0 == 0 || $0.copy?.isWaiting == true }) { free = 1 }
        for step in copied.indices where free > 0 {
            let table: CapturedTable = copied[(served + step) % copied.count]
            guard table.copy?.wantsChunk != false, table.copy?.chunkCount ?? 0 < table.number("tasks"),
                let state: CaptureState = table.state, var progress: CaptureState.Copy = state.copy
            else { continue }
            let copy: TableCopy =
                table.copy
                ?? TableCopy(
                    state.binding, for: table.fed, rows: table.number("chunk_rows"),
                    bytesMax: tables.bytesMax, isMySQL: isMySQL, isSecond: table.needsSecondCopy)
            let isLost: Bool = table.copy == nil && copy.second != nil
            if progress.ends == nil || progress.order != copy.order.map(\.id) || isLost {
                try await task.flush()
                progress = CaptureState.Copy(
                    order: copy.order.map(\.id), ends: try await task.ends(of: table.fed), isShared: progress.isShared,
                    only: progress.only, isForNewColumns: progress.isForNewColumns,
                    hasAllChanges: progress.hasAllChanges)
                table.state?.copy = progress
                table.state?.misfit = nil
            }
            table.copy = copy
            copy.readChunk(
                after: copy.second?.lastKey ?? progress.after, only: progress.only,
                with: idle.popLast() ?? DatabaseLink(source.access),
                lease: table.wantsHelp ? leases.lend(table, readers: table.number("tasks")) : nil,
                findsSchemaMismatch: table.canCopyAgain && progress.protectsRows
                    && !state.binding.mirrorsColumns(in: table.fed.schema))
            (free, served) = (free - 1, served + step + 1)
            break
        }
        return true
    }
}

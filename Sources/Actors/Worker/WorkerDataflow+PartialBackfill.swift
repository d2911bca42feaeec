internal import Dataflow
internal import Log

// Sometimes only a few rows of a view can be wrong, as after a user has corrected a few records. A *partial backfill*
// therefore computes only a *slice* of the view again, such as the rows of a few keys or hours, which is much cheaper
// than a full replay. This file is one worker's side of it. It restricts a graph of operators (a *dataflow*) and its
// reading to the slice, and afterwards merges the slice with the other rows, which the main dataflow of the active
// views holds. See `PartialBackfill`.

extension WorkerDataflow {
    /// The rows that a view must lose and gain, and the downstream operators that must get these changes too.
    struct Correction {
        let view: RelationID
        let node: OperatorID
        let rows: [Delta]
        let followers: Set<OperatorID>
    }

    /// Restricts the operators and feeds to the slice. Call it before the first step. `new` are the dataflow's own
    /// shards.
    func narrow(to partialBackfill: PartialBackfill, beside main: WorkerDataflow, new: ShardSet, tables: [TableSchema])
        throws(GraphError)
    {
        try worker.narrow(partialBackfill.prefilters)
        let successor: TableSchema? =
            partialBackfill.times.isEmpty ? nil : tables.first { new.deadLetters[$0.id] != nil }
        for (partition, feed) in feeds {
            try (feed as? StoredFeed)?.narrow(
                to: partialBackfill, beside: main.feeds[partition] as? StoredFeed, successor: successor?.id)
        }
        // A new version that reads only some records takes the open dead letters from the old one.
        guard let successor, let last: Amendment = successor.amendments?.last,
            let own: ViewShard = new.deadLetters[successor.id],
            let former: ViewShard = partialBackfill.times.keys.first.flatMap({ main.shards.deadLetters[$0] })
        else { return }
        amended = successor.id
        for rows in former.assumeIsolated({ $0.newestRows() }) { own.assumeIsolated { $0.adopt(rows) } }
        let closed = OffsetSet(joining: [successor.void, last.admitted])
        own.assumeIsolated { $0.dismiss(closed, remembers: false) }
    }

    /// Merges the slice that `builder` has built. Call it on the main dataflow, between two steps.
    ///
    /// If the main dataflow is the builder, the slice belongs to new versions of views, which take their other rows
    /// from the old versions. Otherwise the slice replaces the main dataflow's own.
    func mergeSlice(_ partialBackfill: PartialBackfill, from builder: WorkerDataflow) throws(GraphError)
        -> PartialBackfillReport
    {
        // Neither the undo logs nor an unfinished snapshot can track the merge.
        undos = []
        while snapshot?.state.advance() == true {}
        var report = PartialBackfillReport()
        for (own, rest) in partialBackfill.rests.sorted(by: { $0.key < $1.key }) {
            let slices: [RowSlice] = partialBackfill.prefilters[own] ?? []
            guard let new = builder.worker.view(at: own), let old = worker.view(at: rest) else {
                report += try worker.join(own, of: builder.worker, slices, with: rest, as: own)
                continue
            }
            guard let built: ViewShard = builder.shards.views[new.id], let former: ViewShard = shards.views[old.id]
            else {
                throw GraphError("\"\(old.id.label)\" has no rows")
            }
            let prefilter = try SlicePrefilter(slices.first ?? RowSlice())
            let rows: [Delta] = Self.difference(built, former, prefilter, old.types, &report)
            let sliced: Int = built.assumeIsolated { $0.size.rows }
            if builder === self {
                complete(built, from: former, prefilter, rows)
                worker.retire(rest)
                // The count includes the rows that the former version still holds beside the new version.
                report.entriesBuilt += max(sliced, former.assumeIsolated { $0.size.rows })
            } else {
                report.entriesBuilt += sliced
                corrections.append(
                    Correction(view: old.id, node: rest, rows: rows, followers: partialBackfill.followers[rest] ?? []))
                worker.wake(Array(partialBackfill.followers[rest] ?? []))
            }
            report.entries += (builder === self ? built : former).assumeIsolated { $0.size.rows }
        }
        worker.widen(partialBackfill.prefilters.keys)
        if cold.disk?.isUsed == true { noteSpill() }
        for case let feed as StoredFeed in builder.feeds.values {
            feed.count({ builder !== self || $0 == feed.amendedTable }, in: &report)
        }
        return report
    }

    private static func difference(
        _ built: ViewShard, _ former: ViewShard, _ prefilter: SlicePrefilter, _ types: [DataType],
        _ report: inout PartialBackfillReport
    ) -> [Delta] {
        // SAFETY: the dataflow and its shards share one thread.
        nonisolated(unsafe) let prefilter: SlicePrefilter = prefilter
        let before: [Delta] = former.assumeIsolated { $0.newestRows { prefilter.rows(of: $0).negated() } }
        let rows: [Delta] = Consolidation.consolidate(before + built.assumeIsolated { $0.newestRows() }, types: types)
        let totals = BlackholeOutput()
        rows.forEach(totals.consume)
        report.checksum? &+= totals.checksum
        for delta in rows {
            for weight in (0..<delta.count).lazy.map(delta.weight) {
                if weight < 0 { report.rowsRemoved -= weight } else { report.rowsAdded += weight }
            }
        }
        return rows
    }

    /// Gives a new version of a view the old version's rows, and the row errors that it has not met itself.
    private func complete(
        _ built: ViewShard, from former: ViewShard, _ prefilter: SlicePrefilter, _ difference: [Delta]
    ) {
        // SAFETY: the dataflow and its shards share one thread.
        nonisolated(unsafe) let prefilter: SlicePrefilter = prefilter
        built.assumeIsolated { $0.succeed(former, prefilter, difference: difference) }
        if let epoch: Epoch = finishedEpoch { built.assumeIsolated { $0.begin(after: epoch - 1) } }
        guard let own: ViewShard = shards.errors[built.id], let others: ViewShard = shards.errors[former.id] else {
            return
        }
        let both: [Delta] =
            others.assumeIsolated { $0.newestRows() } + own.assumeIsolated { $0.newestRows { $0.negated() } }
        for rows in Consolidation.consolidate(both, types: TableSchema.rowErrorColumns.map(\.type)) {
            own.assumeIsolated { $0.adopt(rows.kept { rows.weight(at: $0) > 0 }) }
        }
    }

    /// Applies the corrections that the last partial backfill has found. It is called when a step begins.
    func correct() {
        guard !corrections.isEmpty else { return }
        for correction in exchange(&corrections, with: []) {
            for rows in correction.rows { shards.views[correction.view]?.assumeIsolated { $0.apply(rows) } }
            worker.seed(correction.rows, output: correction.node, into: worker.withExchanges(correction.followers))
        }
    }
}

package import Dataflow
package import Log

/// Lets a shard (one worker's store of rows) buffer the changes that a sink has not yet written to its external system.
/// The sink may be slow or down, and the views must not wait for it. These changes are also saved in snapshots. If the
/// sink is to be switched to another query (its *input*), the shard can remember all rows of the present input, in
/// order to retract them.
///
/// The sink takes the changes up to an *epoch* (a numbered step of the pipeline) as one batch. The shard keeps that
/// batch apart from later changes until the sink asks for the next batch, so that a failed write can be repeated.
extension ViewShard {
    /// The changes that a sink has not written, as a table of a snapshot: each row with the epoch of its change.
    nonisolated func changeTable(_ name: String, place: StatePlacement) -> StateTable {
        StateTable(
            name: name, place: place, types: assumeIsolated { $0.table.types } + [.bigint],
            write: { [self] body in
                for (epoch, changes) in assumeIsolated({ $0.changes }) {
                    for var delta in changes {
                        delta.columns.append(
                            Column(type: .bigint, count: delta.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                                out.initialize(repeating: epoch.rawValue)
                            })
                        body(0, delta)
                    }
                }
            },
            read: { [self] rows, _ in
                var rows = rows
                let epoch = rows.columns.removeLast().withValues(as: Int64.self) { $0[0] }
                assumeIsolated { $0.table.apply(rows, epoch: epoch) }
            })
    }

    /// The shard's changes in parts: the batch that the sink took last, the changes that are older than all kept
    /// epochs, and the changes of each later epoch.
    ///
    /// A batch may begin or end between any two parts, and sooner on one worker than on another. The rows of a replay
    /// are newer than the taken batch, whatever their epochs are.
    private var changes: [(epoch: Epoch, changes: [Delta])] {
        var (parts, first): ([(epoch: Epoch, changes: [Delta])], Epoch) = ([], .min)
        if let taken {
            parts.append((taken.upTo, taken.table.backlog(asOf: taken.upTo.rawValue)))
            first = taken.upTo + 1
        }
        parts.append((max(forgotten, first), table.backlog(asOf: forgotten.rawValue)))
        for epoch in table.epochs(after: forgotten.rawValue) {
            parts.append((max(Epoch(epoch), first), table.changes(from: epoch - 1, to: epoch)))
        }
        return parts
    }

    /// The epochs up to which changes were last taken and forgotten. Set them only on a shard without rows.
    var cuts: (taken: Epoch?, forgotten: Epoch) {
        get { (taken?.upTo, forgotten) }
        set {
            taken = newValue.taken.map { (ViewTable(types: table.types, key: table.key, in: table.home), $0) }
            forgotten = newValue.forgotten
        }
    }

    /// Between two steps: adds changes of the next epoch.
    func add(_ changes: [Delta], epoch: Epoch) {
        for delta in changes { table.apply(delta, epoch: epoch.rawValue) }
    }

    /// Starts to remember arriving rows, so that ``leaveInput()`` can retract them. They also count as changes for the
    /// sink only if `areNew` is set.
    func rememberRows(areNew: Bool) { given = (ViewTable(types: table.types, key: table.key, in: table.home), areNew) }

    /// The remembered rows, as a state table for a checkpoint.
    func givenTable(_ name: String) -> StateTable? { given?.rows.stateTable(name: name, place: .anywhere) }

    /// Retracts the remembered rows, because the sink continues with another input in another dataflow.
    func leaveInput() {
        for delta in given?.rows.backlog(asOf: .max) ?? [] { table.apply(delta.negated(), epoch: clock.epoch.rawValue) }
        given = nil
        forgetVersions()
    }

    /// Merges the untaken changes of all epochs, so that the sink takes them in one batch.
    func forgetVersions() {
        table.forget(before: .max)
        forEachFormer { $0.forgetVersions() }
    }

    /// Returns the net change after `epoch` and up to `end`, or nil if the shard has forgotten `end`.
    ///
    /// It is kept until later changes are requested. So after a failure, the same changes can be requested again, or
    /// more.
    package func take(after epoch: Epoch, upTo end: Epoch) -> [Delta]? {
        withFormers { $0.takeOwn(after: epoch, upTo: end) }
    }

    private func takeOwn(after epoch: Epoch, upTo end: Epoch) -> [Delta]? {
        if let taken, epoch < taken.upTo {
            if end == taken.upTo { return taken.table.backlog(asOf: end.rawValue) }
            guard end >= forgotten else { return nil }
            putBack(taken.table.backlog(asOf: taken.upTo.rawValue), epoch: taken.upTo)
        }
        taken = nil
        guard epoch < end else { return [] }
        guard end >= forgotten else { return nil }
        cutOwn(upTo: end)
        return taken?.table.backlog(asOf: end.rawValue)
    }

    /// Returns the net change up to `end` that the sink has not taken, or nil if the shard has forgotten `end`.
    package func untaken(upTo end: Epoch) -> [Delta]? {
        withFormers { end >= $0.forgotten ? $0.table.backlog(asOf: end.rawValue) : nil }
    }

    /// Adds older changes back to the later ones.
    private func putBack(_ changes: [Delta], epoch: Epoch) {
        let whole = ViewTable(types: table.types, key: table.key, in: table.home)
        for delta in changes { whole.apply(delta, epoch: epoch.rawValue) }
        let settled = max(epoch, forgotten)
        for delta in table.backlog(asOf: settled.rawValue) { whole.apply(delta, epoch: settled.rawValue) }
        table.copyChanges(after: settled.rawValue, to: whole)
        table = whole
    }

    /// Separates the changes up to an epoch from later ones.
    func cut(upTo end: Epoch) {
        cutOwn(upTo: end)
        forEachFormer { $0.cutOwn(upTo: end) }
    }

    private func cutOwn(upTo end: Epoch) {
        let newer = ViewTable(types: table.types, key: table.key, in: table.home)
        table.copyChanges(after: end.rawValue, to: newer)
        table.forget(before: end.rawValue)
        taken = (table, end)
        table = newer
    }
}

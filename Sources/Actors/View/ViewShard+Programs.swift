package import Dataflow
package import Log

// Serves small queries, such as a look-up by key, from a shard (one worker thread's rows of a view). Such a query is
// compiled into a `QueryProgram`, and switching to the worker's thread would be a large part of its cost. So a read
// runs on the caller's thread if the worker is idle. Each read is short, so it need not protect its version of the rows
// (its *epoch*) from being forgotten, and never pauses. If a read is *declined*, the query runs in the ordinary way.

extension ViewShard {
    /// Reads on the caller's thread. nil if the worker is busy.
    package nonisolated func readAtOnce(_ read: ShardRead, asOf epoch: Epoch) -> ShardRead.ReadOutcome? {
        executor.whileAsleep { assumeIsolated { $0.outcome(of: read, asOf: epoch) } }
    }

    /// Performs a read, and waits for the worker only if it is busy or must build an index. Returns nil if the read is
    /// declined.
    package nonisolated func read(_ read: ShardRead, asOf epoch: Epoch) async -> ShardRead.FoundRows? {
        switch readAtOnce(read, asOf: epoch) {
        case .found(let finding): finding
        case .declined: nil
        case .lacksIndex, nil: await readOnWorker(read, asOf: epoch)
        }
    }

    private func readOnWorker(_ read: ShardRead, asOf epoch: Epoch) async -> ShardRead.FoundRows? {
        var found: ShardRead.ReadOutcome = outcome(of: read, asOf: epoch)
        if case .lacksIndex(let scan) = found, await completeIndex(for: scan) { found = outcome(of: read, asOf: epoch) }
        if case .found(let finding) = found { return finding }
        return nil
    }

    private func outcome(of read: ShardRead, asOf epoch: Epoch) -> ShardRead.ReadOutcome {
        guard keeps(epoch) else { return .declined }
        return DecimalScratch.scoped { source.rows(asOf: epoch.rawValue, for: read) }
    }
}

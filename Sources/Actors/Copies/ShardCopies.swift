package import Dataflow
internal import Log
internal import Synchronization

/// Keeps read-only copies of another node's rows of views and tables, so that queries still get answers if that node
/// fails, while the cluster recovers. A *shard* is one worker thread's part of a view or table. The other node sends
/// numbered changes (*entries*) in batches, which this actor applies in order. It has a thread of its own, so it
/// answers even while this node's workers are busy with the recovery.
///
/// Copies change with every *epoch* (step of the pipeline), but are read only after a failure. So batches wait in an
/// inbox, and are applied many at a time, or when a read comes. That spares most epochs the switch to this thread.
package actor ShardCopies {
    /// The other node's workers.
    package nonisolated let workers: Range<Int>
    private nonisolated let executor = WorkerExecutor(index: -1, name: "copies")
    private let clock = ShardClock()
    /// For each worker, all its shards, and the relations whose shards have all rows.
    private var sets: [ShardSet] = []
    private var complete: [Set<RelationID>] = []
    private nonisolated let inbox = Mutex(Inbox())

    private struct Inbox {
        /// The batches that were accepted and are not applied yet, and their size.
        var batches: [CopyBatch] = []
        var bytes: Int = 0
        /// The number of the last accepted entry. nil while only a reset is accepted.
        var last: Int64?
    }

    /// The inbox is applied when it has this size. The sender's epoch waits meanwhile, so a larger inbox would show as
    /// a delay.
    private static let inboxBytesMax: Int = 64 << 10

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    package init(of workers: Range<Int>) { self.workers = workers }

    deinit { executor.stop() }

    /// Drops all copies. Only a reset from the other node is accepted afterwards.
    package func removeAll() {
        inbox.withLock { $0 = Inbox() }
        removeShards()
    }

    private func removeShards() {
        sets = Array(repeating: ShardSet(), count: workers.count)
        complete = Array(repeating: [], count: workers.count)
    }

    /// Queues a batch. Returns false if earlier entries are missing, or did not fit their shards. The other node must
    /// then start again with a reset.
    package nonisolated func accept(_ batch: CopyBatch) async -> Bool {
        let waitingBytes: Int? = inbox.withLock { inbox in
            // A call is repeated if its connection breaks.
            if let last: Int64 = inbox.last, batch.last <= last { return inbox.bytes }
            guard batch.previous == nil || batch.previous == inbox.last else { return nil }
            inbox.batches.append(batch)
            inbox.bytes += batch.bytes.count
            inbox.last = batch.last
            return inbox.bytes
        }
        guard let waitingBytes else {
            await removeAll()
            return false
        }
        // A sender without changes sends an empty batch now and then, so a dropped relation does not keep its memory.
        guard waitingBytes >= Self.inboxBytesMax || batch.bytes.isEmpty else { return true }
        return await applyInbox() != nil
    }

    /// Returns the number of the last entry that the shards have now, or nil if there is no copy.
    private func applyInbox() -> Int64? {
        let taken: Inbox = inbox.withLock { inbox in
            defer { inbox = Inbox(last: inbox.last) }
            return inbox
        }
        do throws(DeltaCodecError) {
            for batch in taken.batches where try !batch.entries().allSatisfy(apply) {
                throw DeltaCodecError("an entry does not fit its shard")
            }
        } catch {
            removeAll()
            return nil
        }
        return taken.last
    }

    private func apply(_ entry: CopyEntry) -> Bool {
        if case .reset = entry.action {
            removeShards()
            return true
        }
        guard workers.contains(entry.worker) else { return false }
        let place: Int = entry.worker - workers.lowerBound
        let id: RelationID = entry.relation
        switch entry.action {
        case .reset: break
        case .begin(let types, let key, let epoch):
            guard key.allSatisfy(types.indices.contains) else { return false }
            let shard = ViewShard(id: id, worker: entry.worker, types: types, key: key, executor: executor)
            shard.assumeIsolated { [clock] in
                $0.follow(clock)
                $0.resume(at: epoch)
            }
            switch entry.kind {
            case .views: sets[place].views[id] = shard
            case .errors: sets[place].errors[id] = shard
            case .deadLetters: sets[place].deadLetters[id] = shard
            case .sinks: return false
            }
        case .complete: complete[place].insert(id)
        case .drop:
            sets[place].remove([id])
            complete[place].remove(id)
        case .rows: return add(entry, to: place) { $0.adopt($1) }
        case .changes(let epoch, let forgetBefore):
            clock.begin(epoch: epoch, forgetBefore: forgetBefore)
            defer { clock.lacking = [] }
            return add(entry, to: place) { $0.apply($1) }
        }
        return true
    }

    private func add(_ entry: CopyEntry, to place: Int, _ body: @Sendable (isolated ViewShard, Delta) -> Void) -> Bool {
        sets[place].shard(entry.kind, of: entry.relation)?.assumeIsolated { shard in
            guard entry.deltas.allSatisfy({ $0.columns.map(\.type) == shard.source.types }) else { return false }
            for delta in entry.deltas { body(shard, delta) }
            return true
        } == true
    }

    /// The shards of all workers, if they have the whole relation and all entries up to that number. Otherwise nil.
    package func shards(having relation: RelationID, upTo number: Int64) -> [ShardSet]? {
        guard let last: Int64 = applyInbox(), last >= number, complete.allSatisfy({ $0.contains(relation) }) else {
            return nil
        }
        return sets.map { all in
            var own = ShardSet()
            own.views[relation] = all.views[relation]
            own.errors[relation] = all.errors[relation]
            own.deadLetters[relation] = all.deadLetters[relation]
            return own
        }
    }
}

package import Dataflow
internal import Log

/// Read-only copies of the shards of another node's workers. They have a thread of their own, so they answer while this node's
/// workers recover.
package actor ShardCopies {
    /// The other node's workers.
    package nonisolated let workers: Range<Int>
    private nonisolated let executor = WorkerExecutor(index: -1, name: "copies")
    private let clock = ShardClock()
    /// For each worker, all its shards, and the relations whose shards have all rows.
    private var sets: [ShardSet] = []
    private var complete: [Set<RelationID>] = []
    /// The number of the last entry. nil while only a reset is accepted.
    private var last: Int64?

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    package init(of workers: Range<Int>) { self.workers = workers }

    deinit { executor.stop() }

    /// Drops all rows, until the other node begins anew.
    package func removeAll() {
        sets = Array(repeating: ShardSet(), count: workers.count)
        complete = Array(repeating: [], count: workers.count)
        last = nil
    }

    /// Returns false if earlier entries are missing, or if these do not fit. The other node must then begin anew.
    ///
    /// - Parameter number: that of the last entry.
    package func apply(_ entries: [CopyEntry], upTo number: Int64) -> Bool {
        // A call is repeated if its connection breaks.
        if let last, number <= last { return true }
        if case .reset? = entries.first?.action {
            removeAll()
        } else if last != number - Int64(entries.count) {
            removeAll()
            return false
        }
        guard entries.allSatisfy(apply) else {
            removeAll()
            return false
        }
        last = number
        return true
    }

    private func apply(_ entry: CopyEntry) -> Bool {
        if case .reset = entry.action { return true }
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
        guard let last, last >= number, complete.allSatisfy({ $0.contains(relation) }) else { return nil }
        return sets.map { all in
            var own = ShardSet()
            own.views[relation] = all.views[relation]
            own.errors[relation] = all.errors[relation]
            own.deadLetters[relation] = all.deadLetters[relation]
            return own
        }
    }
}

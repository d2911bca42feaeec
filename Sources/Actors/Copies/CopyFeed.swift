internal import Dataflow
internal import Log

/// Sends one worker's rows of views and tables (its *shards*) to another node, which keeps a read-only *copy* of them.
/// If this node fails, the copy answers queries while the cluster recovers. The feed adds its messages (*entries*) to
/// the ``CopyOutbox``. It begins with the smallest relations, and drops a copy that would cost too much to keep up to
/// date.
///
/// A relation's copy begins at some *epoch* (a numbered step of the pipeline). The changes of every later epoch are
/// sent at the end of that epoch. Meanwhile ``sendMore(of:asOf:room:)`` sends the rows of the first epoch chunk by
/// chunk. Rows and changes add up in any order.
///
/// SAFETY: only a dataflow and its shards refer to the feed, and all of them run on their worker's thread. It is
/// `Sendable` because the shards are actors of their own. Other threads see only the outbox, which has a lock.
final class CopyFeed: @unchecked Sendable {
    private typealias Shards = [(kind: ShardSet.Kind, shard: ViewShard)]

    private struct Followed {
        let shards: Shards
        /// The last epoch whose changes were sent.
        var epoch: Epoch
    }

    /// The relation whose rows are being sent, and how far that is.
    private struct Sending {
        let id: RelationID
        let epoch: Epoch
        let shards: Shards
        let layouts: [Int]
        var place: Int = 0
        var slot: Int32 = 0
    }

    private let outbox: CopyOutbox
    private let worker: Int
    private var round: Int
    private var followed: [RelationID: Followed] = [:]
    private var changed: Set<RelationID> = []
    private var sending: Sending?
    /// The relations that have no copy, the smallest last. nil if they must be listed again.
    private var waiting: [(id: RelationID, bytes: Int)]?
    /// Whether the worker's shards may have been replaced, or may have handed their rows to another version of a view.
    var needsReview: Bool = false { didSet { if needsReview { waiting = nil } } }
    /// No new copy begins before this time, in nanoseconds.
    private var restsUntil: Int64 = 0

    /// An epoch that reads more bytes on one worker is part of a backlog. Copies would only slow that down.
    private static let stepBytesMax: Int = 2 << 20
    /// A relation's copy is dropped if one epoch changes more than this many bytes in one of its shards.
    private static let changeBytesMax: Int = 8 << 20
    private static let restAfterBacklog: Int64 = 2_000_000_000
    private static let chunkBytes: Int = 512 << 10

    init(_ outbox: CopyOutbox, worker: Int) {
        self.outbox = outbox
        self.worker = worker
        round = outbox.round
    }

    func noteChange(of id: RelationID) { changed.insert(id) }

    // MARK: Changes

    /// Sends what a step has changed. It returns the number of the last entry that the copy needs for that step's
    /// epoch.
    func finish(_ plan: StepPlan, bytesRead: Int, _ set: ShardSet) -> Int64 {
        var entries: [CopyEntry] = review(set)
        let isBacklog: Bool = bytesRead > Self.stepBytesMax
        if isBacklog { restsUntil = MonotonicClock.nanoseconds + Self.restAfterBacklog }
        for id in exchange(&changed, with: []) {
            guard let own: Followed = followed[id] else { continue }
            if !isBacklog, let changes: [CopyEntry] = changes(of: id, own, plan) {
                entries += changes
                followed[id]?.epoch = plan.epoch
            } else {
                entries.append(drop(id))
                restsUntil = MonotonicClock.nanoseconds + Self.restAfterBacklog
            }
        }
        outbox.add(entries, round: round)
        return outbox.needed
    }

    /// The entries for a relation's changes in this step. nil if the shards no longer have them, or if they are too
    /// large.
    private func changes(of id: RelationID, _ own: Followed, _ plan: StepPlan) -> [CopyEntry]? {
        var entries: [CopyEntry] = []
        // Nothing has changed between the last epoch that was sent and the one before this.
        let before: Epoch = max(own.epoch, plan.epoch - 1)
        for (kind, shard) in own.shards {
            guard let deltas: [Delta] = shard.assumeIsolated({ $0.changesToCopy(after: before, upTo: plan.epoch) }),
                deltas.reduce(0, { $0 + $1.byteCount }) <= Self.changeBytesMax
            else { return nil }
            guard !deltas.isEmpty else { continue }
            entries.append(
                CopyEntry(
                    action: .changes(epoch: plan.epoch, forgetBefore: plan.forgetBefore), relation: id, worker: worker,
                    kind: kind, deltas: deltas))
        }
        return entries
    }

    /// Drops the copies of relations whose shards were replaced or can no longer be copied.
    private func review(_ set: ShardSet) -> [CopyEntry] {
        if exchange(&round, with: outbox.round) != round { for id in followed.keys { _ = drop(id) } }
        guard exchange(&needsReview, with: false) else { return [] }
        return followed.filter { id, own in
            Self.shards(of: id, in: set)?.elementsEqual(own.shards) { $0.shard === $1.shard } != true
        }.keys.map(drop)
    }

    /// Drops the copies of all relations. Call it when rows change outside an epoch.
    func dropAll() { outbox.add(followed.keys.map(drop), round: round) }

    private func drop(_ id: RelationID) -> CopyEntry {
        if sending?.id == id { endSending() }
        for (_, shard) in followed.removeValue(forKey: id)?.shards ?? [] {
            shard.assumeIsolated {
                $0.copyFeed = nil
                $0.hasCopy = false
            }
        }
        waiting = nil
        return CopyEntry(action: .drop, relation: id, worker: worker)
    }

    /// The shards of a relation. nil if it has none, or if one of them cannot be copied.
    private static func shards(of id: RelationID, in set: ShardSet) -> Shards? {
        let shards: Shards = [ShardSet.Kind.views, .errors, .deadLetters].compactMap { kind in
            set.shard(kind, of: id).map { (kind, $0) }
        }
        return !shards.isEmpty && shards.allSatisfy { $0.shard.assumeIsolated { $0.canBeCopied } } ? shards : nil
    }

    // MARK: Rows

    /// Sends the next chunk of rows. Returns false if none is due.
    ///
    /// - Parameters:
    ///   - epoch: the last finished one.
    ///   - room: how many more bytes the copy takes.
    func sendMore(of set: ShardSet, asOf epoch: Epoch, room: Int) -> Bool {
        var entries: [CopyEntry] = review(set)
        defer { outbox.add(entries, round: round) }
        var bytes: Int = 0
        while bytes < Self.chunkBytes {
            if sending == nil { entries += beginNext(in: set, asOf: epoch, room: room - bytes) }
            guard let entry: CopyEntry = nextChunk() else { break }
            entries.append(entry)
            bytes += entry.deltas.reduce(256) { $0 + $1.byteCount }
        }
        return bytes > 0
    }

    private func beginNext(in set: ShardSet, asOf epoch: Epoch, room: Int) -> [CopyEntry] {
        guard MonotonicClock.nanoseconds >= restsUntil else { return [] }
        if waiting == nil {
            let ids: Set<RelationID> = Set([set.views, set.tables, set.deadLetters].flatMap(\.keys))
            waiting = ids.subtracting(followed.keys).compactMap { id in
                Self.shards(of: id, in: set).map { shards in
                    (id, shards.reduce(0) { $0 + $1.shard.assumeIsolated { $0.source.rowBytes } })
                }
            }.sorted { $0.bytes > $1.bytes }
        }
        // A relation that has just come has its rows only with the next epoch.
        let place: Int? = waiting?.lastIndex { id, _ in
            Self.shards(of: id, in: set)?.allSatisfy { $0.shard.assumeIsolated { $0.hasRows(asOf: epoch) } } == true
        }
        guard let place, let (id, bytes) = waiting?[place], 2 * bytes < room, let shards = Self.shards(of: id, in: set)
        else { return [] }
        waiting?.remove(at: place)
        followed[id] = Followed(shards: shards, epoch: epoch)
        // The next step may have changed the relation already.
        changed.insert(id)
        sending = Sending(
            id: id, epoch: epoch, shards: shards, layouts: shards.map { $0.shard.assumeIsolated { $0.extent.layout } })
        return shards.map { kind, shard in
            let begin: CopyEntry.Action = shard.assumeIsolated { shard in
                shard.copyFeed = self
                shard.pin(epoch)
                return .begin(types: shard.source.types, key: shard.source.key, epoch: epoch)
            }
            return CopyEntry(action: begin, relation: id, worker: worker, kind: kind)
        }
    }

    private func nextChunk() -> CopyEntry? {
        guard let own: Sending = sending else { return nil }
        guard own.place < own.shards.count else {
            for (_, shard) in own.shards { shard.assumeIsolated { $0.hasCopy = true } }
            endSending()
            return CopyEntry(action: .complete, relation: own.id, worker: worker)
        }
        let (kind, shard): (ShardSet.Kind, ViewShard) = own.shards[own.place]
        let (slotEnd, layout, bytes): (Int32, Int, Int) = shard.assumeIsolated { $0.extent }
        guard layout == own.layouts[own.place], shard.assumeIsolated({ $0.canBeCopied }) else { return drop(own.id) }
        let count: Int = max(1, Self.chunkBytes / max(1, bytes / max(1, Int(slotEnd))))
        let slots: Range<Int32> = own.slot..<max(own.slot, Int32(min(Int(own.slot) + count, Int(slotEnd))))
        let rows: [Delta] = shard.assumeIsolated { [epoch = own.epoch] in
            $0.source.rows(asOf: epoch.rawValue, slots: slots, needed: nil, prefilter: RowPrefilter())
        }
        sending?.slot = slots.upperBound < slotEnd ? slots.upperBound : 0
        if slots.upperBound >= slotEnd { sending?.place += 1 }
        return CopyEntry(action: .rows, relation: own.id, worker: worker, kind: kind, deltas: rows)
    }

    func endSending() {
        guard let own: Sending = sending.take() else { return }
        for (_, shard) in own.shards { shard.assumeIsolated { [epoch = own.epoch] in $0.unpin(epoch) } }
    }
}

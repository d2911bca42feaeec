internal import Dataflow
internal import Log

/// Tells the *shards* on one worker, each of which holds that worker's rows of one view, which version their new rows
/// belong to, and which old versions they may forget. Rows are versioned by *epoch*, a numbered step of the pipeline,
/// so that queries can read a finished epoch while the next one is computed. There may be thousands of shards. So they
/// share this clock, and it visits only those that have changed recently.
///
/// SAFETY: a dataflow and its shards share one thread, and nothing else refers to the clock.
final class ShardClock: @unchecked Sendable {
    /// The epoch of arriving rows.
    private(set) var epoch: Epoch = ViewShard.replayEpoch
    /// Versions below this will never be read again.
    private(set) var forgetBefore: Epoch = .min
    /// Set by a shard that has too many old rows to free them in one go.
    var isBehind: Bool = false
    /// The relations whose shards were told in this step to retract rows that they do not have.
    var lacking: Set<RelationID> = []
    /// The shards that keep changes.
    private var changed: [Weak] = []

    private struct Weak {
        weak var shard: ViewShard?
    }

    func begin(epoch: Epoch, forgetBefore: Epoch) {
        self.epoch = epoch
        if exchange(&self.forgetBefore, with: forgetBefore) != forgetBefore || isBehind { catchUp() }
    }

    func catchUp() {
        isBehind = false
        for place in changed.indices.reversed() {
            let keepsChanges: Bool? = changed[place].shard?.onOwnThread(with: ()) { shard, _ in
                shard.isNoted = shard.catchUp()
                return shard.isNoted
            }
            guard keepsChanges != true else { continue }
            changed.swapAt(place, changed.count - 1)
            changed.removeLast()
        }
    }

    func note(_ shard: isolated ViewShard) {
        if !exchange(&shard.isNoted, with: true) { changed.append(Weak(shard: shard)) }
    }
}

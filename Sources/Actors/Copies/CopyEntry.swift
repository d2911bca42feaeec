internal import Dataflow
internal import Log
internal import Synchronization

// Recovering from a node's failure takes seconds, and queries need the rows of every node. So another node keeps a
// read-only *copy* of each node's views and tables, and answers for it meanwhile. This file has the messages
// (*entries*) that keep such a copy up to date, and the queue in which they wait to be sent. A *shard* is one worker
// thread's part of a view or table, and an *epoch* is a numbered step of the pipeline.

/// One change to the read-only copy that another node keeps of a relation's shards. A ``CopyFeed`` makes entries, and
/// ``ShardCopies`` applies them in order. See docs/decisions/0140-copies-of-shards.md.
struct CopyEntry: Sendable {
    enum Action: Sendable {
        /// The copy drops all relations.
        case reset
        /// The copy of a shard begins. Later `rows` entries hold its rows at `epoch`, and `changes` the epochs after
        /// it.
        case begin(types: [DataType], key: [Int], epoch: Epoch)
        case rows
        /// All shards of the relation have all their rows.
        case complete
        case changes(epoch: Epoch, forgetBefore: Epoch)
        case drop
    }

    var action: Action
    var relation: RelationID = ""
    var worker: Int = 0
    var kind: ShardSet.Kind = .views
    var deltas: [Delta] = []

    /// Whether a copy that lacks this entry would answer queries with wrong rows.
    var changesAnswers: Bool {
        switch action {
        case .reset, .changes, .drop: true
        case .begin, .rows, .complete: false
        }
    }
}

/// The entries that a node's workers have made for its copy, until they are sent. They are numbered from 1.
package final class CopyOutbox: Sendable {
    private struct State {
        var entries: [CopyEntry] = []
        var bytes: Int = 0
        var count: Int64 = 0
        var needed: Int64 = 0
        var round: Int = 0
    }

    private let state = Mutex(State())
    /// Notified when there are entries.
    package let updates = AsyncSignal()

    /// If more bytes wait, the copy cannot keep up and begins anew.
    private static let bytesMax: Int = 64 << 20

    package init() { reset() }

    /// The number of the last entry that the copy must have before it may answer queries.
    package var needed: Int64 { state.withLock { $0.needed } }

    /// Counts the resets. Entries that were made for an earlier round are dropped.
    var round: Int { state.withLock { $0.round } }

    package func reset() {
        state.withLock { state in
            state = State(
                entries: [CopyEntry(action: .reset)], count: state.count + 1, needed: state.count + 1,
                round: state.round + 1)
        }
        updates.notify()
    }

    func add(_ entries: [CopyEntry], round: Int) {
        guard !entries.isEmpty else { return }
        let isOverfull: Bool = state.withLock { state in
            guard round == state.round else { return false }
            for entry in entries {
                state.entries.append(entry)
                state.bytes += entry.deltas.reduce(0) { $0 + $1.byteCount }
                state.count += 1
                if entry.changesAnswers { state.needed = state.count }
            }
            return state.bytes > Self.bytesMax
        }
        if isOverfull { reset() } else { updates.notify() }
    }

    /// Removes all waiting entries, and returns them for sending.
    package func take() -> CopyBatch {
        let (entries, last): ([CopyEntry], Int64) = state.withLock { state in
            state.bytes = 0
            return (exchange(&state.entries, with: []), state.count)
        }
        return CopyBatch(entries, last: last)
    }
}

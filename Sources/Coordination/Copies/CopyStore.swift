internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Each node holds a part of every view's rows, its shards. So that queries go on when a node fails, another node keeps
/// a copy of these shards in memory. This type is the receiving side: it keeps this node's copies of other nodes'
/// shards, and answers reads from them while their owners do not. ``CopySender``s on those nodes send the changes, and
/// ``answer(_:)`` handles all their messages.
///
/// Copies use only spare memory, and are dropped when the process needs it.
final class CopyStore: Sendable {
    private struct Key: Hashable {
        let generation: Generation
        let place: Int
    }

    private struct State {
        var copies: [Key: ShardCopies] = [:]
        /// The oldest generation that queries still see. Copies of earlier generations are refused.
        var oldest: Generation = 0
        /// The last result of ``CopyStore/room``, and when it was found, in nanoseconds.
        var room: (bytes: Int, time: Int64) = (0, 0)
    }

    private let state = Mutex(State())
    private let memory: MemoryBudget

    /// For how many nanoseconds ``room`` is cached, because asking the kernel in each epoch would cost too much.
    private static let roomTime: Int64 = 100_000_000

    init(memory: MemoryBudget) { self.memory = memory }

    func forget(before generation: Generation) {
        let gone: [ShardCopies] = state.withLock { state in
            state.oldest = generation
            defer { state.copies = state.copies.filter { $0.key.generation >= generation } }
            return state.copies.filter { $0.key.generation < generation }.map(\.value)
        }
        // Large copies take a while to free, which the caller must not wait for.
        for copies in gone { Task { await copies.removeAll() } }
    }

    /// How many more bytes copies may take. Copies may grow only while the whole process uses less than half of the
    /// memory budget for views.
    private var room: Int {
        let now: Int64 = MonotonicClock.nanoseconds
        return state.withLock { state in
            if now - state.room.time > Self.roomTime {
                state.room = (ProcessMemory.isShort ? .min : memory.views / 2 - ProcessMemory.ownBytes, now)
            }
            return state.room.bytes
        }
    }

    /// Drops all copies if the process has grown well beyond their room.
    func giveWay() async {
        guard room < -memory.views / 8 else { return }
        for copies in state.withLock({ Array($0.copies.values) }) { await copies.removeAll() }
    }

    func answer(_ message: CopyMessage) async throws(CoordinationError) -> [UInt8] {
        switch message {
        case .ping: return []
        case .entries(let origin, let batch):
            await giveWay()
            let isAccepted: Bool = await copies(of: origin)?.accept(batch) == true
            return CopyMessage.Receipt(room: isAccepted ? max(room, 0) : nil).bytes
        case .read(let place, let needed, let bytes):
            let request = try ShardRequest(bytes)
            let (generation, relation): (Generation, RelationID) = request.subject
            guard let copies: ShardCopies = state.withLock({ $0.copies[Key(generation: generation, place: place)] }),
                let shards: [ShardSet] = await copies.shards(having: relation, upTo: needed)
            else { throw CoordinationError(.superseded, "this node has no copy of \"\(relation.label)\"") }
            return try await request.answer(by: ShardReader(workers: copies.workers, shards: shards, memory: memory))
        }
    }

    private func copies(of origin: CopyMessage.Origin) -> ShardCopies? {
        state.withLock { state in
            let key = Key(generation: origin.generation, place: origin.place)
            guard key.generation >= state.oldest, origin.workers.count <= VNode.countMax else { return nil }
            if state.copies[key] == nil { state.copies[key] = ShardCopies(of: origin.workers) }
            return state.copies[key]
        }
    }
}

internal import Dataflow
internal import Synchronization

/// A bounded queue between a worker that saves its state for a snapshot and the ``SnapshotStore``, which writes the
/// file on another thread. It lets the worker go on computing views while the disk is busy.
///
/// The worker calls ``begin()``, ``put(_:_:)`` and ``end(_:growth:)``, and the store calls ``next(_:)``. The queue
/// serves one snapshot after the other, and ignores calls with an earlier snapshot's number.
///
/// When the queue is full, the worker pauses its saving. Only two things exceed the limit: keys that must be saved now
/// because they are about to change, and state tables that are saved in one go. These wait in a *backlog*, which can
/// overflow to disk. If the backlog has no room, the snapshot is given up.
final class SnapshotQueue: Sendable {
    private struct State {
        /// The number of the current snapshot. A reader of an earlier one gets nothing more.
        var number = 0
        /// The bytes of a chunk are in `kept` if it is a backlog.
        var blocks: [(chunk: SnapshotFileWriter.Chunk, kept: ColumnBuffer?)] = []
        var area: BacklogArea = BacklogArea()
        var cold: [StateBlock] = []
        var bytes = 0
        /// The worker has put everything in.
        var isEnded = false
        var growth = 0.0
        /// Whether the worker has closed before it finished the snapshot.
        var isCut = false
        /// Whether the store has stopped reading. Later blocks of the snapshot are dropped.
        var isAbandoned = false
        /// The disk was too slow for the changes that came.
        var isOverfull = false
    }

    private let state = Mutex(State())
    private let signal = AsyncSignal()
    /// Called when there is room again.
    private let wake: @Sendable () -> Void

    /// The store is woken only for this many bytes, or at the end, because each wake-up takes a core from a worker.
    private static let wakeBytes = 512 << 10
    /// The worker pauses when this many bytes wait.
    private static var bytesMax: Int { min(16 << 20, (ProcessMemory.bytesMax ?? .max) / 64) }
    /// Bytes of rows that wait at most, unless they can go to disk.
    private static let bytesMost = 256 << 20

    init(wake: @escaping @Sendable () -> Void) { self.wake = wake }

    /// Begins the next snapshot, and drops what is left of the previous one.
    func begin() {
        state.withLock { $0 = State(number: $0.number + 1) }
        signal.notify()
    }

    /// The number of the snapshot that is being put in.
    var number: Int { state.withLock { $0.number } }

    /// Adds a block. The rows are encoded on the worker's thread, where they are still in the CPU's cache.
    ///
    /// Another dataflow may still be writing a snapshot that has failed. Its blocks have another `number`, and are
    /// dropped.
    func put(_ block: StateBlock, _ number: Int) {
        guard number == self.number else { return }
        if block.cold != nil { return state.withLock { $0.cold.append(block) } }
        let chunk = SnapshotFileWriter.Chunk(block, packs: true)
        let isWorthIt = state.withLock { state in
            guard !state.isAbandoned, !state.isOverfull else { return false }
            state.bytes += chunk.bytes.count
            if state.bytes > 2 * Self.bytesMax {
                var head: SnapshotFileWriter.Chunk = chunk
                head.bytes = []
                state.blocks.append((head, chunk.bytes.withUnsafeBytes { state.area.keep($0) }))
            } else {
                state.blocks.append((chunk, nil))
            }
            let disk: StateDisk = .backlog
            guard state.bytes > Self.bytesMost, disk.memoryMax == nil || disk.problem != nil else {
                return state.bytes >= Self.wakeBytes
            }
            state.area = BacklogArea()
            (state.isOverfull, state.blocks, state.bytes) = (true, [], 0)
            return true
        }
        if isWorthIt { signal.notify() }
    }

    /// Removes and returns the blocks that name files of cold state (state that was spilled to disk). They all come
    /// when a snapshot begins.
    func takeCold(_ number: Int) -> [StateBlock] {
        state.withLock { $0.number == number ? exchange(&$0.cold, with: []) : [] }
    }

    var isFull: Bool { state.withLock { $0.bytes >= Self.bytesMax } }

    /// The fraction of the finished snapshot's rows that are new state. The other rows replace earlier ones.
    var growth: Double { state.withLock { $0.growth } }

    func end(_ number: Int, growth: Double) {
        guard number == self.number else { return }
        state.withLock { ($0.isEnded, $0.growth) = (true, growth) }
        signal.notify()
    }

    /// Ends the snapshot as incomplete, because the worker is closing.
    func cut() {
        state.withLock { ($0.isCut, $0.isEnded) = (true, true) }
        signal.notify()
    }

    /// Why a snapshot will never be whole. nil if nothing is missing so far.
    func problem(_ number: Int) -> String? {
        state.withLock { state in
            if state.isCut || state.number != number { return "its workers have ended" }
            return state.isOverfull ? "the state changed faster than the disk could write the snapshot" : nil
        }
    }

    /// Waits for the next chunks of a snapshot. Returns nil when no more will come.
    func next(_ number: Int) async -> [SnapshotFileWriter.Chunk]? {
        while true {
            let (blocks, isEnded) = state.withLock { state -> ([SnapshotFileWriter.Chunk], Bool) in
                guard state.number == number else { return ([], true) }
                var chunks: [SnapshotFileWriter.Chunk] = []
                var bytes: Int = 0
                for (chunk, kept) in state.blocks where bytes < Self.bytesMax / 4 {
                    var chunk: SnapshotFileWriter.Chunk = chunk
                    if let kept { chunk.bytes = Array(UnsafeRawBufferPointer(start: kept.base, count: kept.capacity)) }
                    chunks.append(chunk)
                    bytes += chunk.bytes.count
                }
                state.blocks.removeFirst(chunks.count)
                state.bytes -= bytes
                if state.blocks.isEmpty { state.area = BacklogArea() }
                return (chunks, state.isEnded || state.isOverfull)
            }
            if !blocks.isEmpty {
                wake()
                return blocks
            }
            if isEnded || Task.isCancelled { return nil }
            await signal.wait()
        }
    }

    /// Drops the snapshot's waiting and future blocks, because nobody will read them.
    func abandon(_ number: Int) {
        state.withLock { state in
            if state.number == number {
                (state.isAbandoned, state.blocks, state.bytes, state.area) = (true, [], 0, BacklogArea())
                state.cold = []
            }
        }
        wake()
    }
}

internal import Glibc
internal import Synchronization

/// Keeps the files of one ``ColdStore``, the on-disk store for state that exceeds memory. It merges ("compacts") the
/// files on background threads, so that a read has few files to search and deleted rows free their space.
///
/// Each file is a *run*: an immutable list of rows, sorted by the hashes of their keys.
final class ColdFiles: Sendable {
    /// A job that merges some neighbouring files into one.
    final class Compaction: Sendable {
        fileprivate let isCancelled: Atomic<Bool> = Atomic(false)
        /// The result of the job, or nil while it runs.
        let outcome: Mutex<Result<[ColdPart], StateError>?> = Mutex(nil)
    }

    private struct State {
        var parts: [ColdPart] = []
        var running: [(job: Compaction, places: Range<Int>)] = []
        var isClosed: Bool = false
    }

    private let disk: ColdDisk
    private let state: Mutex<State> = Mutex(State())

    /// The number of runs of similar size that one compaction merges.
    private static let fanIn: Int = 4
    /// Once this many files wait for a compaction, the worker's own thread compacts them. That slows the worker down to
    /// what the disk can take.
    private static let waitingMax: Int = 16
    /// Bytes go to the disk in steps of this size. The log's syncs may have to wait for such a step.
    private static let unsyncedBytesMax: Int = 8 << 20

    init(on disk: ColdDisk) { self.disk = disk }

    var parts: [ColdPart] { state.withLock { $0.parts } }

    var isCompacting: Bool { state.withLock { !$0.running.isEmpty } }

    func close() {
        state.withLock { state in
            Self.cancel(&state)
            state.isClosed = true
        }
    }

    private static func cancel(_ state: inout State) {
        for (job, _) in exchange(&state.running, with: []) { job.isCancelled.store(true, ordering: .relaxed) }
    }

    func add(older: [ColdPart]) {
        state.withLock { state in
            Self.cancel(&state)
            state.parts = older + state.parts
        }
    }

    func add(newer: [ColdPart]) { state.withLock { $0.parts += newer } }

    /// How many of the newest runs are worth merging: each is at most a little larger than the newer ones together.
    static func alike(_ parts: ArraySlice<ColdPart>) -> Int {
        var (count, bytes): (Int, Int) = (0, 0)
        for part in parts.reversed() {
            guard count < 2 || part.run.size <= bytes + bytes / 4 else { break }
            (count, bytes) = (count + 1, bytes + part.run.size)
        }
        return count >= fanIn ? count : parts.count >= waitingMax ? parts.count / 2 : 0
    }

    /// Returns how many of the newest runs to merge. All runs are merged once the newer runs may have replaced most
    /// rows, so the files take less than twice the size of the state.
    private static func due(_ parts: [ColdPart], from first: Int) -> Int {
        guard first == 0 else { return alike(parts[first...]) }
        let repeated: (bytes: Int, keys: Int) = parts.repeated
        let isStale: Bool = repeated.bytes > parts.byteCount * 3 / 8 || repeated.keys > parts.keyCount / 2
        return isStale ? parts.count : alike(parts[...])
    }

    /// Begins a compaction if one is due, and if the node has a thread and room for it.
    func compact() {
        let hasThread: Bool = disk.counters.compactions < ColdDisk.compactionsMax
        let work: (() -> Void)? = state.withLock { state in
            let (first, end): (Int, Int) = (state.running.map(\.places.upperBound).max() ?? 0, state.parts.count)
            guard !state.isClosed, hasThread || end - first >= Self.waitingMax else { return nil }
            let few: Int = Self.alike(state.parts[first...])
            for count in [hasThread ? Self.due(state.parts, from: first) : few, few] where count > 1 {
                do throws(StateError) {
                    try disk.checkSpace(for: Array(state.parts.suffix(count)).byteCount)
                } catch { continue }
                return begin(Compaction(), end - count..<end, &state)
            }
            return nil
        }
        if let work { if hasThread { SecondThread.detach(work) } else { work() } }
    }

    /// Rewrites all files in the background, so that no trace of deleted rows remains.
    func rewrite() -> Compaction {
        let job: Compaction = Compaction()
        let work: @Sendable () -> Void = state.withLock { state in
            Self.cancel(&state)
            return begin(job, state.parts.indices, &state)
        }
        disk.rewrites.add(work)
        return job
    }

    private func begin(_ job: Compaction, _ places: Range<Int>, _ state: inout State) -> @Sendable () -> Void {
        state.running.append((job, places))
        disk.count { $0.compactions += 1 }
        return { [inputs = Array(state.parts[places])] in
            let outcome: Result<[ColdPart], StateError> = Result { () throws(StateError) in
                try self.merge(inputs, areAll: places.lowerBound == 0, job)
            }
            self.finish(job, outcome)
        }
    }

    private func merge(_ inputs: [ColdPart], areAll: Bool, _ job: Compaction) throws(StateError) -> [ColdPart] {
        let writer: ColdRunWriter = ColdRunWriter(
            on: disk, descriptor: try disk.makeFile(), keys: inputs.keyCount, bytes: inputs.byteCount)
        var synced: Int = 0
        writer.pace = { [disk] (descriptor, written) throws(StateError) in
            if job.isCancelled.load(ordering: .relaxed) { throw StateError("the state has gone meanwhile") }
            guard written - synced >= Self.unsyncedBytesMax else { return }
            guard fdatasync(descriptor) == 0 else { throw StateError(number: errno) }
            synced = written
            try disk.checkSpace(for: 0)
        }
        return try inputs.merged(into: writer, addsUp: true, areAll: areAll, on: disk)
    }

    private func finish(_ job: Compaction, _ outcome: Result<[ColdPart], StateError>) {
        state.withLock { state in
            guard let index: Int = state.running.firstIndex(where: { $0.job === job }) else { return }
            let places: Range<Int> = state.running.remove(at: index).places
            guard case .success(let made) = outcome else { return }
            state.parts.replaceSubrange(places, with: made)
            for later in index..<state.running.count {
                let (own, fewer): (Range<Int>, Int) = (state.running[later].places, places.count - made.count)
                state.running[later].places = own.lowerBound - fewer..<own.upperBound - fewer
            }
        }
        job.outcome.withLock { $0 = outcome }
        disk.count { $0.compactions -= 1 }
        switch outcome {
        case .success(let made):
            disk.count { $0.compactedBytes += made.byteCount }
            compact()
        case .failure(let error): if error.number != 0 { disk.note(problem: error.message) }
        }
    }
}

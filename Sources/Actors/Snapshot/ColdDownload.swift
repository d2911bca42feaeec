internal import Dataflow
internal import Glibc
internal import Synchronization

/// Downloads a file of *cold* state from a snapshot in a bucket, while the file is already in use. Cold state is
/// operator state that was moved to disk because it did not fit into memory. It may be so large that a recovering node
/// should not wait for all of it. So the chunks that a reader needs are fetched first, and the others follow in the
/// background.
final class ColdDownload: ColdSource {
    private enum Chunk { case missing, underWay, here }

    private struct State {
        var chunks: [Chunk]
        var underWay: Int = 0
        /// No earlier chunk is missing.
        var next: Int = 0
        /// The error of the last request, or nil if it succeeded.
        var failure: SnapshotError?
    }

    private let copy: BucketCopy
    /// Whether the chunks that nobody has asked for are downloaded too.
    private let fillsAll: Bool
    private let state: Mutex<State>

    private static let chunkBytes: Int = 1 << 20
    /// The most requests at once for chunks that nobody needs yet (`idleMax`), and for chunks needed soon (`soonMax`).
    private static let (idleMax, soonMax): (Int, Int) = (2, 16)
    /// Counts the running requests of all files. While there are many, none begins for a chunk that nobody needs.
    private static let requests: Atomic<Int> = Atomic(0)
    /// How long a reader waits for a bucket that keeps failing.
    private static let timeout: Duration = .seconds(60)

    /// Opens the file and fetches its index. It blocks the calling thread.
    ///
    /// - Parameter fillsAll: whether the other chunks are downloaded in the background. That is useless if the parts
    ///   with this node's keys were fetched in advance.
    static func open(_ copy: BucketCopy, on disk: ColdDisk?, fillsAll: Bool) throws(SnapshotError) -> ColdRun {
        do throws(StateError) {
            let download = ColdDownload(copy, fillsAll: fillsAll)
            let run = try ColdRun(descriptor: copy.descriptor, size: copy.size, on: disk, source: download)
            try SnapshotFile.name(run, after: copy.name)
            return run
        } catch {
            throw SnapshotError("\(copy.address): \(error)", isTemporary: error.number != 0)
        }
    }

    private init(_ copy: BucketCopy, fillsAll: Bool) {
        self.copy = copy
        self.fillsAll = fillsAll
        state = Mutex(State(chunks: Array(repeating: .missing, count: Self.chunks(0..<copy.size).count)))
    }

    private static func chunks(_ bytes: Range<Int>) -> Range<Int> {
        bytes.lowerBound / chunkBytes..<(bytes.upperBound + chunkBytes - 1) / chunkBytes
    }

    var isComplete: Bool { copy.has(0..<copy.size) }

    func prefetch(_ bytes: Range<Int>) {
        if !copy.has(bytes) { state.withLock { begin(Self.chunks(bytes), most: Self.soonMax, &$0) } }
    }

    func wait(for bytes: Range<Int>) throws(StateError) {
        let end: ContinuousClock.Instant = .now + Self.timeout
        while !copy.has(bytes) {
            let failure: SnapshotError? = state.withLock { state in
                begin(Self.chunks(bytes), most: Self.soonMax + 1, &state)
                return state.failure
            }
            if let failure, !failure.isTemporary || .now > end {
                var error: StateError = StateError(failure.message)
                error.file = copy.name
                error.number = failure.isTemporary ? ETIMEDOUT : 0
                throw error
            }
            usleep(500)  // tidy: allow, readers have threads of their own
        }
    }

    private func begin(_ chunks: Range<Int>, most: Int, _ state: inout State) {
        for chunk in chunks where state.chunks[chunk] == .missing {
            guard state.underWay < most, state.failure?.isTemporary != false else { return }
            state.chunks[chunk] = .underWay
            state.underWay += 1
            let pause: Duration = state.failure == nil ? .zero : .seconds(1)
            // The reference is weak, so the download stops when the file's last user is gone.
            Task { [weak self, copy] in
                do {
                    if pause > .zero { try await Task.sleep(for: pause) }
                    ColdDownload.requests.add(1, ordering: .relaxed)
                    defer { ColdDownload.requests.subtract(1, ordering: .relaxed) }
                    try await copy.fetch([chunk * ColdDownload.chunkBytes..<(chunk + 1) * ColdDownload.chunkBytes])
                    self?.finish(chunk, nil)
                } catch { self?.finish(chunk, error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)) }
                while ColdDownload.requests.load(ordering: .relaxed) >= ColdDownload.soonMax {
                    try await Task.sleep(for: .milliseconds(20))
                }
                self?.goOn()
            }
        }
    }

    private func finish(_ chunk: Int, _ failure: SnapshotError?) {
        state.withLock { state in
            (state.chunks[chunk], state.failure) = (failure == nil ? .here : .missing, failure)
            state.underWay -= 1
        }
    }

    private func goOn() {
        guard fillsAll else { return }
        state.withLock { state in
            while state.next < state.chunks.count, state.chunks[state.next] == .here { state.next += 1 }
            begin(state.next..<state.chunks.count, most: Self.idleMax, &state)
        }
    }
}

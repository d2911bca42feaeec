internal import Dataflow
internal import Glibc
internal import Synchronization

/// Decides in which order a file of cold state comes from a bucket. The file is used meanwhile, so the pieces that a reader needs
/// come first.
final class ColdDownload: ColdSource {
    private enum Piece { case missing, underWay, here }

    private struct State {
        var pieces: [Piece]
        var underWay: Int = 0
        /// No earlier piece is missing.
        var next: Int = 0
        /// Of the last request.
        var failure: SnapshotError?
    }

    private let copy: BucketCopy
    /// Whether it also fetches the pieces that nobody has asked for.
    private let fillsAll: Bool
    private let state: Mutex<State>

    private static let pieceBytes: Int = 1 << 20
    /// So many requests run for pieces that nobody needs yet, and for those that will be needed soon.
    private static let (idleMax, soonMax): (Int, Int) = (2, 16)
    /// The requests of all files. While there are many, none begins for a piece that nobody needs.
    private static let requests: Atomic<Int> = Atomic(0)
    /// A reader waits so long for a bucket that fails.
    private static let patience: Duration = .seconds(60)

    /// Fetches the file's index, on a thread that may block.
    ///
    /// - Parameter fillsAll: whether the rest follows unasked. That is of no use for a copy that has the node's vnodes already.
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
        state = Mutex(State(pieces: Array(repeating: .missing, count: Self.pieces(0..<copy.size).count)))
    }

    private static func pieces(_ bytes: Range<Int>) -> Range<Int> {
        bytes.lowerBound / pieceBytes..<(bytes.upperBound + pieceBytes - 1) / pieceBytes
    }

    var isComplete: Bool { copy.has(0..<copy.size) }

    func prefetch(_ bytes: Range<Int>) {
        if !copy.has(bytes) { state.withLock { begin(Self.pieces(bytes), most: Self.soonMax, &$0) } }
    }

    func wait(for bytes: Range<Int>) throws(StateError) {
        let end: ContinuousClock.Instant = .now + Self.patience
        while !copy.has(bytes) {
            let failure: SnapshotError? = state.withLock { state in
                begin(Self.pieces(bytes), most: Self.soonMax + 1, &state)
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

    private func begin(_ pieces: Range<Int>, most: Int, _ state: inout State) {
        for piece in pieces where state.pieces[piece] == .missing {
            guard state.underWay < most, state.failure?.isTemporary != false else { return }
            state.pieces[piece] = .underWay
            state.underWay += 1
            let pause: Duration = state.failure == nil ? .zero : .seconds(1)
            // It ends with the run's last user.
            Task { [weak self, copy] in
                do {
                    if pause > .zero { try await Task.sleep(for: pause) }
                    ColdDownload.requests.add(1, ordering: .relaxed)
                    defer { ColdDownload.requests.subtract(1, ordering: .relaxed) }
                    try await copy.fetch([piece * ColdDownload.pieceBytes..<(piece + 1) * ColdDownload.pieceBytes])
                    self?.finish(piece, nil)
                } catch { self?.finish(piece, error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)) }
                while ColdDownload.requests.load(ordering: .relaxed) >= ColdDownload.soonMax {
                    try await Task.sleep(for: .milliseconds(20))
                }
                self?.goOn()
            }
        }
    }

    private func finish(_ piece: Int, _ failure: SnapshotError?) {
        state.withLock { state in
            (state.pieces[piece], state.failure) = (failure == nil ? .here : .missing, failure)
            state.underWay -= 1
        }
    }

    private func goOn() {
        guard fillsAll else { return }
        state.withLock { state in
            while state.next < state.pieces.count, state.pieces[state.next] == .here { state.next += 1 }
            begin(state.next..<state.pieces.count, most: Self.idleMax, &state)
        }
    }
}

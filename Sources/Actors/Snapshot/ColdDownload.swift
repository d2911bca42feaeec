internal import Dataflow
internal import Glibc
internal import Synchronization

/// A file of cold state on its way from a bucket. It is used meanwhile: the pieces that a reader needs come first.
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

    private let bucket: any SnapshotBucket
    private let name: String
    private let size: Int
    private let descriptor: Int32
    private let state: Mutex<State>

    private static let pieceBytes: Int = 1 << 20
    /// So many requests run for pieces that nobody needs yet, and for those that will be needed soon.
    private static let (idleMax, soonMax): (Int, Int) = (2, 16)
    /// The requests of all files. While there are many, none begins for a piece that nobody needs.
    private static let requests: Atomic<Int> = Atomic(0)
    /// A reader waits so long for a bucket that fails.
    private static let patience: Duration = .seconds(60)

    /// Fetches only the index. The local file has no name, and cannot get one while it has holes.
    static func open(_ name: String, size: Int, from bucket: any SnapshotBucket, into folder: String, on disk: ColdDisk)
        throws(SnapshotError) -> ColdRun
    {
        do throws(StateError) {
            let download: ColdDownload = try ColdDownload(name, size, bucket, folder)
            let run: ColdRun = try ColdRun(descriptor: download.descriptor, size: size, on: disk, source: download)
            try SnapshotFile.name(run, after: name)
            return run
        } catch {
            throw SnapshotError("\(bucket.address)\(name): \(error)", isTemporary: error.number != 0)
        }
    }

    private init(_ name: String, _ size: Int, _ bucket: any SnapshotBucket, _ folder: String) throws(StateError) {
        var path: [CChar] = Array("\(folder)/fetch-XXXXXX".utf8CString)
        let file: Int32 = mkstemp(&path)
        guard file >= 0 else { throw StateError(number: errno) }
        unlink(path)
        (self.name, self.size, self.bucket, descriptor) = (name, size, bucket, file)
        state = Mutex(State(pieces: Array(repeating: .missing, count: Self.pieces(0..<size).count)))
    }

    deinit { close(descriptor) }

    private static func pieces(_ bytes: Range<Int>) -> Range<Int> {
        bytes.lowerBound / pieceBytes..<(bytes.upperBound + pieceBytes - 1) / pieceBytes
    }

    func prefetch(_ bytes: Range<Int>) { state.withLock { begin(Self.pieces(bytes), most: Self.soonMax, &$0) } }

    func wait(for bytes: Range<Int>) throws(StateError) {
        let (wanted, end): (Range<Int>, ContinuousClock.Instant) = (Self.pieces(bytes), .now + Self.patience)
        while true {
            let (isHere, failure): (Bool, SnapshotError?) = state.withLock { state in
                begin(wanted, most: Self.soonMax + 1, &state)
                return (state.pieces[wanted].allSatisfy { $0 == .here }, state.failure)
            }
            if isHere { return }
            if let failure, !failure.isTemporary || .now > end {
                var error: StateError = StateError(failure.message)
                (error.file, error.number) = (name, failure.isTemporary ? ETIMEDOUT : 0)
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
            let bytes: Range<Int> = piece * Self.pieceBytes..<min((piece + 1) * Self.pieceBytes, size)
            let pause: Duration = state.failure == nil ? .zero : .seconds(1)
            // It ends with the run's last user.
            Task { [weak self, bucket, name] in
                do {
                    if pause > .zero { try await Task.sleep(for: pause) }
                    ColdDownload.requests.add(1, ordering: .relaxed)
                    defer { ColdDownload.requests.subtract(1, ordering: .relaxed) }
                    let content: [UInt8] = try await bucket.read(name, bytes)
                    try self?.write(content, at: bytes.lowerBound)
                    self?.finish(piece, nil)
                } catch { self?.finish(piece, error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)) }
                while ColdDownload.requests.load(ordering: .relaxed) >= ColdDownload.soonMax {
                    try await Task.sleep(for: .milliseconds(20))
                }
                self?.goOn()
            }
        }
    }

    private func write(_ content: [UInt8], at offset: Int) throws(SnapshotError) {
        let count: Int = pwrite(descriptor, content, content.count, offset)
        guard count != content.count else { return }
        let reason: StateError = StateError(number: count < 0 ? errno : ENOSPC)
        throw SnapshotError("its copy cannot be written: \(reason)", isTemporary: true)
    }

    private func finish(_ piece: Int, _ failure: SnapshotError?) {
        state.withLock { state in
            (state.pieces[piece], state.failure) = (failure == nil ? .here : .missing, failure)
            state.underWay -= 1
        }
    }

    private func goOn() {
        state.withLock { state in
            while state.next < state.pieces.count, state.pieces[state.next] == .here { state.next += 1 }
            begin(state.next..<state.pieces.count, most: Self.idleMax, &state)
        }
    }
}

internal import Glibc
internal import Synchronization

/// A local copy of one of a bucket's snapshot files. It has only the pieces that were asked for, and no name.
final class BucketCopy: Sendable {
    let name: String
    let size: Int
    let descriptor: Int32
    private let bucket: any SnapshotBucket
    /// For each piece, whether it is here.
    private let pieces: Mutex<[Bool]>

    private static let pieceBytes: Int = 32 << 10
    /// One request has so many neighbouring pieces at most, and so many requests run at once.
    private static let piecesPerRequest: Int = 128
    private static let requestsMax: Int = 8

    /// Begins without any piece.
    init(_ name: String, size: Int, from bucket: any SnapshotBucket, in folder: String) throws(SnapshotError) {
        var path: [CChar] = Array("\(folder)/fetch-XXXXXX".utf8CString)
        let file: Int32 = mkstemp(&path)
        guard file >= 0 else { throw SnapshotError("\(folder)/\(name)", "cannot be made", errno) }
        unlink(path)
        self.name = name
        self.size = size
        self.bucket = bucket
        descriptor = file
        pieces = Mutex(Array(repeating: false, count: Self.pieces(of: 0..<size).count))
    }

    /// Keeps a whole file that this node has written.
    init(_ name: String, keeping file: SnapshotFile.OpenFile, from bucket: any SnapshotBucket) throws(SnapshotError) {
        let own: Int32 = fcntl(file.descriptor, F_DUPFD_CLOEXEC, 0)
        guard own >= 0 else { throw SnapshotError(name, "cannot be kept open", errno) }
        self.name = name
        self.bucket = bucket
        size = file.size
        descriptor = own
        pieces = Mutex(Array(repeating: true, count: Self.pieces(of: 0..<file.size).count))
    }

    deinit { close(descriptor) }

    private static func pieces(of bytes: Range<Int>) -> Range<Int> {
        bytes.lowerBound / pieceBytes..<(bytes.upperBound + pieceBytes - 1) / pieceBytes
    }

    /// What messages call the file.
    var address: String { bucket.address + name }

    func has(_ bytes: Range<Int>) -> Bool {
        pieces.withLock { !$0[Self.pieces(of: bytes.clamped(to: 0..<size))].contains(false) }
    }

    /// The ranges of bytes to ask the bucket for.
    private func missing(of ranges: [Range<Int>]) -> [Range<Int>] {
        let wanted: [Int] = pieces.withLock { here in
            Set(ranges.flatMap { Self.pieces(of: $0.clamped(to: 0..<size)).filter { !here[$0] } }).sorted()
        }
        var runs: [Range<Int>] = []
        for piece in wanted {
            if let last: Range<Int> = runs.last, last.upperBound == piece, last.count < Self.piecesPerRequest {
                runs[runs.count - 1] = last.lowerBound..<piece + 1
            } else {
                runs.append(piece..<piece + 1)
            }
        }
        return runs.map { $0.lowerBound * Self.pieceBytes..<min($0.upperBound * Self.pieceBytes, size) }
    }

    @concurrent func fetch(_ ranges: [Range<Int>]) async throws(SnapshotError) {
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (number, bytes) in missing(of: ranges).enumerated() {
                    if number >= Self.requestsMax { try await group.next() }
                    group.addTask { try self.write(try await self.bucket.read(self.name, bytes), at: bytes) }
                }
                for try await _ in group {}
            }
        } catch {
            throw error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)
        }
    }

    /// The same for a thread that may block.
    func waitFor(_ ranges: [Range<Int>], isOver: () -> Bool) throws(SnapshotError) {
        guard !missing(of: ranges).isEmpty else { return }
        let outcome = Outcome()
        let task: Task<Void, Never> = Task {
            do throws(SnapshotError) {
                try await fetch(ranges)
                outcome.result.withLock { $0 = .success(()) }
            } catch { outcome.result.withLock { $0 = .failure(error) } }
        }
        defer { task.cancel() }
        while !isOver() {
            if let result = outcome.result.withLock({ $0 }) { return try result.get() }
            usleep(500)  // tidy: allow, readers have threads of their own
        }
        throw SnapshotError(name, "is no longer needed")
    }

    private final class Outcome: Sendable {
        let result = Mutex<Result<Void, SnapshotError>?>(nil)
    }

    private func write(_ content: [UInt8], at bytes: Range<Int>) throws(SnapshotError) {
        let count: Int = pwrite(descriptor, content, content.count, bytes.lowerBound)
        guard count == bytes.count else {
            let reason = String(cString: strerror(count < 0 ? errno : ENOSPC))
            throw SnapshotError("the copy of snapshot file \"\(name)\" cannot be written: \(reason)", isTemporary: true)
        }
        pieces.withLock { for piece in Self.pieces(of: bytes) { $0[piece] = true } }
    }

    /// Fetches what a ``SnapshotFile`` reads when it is opened: the two ends, and the index that the footer names.
    func fetchIndex() async throws(SnapshotError) {
        guard size >= SnapshotFile.footerBytes else { return try await fetch([0..<size]) }
        try await fetch([0..<1, size - SnapshotFile.footerBytes..<size])
        var start: UInt64 = 0
        guard pread(descriptor, &start, 8, size - SnapshotFile.footerBytes) == 8 else { return }
        try await fetch([Int(min(UInt64(littleEndian: start), UInt64(size)))..<size])
    }
}

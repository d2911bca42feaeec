internal import Glibc
internal import Synchronization

/// A sparse local copy of a snapshot file that lies in a bucket. A snapshot is the saved state of all operators, and a
/// node that recovers needs only the state of its own keys. So it downloads only these byte ranges of the file, in
/// chunks, into the same offsets of a local file. That file is unlinked, and disappears with this object.
///
/// No chunk is downloaded twice. A request continues when its caller is cancelled, and a later caller waits for that
/// request. So a recovery that interrupts a prefetch uses what is already on its way.
package final class BucketCopy: Sendable {
    let name: String
    let size: Int
    package let descriptor: Int32
    private let bucket: any SnapshotBucket
    private let chunks: Mutex<[Chunk]>

    private enum Chunk { case missing, requested, here }

    private static let chunkBytes: Int = 32 << 10
    /// The most neighbouring chunks in one request. At most `requestsMax` requests of one fetch run at once.
    private static let chunksPerRequest: Int = 128
    private static let requestsMax: Int = 8
    /// How often a caller looks whether the request of another caller has ended.
    private static let pollInterval: Duration = .milliseconds(1)

    /// Creates an empty copy, into which no chunk has been downloaded.
    package init(_ name: String, size: Int, from bucket: any SnapshotBucket, in folder: String) throws(SnapshotError) {
        var path: [CChar] = Array("\(folder)/fetch-XXXXXX".utf8CString)
        let file: Int32 = mkstemp(&path)
        guard file >= 0 else { throw SnapshotError("\(folder)/\(name)", "cannot be made", errno) }
        unlink(path)
        self.name = name
        self.size = size
        self.bucket = bucket
        descriptor = file
        chunks = Mutex(Array(repeating: .missing, count: Self.chunks(of: 0..<size).count))
    }

    /// Keeps a whole file that this node has written.
    init(_ name: String, keeping file: SnapshotFile.OpenFile, from bucket: any SnapshotBucket) throws(SnapshotError) {
        let own: Int32 = fcntl(file.descriptor, F_DUPFD_CLOEXEC, 0)
        guard own >= 0 else { throw SnapshotError(name, "cannot be kept open", errno) }
        self.name = name
        self.bucket = bucket
        size = file.size
        descriptor = own
        chunks = Mutex(Array(repeating: .here, count: Self.chunks(of: 0..<file.size).count))
    }

    deinit { close(descriptor) }

    private static func chunks(of bytes: Range<Int>) -> Range<Int> {
        bytes.lowerBound / chunkBytes..<(bytes.upperBound + chunkBytes - 1) / chunkBytes
    }

    /// The file's address, for messages.
    var address: String { bucket.address + name }

    func has(_ bytes: Range<Int>) -> Bool {
        chunks.withLock { $0[Self.chunks(of: bytes.clamped(to: 0..<size))].allSatisfy { $0 == .here } }
    }

    /// Marks the first run of missing chunks in `wanted` as requested, and returns that run. Its chunks are neighbours,
    /// and fit into one request.
    private func claimRun(among wanted: inout ArraySlice<Int>) -> Range<Int>? {
        chunks.withLock { states in
            wanted = wanted.drop { states[$0] != .missing }
            guard let first: Int = wanted.first else { return nil }
            var end: Int = first
            while wanted.first == end, states[end] == .missing, end - first < Self.chunksPerRequest {
                states[wanted.removeFirst()] = .requested
                end += 1
            }
            return first..<end
        }
    }

    @concurrent package func fetch(_ ranges: [Range<Int>]) async throws(SnapshotError) {
        let wanted: [Int] = Set(ranges.flatMap { Self.chunks(of: $0.clamped(to: 0..<size)) }).sorted()
        do {
            try await requestMissing(wanted[...])
            // The request of another caller may still be running, or may have failed.
            while !ranges.allSatisfy(has) {
                try await Task.sleep(for: Self.pollInterval)
                try await requestMissing(wanted[...])
            }
        } catch {
            throw error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)
        }
    }

    private func requestMissing(_ wanted: ArraySlice<Int>) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            var rest: ArraySlice<Int> = wanted
            var count: Int = 0
            while !rest.isEmpty {
                if count >= Self.requestsMax { try await group.next() }
                try Task.checkCancellation()
                guard let run: Range<Int> = claimRun(among: &rest) else { break }
                group.addTask { try await self.request(run) }
                count += 1
            }
            for try await _ in group {}
        }
    }

    /// Downloads claimed chunks. A cancellation ends only the wait.
    private func request(_ run: Range<Int>) async throws {
        let outcome = Outcome()
        let signal = AsyncSignal()
        Task {
            let bytes: Range<Int> = run.lowerBound * Self.chunkBytes..<min(run.upperBound * Self.chunkBytes, size)
            var state: Chunk = .here
            do throws(SnapshotError) {
                try write(try await bucket.read(name, bytes), at: bytes)
            } catch {
                state = .missing
                outcome.result.withLock { $0 = .failure(error) }
            }
            chunks.withLock { for chunk in run { $0[chunk] = state } }
            signal.notify()
        }
        await signal.wait()
        try Task.checkCancellation()
        try outcome.result.withLock { $0 }?.get()
    }

    /// Fetches the ranges like ``fetch(_:)``, but blocks the calling thread. It throws once `isOver` returns true.
    func waitFor(_ ranges: [Range<Int>], isOver: () -> Bool) throws(SnapshotError) {
        guard !ranges.allSatisfy(has) else { return }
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

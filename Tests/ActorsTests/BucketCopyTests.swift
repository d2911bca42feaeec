// Local copies of a bucket's files: finds chunks that are downloaded twice when a recovery interrupts the fetch ahead, and
// callers that wait for a request which has failed.
import Actors
import Glibc
import Synchronization
import Testing

@Suite struct BucketCopyTests {
    /// Holds its reads until it is opened.
    private final class HeldBucket: SnapshotBucket {
        struct State {
            var reads: [Range<Int>] = []
            var isOpen = false
            var failuresLeft = 0
        }

        let address = "held/"
        let state = Mutex(State())

        func read(_ name: String, _ bytes: Range<Int>) async throws(SnapshotError) -> [UInt8] {
            state.withLock { $0.reads.append(bytes) }
            while !state.withLock({ $0.isOpen }) { await Task.yield() }
            guard state.withLock({ exchange(&$0.failuresLeft, with: 0) }) == 0 else { throw SnapshotError("refused") }
            return bytes.map { UInt8($0 % 251) }
        }

        func put(_ name: String, from path: String) async throws(SnapshotError) { throw SnapshotError("read-only") }
        func get(_ name: String, to path: String) async throws(SnapshotError) { throw SnapshotError("only ranges") }
        func sizes(prefix: String) async throws(SnapshotError) -> [String: Int] { [:] }
        func delete(_ name: String) async throws(SnapshotError) { throw SnapshotError("read-only") }
    }

    @Test(arguments: [0, 1])
    func aLaterCallerUsesTheRequestOfACancelledOne(failures: Int) async throws {
        let bucket = HeldBucket()
        bucket.state.withLock { $0.failuresLeft = failures }
        let size = 100_000
        let copy = try BucketCopy("file", size: size, from: bucket, in: "/tmp")
        let ahead = Task { try await copy.fetch([0..<size]) }
        while bucket.state.withLock({ $0.reads.isEmpty }) { await Task.yield() }
        ahead.cancel()
        await #expect(throws: SnapshotError.self) { try await ahead.value }
        let recovery = Task { try await copy.fetch([0..<size]) }
        bucket.state.withLock { $0.isOpen = true }
        try await recovery.value
        #expect(bucket.state.withLock { $0.reads } == Array(repeating: 0..<size, count: 1 + failures))
        var bytes = [UInt8](repeating: 0, count: size)
        #expect(pread(copy.descriptor, &bytes, size, 0) == size)
        #expect(bytes == (0..<size).map { UInt8($0 % 251) })
    }
}

internal import Glibc
internal import Synchronization

/// A temporary file of row batches, for a query whose sort or answer exceeds memory. The file has no name.
///
/// These files do not count against the disk budget of the views' state, so no query can stop a view. Together they
/// take at most half of the disk's spare room. One thread appends, and any thread may read afterwards.
package final class RowFile: Sendable {
    private let descriptor: Int32
    private let disk: ColdDisk
    private let size: Atomic<Int> = Atomic(0)

    private static let bytesOfAllFiles: Atomic<Int> = Atomic(0)
    private static let closes = BackgroundQueue()

    init(on disk: ColdDisk) throws(QueryError) {
        self.disk = disk
        do throws(StateError) { descriptor = try disk.makeFile() } catch { throw Self.failure(error) }
    }

    deinit {
        // Closing frees the file's blocks, which takes long for a large one.
        Self.closes.add { [descriptor, bytes = size.load(ordering: .relaxed)] in
            close(descriptor)
            Self.bytesOfAllFiles.subtract(bytes, ordering: .relaxed)
        }
    }

    /// Returns the place of the batch in the file.
    func append(_ rows: Delta) throws(QueryError) -> Range<Int> {
        var bytes: [UInt8] = []
        DeltaCodec.encode(rows, to: &bytes)
        let start: Int = size.add(bytes.count, ordering: .relaxed).oldValue
        let taken: Int = Self.bytesOfAllFiles.add(bytes.count, ordering: .relaxed).newValue
        do throws(StateError) { try disk.checkSpace(for: taken) } catch { throw Self.failure(error) }
        let count: Int = pwrite(descriptor, bytes, bytes.count, start)
        guard count == bytes.count else { throw Self.failure(StateError(number: count < 0 ? errno : ENOSPC)) }
        return start..<start + count
    }

    package func rows(at place: Range<Int>) throws(QueryError) -> Delta {
        let bytes: [UInt8] = Array(unsafeUninitializedCapacity: place.count) { buffer, count in
            count = max(pread(descriptor, buffer.baseAddress, place.count, place.lowerBound), 0)
        }
        do throws(DeltaCodecError) {
            if let rows: Delta = try DeltaCodec.decodeAll(bytes).first { return rows }
        } catch { throw Self.failure(StateError("\(error)")) }
        throw Self.failure(StateError(number: EIO))
    }

    private static func failure(_ error: StateError) -> QueryError {
        QueryError(
            code: error.number == ENOSPC ? .diskFull : .ioError,
            message:
                "the answer exceeds memory, and cannot be sorted in the data directory: \(error.message); read fewer rows, or free some disk space"
        )
    }
}

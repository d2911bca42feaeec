internal import Glibc
internal import Synchronization

/// Operator state that exceeds memory goes to files, and these files could use up the process's file descriptors. This
/// type lets them keep at most a quarter of the allowed descriptors open. Further files are mapped into memory, and
/// then closed; ``Mapping`` reads such a file.
enum StateFiles {
    private static let count = Atomic<Int>(0)
    private static let closes = BackgroundQueue()

    /// Whether one more file may stay open. If so, ``close(_:)`` must end it.
    static func admit() -> Bool {
        if count.add(1, ordering: .relaxed).newValue <= Int(getdtablesize()) / 4 { return true }
        count.subtract(1, ordering: .relaxed)
        return false
    }

    /// Closes a file in the background. The last close of an unlinked file frees its disk blocks, and the processing of
    /// records should not wait for that.
    static func close(_ descriptor: Int32) {
        closes.add {
            Glibc.close(descriptor)
            count.subtract(1, ordering: .relaxed)
        }
    }

    /// A file that never changes again, and is read without a descriptor.
    // SAFETY: the mapping is only read.
    final class Mapping: @unchecked Sendable {
        private let base: UnsafeMutableRawPointer
        private let size: Int

        init?(_ descriptor: Int32, size: Int) {
            guard let base = mmap(nil, size, PROT_READ, MAP_SHARED, descriptor, 0), base != MAP_FAILED else {
                return nil
            }
            self.base = base
            self.size = size
            madvise(base, size, MADV_RANDOM)
        }

        deinit { munmap(base, size) }

        /// Hints that these bytes will be read soon. The range must begin at a page boundary.
        func prefetch(_ bytes: Range<Int>) { madvise(base + bytes.lowerBound, bytes.count, MADV_WILLNEED) }

        /// Copies bytes out of the file, and then drops the mapping's pages from the process.
        func read(at offset: Int, into target: UnsafeMutableRawBufferPointer) {
            target.copyMemory(from: UnsafeRawBufferPointer(start: base + offset, count: target.count))
            madvise(base, size, MADV_DONTNEED)
        }
    }
}

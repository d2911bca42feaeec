internal import CDirectReads
internal import Glibc

/// Reads many blocks of a ``ColdRun``, a file of state on disk, at once and bypasses the kernel's page cache.
///
/// When the files are larger than that cache, a block is evicted before it is needed again. Caching the block would
/// then cost more than reading it.
final class DirectReader {
    private let run: ColdRun
    private let descriptor: Int32
    private let buffer: UnsafeMutableRawPointer
    private var hasFailed: Bool = false

    /// Fewer reads do not pay for opening the file again.
    static var readsMin: Int { 8 }
    private static var bufferBytes: Int { 768 << 10 }

    /// nil if the run cannot be read in this way.
    init?(_ run: ColdRun) {
        guard !run.isBeingFetched, let cached: Int32 = run.descriptor, case let own = direct_open(cached), own >= 0
        else { return nil }
        self.run = run
        descriptor = own
        // The buffer is allocated after the guard, because `deinit` does not run if the initialiser fails early.
        buffer = .allocate(byteCount: Self.bufferBytes, alignment: ColdRun.pageBytes)
    }

    deinit {
        close(descriptor)
        buffer.deallocate()
    }

    /// Reads the first of these ranges of blocks, as many as fit, and returns where each lies until the next call.
    ///
    /// The result is empty if the first range is too large, or if the kernel refuses. The caller then falls back to an
    /// ordinary read, which reports any error of the disk.
    func read(_ wanted: some Sequence<Range<Int>>) -> [UnsafeMutableRawPointer] {
        guard !hasFailed else { return [] }
        var ranges: [direct_range] = []
        var used: Int = 0
        for blocks in wanted.prefix(Int(direct_reads_max)) {
            let start: Int = run.offset(of: blocks.lowerBound)
            let count: Int = run.offset(of: blocks.upperBound) - start
            guard used + count <= Self.bufferBytes else { break }
            ranges.append(direct_range(offset: Int64(start), count: count, target: buffer + used))
            used += count
        }
        hasFailed = !ranges.isEmpty && !direct_read(descriptor, ranges, Int32(ranges.count))
        return hasFailed ? [] : ranges.map { $0.target }
    }
}

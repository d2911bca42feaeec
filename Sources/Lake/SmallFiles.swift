/// Frequent writes to an Iceberg table or to the archive leave many small Parquet files, which are slow to read. This
/// decides when the newest files should be merged into one. So that the same data is not rewritten over and over, files
/// are merged only if the result is at least four times as large as the largest of them, and only if they are many or
/// together fill a whole file.
package enum SmallFiles {
    private static let countMin: Int = 8

    /// Given the sizes of files from oldest to newest, returns how many of the newest to merge. 0 means none.
    package static func due(_ sizes: [Int]) -> Int {
        var (total, largest, best): (Int, Int, Int) = (0, 0, 0)
        for (count, size) in zip(1..., sizes.reversed()) {
            guard size < ParquetWriter.fullBytes / 4, total < ParquetWriter.fullBytes else { break }
            (total, largest) = (total + size, max(largest, size))
            if largest <= total / 4, count >= countMin || total >= ParquetWriter.fullBytes { best = count }
        }
        return best
    }
}

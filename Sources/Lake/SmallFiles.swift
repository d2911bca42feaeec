/// Decides when small files are merged into one. Data is written again only if its file thereby grows fourfold, or
/// becomes large.
package enum SmallFiles {
    private static let countMin: Int = 8

    /// How many of the last files to merge. 0 for none.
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

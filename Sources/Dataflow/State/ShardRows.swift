/// The interface through which queries read a *shard*, one worker's share of the rows of a view or table.
///
/// Rows change in numbered steps, called *epochs*, and a query must see all shards at the same epoch. So a shard can be
/// read as of the end of any recent epoch, until it is told to forget that epoch. Its rows have numbers, called
/// *slots*, so that a long scan can proceed range by range. The extension below builds a shard's indexes in short
/// steps.
package protocol ShardRows: AnyObject {
    var types: [DataType] { get }
    /// Columns that identify a row, if known.
    var key: [Int] { get }
    /// Whether ``rows(asOf:key:)`` can find rows.
    var findsByKey: Bool { get }
    /// A number that changes when rows have moved to other slots.
    var layout: Int { get }
    /// One past the last slot that has or had a row.
    var slotEnd: Int32 { get }
    /// The approximate size of all rows.
    var rowBytes: Int { get }
    var indexes: RowIndexes { get }
    /// Set once the rows have moved to disk. This object then also has their indexes.
    var cold: ColdRows? { get }

    /// The rows of some slots. Columns that are not `needed` may lack values, and rows that `prefilter` refuses may be
    /// left out.
    func rows(asOf epoch: Int64, slots: Range<Int32>, needed: Set<Int>?, prefilter: RowPrefilter) -> [Delta]

    /// The rows that have one of these keys, and maybe others. No key may come twice.
    func rows(asOf epoch: Int64, key values: [Column]) -> [Delta]

    /// Returns the rows of slots that an index has named. `others` are rows that have changed since the epoch, so that
    /// the index may no longer list them.
    func rows(asOf epoch: Int64, indexed slots: [Int32], needed: Set<Int>?) -> (found: [Delta], others: [Delta])

    /// The slots in a range that belong into an index now, and some columns of their rows.
    func entries(in slots: Range<Int32>, columns: [Int]) -> (slots: [Int32], columns: [Column])

    /// The net changes after epoch `from` and up to epoch `to`.
    func changes(from: Int64, to: Int64) -> [Delta]
}

extension ShardRows {
    package var isCold: Bool { cold != nil }

    /// How many slots the index with this order has still to sort.
    package func slotsMissing(in keys: [SortKey]) -> Int {
        indexes.index(keys, types: types).unsorted ?? Int(slotEnd)
    }

    /// Returns the index with this order, if it is complete. If not, the call collects or sorts more rows, which takes
    /// a few milliseconds.
    package func index(_ keys: [SortKey]) -> RowIndex? {
        let index: RowIndex = indexes.index(keys, types: types)
        if index.slotEnd < .max {
            let range: Range<Int32> = index.slotEnd..<index.slotEnd + 2048
            let (slots, columns): ([Int32], [Column]) = entries(in: range, columns: keys.map(\.column))
            index.slotEnd = range.upperBound >= slotEnd ? .max : range.upperBound
            slots.withUnsafeBufferPointer { index.add($0, keys: columns) }
        }
        if index.slotEnd == .max { index.sortOn() }
        return index.isComplete ? index : nil
    }
}

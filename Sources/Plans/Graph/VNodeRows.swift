/// A filter that selects a share of a table's or view's rows by hash, for a worker or a part of a query that handles
/// only that share. The range of all hashes is cut into numbered slices, called *vnodes* (``VNode``). A row passes if
/// its values in `columns` hash to one of `vnodes`.
package struct VNodeRows: Hashable, Sendable, Codable {
    package let columns: [Int]
    package let vnodes: Range<Int>

    package init(columns: [Int], vnodes: Range<Int>) { (self.columns, self.vnodes) = (columns, vnodes) }
}

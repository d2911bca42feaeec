/// Selects a part of a relation by hash: the rows whose values in `columns` hash to one of `vnodes`. See ``VNode``.
package struct VNodeRows: Hashable, Sendable, Codable {
    package let columns: [Int]
    package let vnodes: Range<Int>

    package init(columns: [Int], vnodes: Range<Int>) { (self.columns, self.vnodes) = (columns, vnodes) }
}

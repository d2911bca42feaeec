/// The rows whose values in some columns belong to some vnodes.
package struct VNodeRows: Hashable, Sendable, Codable {
    package let columns: [Int]
    package let vnodes: Range<Int>

    package init(columns: [Int], vnodes: Range<Int>) { (self.columns, self.vnodes) = (columns, vnodes) }
}

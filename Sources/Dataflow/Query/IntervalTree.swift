// An interval tree, which finds all items whose intervals contain a given value. When a row changes, `ProbeIndex` uses
// the tree to find the subscribed queries whose ranges, such as `price BETWEEN 10 AND 20`, contain the row, without
// testing every query.

/// An interval of a column's values, including its bounds. Each bound is a column of one row, or nil for no bound.
struct ValueInterval {
    var low: Column?
    var high: Column?
    var hasNull: Bool

    var boundCount: Int { (low == nil ? 0 : 1) + (high == nil ? 0 : 1) }
}

/// Items with intervals of one column's values. It is a treap in the order of the lower bounds, whose nodes know the
/// highest upper bound below them.
struct IntervalTree<Item: AnyObject> {
    private final class IntervalNode {
        let item: Item
        let interval: ValueInterval
        let priority: UInt64
        var left: IntervalNode?
        var right: IntervalNode?
        /// The union of the intervals of this node and of those below it. Its lower bound is not used.
        var reach: ValueInterval

        init(_ item: Item, _ interval: ValueInterval, priority: UInt64) {
            self.priority = priority
            self.item = item
            self.interval = interval
            reach = interval
        }

        func updated() -> IntervalNode {
            reach = interval
            for case let child? in [left, right] {
                reach.hasNull = reach.hasNull || child.reach.hasNull
                guard let own: Column = reach.high else { continue }
                if child.reach.high.map({ RowOrder.compareValues($0, 0, own, 0) > 0 }) != false {
                    reach.high = child.reach.high
                }
            }
            return self
        }

        func precedes(_ other: Item, _ low: Column?) -> Bool {
            let order: Int =
                switch (interval.low, low) {
                case (nil, nil): 0
                case (nil, _): -1
                case (_, nil): 1
                case (let own?, let low?): RowOrder.compareValues(own, 0, low, 0)
                }
            return order == 0 ? ObjectIdentifier(item) < ObjectIdentifier(other) : order < 0
        }
    }

    private var root: IntervalNode?
    /// The state of a xorshift generator. A treap needs priorities that have nothing to do with its order.
    private var priority: UInt64 = 1

    var isEmpty: Bool { root == nil }

    mutating func insert(_ item: Item, _ interval: ValueInterval) {
        let (before, after) = Self.split(root) { $0.precedes(item, interval.low) }
        priority ^= priority << 13
        priority ^= priority >> 7
        priority ^= priority << 17
        root = Self.joined(Self.joined(before, IntervalNode(item, interval, priority: priority)), after)
    }

    /// - Parameter interval: the interval with which the item was inserted.
    mutating func remove(_ item: Item, _ interval: ValueInterval) {
        let (before, rest) = Self.split(root) { $0.precedes(item, interval.low) }
        root = Self.joined(before, Self.split(rest) { $0.item === item }.after)
    }

    /// Visits the items whose intervals contain this row's value. Without a column, the value counts as NULL.
    func forEach(containing column: Column?, _ row: Int, _ visit: (Item) -> Void) {
        let values: Column? = column?.isNull(row) == false ? column : nil
        func reaches(_ interval: ValueInterval) -> Bool {
            guard let values else { return interval.hasNull }
            return interval.high.map { RowOrder.compareValues(values, row, $0, 0) <= 0 } != false
        }
        func search(_ node: IntervalNode?) {
            guard let node, reaches(node.reach) else { return }
            search(node.left)
            if let values, let low: Column = node.interval.low, RowOrder.compareValues(values, row, low, 0) < 0 {
                return
            }
            if reaches(node.interval) { visit(node.item) }
            search(node.right)
        }
        search(root)
    }

    /// - Parameter isBefore: true for the first nodes of the order, and false for all others.
    private static func split(_ node: IntervalNode?, _ isBefore: (IntervalNode) -> Bool) -> (
        before: IntervalNode?, after: IntervalNode?
    ) {
        guard let node else { return (nil, nil) }
        if isBefore(node) {
            let (before, after) = split(node.right, isBefore)
            node.right = before
            return (node.updated(), after)
        }
        let (before, after) = split(node.left, isBefore)
        node.left = after
        return (before, node.updated())
    }

    private static func joined(_ before: IntervalNode?, _ after: IntervalNode?) -> IntervalNode? {
        guard let before, let after else { return before ?? after }
        if before.priority > after.priority {
            before.right = joined(before.right, after)
            return before.updated()
        }
        after.left = joined(before, after.left)
        return after.updated()
    }
}

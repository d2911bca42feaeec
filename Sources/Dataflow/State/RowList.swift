/// A list of row numbers in which any position is read, inserted or removed in logarithmic time.
///
/// It is a B-tree whose nodes count their rows. A short list is only one array.
struct RowList {
    /// Those of a leaf.
    private var rows: [Int32] = []
    /// Those of another node. None is empty.
    private var children: [RowList] = []
    private(set) var count: Int = 0

    private static var rowsMax: Int { 256 }
    private static var childrenMax: Int { 32 }

    /// The leaf that has a position, and the position of its first row.
    fileprivate func leaf(at position: Int) -> (rows: [Int32], start: Int) {
        guard !children.isEmpty else { return (rows, 0) }
        let (index, start) = child(at: position)
        let found: (rows: [Int32], start: Int) = children[index].leaf(at: position - start)
        return (found.rows, found.start + start)
    }

    /// The end belongs to the last child. The search begins there, because most rows come in order.
    private func child(at position: Int) -> (index: Int, start: Int) {
        var index: Int = children.count - 1
        var start: Int = count - children[index].count
        while position < start {
            index -= 1
            start -= children[index].count
        }
        return (index, start)
    }

    fileprivate mutating func insert(_ row: Int32, at position: Int) {
        guard let next: RowList = insertOrSplit(row, at: position) else { return }
        self = RowList(children: [self, next], count: count + next.count)
    }

    /// Returns the node that follows it, if it has become too large.
    private mutating func insertOrSplit(_ row: Int32, at position: Int) -> RowList? {
        guard !children.isEmpty else {
            // Rows that come in order leave full leaves.
            if position == Self.rowsMax { return RowList(rows: [row], count: 1) }
            if position == count { rows.append(row) } else { rows.insert(row, at: position) }
            count += 1
            guard count > Self.rowsMax else { return nil }
            let next = RowList(rows: Array(rows[(count / 2)...]), count: count - count / 2)
            self = RowList(rows: Array(rows[..<(count / 2)]), count: count / 2)
            return next
        }
        let (index, start) = child(at: position)
        count += 1
        guard let new: RowList = children[index].insertOrSplit(row, at: position - start) else { return nil }
        children.insert(new, at: index + 1)
        guard children.count > Self.childrenMax else { return nil }
        let moved: [RowList] = Array(children[(Self.childrenMax / 2)...])
        let next = RowList(children: moved, count: moved.reduce(0) { $0 + $1.count })
        children.removeLast(moved.count)
        count -= next.count
        return next
    }

    fileprivate mutating func remove(_ range: Range<Int>) {
        removeKeepingHeight(range)
        if count == 0 { self = RowList() }
        while children.count == 1 { self = children[0] }
    }

    private mutating func removeKeepingHeight(_ range: Range<Int>) {
        guard !children.isEmpty else {
            rows.removeSubrange(range)
            count = rows.count
            if rows.capacity > 4 * count + 16 { rows = rows.map { $0 } }
            return
        }
        var end: Int = range.upperBound
        while end > range.lowerBound {
            let (index, start) = child(at: end - 1)
            let first: Int = max(start, range.lowerBound)
            if end - first == children[index].count {
                children.remove(at: index)
            } else {
                children[index].removeKeepingHeight(first - start..<end - start)
            }
            count -= end - first
            end = first
        }
    }

    func forEach(_ body: (Int32) -> Void) {
        for row in rows { body(row) }
        for child in children { child.forEach(body) }
    }
}

/// Reads and changes one ``RowList`` at a time. Positions near the last one take constant time.
struct RowCursor {
    private var list = RowList()
    private var leaf: [Int32] = []
    private var leafStart: Int = 0

    var count: Int { list.count }

    /// Takes a list, and leaves the former one in its place.
    mutating func exchange(with other: inout RowList) {
        leaf = []
        swap(&list, &other)
    }

    @inline(__always)
    mutating func row(at position: Int) -> Int32 {
        if UInt(bitPattern: position &- leafStart) >= UInt(leaf.count) { (leaf, leafStart) = list.leaf(at: position) }
        return leaf[position &- leafStart]
    }

    mutating func insert(_ row: Int32, at position: Int) {
        leaf = []
        list.insert(row, at: position)
    }

    mutating func remove(_ range: Range<Int>) {
        leaf = []
        list.remove(range)
    }

    /// The first position whose row is not `before`, or the end. Those that are must all come first. It takes the
    /// logarithm of the distance from `guess`.
    @inline(__always)
    mutating func search(near guess: Int, passing isBefore: (Int32) -> Bool) -> Int {
        var low: Int = min(guess, count)
        var high: Int = low
        var step: Int = 1
        while high < count, isBefore(row(at: high)) {
            low = high + 1
            high = min(high + step, count)
            step *= 2
        }
        if step == 1 {
            while low > 0, !isBefore(row(at: low - 1)) {
                high = low - 1
                low = max(low - step, 0)
                step *= 2
            }
        }
        while low < high {
            let middle: Int = (low + high) / 2
            if isBefore(row(at: middle)) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

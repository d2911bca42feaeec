/// Keeps an ordered list of row references for each key, for operators such as top-N and window functions. A key is
/// identified by its *slot*, a small integer. Any position is read, inserted or removed in logarithmic time.
///
/// A list is a B-tree whose nodes count their entries, and a short list is one small leaf. All nodes lie in two blocks
/// of ``StateMemory``, which can be backed by files. So a key costs no allocation, and its list may be larger than
/// memory.
package final class RowLists {
    package struct Entry: BitwiseCopyable {
        /// The row's sort key as a number, for a quick comparison. A later entry never has a lower place. See
        /// ``RangeKeys``.
        package var place: Int64
        /// Usually the row's weight. Each node knows the sum of the values below it.
        package var value: Int64
        package var row: Int32

        package init(place: Int64, value: Int64, row: Int32) {
            self.place = place
            self.value = value
            self.row = row
        }
    }

    struct Node: BitwiseCopyable {
        /// Where its entries or children begin.
        fileprivate var start: Int32 = 0
        /// The number of entries below this node.
        fileprivate(set) var count: Int32 = 0
        fileprivate var length: UInt8 = 0
        fileprivate var room: UInt8 = 0
        /// The node's height in the tree, which is 0 for a leaf.
        fileprivate var height: UInt8 = 0

        var all: Range<Int> { 0..<Int(count) }
    }

    /// A parent's record of one of its child nodes. No child is empty.
    struct Child: BitwiseCopyable {
        /// The stamp changes whenever anything below this node changes.
        fileprivate(set) var stamp: UInt64
        /// The node's first entry, whose `value` is replaced by the sum of all values below the node.
        fileprivate var first: Entry
        fileprivate(set) var node: Node

        /// A small number that no other child has now.
        var id: Int { node.height == 0 ? Int(node.start) / leafMax * 2 : Int(node.start) / branchMax * 2 + 1 }
    }

    private var roots = StateArray<Node>()
    private var entries = StateArray<Entry>()
    private var children = StateArray<Child>()
    /// The first free leaf of each size, and the first free branch. Each names the next one; −1 ends a list.
    private var freeLeaves = SIMD8<Int32>(repeating: -1)
    private var freeBranch: Int32 = -1
    private var stamp: UInt64 = 0
    private var total: Int = 0
    /// The entries that loops have read since the last ``tidy()``.
    private var visited: Int = 0

    private static var leafMax: Int { 64 }
    private static var branchMax: Int { 32 }

    package init() {}

    var byteCount: Int {
        roots.byteCount + entries.byteCount
            + children.byteCount
    }

    /// Makes empty lists for the slots below `end`.
    package func grow(to end: Int) { roots.grow(to: end, with: Node()) }

    // MARK: Reading

    @inline(__always)
    package func count(of slot: Int32) -> Int { Int(roots[Int(slot)].count) }

    @inline(__always)
    func root(of slot: Int32) -> Node { roots[Int(slot)] }

    /// Brings the lists of these slots into the CPU's cache, side by side.
    func prefetch(_ slots: UnsafeBufferPointer<Int32>) {
        roots.prefetch(slots)
        for slot in slots where roots[Int(slot)].count > 0 && roots[Int(slot)].height == 0 {
            entries.prefetch(Int(roots[Int(slot)].start))
            // A search begins with the last entry.
            entries.prefetch(Int(roots[Int(slot)].start) &+ Int(roots[Int(slot)].count) &- 1)
        }
    }

    @inline(__always)
    package subscript(slot: Int32, position: Int) -> Entry {
        let (leaf, start) = leaf(of: slot, at: position)
        return leaf[position &- start]
    }

    /// The leaf that has a position, and the position of its first entry. It is valid until any list changes.
    @inline(__always)
    func leaf(of slot: Int32, at position: Int) -> (entries: UnsafeBufferPointer<Entry>, start: Int) {
        var node: Node = roots[Int(slot)]
        var start: Int = 0
        while node.height > 0 {
            let (index, first) = child(of: node, at: position &- start)
            node = children[index].node
            start &+= first
        }
        return (leaf(node), start)
    }

    @inline(__always)
    private func leaf(_ node: Node) -> UnsafeBufferPointer<Entry> {
        UnsafeBufferPointer(start: entries.address(unchecked: Int(node.start)), count: Int(node.length))
    }

    /// Finds the child that has a position. The position after the last entry belongs to the last child.
    private func child(of node: Node, at position: Int) -> (index: Int, start: Int) {
        var index: Int = Int(node.start)
        var start: Int = 0
        if position < node.count / 2 {
            while position >= start &+ Int(children[index].node.count) {
                start &+= Int(children[index].node.count)
                index &+= 1
            }
            return (index, start)
        }
        index &+= Int(node.length)
        start = Int(node.count)
        repeat {
            index &-= 1
            start &-= Int(children[index].node.count)
        } while position < start
        return (index, start)
    }

    /// Returns the first position whose entry fails `isBefore`, or the end. All entries that pass must come first. The
    /// closure must not read `value`.
    @inline(__always)
    package func search(_ slot: Int32, passing isBefore: (Entry) -> Bool) -> Int {
        var node: Node = roots[Int(slot)]
        var position: Int = 0
        while node.height > 0 {
            let first: Int = Int(node.start)
            let passed: Int = Self.search(Int(node.length) &- 1) { isBefore(children[first &+ 1 &+ $0].first) }
            for index in first..<first &+ passed { position &+= Int(children[index].node.count) }
            node = children[first &+ passed].node
        }
        let leaf: UnsafeBufferPointer<Entry> = leaf(node)
        return position &+ Self.search(leaf.count) { isBefore(leaf[$0]) }
    }

    /// A binary search that tries the last element first, because most rows arrive in order.
    @inline(__always)
    private static func search(_ count: Int, passing isBefore: (Int) -> Bool) -> Int {
        var low: Int = 0
        var high: Int = count
        var middle: Int = count &- 1
        while low < high {
            if isBefore(middle) { low = middle &+ 1 } else { high = middle }
            middle = (low &+ high) / 2
        }
        return low
    }

    /// Visits the entries at these positions, or all. `body` may read the lists, but not change them.
    @inline(__always)
    package func forEach(_ slot: Int32, _ range: Range<Int> = 0..<Int.max, while body: (Entry) -> Bool) {
        var position: Int = range.lowerBound
        let end: Int = min(range.upperBound, count(of: slot))
        defer { visited &+= position &- range.lowerBound }
        while position < end {
            let (leaf, start) = leaf(of: slot, at: position)
            while position < min(start &+ leaf.count, end) {
                guard body(leaf[position &- start]) else { return }
                position &+= 1
            }
        }
    }

    /// The sum of the values before a position.
    package func sum(of slot: Int32, before position: Int) -> Int64 {
        var sum: Int64 = 0
        cover(0..<position, of: roots[Int(slot)]) { leaf, _ in
            for entry in leaf { sum &+= entry.value }
        } children: { child, _ in
            sum &+= child.first.value
        }
        return sum
    }

    /// The entry at a position that counts each entry as often as its value says. nil beyond the end.
    package func entry(of slot: Int32, atWeight weight: Int64) -> Entry? {
        var node: Node = roots[Int(slot)]
        var left: Int64 = weight
        while node.height > 0 {
            var index: Int = Int(node.start)
            while index < Int(node.start) + Int(node.length) - 1, left >= children[index].first.value {
                left &-= children[index].first.value
                index += 1
            }
            node = children[index].node
        }
        for entry in leaf(node) {
            if left < entry.value { return entry }
            left &-= entry.value
        }
        return nil
    }

    /// Covers a range of positions below a node with whole children where possible, and otherwise with runs of entries.
    /// Each is passed on with its first position, plus `offset`.
    func cover(
        _ range: Range<Int>, of node: Node, offset: Int = 0, isReversed: Bool = false,
        entries run: (UnsafeBufferPointer<Entry>, Int) -> Void, children whole: (Child, Int) -> Void
    ) {
        guard !range.isEmpty else { return }
        guard node.height > 0 else {
            visited &+= range.count
            return run(UnsafeBufferPointer(rebasing: leaf(node)[range]), offset + range.lowerBound)
        }
        var (index, start) = child(of: node, at: isReversed ? range.upperBound - 1 : range.lowerBound)
        var left: Int = range.count
        while true {
            let child: Child = children[index]
            let own: Range<Int> = (range.lowerBound - start..<range.upperBound - start).clamped(to: child.node.all)
            if own.count == child.node.count {
                whole(child, offset + start)
            } else {
                cover(
                    own, of: child.node, offset: offset + start, isReversed: isReversed, entries: run, children: whole)
            }
            left -= own.count
            guard left > 0 else { return }
            index += isReversed ? -1 : 1
            start += Int(isReversed ? -children[index].node.count : child.node.count)
        }
    }

    // MARK: Changing

    @inline(__always)
    package func insert(_ entry: Entry, at position: Int, in slot: Int32) {
        var root: Node = roots[Int(slot)]
        total &+= 1
        if root.length < root.room, root.height == 0 {
            put(entry, at: position, &root)
        } else if let next: Node = insert(entry, at: position, below: &root) {
            root = makeBranch(over: root, next)
        }
        roots[Int(slot)] = root
    }

    @inline(__always)
    private func put(_ entry: Entry, at position: Int, _ leaf: inout Node) {
        let place: UnsafeMutablePointer<Entry> = entries.address(unchecked: Int(leaf.start) &+ position)
        if position < leaf.length { (place + 1).update(from: place, count: Int(leaf.length) &- position) }
        place.pointee = entry
        leaf.length &+= 1
        leaf.count &+= 1
    }

    /// Inserts an entry below a node. If the node had to be split, the result is its new right sibling.
    private func insert(_ entry: Entry, at position: Int, below node: inout Node) -> Node? {
        guard node.height > 0 else { return insert(entry, at: position, inLeaf: &node) }
        let (index, start) = child(of: node, at: position)
        var own: Node = children[index].node
        let split: Node? = insert(entry, at: position - start, below: &own)
        node.count += 1
        guard let split else {
            let sum: Int64 = children[index].first.value &+ entry.value
            if position == start { children[index].first = entry }
            update(index, own, sum: sum)
            return nil
        }
        let place: UnsafeMutablePointer<Child> = children.address(unchecked: index)
        (place + 2).update(from: place + 1, count: Int(node.start) + Int(node.length) - index - 1)
        place[0] = makeChild(own)
        place[1] = makeChild(split)
        node.length += 1
        guard node.length == Self.branchMax else { return nil }
        var next: Node = makeBranch(height: node.height)
        node.length /= 2
        for moved in Int(node.start) + Int(node.length)..<Int(node.start) + Self.branchMax {
            append(children[moved], to: &next)
        }
        node.count -= next.count
        return next
    }

    private func insert(_ entry: Entry, at position: Int, inLeaf leaf: inout Node) -> Node? {
        guard leaf.length == Self.leafMax else {
            if leaf.length == leaf.room {
                let larger: Node = makeLeaf(room: max(2 * leaf.room, 1), with: leaf, from: 0)
                free(exchange(&leaf, with: larger))
            }
            put(entry, at: position, &leaf)
            return nil
        }
        // Rows that come in order leave full leaves.
        let kept: Int = position == Self.leafMax ? Self.leafMax : Self.leafMax / 2
        var next: Node = makeLeaf(room: leaf.room, with: leaf, from: kept)
        leaf.length = UInt8(kept)
        leaf.count = Int32(kept)
        if position < kept { put(entry, at: position, &leaf) } else { put(entry, at: position - kept, &next) }
        return next
    }

    /// Adds to the value of an entry.
    package func add(_ amount: Int64, at position: Int, in slot: Int32) {
        var node: Node = roots[Int(slot)]
        var rest: Int = position
        while node.height > 0 {
            let (index, start) = child(of: node, at: rest)
            node = children[index].node
            rest -= start
            update(index, node, sum: children[index].first.value &+ amount)
        }
        entries[Int(node.start) + rest].value &+= amount
    }

    package func remove(_ range: Range<Int>, in slot: Int32) {
        guard !range.isEmpty else { return }
        var root: Node = roots[Int(slot)]
        total -= range.count
        remove(range, below: &root)
        while root.height > 0, root.length == 1 { free(exchange(&root, with: children[Int(root.start)].node)) }
        roots[Int(slot)] = root
    }

    private func remove(_ range: Range<Int>, below node: inout Node) {
        if node.height == 0 {
            let place: UnsafeMutablePointer<Entry> = entries.address(unchecked: Int(node.start) + range.lowerBound)
            place.update(from: place + range.count, count: Int(node.length) - range.upperBound)
            node.length -= UInt8(range.count)
            node.count -= Int32(range.count)
        }
        var end: Int = range.upperBound
        while node.height > 0, end > range.lowerBound {
            let (index, start) = child(of: node, at: end - 1)
            let first: Int = max(start, range.lowerBound)
            var own: Node = children[index].node
            remove(first - start..<end - start, below: &own)
            if own.count > 0 {
                children[index] = makeChild(own)
            } else {
                let place: UnsafeMutablePointer<Child> = children.address(unchecked: index)
                node.length -= 1
                place.update(from: place + 1, count: Int(node.start) + Int(node.length) - index)
            }
            node.count -= Int32(end - first)
            end = first
        }
        if node.count == 0 { free(exchange(&node, with: Node())) }
    }

    /// Packs the lists once most of their memory is unused.
    package func tidy() {
        WorkCount.add(exchange(&visited, with: 0))
        guard entries.count > 4 * total + roots.count + 1 << 14 else { return }
        let packed = RowLists()
        packed.stamp = stamp
        packed.grow(to: roots.count)
        for slot in 0..<Int32(roots.count) {
            forEach(slot) { entry in
                packed.insert(entry, at: packed.count(of: slot), in: slot)
                return true
            }
        }
        swap(&roots, &packed.roots)
        swap(&entries, &packed.entries)
        swap(&children, &packed.children)
        freeLeaves = packed.freeLeaves
        freeBranch = packed.freeBranch
        stamp = packed.stamp
    }

    // MARK: Nodes

    private func update(_ index: Int, _ node: Node, sum: Int64) {
        stamp += 1
        children[index].stamp = stamp
        children[index].node = node
        children[index].first.value = sum
    }

    private func makeChild(_ node: Node) -> Child {
        let own: Range<Int> = Int(node.start)..<Int(node.start) + Int(node.length)
        var first: Entry = node.height == 0 ? entries[own.lowerBound] : children[own.lowerBound].first
        for index in own.dropFirst() {
            first.value &+= node.height == 0 ? entries[index].value : children[index].first.value
        }
        stamp += 1
        return Child(stamp: stamp, first: first, node: node)
    }

    /// A new leaf with the last entries of another.
    private func makeLeaf(room: UInt8, with other: Node, from first: Int) -> Node {
        var start: Int32 = freeLeaves[room.trailingZeroBitCount]
        if start >= 0 {
            freeLeaves[room.trailingZeroBitCount] = entries[Int(start)].row
        } else {
            start = Int32(entries.count)
            entries.grow(to: entries.count + Int(room), with: Entry(place: 0, value: 0, row: 0))
        }
        let count: Int = Int(other.length) - first
        entries.address(unchecked: Int(start))
            .update(from: entries.address(unchecked: Int(other.start) + first), count: count)
        return Node(start: start, count: Int32(count), length: UInt8(count), room: room, height: 0)
    }

    private func makeBranch(height: UInt8) -> Node {
        var start: Int32 = freeBranch
        if start >= 0 {
            freeBranch = children[Int(start)].node.start
        } else {
            start = Int32(children.count)
            let empty = Child(stamp: 0, first: Entry(place: 0, value: 0, row: 0), node: Node())
            children.grow(to: children.count + Self.branchMax, with: empty)
        }
        return Node(start: start, count: 0, length: 0, room: UInt8(Self.branchMax), height: height)
    }

    private func makeBranch(over first: Node, _ second: Node) -> Node {
        var branch: Node = makeBranch(height: first.height + 1)
        append(makeChild(first), to: &branch)
        append(makeChild(second), to: &branch)
        return branch
    }

    private func append(_ child: Child, to branch: inout Node) {
        children[Int(branch.start) + Int(branch.length)] = child
        branch.length += 1
        branch.count += child.node.count
    }

    private func free(_ node: Node) {
        if node.height > 0 {
            children[Int(node.start)].node.start = exchange(&freeBranch, with: node.start)
        } else if node.room > 0 {
            entries[Int(node.start)].row = freeLeaves[node.room.trailingZeroBitCount]
            freeLeaves[node.room.trailingZeroBitCount] = node.start
        }
    }
}

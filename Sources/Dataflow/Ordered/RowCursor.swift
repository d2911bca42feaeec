/// Reads and changes one list of a ``RowLists`` at a time. It remembers the current leaf of the list's B-tree, so that
/// access near the last position takes constant time, as window functions need it.
struct RowCursor {
    typealias Entry = RowLists.Entry

    /// The cursor's owner keeps the lists alive.
    unowned(unsafe) let lists: RowLists
    private(set) var slot: Int32 = 0
    private(set) var count: Int = 0
    private var leaf = UnsafeBufferPointer<Entry>(start: nil, count: 0)
    private var leafStart: Int = 0

    init(_ lists: RowLists) { self.lists = lists }

    /// Selects the list of a slot. Call it again whenever anything but this cursor has changed the lists.
    @inline(__always)
    mutating func move(to slot: Int32) {
        self.slot = slot
        count = lists.count(of: slot)
        (leaf, leafStart) = lists.leaf(of: slot, at: count)
    }

    @inline(__always)
    mutating func entry(at position: Int) -> Entry {
        if UInt(bitPattern: position &- leafStart) >= UInt(bitPattern: leaf.count) { load(position) }
        return leaf[position &- leafStart]
    }

    @inline(never)
    private mutating func load(_ position: Int) { (leaf, leafStart) = lists.leaf(of: slot, at: position) }

    @inline(__always)
    mutating func row(at position: Int) -> Int32 { entry(at: position).row }

    mutating func insert(_ entry: Entry, at position: Int) {
        lists.insert(entry, at: position, in: slot)
        move(to: slot)
    }

    mutating func remove(_ range: Range<Int>) {
        lists.remove(range, in: slot)
        move(to: slot)
    }

    /// Works like ``RowLists/search(_:passing:)``, in a time that is logarithmic in the distance from `guess`.
    @inline(__always)
    mutating func search(near guess: Int, passing isBefore: (Entry) -> Bool) -> Int {
        var low: Int = min(guess, count)
        var high: Int = low
        var step: Int = 1
        while high < count, isBefore(entry(at: high)) {
            low = high + 1
            high = min(high + step, count)
            step *= 2
        }
        if step == 1 {
            while low > 0, !isBefore(entry(at: low - 1)) {
                high = low - 1
                low = max(low - step, 0)
                step *= 2
            }
        }
        while low < high {
            let middle: Int = (low + high) / 2
            if isBefore(entry(at: middle)) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

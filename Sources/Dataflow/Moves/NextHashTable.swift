/// Rehashes a growing ``KeyTable`` incrementally, by building its next, larger hash table ahead of need. While a worker
/// receives keys from other workers, each step of the move builds a little of the table, so that no epoch has to wait
/// until all keys are rehashed.
final class NextHashTable {
    let capacity: Int
    /// The keys of the slots below this number have been entered.
    private(set) var end: Int32 = 0
    /// The number of removed keys. Their buckets stay occupied.
    private(set) var removed: Int = 0
    private var places: UnsafeMutablePointer<KeyTable.Bucket>
    private var cleared: Int = 0
    /// The size of the block that ``places`` points to.
    private var ownCount: Int

    /// Clearing so many places takes about as long as adding a key.
    private static let clearsPerKey: Int = 8

    init(capacity: Int) {
        self.capacity = capacity
        ownCount = capacity
        places = StateMemory.allocate(capacity, isHot: true)
    }

    deinit { StateMemory.free(places, count: ownCount) }

    /// Does this fraction of the remaining work. Returns whether the new table has all keys now.
    func advance(by share: Double, _ keys: KeyTable) -> Bool {
        let left: Int = (capacity - cleared) / Self.clearsPerKey + Int(keys.slotEnd - end)
        var work = Int(Double(left) * share) + 1
        let clears: Int = min(work * Self.clearsPerKey, capacity - cleared)
        (places + cleared).initialize(repeating: KeyTable.Bucket(slot: 0, tag: 0), count: clears)
        cleared += clears
        work -= clears / Self.clearsPerKey
        guard cleared == capacity else { return false }
        let slots: Range<Int32> = end..<Int32(min(Int(end) + work, Int(keys.slotEnd)))
        for slot in slots where keys.isLive(slot) { add(slot, hash: keys.hash(of: slot)) }
        end = slots.upperBound
        return end == keys.slotEnd
    }

    func add(_ slot: Int32, hash: UInt64) {
        places[position(of: 0, hash)] = KeyTable.Bucket(slot: slot + 1, tag: UInt32(truncatingIfNeeded: hash >> 32))
    }

    func remove(_ slot: Int32, hash: UInt64) {
        places[position(of: slot + 1, hash)].slot = -1
        removed += 1
    }

    private func position(of content: Int32, _ hash: UInt64) -> Int {
        var position = Int(truncatingIfNeeded: hash) & (capacity - 1)
        while places[position].slot != content { position = (position + 1) & (capacity - 1) }
        return position
    }

    /// Swaps the new table with the present table, which is then freed together with this object.
    func replace(_ table: inout UnsafeMutablePointer<KeyTable.Bucket>, count: Int) {
        swap(&places, &table)
        ownCount = count
    }
}

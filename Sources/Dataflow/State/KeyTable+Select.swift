// A fast `filter` for lists of `Int32` numbers, such as the numbers of a hash table's keys or of stored rows. It has no
// branch on the test's result and allocates once, which matters when snapshots and scans loop over whole tables.

extension KeyTable {
    /// Returns the numbers that `isKept` accepts, in their order.
    @inline(__always)
    static func select(_ slots: some Collection<Int32>, _ isKept: (Int32) -> Bool) -> [Int32] {
        [Int32](unsafeUninitializedCapacity: slots.count) { kept, total in
            var count = 0
            for slot in slots {
                kept[count] = slot
                count &+= isKept(slot) ? 1 : 0
            }
            total = count
        }
    }
}

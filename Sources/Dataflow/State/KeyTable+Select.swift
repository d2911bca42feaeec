extension KeyTable {
    /// Like `filter`, but with one allocation.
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

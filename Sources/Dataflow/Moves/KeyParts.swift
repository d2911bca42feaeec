/// Caches the first 16 bits of each key's hash (its *part*) by the key's slot in a ``KeyTable``. When state is
/// rebalanced, keys move to other workers a few parts at a time. The cache saves each step of the move from reading all
/// keys.
struct KeyParts {
    private var parts: [UInt16] = []
    /// The slots that were reused for another key after their part was noted.
    private var reused: [Int32] = []

    /// The parts of the slots below this number are known, except for reused slots.
    var end: Int32 { Int32(truncatingIfNeeded: parts.count) }

    subscript(slot: Int32) -> Int {
        get { Int(parts[Int(slot)]) }
        set { parts[Int(slot)] = UInt16(truncatingIfNeeded: newValue) }
    }

    mutating func noteReuse(of slot: Int32) {
        guard slot < end else { return }
        reused.append(slot)
        if reused.count > parts.count { self = KeyParts() }
    }

    /// Makes room for more slots. Returns the reused ones, which must be set again.
    mutating func extend(to newEnd: Int32) -> [Int32] {
        parts.append(contentsOf: repeatElement(0, count: Int(newEnd - end)))
        return exchange(&reused, with: [])
    }

    /// Returns the slots whose parts are in `wanted`, which must not be empty. The result may include free slots.
    func slots(in wanted: Range<Int>) -> [Int32] {
        let first = UInt16(wanted.lowerBound)
        let width = UInt16(wanted.count - 1)
        var found: [Int32] = []
        parts.withUnsafeBufferPointer { parts in
            // Few blocks have a wanted slot, and the compiler vectorises this test of a whole block.
            for start in stride(from: 0, to: parts.count, by: 128) {
                let block: Range<Int> = start..<min(start + 128, parts.count)
                var nearest: UInt16 = .max
                for slot in block { nearest = min(nearest, parts[slot] &- first) }
                guard nearest <= width else { continue }
                for slot in block where parts[slot] &- first <= width { found.append(Int32(truncatingIfNeeded: slot)) }
            }
        }
        return found
    }
}

/// Remembers, for each slot of a ``KeyTable``, which part of a vnode the slot's key belongs to. It is kept while vnodes
/// move to other workers, so that no step of the move has to read all keys.
struct KeyParts {
    private var parts: [UInt16] = []
    /// The slots that were reused for another key after their part was noted.
    private var reused: [Int32] = []

    /// The slots below this are known, but for reused ones.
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

    /// The result may have free slots. `wanted` must not be empty.
    func slots(in wanted: Range<Int>) -> [Int32] {
        let first = UInt16(wanted.lowerBound)
        let width = UInt16(wanted.count - 1)
        var found: [Int32] = []
        parts.withUnsafeBufferPointer { parts in
            // Few blocks have any, and the compiler vectorises the test for that.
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

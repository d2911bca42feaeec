/// The vnode of each slot of a ``KeyTable``, while vnodes move away. So no step of a move has to read all keys.
struct KeyVNodes {
    private var vnodes: [UInt16] = []
    /// These slots have got another key since.
    private var reused: [Int32] = []

    /// The slots below this are known, but for reused ones.
    var end: Int32 { Int32(truncatingIfNeeded: vnodes.count) }

    subscript(slot: Int32) -> Int {
        get { Int(vnodes[Int(slot)]) }
        set { vnodes[Int(slot)] = UInt16(truncatingIfNeeded: newValue) }
    }

    mutating func noteReuse(of slot: Int32) {
        guard slot < end else { return }
        reused.append(slot)
        if reused.count > vnodes.count { self = KeyVNodes() }
    }

    /// Makes room for more slots. Returns the reused ones, which must be set again.
    mutating func extend(to newEnd: Int32) -> [Int32] {
        vnodes.append(contentsOf: repeatElement(0, count: Int(newEnd - end)))
        return exchange(&reused, with: [])
    }

    /// The result may have free slots.
    func slots(in wanted: [Bool]) -> [Int32] {
        var found: [Int32] = []
        vnodes.withUnsafeBufferPointer { vnodes in
            wanted.withUnsafeBufferPointer { wanted in
                for slot in vnodes.indices where wanted[Int(vnodes[slot])] {
                    found.append(Int32(truncatingIfNeeded: slot))
                }
            }
        }
        return found
    }
}

internal import CXXHash

/// One element for each slot of a table, in ``StateMemory``. It grows without a copy, and may lie on disk.
///
/// Elements move as bytes, so they must hold no weak reference.
struct StateArray<Element>: ~Copyable {
    private var base = StateMemory.growRaw(nil, from: 0, to: 0).assumingMemoryBound(to: Element.self)
    private(set) var count = 0
    private(set) var capacity = 0

    deinit {
        base.deinitialize(count: count)
        StateMemory.freeRaw(base, bytes: capacity * MemoryLayout<Element>.stride)
    }

    /// Adds copies of `empty` until there are `end` elements.
    mutating func grow(to end: Int, with empty: Element) {
        guard end > count else { return }
        if end > capacity {
            let (stride, more) = (MemoryLayout<Element>.stride, max(end, 2 * capacity))
            base = StateMemory.growRaw(base, from: capacity * stride, to: more * stride)
                .assumingMemoryBound(to: Element.self)
            capacity = more
        }
        (base + count).initialize(repeating: empty, count: end - count)
        count = end
    }

    subscript(index: Int) -> Element {
        @inline(__always) unsafeAddress { UnsafePointer(address(index)) }
        @inline(__always) nonmutating unsafeMutableAddress { address(index) }
    }

    @inline(__always)
    private func address(_ index: Int) -> UnsafeMutablePointer<Element> {
        precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "there is no such slot")
        return base + index
    }

    /// These elements will be read soon.
    @inline(__always)
    func prefetch(_ slots: UnsafeBufferPointer<Int32>) { for slot in slots { cache_prefetch(base + Int(slot)) } }

    /// Lends the elements to a loop, without checks of bounds.
    @inline(__always)
    func withElements(_ body: (UnsafeMutableBufferPointer<Element>) -> Void) {
        body(UnsafeMutableBufferPointer(start: base, count: count))
    }
}

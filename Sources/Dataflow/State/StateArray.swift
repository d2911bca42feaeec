internal import CMalloc

/// A growable array for an operator's state, usually with one element for each key. Unlike `Array`, it lives in
/// ``StateMemory``, so a large array grows without a copy, and may lie on disk.
///
/// Elements move as bytes, so they must hold no weak reference.
struct StateArray<Element>: ~Copyable {
    private var base = StateMemory.growRaw(nil, from: 0, to: 0).assumingMemoryBound(to: Element.self)
    private(set) var count = 0
    private(set) var capacity = 0
    private let home: StateHome

    init(in home: StateHome = .state) { self.home = home }

    deinit {
        base.deinitialize(count: count)
        StateMemory.freeRaw(base, bytes: capacity * MemoryLayout<Element>.stride, in: home)
    }

    var byteCount: Int { StateMemory.bytes(used: count, of: capacity, stride: MemoryLayout<Element>.stride) }

    /// Takes the elements of another array in place of its own.
    mutating func copy(_ other: borrowing StateArray, into spare: SpareMemory?) where Element: BitwiseCopyable {
        StateMemory.free(base, count: capacity)
        (count, capacity) = (other.count, other.capacity)
        base = StateMemory.copy(other.base, used: count, count: capacity, into: spare)
    }

    /// Adds copies of `empty` until there are `end` elements.
    mutating func grow(to end: Int, with empty: Element) {
        guard end > count else { return }
        if end > capacity {
            let (stride, more) = (MemoryLayout<Element>.stride, max(end, 2 * capacity))
            base = StateMemory.growRaw(base, from: capacity * stride, to: more * stride, in: home)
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

    /// Returns an element's address without checking the bounds. The pointer is valid until the array grows.
    @inline(__always)
    func address(unchecked index: Int) -> UnsafeMutablePointer<Element> { base + index }

    @inline(__always)
    func prefetch(_ index: Int) { memory_touch(base + index, MemoryLayout<Element>.size) }

    /// Prefetches elements that will be read soon, so that the CPU waits for many of them at once.
    @inline(__always)
    func prefetch(_ slots: UnsafeBufferPointer<Int32>) {
        for slot in slots { memory_touch(base + Int(slot), MemoryLayout<Element>.size) }
    }

    /// Describes the first `size` bytes of each element, for a snapshot to copy. The result is valid until the array
    /// grows.
    func plain(size: Int = MemoryLayout<Element>.size) -> PlainState where Element: BitwiseCopyable {
        PlainState(base: UnsafeMutableRawPointer(base), size: size, stride: MemoryLayout<Element>.stride)
    }

    /// Lends the elements to a loop, without checks of bounds.
    @inline(__always)
    func withElements(_ body: (UnsafeMutableBufferPointer<Element>) -> Void) {
        body(UnsafeMutableBufferPointer(start: base, count: count))
    }
}
